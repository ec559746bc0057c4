//! What one replica has and knows: floors, clocks, what the others have said. It decides what may be answered, and never touches a value.
//!
//! A write is *covered* if it is here, or what took its place is. Invariants:
//! - what is covered was given to the store before, so that a read that comes after finds it;
//! - a write that is made here is stamped above all that its client has seen, and above all that this replica has promised or taken for
//!   complete;
//! - floors rise only as far as everybody has promised and this replica covers what was reported with that.
//!
//! Absent on purpose: values, and who is up or belongs, which it is told.

mod clients;
mod copies;
mod joining;
mod memory;
mod progress;
mod pushes;
mod standing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Millis;
use super::causal_buffer::{BufferLimits, CausalBuffer};
use super::clock::Floor;
use super::cluster::{Cluster, Stranger};
use super::everybody::Everybody;
use super::holding::{Holding, Holdings};
use super::losses::Losses;
use super::name::{Group, Life, Member, Stream};
use super::slots::Slots;
use super::stamp::Stamp;
use super::turns::Turns;
use super::wire::{Heartbeat, Report, Status};

pub use self::clients::{Admitted, Subject, Unready};
pub use self::joining::Asking;
pub use self::memory::Memory;
pub use self::progress::Due;
pub use self::pushes::Delivery;
pub use self::standing::Standing;

/// Times of a [`Replica`], in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// How much promises are behind the slowest wall clock: how late a push may come.
    pub margin_ms: u64,
    /// How long somebody is waited for who has what is lacking here.
    pub bootstrap_ms: Millis,
    /// Who has said nothing for so long is not counted on.
    pub silence_ms: Millis,
    /// For how long the answer to a join is used.
    pub answer_ms: Millis,
    /// What may wait in the causal buffer.
    pub buffer: BufferLimits,
}

/// See the module.
#[derive(Debug)]
pub struct Replica {
    own: Member,
    life: Life,
    cluster: Arc<Cluster>,
    /// Those who are believed up.
    up: BTreeSet<Member>,
    /// What it keeps, or is to keep.
    holdings: Holdings,
    /// What it keeps no longer, until those have it who do.
    leftovers: Holdings,
    everybody: Everybody,
    buffer: CausalBuffer,
    losses: Arc<Losses>,
    /// The last reading of its hybrid clock.
    time: Stamp,
    promise: Stamp,
    /// Everybody has everything up to there.
    stable: Arc<Floor>,
    /// In which it writes, if it keeps anything, and its last write there.
    stream: Option<Stream>,
    /// Names its next stream.
    since: Life,
    written: Stamp,
    /// The slots of groups that were met.
    groups: BTreeMap<Group, Arc<Slots>>,
    /// Whether somebody has said that it knows this life, or nobody was there to say so.
    is_named: bool,
    /// Since when it waits for somebody who has what is lacking here.
    lacking_since: Millis,
    asking: Option<Asking>,
    /// How often it has asked; of several who could answer each has its turn.
    joins: u64,
    /// When it last answered a join.
    answered: Option<Millis>,
    /// Of each of the others up to where it has all of a stream of this one.
    copied: BTreeMap<Member, (Stream, Stamp)>,
    /// What it says of itself, if that has to be saved before.
    saved: Option<Arc<Report>>,
    turns: Turns,
    rules: Rules,
}

impl Replica {
    /// A life that begins now, with nothing.
    pub fn new(own: Member, life: Life, cluster: Arc<Cluster>, rules: Rules, now: Millis) -> Self {
        let mut replica = Self {
            own,
            life,
            up: BTreeSet::new(),
            holdings: Holdings::default(),
            leftovers: Holdings::default(),
            everybody: Everybody::default(),
            buffer: CausalBuffer::new(rules.buffer),
            losses: Arc::default(),
            time: Stamp::ZERO,
            promise: Stamp::ZERO,
            stable: Arc::default(),
            stream: None,
            since: life,
            written: Stamp::ZERO,
            groups: BTreeMap::new(),
            is_named: false,
            lacking_since: now,
            asking: None,
            joins: life.wall_ms() % 1_024,
            answered: None,
            copied: BTreeMap::new(),
            saved: None,
            turns: Turns::new(u32::try_from(life.wall_ms() & 0xffff_ffff).unwrap_or(0)),
            rules,
            cluster,
        };
        replica.holdings.gain(&replica.cluster.slots_of(own));
        replica.begin_stream();
        replica
    }

    /// Who it is.
    pub fn stranger(&self) -> Stranger {
        Stranger {
            member: self.own,
            life: self.life,
            joined: self.has_joined(),
        }
    }

    /// The cluster as it knows it.
    pub fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// The cluster is another one from now on, or others are up.
    pub fn set_cluster(&mut self, cluster: Arc<Cluster>, up: BTreeSet<Member>, now: Millis) {
        self.up = up;
        if self.cluster == cluster {
            return;
        }
        let agreed = self.cluster.agrees_with(&cluster);
        self.cluster = cluster;
        self.everybody.keep(&self.cluster);
        self.copied.retain(|member, _| self.cluster.has(*member));
        let kept = self.cluster.slots_of(self.own);
        let held = self.holdings.slots();
        if kept != held {
            self.leftovers
                .take(&mut self.holdings, &held.without(&kept));
            self.holdings.take(&mut self.leftovers, &kept);
            self.holdings.gain(&kept);
            self.lacking_since = now;
            // What was asked for may be kept no longer, or was lacking then and is not now.
            self.asking = None;
        }
        self.begin_stream();
        if !agreed || !kept.without(&held).is_empty() {
            self.everybody.begin_anew();
        }
    }

    /// A node has sent a heartbeat, which is to be heeded.
    pub fn hear(&mut self, heartbeat: Arc<Heartbeat>, now: Millis) {
        let agrees = heartbeat.cluster.agrees_with(&self.cluster);
        // What is written here from now on is not too late there, however slow this clock is.
        self.time = self.time.max(heartbeat.report.promise);
        // From now on it waits for this life.
        self.is_named |= heartbeat.cluster.life(self.own) == self.life;
        self.everybody.hear(heartbeat, now, agrees);
    }

    /// Whether it has what there is of all that it keeps by the map that holds, and may write.
    pub fn has_joined(&self) -> bool {
        let mut unjoined = self.holdings.iter().filter(|it| !it.joined);
        self.is_named && unjoined.all(|it| !it.slots.meets(&self.kept()))
    }

    /// The slots that it keeps by the map that holds.
    pub fn kept(&self) -> Slots {
        self.cluster.map().slots_of(self.own)
    }

    /// Another group, another stream: who covers its last write covers all before it.
    fn begin_stream(&mut self) {
        let group = self.cluster.map().group_of(self.own);
        if group == self.stream.map(|stream| stream.group) {
            return;
        }
        self.written = Stamp::ZERO;
        self.stream = group.map(|group| Stream {
            group,
            member: self.own,
            since: self.since,
        });
        self.since = self.since.next();
    }

    /// The stream in which it writes, if it keeps anything.
    pub fn stream(&self) -> Option<Stream> {
        self.stream
    }

    /// What it has.
    pub fn holdings(&self) -> &Holdings {
        &self.holdings
    }

    /// The same, and what it keeps no longer.
    pub fn held(&self) -> impl Iterator<Item = &Holding> {
        self.holdings.iter().chain(self.leftovers.iter())
    }

    /// Everybody has everything up to there.
    pub fn stable(&self) -> &Arc<Floor> {
        &self.stable
    }

    /// The causal buffer.
    pub fn buffer(&self) -> &CausalBuffer {
        &self.buffer
    }

    fn slots_of(&mut self, group: Group) -> Arc<Slots> {
        const GROUPS_MAX: usize = 64;
        if self.groups.len() > GROUPS_MAX {
            self.groups.clear();
        }
        let slots = self.groups.entry(group);
        slots.or_insert_with(|| Arc::new(Slots::of(group))).clone()
    }
}

/// What a replica in this state does for clients, given what else is known.
pub fn status_of(has_joined: bool, is_removed: bool, is_stopping: bool) -> Status {
    match (is_stopping, is_removed, has_joined) {
        (true, ..) => Status::Stopping,
        (_, true, _) => Status::Removed,
        (.., false) => Status::Starting,
        (.., true) => Status::Serving,
    }
}

//! The protocol state of one replica: its range states and its peers' reports. It decides which
//! requests may be answered, and never touches a value.
//!
//! Invariants:
//! - a write that the vector clock covers was given to the store before, so a later read finds it
//!   or what has replaced it;
//! - a new write's timestamp is above everything that its client has seen, the closed timestamp and
//!   the watermark;
//! - the watermark rises only to the least closed timestamp of all members, and only once the clock
//!   covers what each of them reported with it;
//! - only the vector clock proves that a write was applied; the watermark only ends the wait for it.
//!
//! Absent on purpose: values, and membership, which the replica is told.

mod clients;
mod comparing;
mod copies;
mod joining;
mod memory;
mod merging;
mod progress;
mod pushes;
mod stable_clocks;
mod standing;
#[cfg(test)]
mod tests;
mod time;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::comparing::Comparisons;
use self::joining::Asking;
use self::stable_clocks::StableClocks;
use crate::core::Millis;
use crate::core::causality::buffer::{BufferLimits, CausalBuffer};
use crate::core::causality::clock::Watermark;
use crate::core::causality::range_state::{RangeState, RangeStates};
use crate::core::causality::wall_time::ClockVote;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Group, Member, Stream};
use crate::core::membership::cluster::{Cluster, Stranger};
use crate::core::replication::stability::{Everybody, Heard};
use crate::core::sharding::slots::Slots;
use crate::core::store::slot_counters::Turns;
use crate::core::wire::{Heartbeat, Report, Status};

pub use self::clients::{Admitted, Subject, Unready};
pub use self::joining::{RepairOutcome, RepairPlan};
pub use self::memory::Memory;
pub use self::merging::MergeMarks;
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
    /// How far apart wall clocks may be and still agree.
    pub max_drift_ms: u64,
    /// The most entries of a stable clock part in one response; at least 1.
    pub clock_page_entries: usize,
    /// What may wait in the causal buffer.
    pub buffer: BufferLimits,
}

/// See the module.
#[derive(Debug)]
pub struct Replica {
    own: Member,
    generation: Generation,
    cluster: Arc<Cluster>,
    /// Those who are believed up.
    up: BTreeSet<Member>,
    /// What it keeps, or is to keep.
    range_states: RangeStates,
    /// What it keeps no longer, until those have it who do.
    handoff_copies: RangeStates,
    everybody: Everybody,
    buffer: CausalBuffer,
    stable_clocks: StableClocks,
    /// True if the clocks may name writers that cannot have written to this replica's slots.
    has_foreign_writers: bool,
    merge_marks: MergeMarks,
    /// The merge mark whose full repairs are under way.
    settling: Option<Timestamp>,
    /// For each peer, the slots that are still to be repaired in full.
    full_repairs: BTreeMap<Member, Slots>,
    comparisons: Comparisons,
    clock_vote: ClockVote,
    /// The last reading of its hybrid clock.
    time: Timestamp,
    promise: Timestamp,
    /// Everybody has everything up to there.
    stable: Arc<Watermark>,
    /// In which it writes, if it keeps anything, and its last write there.
    stream: Option<Stream>,
    /// Names its next stream.
    since: Generation,
    written: Timestamp,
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
    copied: BTreeMap<Member, (Stream, Timestamp)>,
    /// What it says of itself, if that has to be saved before.
    saved: Option<Arc<Report>>,
    turns: Turns,
    rules: Rules,
}

impl Replica {
    /// A life that begins now, with nothing.
    pub fn new(
        own: Member,
        generation: Generation,
        cluster: Arc<Cluster>,
        rules: Rules,
        now: Millis,
    ) -> Self {
        let mut replica = Self {
            own,
            generation,
            up: BTreeSet::new(),
            range_states: RangeStates::default(),
            handoff_copies: RangeStates::default(),
            everybody: Everybody::default(),
            buffer: CausalBuffer::new(rules.buffer),
            stable_clocks: StableClocks::default(),
            has_foreign_writers: true,
            merge_marks: MergeMarks::default(),
            settling: None,
            full_repairs: BTreeMap::new(),
            comparisons: Comparisons::default(),
            clock_vote: ClockVote::new(rules.max_drift_ms, cluster.members().count(), now),
            time: Timestamp::ZERO,
            promise: Timestamp::ZERO,
            stable: Arc::default(),
            stream: None,
            since: generation,
            written: Timestamp::ZERO,
            groups: BTreeMap::new(),
            is_named: false,
            lacking_since: now,
            asking: None,
            joins: generation.wall_ms() % 1_024,
            answered: None,
            copied: BTreeMap::new(),
            saved: None,
            turns: Turns::new(u32::try_from(generation.wall_ms() & 0xffff_ffff).unwrap_or(0)),
            rules,
            cluster,
        };
        replica.range_states.gain(&replica.cluster.slots_of(own));
        replica.begin_stream();
        replica
    }

    /// Continues in a later generation, as a new writer, with all its data.
    pub fn renew(&mut self, generation: Generation) {
        debug_assert!(generation > self.generation, "generations only grow");
        (self.generation, self.since) = (generation, generation);
        (self.stream, self.asking) = (None, None);
        self.begin_stream();
    }

    /// Who it is.
    pub fn stranger(&self) -> Stranger {
        Stranger {
            member: self.own,
            generation: self.generation,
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
        self.comparisons.prune(self.own, &self.cluster, &cluster);
        self.cluster = cluster;
        self.update_voters(now);
        self.everybody.keep(&self.cluster);
        self.copied.retain(|member, _| self.cluster.has(*member));
        let kept = self.cluster.slots_of(self.own);
        let held = self.range_states.slots();
        if kept != held {
            self.handoff_copies
                .take(&mut self.range_states, &held.without(&kept));
            self.range_states.take(&mut self.handoff_copies, &kept);
            self.range_states.gain(&kept);
            self.lacking_since = now;
            self.has_foreign_writers = true;
            // What was asked for may be kept no longer, or was lacking then and is not now.
            self.asking = None;
        }
        self.begin_stream();
        if !agreed || !kept.without(&held).is_empty() {
            self.everybody.begin_anew();
        }
    }

    /// A node has sent a heartbeat, which is to be heeded.
    pub fn hear(&mut self, mut heartbeat: Arc<Heartbeat>, now: Millis) {
        // The watermark must not wait for a report whose clocks this replica cannot read.
        let is_resolved = self.resolve_heartbeat(&mut heartbeat, now);
        let agrees = is_resolved && heartbeat.cluster.agrees_with(&self.cluster);
        let from = heartbeat.from.member;
        self.clock_vote.hear(from, heartbeat.raw_wall_ms, now);
        if let Some(digest) = heartbeat.digest {
            self.compare(from, digest, now);
        }
        // What is written here from now on is not too late there, however slow this clock is.
        self.time = self.time.max(heartbeat.report.promise);
        // From now on it waits for this life.
        self.is_named |= heartbeat.cluster.generation(self.own) == self.generation;
        self.everybody.hear(heartbeat, now, agrees);
    }

    /// Returns the last heartbeats of the members that were heard recently.
    fn reachable(&self, now: Millis) -> impl Iterator<Item = &Heard> {
        let members = self.cluster.members();
        let heard = members.filter_map(|member| self.everybody.heard(member, &self.cluster));
        heard.filter(move |heard| now - heard.at < self.rules.silence_ms)
    }

    /// Whether it has what there is of all that it keeps by the map that holds, and may write.
    pub fn has_joined(&self) -> bool {
        let mut unjoined = self.range_states.iter().filter(|it| !it.joined);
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
        self.written = Timestamp::ZERO;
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
    pub fn range_states(&self) -> &RangeStates {
        &self.range_states
    }

    /// The same, and what it keeps no longer.
    pub fn held(&self) -> impl Iterator<Item = &RangeState> {
        self.range_states.iter().chain(self.handoff_copies.iter())
    }

    /// Everybody has everything up to there.
    pub fn stable(&self) -> &Arc<Watermark> {
        &self.stable
    }

    /// Returns the timestamp that the watermarks of all members have passed, for all writers.
    fn stable_watermark(&self) -> Timestamp {
        let watermarks = self.cluster.members().map(|it| self.stable.get(&it));
        watermarks.min().unwrap_or_default()
    }

    /// Returns the number of entries in the largest vector clock.
    pub fn clock_entries(&self) -> usize {
        let sizes = self
            .held()
            .map(|range_state| range_state.covered.clock.len());
        sizes.max().unwrap_or_default()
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

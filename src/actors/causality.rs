//! `Causality`: the one ordering point. Stamps writes, admits peers' writes, decides every 503.
//!
//! A shell around [`Replica`]. It tells `Store` what to apply before it lets any request see that the clock covers it, and both
//! go over edges of one kind into one mailbox, so a read that the clock admits finds its writes. It
//! parks replies, never itself.

mod clients;
mod copies;
mod merging;
mod peers;
mod saving;
mod waiting;
mod wall_time;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, ActorContext, AsyncContext, Context, Handler, SpawnHandle};

use self::waiting::Waiters;
use crate::core::Millis;
use crate::core::causality::parking::ParkingLot;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::Cluster;
use crate::core::replication::pauses::Pauses;
use crate::core::replication::persistence::{Saving, Sync};
use crate::core::replication::replica::{Memory, Replica, Rules, status_of};
use crate::core::wire::{self, Status};
use crate::messages::causality::{AwaitCopies, ClientRequest, Drain, Refusal, SaveDue};
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::{Beat, FetchJoin, Publish};
use crate::messages::store::{
    Acknowledge, ApplyOwn, ApplyWrites, Collect, ComputeDigest, Probe, ReadAll, ReadKey, ReadList,
    ReadPage, ReadSummary, Release, Save, TakePage,
};
use crate::messages::view::{ForgetLongestDown, Joined, MapReady, ViewChanged};
use crate::metrics::{Metrics, as_gauge};
use crate::time::{Uptime, WallClock};

/// Limits and times of [`Causality`].
#[derive(Debug, Clone, Copy)]
pub struct CausalityRules {
    /// Those of the protocol.
    pub replica: Rules,
    /// Requests parked at once.
    pub parked_max: usize,
    /// Longest wait of a parked request, in milliseconds.
    pub wait_max_ms: u64,
    /// Wait of requests that ask for none; 0 refuses at once.
    pub wait_default_ms: u64,
    /// Time between heartbeats; half of it while starting.
    pub heartbeat_ms: u64,
}

/// Edges from [`Causality`].
#[derive(Debug)]
pub struct CausalityEdges {
    /// To `Store`.
    pub apply_own: Edge<ApplyOwn>,
    /// To `Store`.
    pub apply: Edge<ApplyWrites>,
    /// To `Store`.
    pub acknowledge: Edge<Acknowledge>,
    /// To `Store`.
    pub take: Edge<TakePage>,
    /// To `Store`.
    pub read: Edge<ReadKey>,
    /// To `Store`.
    pub probe: Edge<Probe>,
    /// To `Store`.
    pub list: Edge<ReadList>,
    /// To `Store`.
    pub page: Edge<ReadPage>,
    /// To `Store`.
    pub read_all: Edge<ReadAll>,
    /// To `Store`.
    pub summary: Edge<ReadSummary>,
    /// To `Store`.
    pub collect: Edge<Collect>,
    /// To `Store`.
    pub release: Edge<Release>,
    /// To `Store`.
    pub digest: Edge<ComputeDigest>,
    /// To `Store`.
    pub save: Edge<Save>,
    /// To itself.
    pub save_due: Edge<SaveDue>,
    /// To `Broadcaster`.
    pub publish: Edge<Publish>,
    /// To `Broadcaster`.
    pub beat: Edge<Beat>,
    /// To `Broadcaster`.
    pub fetch: Edge<FetchJoin>,
    /// To `View`.
    pub joined: Edge<Joined>,
    /// To `View`.
    pub map_ready: Edge<MapReady>,
    /// To `View`.
    pub make_room: Edge<ForgetLongestDown>,
}

/// What a [`Causality`] is made of.
#[derive(Debug)]
pub struct CausalityParts {
    /// This node.
    pub own: Member,
    /// The life that it starts.
    pub generation: Generation,
    /// The cluster as its settings have it, or as it knew it.
    pub cluster: Arc<Cluster>,
    /// What it knew when it last saved.
    pub memory: Option<Memory>,
    /// When its saves are to outlive a power cut, if it saves.
    pub sync: Option<Sync>,
    /// Its limits.
    pub rules: CausalityRules,
    /// Its neighbours.
    pub edges: CausalityEdges,
    /// Where it counts.
    pub metrics: Metrics,
    /// Monotonic time.
    pub uptime: Uptime,
    /// Wall time.
    pub wall: Arc<dyn WallClock>,
}

/// The actor; see the module.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a state of its own")]
pub struct Causality {
    replica: Replica,
    generation: Generation,
    /// Each with its deadline, which stays if it has to be parked again.
    parking: ParkingLot<(ClientRequest, Millis)>,
    /// Requests that wait until the wall time is no longer pending.
    awaiting_time: Vec<ClientRequest>,
    /// The peers that are reported as holding other values.
    differing: BTreeSet<Member>,
    waiters: Waiters,
    /// Clients that want several replicas to have what they have written.
    copies_awaited: Vec<AwaitCopies>,
    removed: bool,
    stopping: bool,
    /// Whether `View` was told that this replica has what there is to have.
    told_joined: bool,
    store_full: bool,
    /// Whether there are as many tombstones as are kept for members that are down.
    tombstones_full: bool,
    /// Since when that is so, and some member holds them back.
    crowded_since: Option<Millis>,
    /// Who was said to hold tombstones back.
    holder: Option<Member>,
    /// Who is waited for, and not in the view.
    missed: BTreeSet<Member>,
    /// Those that get this node's writes.
    shard_peers: Arc<BTreeSet<Address>>,
    /// Up to which stamp the store was told to collect.
    collected: Timestamp,
    pauses: Pauses,
    /// When parked requests are looked at next; `None` while none is parked.
    alarm: Option<(Millis, SpawnHandle)>,
    /// When it saves, if it does.
    saving: Option<Saving>,
    parts: CausalityParts,
}

impl Causality {
    /// A replica that is starting.
    pub fn new(mut parts: CausalityParts) -> Self {
        let (cluster, rules, now) = (
            parts.cluster.clone(),
            parts.rules.replica,
            parts.uptime.now(),
        );
        let mut replica = match parts.memory.take() {
            Some(memory) => {
                Replica::resume(&memory, (parts.own, parts.generation), cluster, rules, now)
            }
            None => Replica::new(parts.own, parts.generation, cluster, rules, now),
        };
        if parts.sync.is_some() {
            replica.begin_to_save();
        }
        Self {
            replica,
            saving: parts.sync.map(|sync| Saving::new(sync, now)),
            generation: parts.generation,
            parking: ParkingLot::new(parts.rules.parked_max),
            awaiting_time: Vec::new(),
            differing: BTreeSet::new(),
            waiters: Waiters::default(),
            copies_awaited: Vec::new(),
            removed: false,
            stopping: false,
            told_joined: false,
            store_full: false,
            tombstones_full: false,
            crowded_since: None,
            holder: None,
            missed: BTreeSet::new(),
            shard_peers: Arc::default(),
            collected: Timestamp::ZERO,
            pauses: Pauses::new(parts.rules.heartbeat_ms, now),
            alarm: None,
            parts,
        }
    }

    fn now(&self) -> Millis {
        self.parts.uptime.now()
    }

    fn status(&self) -> Status {
        status_of(self.replica.has_joined(), self.removed, self.stopping)
    }

    /// Why no client is answered now, if so.
    fn closed(&self) -> Option<Refusal> {
        match self.status() {
            Status::Serving => None,
            Status::Starting => Some(Refusal::Starting),
            Status::Removed => Some(Refusal::Removed),
            Status::Stopping => Some(Refusal::Stopping),
        }
    }

    fn heartbeat_tick(&mut self, ctx: &mut Context<Self>) {
        self.pauses.beat(self.now());
        self.progress();
        self.mind_deadlines(ctx);
        self.save_progress();
        self.join();
        self.beat();
        let period = self.parts.rules.heartbeat_ms;
        let period = match self.status() {
            Status::Starting => period / 2,
            _ => period,
        };
        let period = Duration::from_millis(period.max(1));
        ctx.run_later(period, Self::heartbeat_tick);
    }

    /// Says to everybody what this replica has and knows.
    fn beat(&mut self) {
        let wall = self.wall_time();
        let heartbeat = wire::encode(&self.replica.heartbeat(self.status(), wall));
        self.parts.edges.beat.tell(Beat {
            heartbeat: heartbeat.into(),
        });
    }

    /// To be called when the replica may have got what it lacked, or lack something anew.
    fn mind_joined(&mut self) {
        let joined = self.replica.has_joined();
        if std::mem::replace(&mut self.told_joined, joined) != joined {
            self.parts.edges.joined.tell(Joined { joined });
            if joined {
                log::info!("serving as {}", self.generation_name());
            }
            self.beat();
        }
    }

    fn generation_name(&self) -> String {
        format!("{}@{}", self.parts.own, self.generation)
    }

    /// Continues in the later generation that `View` has taken.
    fn renew(&mut self, generation: Generation) {
        self.parts.metrics.begun_anew.inc();
        self.replica.renew(generation);
        self.generation = generation;
    }
}

impl Actor for Causality {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.mind_saving(ctx);
        self.heartbeat_tick(ctx);
    }
}

impl Handler<Mail<ViewChanged>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ViewChanged>, _: &mut Context<Self>) {
        let known = mail.open().known;
        let metrics = &self.parts.metrics;
        metrics.members_up.set(as_gauge(known.view.len()));
        self.removed = known.removed;
        self.shard_peers = Arc::new(known.shard_peers);
        if known.generation != self.generation {
            self.renew(known.generation);
        }
        if known.removed {
            self.refuse_parked();
        }
        let is_news = *known.cluster != **self.replica.cluster();
        let before = self.replica.cluster().map().id();
        let up = known.view.into_iter().map(Member::at).collect();
        self.replica.set_cluster(known.cluster, up, self.now());
        self.note_missed();
        self.note_map();
        if self.replica.cluster().map().id() != before {
            self.move_parked();
        }
        self.mind_joined();
        self.mind_waiters();
        if is_news {
            self.save();
            // Who is waited for by this has to hear it soon.
            self.beat();
        }
    }
}

impl Handler<Mail<Drain>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Drain>, _: &mut Context<Self>) {
        self.stopping = true;
        self.refuse_parked();
        self.beat();
        let _ = mail.open().reply.send(());
    }
}

impl Handler<Mail<Halt>> for Causality {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}

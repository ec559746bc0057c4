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
use crate::core::membership::cluster::ClusterState;
use crate::core::replication::pauses::PauseDetector;
use crate::core::replication::persistence::{PersistSchedule, SyncPolicy};
use crate::core::replication::replica::{Replica, ReplicaCheckpoint, ReplicaConfig, status_of};
use crate::core::wire::{self, ServingStatus};
use crate::messages::causality::{AwaitCopies, ClientRefusal, ClientRequest, Drain, PersistTick};
use crate::messages::lifecycle::Halt;
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::{FetchRepair, PushWrite, SendHeartbeat};
use crate::messages::store::{
    AcknowledgePush, ApplyLocalWrite, ApplyPage, ApplyWrites, CheckCondition, CollectGarbage,
    ComputeDigest, Persist, ReadKey, ReadList, ReadPage, ReadSnapshot, ReadSummary, ReleaseSlots,
};
use crate::messages::view::{BootstrapChanged, ForgetLongestDown, MapReady, ViewChanged};
use crate::metrics::{Metrics, as_gauge};
use crate::time::{Uptime, WallClock};

/// Limits and times of [`Causality`].
#[derive(Debug, Clone, Copy)]
pub struct CausalityConfig {
    /// Those of the protocol.
    pub replica: ReplicaConfig,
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
    pub apply_local_write: Edge<ApplyLocalWrite>,
    /// To `Store`.
    pub apply_writes: Edge<ApplyWrites>,
    /// To `Store`.
    pub acknowledge_push: Edge<AcknowledgePush>,
    /// To `Store`.
    pub apply_page: Edge<ApplyPage>,
    /// To `Store`.
    pub read_key: Edge<ReadKey>,
    /// To `Store`.
    pub check_condition: Edge<CheckCondition>,
    /// To `Store`.
    pub read_list: Edge<ReadList>,
    /// To `Store`.
    pub read_page: Edge<ReadPage>,
    /// To `Store`.
    pub read_snapshot: Edge<ReadSnapshot>,
    /// To `Store`.
    pub read_summary: Edge<ReadSummary>,
    /// To `Store`.
    pub collect_garbage: Edge<CollectGarbage>,
    /// To `Store`.
    pub release_slots: Edge<ReleaseSlots>,
    /// To `Store`.
    pub compute_digest: Edge<ComputeDigest>,
    /// To `Store`.
    pub persist: Edge<Persist>,
    /// To itself.
    pub persist_tick: Edge<PersistTick>,
    /// To `Broadcaster`.
    pub push_write: Edge<PushWrite>,
    /// To `Broadcaster`.
    pub send_heartbeat: Edge<SendHeartbeat>,
    /// To `Broadcaster`.
    pub fetch_repair: Edge<FetchRepair>,
    /// To `View`.
    pub bootstrap_changed: Edge<BootstrapChanged>,
    /// To `View`.
    pub map_ready: Edge<MapReady>,
    /// To `View`.
    pub forget_longest_down: Edge<ForgetLongestDown>,
}

/// What a [`Causality`] is made of.
#[derive(Debug)]
pub struct CausalityParts {
    /// This node.
    pub own: Member,
    /// The life that it starts.
    pub generation: Generation,
    /// The cluster as its settings have it, or as it knew it.
    pub cluster: Arc<ClusterState>,
    /// What it knew when it last saved.
    pub checkpoint: Option<ReplicaCheckpoint>,
    /// When its saves are to outlive a power cut, if it saves.
    pub sync: Option<SyncPolicy>,
    /// Its limits.
    pub config: CausalityConfig,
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
    differing_peers: BTreeSet<Member>,
    waiters: Waiters,
    /// Clients that want several replicas to have what they have written.
    copy_waiters: Vec<AwaitCopies>,
    removed: bool,
    stopping: bool,
    /// Whether `View` was told that this replica has what there is to have.
    reported_bootstrapped: bool,
    store_full: bool,
    /// Whether there are as many tombstones as are kept for members that are down.
    tombstones_full: bool,
    /// Since when that is so, and some member holds them back.
    tombstones_blocked_since: Option<Millis>,
    /// Who was said to hold tombstones back.
    gc_blocker: Option<Member>,
    /// Who is waited for, and not in the view.
    down_members: BTreeSet<Member>,
    /// Those that get this node's writes.
    shard_peers: Arc<BTreeSet<Address>>,
    /// Up to which stamp the store was told to collect.
    gc_horizon: Timestamp,
    pauses: PauseDetector,
    /// When parked requests are looked at next; `None` while none is parked.
    deadline_timer: Option<(Millis, SpawnHandle)>,
    /// When it saves, if it does.
    persistence: Option<PersistSchedule>,
    parts: CausalityParts,
}

impl Causality {
    /// A replica that is starting.
    pub fn new(mut parts: CausalityParts) -> Self {
        let (cluster, rules, now) = (
            parts.cluster.clone(),
            parts.config.replica,
            parts.uptime.now(),
        );
        let mut replica = match parts.checkpoint.take() {
            Some(memory) => {
                Replica::resume(&memory, (parts.own, parts.generation), cluster, rules, now)
            }
            None => Replica::new(parts.own, parts.generation, cluster, rules, now),
        };
        if parts.sync.is_some() {
            replica.enable_persistence();
        }
        Self {
            replica,
            persistence: parts.sync.map(|sync| PersistSchedule::new(sync, now)),
            generation: parts.generation,
            parking: ParkingLot::new(parts.config.parked_max),
            awaiting_time: Vec::new(),
            differing_peers: BTreeSet::new(),
            waiters: Waiters::default(),
            copy_waiters: Vec::new(),
            removed: false,
            stopping: false,
            reported_bootstrapped: false,
            store_full: false,
            tombstones_full: false,
            tombstones_blocked_since: None,
            gc_blocker: None,
            down_members: BTreeSet::new(),
            shard_peers: Arc::default(),
            gc_horizon: Timestamp::ZERO,
            pauses: PauseDetector::new(parts.config.heartbeat_ms, now),
            deadline_timer: None,
            parts,
        }
    }

    fn now(&self) -> Millis {
        self.parts.uptime.now()
    }

    fn status(&self) -> ServingStatus {
        status_of(self.replica.is_bootstrapped(), self.removed, self.stopping)
    }

    /// Why no client is answered now, if so.
    fn status_refusal(&self) -> Option<ClientRefusal> {
        match self.status() {
            ServingStatus::Serving => None,
            ServingStatus::Starting => Some(ClientRefusal::Starting),
            ServingStatus::Removed => Some(ClientRefusal::Removed),
            ServingStatus::Stopping => Some(ClientRefusal::Stopping),
        }
    }

    fn heartbeat_tick(&mut self, ctx: &mut Context<Self>) {
        self.pauses.tick(self.now());
        self.advance_watermarks();
        self.check_deadlines(ctx);
        self.persist_progress();
        self.start_repair();
        self.send_heartbeat();
        let period = self.parts.config.heartbeat_ms;
        let period = match self.status() {
            ServingStatus::Starting => period / 2,
            _ => period,
        };
        let period = Duration::from_millis(period.max(1));
        ctx.run_later(period, Self::heartbeat_tick);
    }

    /// Says to everybody what this replica has and knows.
    fn send_heartbeat(&mut self) {
        let wall = self.wall_time();
        let heartbeat = wire::encode(&self.replica.heartbeat(self.status(), wall));
        self.parts.edges.send_heartbeat.tell(SendHeartbeat {
            heartbeat: heartbeat.into(),
        });
    }

    /// To be called when the replica may have got what it lacked, or lack something anew.
    fn report_bootstrap_state(&mut self) {
        let joined = self.replica.is_bootstrapped();
        if std::mem::replace(&mut self.reported_bootstrapped, joined) != joined {
            self.parts.edges.bootstrap_changed.tell(BootstrapChanged {
                bootstrapped: joined,
            });
            if joined {
                log::info!("serving as {}", self.generation_name());
            }
            self.send_heartbeat();
        }
    }

    fn generation_name(&self) -> String {
        format!("{}@{}", self.parts.own, self.generation)
    }

    /// Continues in the later generation that `View` has taken.
    fn rejoin(&mut self, generation: Generation) {
        self.parts.metrics.rejoins.inc();
        self.replica.renew(generation);
        self.generation = generation;
    }
}

impl Actor for Causality {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        self.start_sync_timer(ctx);
        self.heartbeat_tick(ctx);
    }
}

impl Handler<Mail<ViewChanged>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<ViewChanged>, _: &mut Context<Self>) {
        let known = mail.open().membership;
        let metrics = &self.parts.metrics;
        metrics.members_up.set(as_gauge(known.view.len()));
        self.removed = known.removed;
        self.shard_peers = Arc::new(known.shard_peers);
        if known.generation != self.generation {
            self.rejoin(known.generation);
        }
        if known.removed {
            self.refuse_parked();
        }
        let is_news = *known.cluster != **self.replica.cluster();
        let before = self.replica.cluster().active_map().id();
        let up = known.view.into_iter().map(Member::new).collect();
        self.replica.set_cluster(known.cluster, up, self.now());
        self.update_down_gauges();
        self.update_map_gauges();
        if self.replica.cluster().active_map().id() != before {
            self.refuse_parked_as_moved();
        }
        self.report_bootstrap_state();
        self.answer_waiters();
        if is_news {
            self.schedule_persist();
            // Who is waited for by this has to hear it soon.
            self.send_heartbeat();
        }
    }
}

impl Handler<Mail<Drain>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Drain>, _: &mut Context<Self>) {
        self.stopping = true;
        self.refuse_parked();
        self.send_heartbeat();
        let _ = mail.open().reply.send(());
    }
}

impl Handler<Mail<Halt>> for Causality {
    type Result = ();

    fn handle(&mut self, _: Mail<Halt>, ctx: &mut Context<Self>) {
        ctx.terminate();
    }
}

//! The `Causality` actor, which puts all of this node's reads and writes in order.
//!
//! It assigns timestamps to local writes, delivers peers' writes in causal order, and decides
//! whether a client's dependencies are met. It also runs the heartbeat tick, which advances
//! watermarks and starts repairs. The rules are in the [`Gate`] and the [`Replica`]; this actor
//! feeds them messages and the time, and carries out their decisions.
//!
//! Invariants:
//! - A write is sent to `Store` before any request that depends on it. Both go into the same
//!   mailbox, so a read whose dependencies are met finds the write.
//! - No handler awaits anything. A request that cannot be answered yet is parked together with its
//!   reply channel, and the actor goes on to the next message.
//!
//! The actor holds no values (`Store` does) and decides nothing about membership (`View` does).

mod catch_up;
mod clients;
mod copies;
mod level;
mod maintenance;
mod merging;
mod peers;
mod persistence;
mod repair;
mod waiting;
mod wall_time;

pub mod write_tap;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use actix::{Actor, ActorContext, AsyncContext, Context, Handler, SpawnHandle};

use self::waiting::Waiters;
use crate::core::Millis;
use crate::core::gate::{Gate, GateConfig, GateEvent};
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::ClusterState;
use crate::core::membership::view::MembershipSnapshot;
use crate::core::replica::persistence::{PersistSchedule, SyncPolicy};
use crate::core::replica::{CatchUp, Replica, ReplicaCheckpoint, ReplicaConfig, status_of};
use crate::core::store::EvictablePrefixes;
use crate::core::wire::{Level, ServingStatus};
use crate::messages::causality::{AwaitCopies, ClientChannel, Drain, PersistTick};
use crate::messages::lifecycle::{DiskStateChanged, Halt};
use crate::messages::mailbox::{Edge, Mail};
use crate::messages::peers::{ExpeditePushes, FetchRepair, PushWrite, SendHeartbeat};
use crate::messages::store::{
    AcknowledgePush, AdvanceFeeds, ApplyEvictions, ApplyLocalWrite, ApplyPage, ApplyWrites,
    CheckWrite, CollectGarbage, ComputeDigest, OpenFeed, Persist, ReadKey, ReadPage, ReadPart,
    ReadSnapshot, ReadSummary, ReleaseSlots,
};
use crate::messages::view::{BootstrapChanged, ForgetDownMembers, MapReady, ViewChanged};
use crate::metrics::{Metrics, as_gauge};
use crate::time::{Uptime, WallClock};

/// The limits and intervals of the [`Causality`] actor.
#[derive(Debug, Clone, Copy)]
pub struct CausalityConfig {
    /// The configuration of the protocol state machine.
    pub replica: ReplicaConfig,
    /// The maximum number of requests that may wait for dependencies at once. The same number may
    /// also wait for peers to confirm this node's wall clock.
    pub parked_max: usize,
    /// The longest time that a request may be parked (held until its dependencies arrive), in
    /// milliseconds.
    pub wait_max_ms: u64,
    /// How long a request may wait for its dependencies if it specifies no wait, in milliseconds.
    /// With 0, a missing dependency causes an immediate refusal. `None` selects the short wait.
    pub wait_default_ms: Option<u64>,
    /// The time between heartbeats, in milliseconds. It is halved while the replica is starting.
    pub heartbeat_ms: u64,
    /// Clients' writes are refused while values of more bytes than this wait for the disk.
    pub disk_backlog_bytes: usize,
    /// A page of a full repair is shortened if it might remove more entries than this.
    pub page_removals_max: u64,
    /// The level to which the node raises the cluster as soon as all members allow it.
    pub level: Level,
    /// False keeps a new cluster from taking the highest level, as if it had been upgraded.
    pub may_found: bool,
}

/// The channels on which the [`Causality`] actor sends its messages.
#[derive(Debug)]
pub struct CausalityEdges {
    /// Has `Store` apply a client's write and answer the client.
    pub apply_local_write: Edge<ApplyLocalWrite>,
    /// Has `Store` apply peers' writes.
    pub apply_writes: Edge<ApplyWrites>,
    /// Has `Store` apply this node's evictions.
    pub apply_evictions: Edge<ApplyEvictions>,
    /// Has `Store` acknowledge a peer's batch once it is persisted.
    pub acknowledge_push: Edge<AcknowledgePush>,
    /// Has `Store` apply one page of missing writes that this node has fetched from a peer.
    pub apply_page: Edge<ApplyPage>,
    /// Has `Store` answer a GET.
    pub read_key: Edge<ReadKey>,
    /// Has `Store` check a write against the state of its key.
    pub check_write: Edge<CheckWrite>,
    /// Has `Store` read a part of a snapshot.
    pub read_part: Edge<ReadPart>,
    /// Has `Store` open the feed of a watch.
    pub open_feed: Edge<OpenFeed>,
    /// Tells the feeds in `Store` of the replica's progress.
    pub advance_feeds: Edge<AdvanceFeeds>,
    /// Has `Store` answer a peer's repair request.
    pub read_page: Edge<ReadPage>,
    /// Has `Store` answer an export with a snapshot.
    pub read_snapshot: Edge<ReadSnapshot>,
    /// Has `Store` complete a report on the replica's data with the key counts and the hash of the
    /// values. `Store` then sends the report to the requester.
    pub read_summary: Edge<ReadSummary>,
    /// Has `Store` remove expired values and old tombstones.
    pub collect_garbage: Edge<CollectGarbage>,
    /// Has `Store` drop the slots (parts of the key space) that have moved to other nodes. It is
    /// sent once the new owners have the data.
    pub release_slots: Edge<ReleaseSlots>,
    /// Has `Store` compute the digest, a hash of its values that replicas compare.
    pub compute_digest: Edge<ComputeDigest>,
    /// Has `Store` write its changes and a checkpoint to disk.
    pub persist: Edge<Persist>,
    /// Sends this actor a message that starts a checkpoint. The message queues behind those already
    /// in the mailbox, so one checkpoint covers all their changes.
    pub persist_tick: Edge<PersistTick>,
    /// Has `Broadcaster` send a local write to the other replicas that hold its key.
    pub push_write: Edge<PushWrite>,
    /// Has `Broadcaster` ask those replicas to acknowledge the writes at once.
    pub expedite_pushes: Edge<ExpeditePushes>,
    /// Has `Broadcaster` send a heartbeat to all peers.
    pub send_heartbeat: Edge<SendHeartbeat>,
    /// Has `Broadcaster` send a repair request to one peer.
    pub fetch_repair: Edge<FetchRepair>,
    /// Notifies `View` when the replica has finished its bootstrap (its initial copy of the data),
    /// or has to bootstrap again.
    pub bootstrap_changed: Edge<BootstrapChanged>,
    /// Notifies `View` that a reshard has finished copying data, so the new shard map can become
    /// active.
    pub map_ready: Edge<MapReady>,
    /// Asks `View` to stop waiting for the members that are down. It is sent while the tombstones
    /// are over their budget and such a member blocks garbage collection.
    pub forget_down_members: Edge<ForgetDownMembers>,
    /// Notifies `View` and `Broadcaster` when the disk hangs, and when it works again.
    pub disk_state_changed: [Edge<DiskStateChanged>; 2],
}

/// The arguments of [`Causality::new`].
#[derive(Debug)]
pub struct CausalityParts {
    /// This node.
    pub own: Member,
    /// The generation (the ID of one run of a node) in which the node starts.
    pub generation: Generation,
    /// The initial cluster state, from the settings or from the checkpoint.
    pub cluster: Arc<ClusterState>,
    /// The checkpoint to resume from; `None` if the node starts empty.
    pub checkpoint: Option<ReplicaCheckpoint>,
    /// When checkpoints are synced to disk; `None` if the node has no data directory.
    pub sync: Option<SyncPolicy>,
    /// The actor's limits and intervals.
    pub config: CausalityConfig,
    /// The keys that the node may delete for room.
    pub evictable: EvictablePrefixes,
    /// The edges to the other actors.
    pub edges: CausalityEdges,
    /// The node's metrics.
    pub metrics: Metrics,
    /// The monotonic clock, for deadlines and timeouts.
    pub uptime: Uptime,
    /// The wall clock, for timestamps and expiry.
    pub wall: Arc<dyn WallClock>,
}

/// The actor that orders all writes and admits or refuses clients' requests.
#[derive(Debug)]
pub struct Causality {
    replica: Replica,
    gate: Gate<ClientChannel>,
    catch_up: CatchUp,
    reported: peers::Reported,
    waiters: Waiters,
    /// Requests that wait for a write to reach a number of replicas.
    copy_waiters: Vec<AwaitCopies>,
    removed: bool,
    stopping: bool,
    /// True while the tombstones are over their budget.
    tombstones_full: bool,
    /// The time at which the store became stuck at its tombstone limit, with a down member blocking
    /// garbage collection. `None` if the store is not stuck.
    tombstones_blocked_since: Option<Millis>,
    /// The number of keys, tombstones and cells that `Store` has last reported.
    store_entries: u64,
    /// The peers to which this node pushes its writes.
    shard_peers: Arc<BTreeSet<Address>>,
    /// The latest garbage-collection limit sent to `Store`. `Store` may remove the tombstones whose
    /// timestamps are at or below this limit. The limit never decreases.
    gc_horizon: Timestamp,
    /// The timer for the earliest deadline among the waiting requests, as (firing time, handle).
    deadline_timer: Option<(Millis, SpawnHandle)>,
    /// The schedule of checkpoints; `None` if the node has no data directory.
    persistence: Option<PersistSchedule>,
    parts: CausalityParts,
}

impl Causality {
    /// Creates the actor. It resumes from the checkpoint if there is one; otherwise it has to
    /// bootstrap (copy the data from its peers) before it serves.
    pub fn new(mut parts: CausalityParts) -> Self {
        let cluster = parts.cluster.clone();
        let config = parts.config.replica;
        let now = parts.uptime.now();
        let mut replica = match parts.checkpoint.take() {
            Some(checkpoint) => Replica::resume(
                &checkpoint,
                parts.own,
                parts.generation,
                cluster,
                config,
                now,
            ),
            None => Replica::new(parts.own, parts.generation, cluster, config, now),
        };
        if parts.sync.is_some() {
            replica.enable_persistence();
        }
        replica.configure_level(parts.config.level);
        if !parts.config.may_found {
            replica.end_founding();
        }
        parts
            .metrics
            .level
            .set(replica.offered_level().number().into());
        let gate = GateConfig {
            parked_max: parts.config.parked_max,
            wait_max_ms: parts.config.wait_max_ms,
            wait_default_ms: parts.config.wait_default_ms,
            max_drift_ms: config.max_drift_ms,
            tick_ms: parts.config.heartbeat_ms,
            evictable: parts.evictable.clone(),
        };
        Self {
            reported: peers::Reported {
                level: replica.level(),
                ..peers::Reported::default()
            },
            replica,
            gate: Gate::new(gate, now),
            catch_up: CatchUp::new(now),
            persistence: parts.sync.map(|sync| {
                PersistSchedule::new(sync, now).with_backlog_max(parts.config.disk_backlog_bytes)
            }),
            waiters: Waiters::default(),
            copy_waiters: Vec::new(),
            removed: false,
            stopping: false,
            tombstones_full: false,
            tombstones_blocked_since: None,
            store_entries: 0,
            shard_peers: Arc::default(),
            gc_horizon: Timestamp::ZERO,
            deadline_timer: None,
            parts,
        }
    }

    fn now(&self) -> Millis {
        self.parts.uptime.now()
    }

    fn generation(&self) -> Generation {
        self.replica.identity().generation
    }

    fn status(&self) -> ServingStatus {
        status_of(self.replica.is_bootstrapped(), self.removed, self.stopping)
    }

    /// Does the periodic work, sends a heartbeat, and schedules the next tick.
    fn heartbeat_tick(&mut self, ctx: &mut Context<Self>) {
        self.advance_watermarks();
        self.check_deadlines(ctx);
        self.persist_progress();
        self.start_repair();
        self.review_level();
        self.update_catch_up();
        self.update_copy_gauges();
        self.send_heartbeat();
        let period = self.parts.config.heartbeat_ms;
        let period = match self.status() {
            ServingStatus::Starting => period / 2,
            _ => period,
        };
        self.check_disk(period);
        let period = Duration::from_millis(period.max(1));
        ctx.run_later(period, Self::heartbeat_tick);
    }

    /// Sends this replica's status, clocks and cluster state to all peers.
    fn send_heartbeat(&mut self) {
        let wall = self.wall_time();
        let heartbeat = self.replica.heartbeat(self.status(), wall);
        self.parts
            .edges
            .send_heartbeat
            .tell(SendHeartbeat { heartbeat });
    }

    /// Notifies `View` and the peers if the replica has just finished its bootstrap (its initial
    /// copy of the data), or must now bootstrap again. Call it after any step that may change
    /// whether the replica is bootstrapped.
    fn report_bootstrap_state(&mut self) {
        let bootstrapped = self.replica.is_bootstrapped();
        if std::mem::replace(&mut self.reported.is_bootstrapped, bootstrapped) != bootstrapped {
            let changed = BootstrapChanged { bootstrapped };
            self.parts.edges.bootstrap_changed.tell(changed);
            if bootstrapped {
                log::info!("serving as {}@{}", self.parts.own, self.generation());
                self.review_level();
            }
            self.send_heartbeat();
        }
    }

    /// Makes the running node continue under a new generation (the ID of one run of a node), which
    /// `View` has chosen. The node keeps all its data.
    fn rejoin(&mut self, generation: Generation) {
        self.parts.metrics.rejoins.inc();
        self.replica.renew(generation);
    }

    /// Adopts the membership that `View` reports. If this node has been removed or the active shard
    /// map has changed, refuses the requests that wait for dependencies.
    fn apply_membership(&mut self, membership: MembershipSnapshot) {
        let metrics = &self.parts.metrics;
        metrics.members_up.set(as_gauge(membership.view.len()));
        self.removed = membership.removed;
        self.shard_peers = Arc::new(membership.shard_peers);
        if membership.generation != self.generation() {
            self.rejoin(membership.generation);
        }
        if membership.removed {
            self.pass_to_gate(GateEvent::Closed);
        }
        let cluster_changed = *membership.cluster != **self.replica.cluster();
        let previous_map = self.replica.cluster().active_map().id();
        let up = membership.view.into_iter().map(Member::new).collect();
        self.replica.set_cluster(membership.cluster, up, self.now());
        self.update_down_gauges();
        self.update_map_gauges();
        if self.replica.cluster().active_map().id() != previous_map {
            self.pass_to_gate(GateEvent::MapChanged);
        }
        self.report_bootstrap_state();
        self.answer_waiters();
        if cluster_changed {
            self.schedule_persist();
            // Watermarks stand still until the members agree on the cluster state, so the new state
            // is sent without waiting for the next tick.
            self.send_heartbeat();
        }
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
        self.apply_membership(mail.open().membership);
    }
}

impl Handler<Mail<Drain>> for Causality {
    type Result = ();

    fn handle(&mut self, mail: Mail<Drain>, _: &mut Context<Self>) {
        self.stopping = true;
        self.pass_to_gate(GateEvent::Closed);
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

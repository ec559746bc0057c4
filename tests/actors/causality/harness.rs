//! Starts `Causality` with probes (actors that only record messages) as its neighbours, and sends
//! it the messages that clients, peers and `View` would send.

mod repairs;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use actix::{Actor, Handler};
use causet::actors::causality::{Causality, CausalityConfig, CausalityEdges, CausalityParts};
use causet::core::accounting::prefixes::KeyPrefixes;
use causet::core::clock::range_state::{Coverage, RangeState};
use causet::core::clock::watermark::Watermark;
use causet::core::gate::{ClientResponse, Operation};
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Member, WriteId};
use causet::core::membership::cluster::{ClusterState, NodeIdentity};
use causet::core::membership::view::MembershipSnapshot;
use causet::core::metadata::Metadata;
use causet::core::redis::span::{LongSpans, SpanLimits};
use causet::core::replica::delivery::buffer::BufferLimits;
use causet::core::replica::durability::persistence::SyncPolicy;
use causet::core::replica::{ReplicaCheckpoint, ReplicaConfig};
use causet::core::request::ClientRefusal;
use causet::core::roles::KeyRoles;
use causet::core::sharding::map::ShardMap;
use causet::core::wire::forward::Wait;
use causet::core::wire::{
    self, Heartbeat, ProgressReport, PushResponse, ServingStatus, WriteBatch,
};
use causet::core::write::{PushedWrite, Write};
use causet::messages::causality::{
    ClientReply, ClientRequest, DeliverBatch, DismissLosses, GroupChanged, PeerReported,
    PersistTick, ReadStatus,
};
use causet::messages::lifecycle::DiskStateChanged;
use causet::messages::mailbox::Mail;
use causet::messages::peers::{ExpeditePushes, FetchRepair, PushWrites, SendHeartbeat};
use causet::messages::shared_value::SharedValue;
use causet::messages::store::{
    AcknowledgePush, AdvanceFeeds, ApplyEvictions, ApplyLocalWrites, ApplyPage, ApplyWrites,
    CheckWrites, CollectGarbage, ComputeDigest, OpenFeed, Persist, ReadFragment, ReadKey, ReadPage,
    ReadPart, ReadSnapshot, ReadSummary, RecordSpans, ReleaseSlots, RestoreDropped, StageCells,
};
use causet::messages::view::{BootstrapChanged, ForgetDownMembers, MapReady, ViewChanged};
use causet::metrics::Metrics;
use causet::time::{Uptime, WallClock};
use tokio::sync::oneshot;

use super::fixtures::{
    START_MS, clock, cluster, ids, member, metadata, only, put, refusal, writes_of,
};
use crate::support::{Mailbox, Probe, Received, pass, probe, probe_of_many, sum_of_messages};

sum_of_messages! {
    /// The messages to `Store`.
    ToStore: ReadFragment, StageCells, DismissLosses, RestoreDropped,
    ApplyEvictions, ApplyLocalWrites, ApplyWrites, AcknowledgePush, ApplyPage, ReadKey, CheckWrites, ReadPart, ReadPage, ReadSnapshot, ReadSummary, ReleaseSlots, Persist, OpenFeed, RecordSpans
}

sum_of_messages! {
    /// The messages that the actor sends to `Store` on heartbeat ticks. They are recorded
    /// separately, so that tests can assert the exact sequence of the other messages to `Store`.
    Periodic: AdvanceFeeds, CollectGarbage, ComputeDigest
}

sum_of_messages! {
    /// The messages to `Broadcaster`.
    ToBroadcaster: PushWrites, ExpeditePushes, SendHeartbeat, FetchRepair, DiskStateChanged
}

sum_of_messages! {
    /// The messages to `View`.
    ToView: BootstrapChanged, MapReady, ForgetDownMembers, DiskStateChanged
}

/// The actor's configuration in these tests: the default intervals and timeouts, with small queues.
pub(super) const CONFIG: CausalityConfig = CausalityConfig {
    replica: ReplicaConfig {
        margin_ms: 2_000,
        bootstrap_ms: 500,
        pending_max_ms: 500,
        silence_ms: 500,
        handoff_hold_ms: 2_000,
        max_drift_ms: 60_000,
        clock_page_entries: 100,
        buffer: BufferLimits {
            writes: 2,
            bytes: 1 << 20,
        },
    },
    spans: SpanLimits {
        weight: 1 << 20,
        input_weight: 1_000,
        waiting_writes: 2,
    },
    parked_max: 100,
    wait_max_ms: 20_000,
    wait_default_ms: None,
    heartbeat_ms: 250,
    disk_backlog_bytes: 16 << 20,
    page_removals_max: 1_000,
};

/// A wall clock that runs with virtual time and can be set.
#[derive(Debug)]
pub(super) struct RunningClock {
    uptime: Uptime,
    start_ms: AtomicU64,
}

impl RunningClock {
    /// Sets the clock to run `ms` milliseconds ahead of the true time; 0 corrects it.
    pub(super) fn set_ahead(&self, ms: u64) {
        self.start_ms.store(START_MS + ms, Ordering::Relaxed);
    }

    /// Returns the true time, which the peers' clocks show.
    pub(super) fn true_ms(&self) -> u64 {
        START_MS + self.uptime.now()
    }
}

impl WallClock for RunningClock {
    fn now_ms(&self) -> u64 {
        self.start_ms.load(Ordering::Relaxed) + self.uptime.now()
    }
}

/// The state that the actor starts with. By default it is one of three nodes, without shards and
/// without a disk.
pub(super) struct Setup {
    pub(super) cluster: ClusterState,
    pub(super) config: CausalityConfig,
    pub(super) sync: Option<SyncPolicy>,
    pub(super) checkpoint: Option<ReplicaCheckpoint>,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            cluster: cluster(3, ShardMap::unsharded()),
            config: CONFIG,
            sync: None,
            checkpoint: None,
        }
    }
}

impl Setup {
    /// Returns the default setup for a cluster of `size` nodes.
    pub(super) fn of_size(size: u8) -> Self {
        Self {
            cluster: cluster(size, ShardMap::unsharded()),
            ..Self::default()
        }
    }

    /// Starts the actor and reports all members as up.
    pub(super) fn start(self) -> Harness {
        let (store_mailbox, store) = probe_of_many();
        let (periodic_mailbox, periodic) = probe_of_many();
        let (broadcaster_mailbox, broadcaster) = probe_of_many();
        let (view_mailbox, view) = probe_of_many();
        let (persist_tick, persist_ticks) = probe();
        let (group_changed, group_news) = probe();
        let edges = CausalityEdges {
            apply_local_writes: store_mailbox.edge(),
            apply_evictions: store_mailbox.edge(),
            apply_writes: store_mailbox.edge(),
            acknowledge_push: store_mailbox.edge(),
            apply_page: store_mailbox.edge(),
            read_key: store_mailbox.edge(),
            check_writes: store_mailbox.edge(),
            read_part: store_mailbox.edge(),
            open_feed: store_mailbox.edge(),
            advance_feeds: periodic_mailbox.edge(),
            read_page: store_mailbox.edge(),
            read_fragment: store_mailbox.edge(),
            stage_cells: store_mailbox.edge(),
            read_snapshot: store_mailbox.edge(),
            read_summary: store_mailbox.edge(),
            release_slots: store_mailbox.edge(),
            persist: store_mailbox.edge(),
            restore_dropped: store_mailbox.edge(),
            dismiss_losses: store_mailbox.edge(),
            collect_garbage: periodic_mailbox.edge(),
            compute_digest: periodic_mailbox.edge(),
            persist_tick,
            push_writes: broadcaster_mailbox.edge(),
            record_spans: store_mailbox.edge(),
            group_changed,
            expedite_pushes: broadcaster_mailbox.edge(),
            send_heartbeat: broadcaster_mailbox.edge(),
            fetch_repair: broadcaster_mailbox.edge(),
            bootstrap_changed: view_mailbox.edge(),
            map_ready: view_mailbox.edge(),
            forget_down_members: view_mailbox.edge(),
            disk_state_changed: [view_mailbox.edge(), broadcaster_mailbox.edge()],
        };
        let metrics = Metrics::new();
        let uptime = Uptime::starting();
        let start_ms = AtomicU64::new(START_MS);
        let wall = Arc::new(RunningClock { uptime, start_ms });
        let long_spans = SharedValue::default();
        let actor = Causality::new(CausalityParts {
            own: member(1),
            generation: self.cluster.generation(member(1)),
            cluster: Arc::new(self.cluster.clone()),
            checkpoint: self.checkpoint,
            sync: self.sync,
            config: self.config,
            roles: KeyRoles {
                evictable: KeyPrefixes::new(["cache/"]),
                ..KeyRoles::default()
            },
            edges,
            long_spans: long_spans.clone(),
            metrics: metrics.clone(),
            uptime,
            wall: wall.clone(),
            tap: None,
        });
        let harness = Harness {
            actor: Mailbox::of(actor.start()),
            cluster: self.cluster,
            store,
            store_mailbox,
            periodic,
            broadcaster,
            broadcaster_mailbox,
            view,
            persist_ticks,
            group_news,
            long_spans,
            wall,
            metrics,
        };
        let membership = harness.membership();
        harness.actor.tell(ViewChanged { membership });
        harness
    }

    /// Starts the actor and waits until it serves clients. That takes 501 ms, because the actor
    /// first looks for a peer that has data. The next heartbeat tick is due at 750 ms.
    pub(super) async fn serve(mut self) -> Harness {
        // The node is the first to start, so no peer can have data.
        let cluster = self.cluster.clone();
        let members: Vec<_> = cluster.members().collect();
        let map = cluster.active_map();
        self.cluster = ClusterState::new(
            member(1),
            cluster.generation(member(1)),
            &members,
            map.clone(),
        );
        let mut harness = self.start();
        pass(CONFIG.replica.bootstrap_ms + 1).await;
        harness.cluster = cluster;
        harness.actor.tell(ViewChanged {
            membership: harness.membership(),
        });
        assert_eq!(harness.status().await, ServingStatus::Serving);
        tokio::task::yield_now().await;
        harness.broadcaster.borrow_mut().clear();
        harness.view.borrow_mut().clear();
        harness
    }
}

/// The running `Causality` actor, and the messages that it has sent to other actors.
pub(super) struct Harness {
    pub(super) actor: Mailbox<Causality>,
    /// The cluster state that `View` and the peers report.
    pub(super) cluster: ClusterState,
    pub(super) store: Received<ToStore>,
    pub(super) store_mailbox: Mailbox<Probe<ToStore>>,
    pub(super) periodic: Received<Periodic>,
    pub(super) broadcaster: Received<ToBroadcaster>,
    pub(super) broadcaster_mailbox: Mailbox<Probe<ToBroadcaster>>,
    pub(super) view: Received<ToView>,
    /// The `PersistTick` messages that the actor has sent to itself. They are intercepted, and
    /// reach the actor only if a test passes them on.
    pub(super) persist_ticks: Received<PersistTick>,
    /// Likewise, the messages of the groups in its spans.
    pub(super) group_news: Received<GroupChanged>,
    pub(super) long_spans: SharedValue<LongSpans>,
    pub(super) wall: Arc<RunningClock>,
    pub(super) metrics: Metrics,
}

impl Harness {
    /// Starts an actor with the default [`Setup`], and waits until it serves clients.
    pub(super) async fn serving() -> Self {
        Setup::default().serve().await
    }

    /// Sends a message and waits 1 ms, so that the actor handles it and the probes record what the
    /// actor sends.
    pub(super) async fn send<M: Send + 'static>(&self, message: M)
    where
        Causality: Handler<Mail<M>>,
    {
        self.actor.tell(message);
        pass(1).await;
    }

    pub(super) async fn status(&self) -> ServingStatus {
        self.actor.ask(|reply| ReadStatus { reply }).await.serving
    }

    /// Sends a client's request, and returns the receiver of the response. Dropping the receiver
    /// simulates a client that disconnects.
    pub(super) fn request(
        &self,
        operation: Operation,
        metadata: Metadata,
        wait_ms: Option<u64>,
    ) -> oneshot::Receiver<ClientResponse> {
        self.actor.request(|reply| ClientRequest {
            operation,
            metadata,
            wait: wait_ms.map(Wait::Stated),
            reply: ClientReply::new(reply),
        })
    }

    /// Sends a request that states no wait, and lets the actor handle it.
    pub(super) async fn submit(
        &self,
        operation: Operation,
        deps: &[WriteId],
    ) -> oneshot::Receiver<ClientResponse> {
        let response = self.request(operation, metadata(deps), None);
        pass(1).await;
        response
    }

    /// Sends a request that must be refused at once, and returns the reason.
    pub(super) async fn refused(&self, operation: Operation, deps: &[WriteId]) -> ClientRefusal {
        let response = self.submit(operation, deps).await.try_recv();
        refusal(response.expect("the request is answered at once"))
    }

    /// Sends a PUT that must be accepted. Removes and returns the write that the actor sent to
    /// `Store`.
    pub(super) async fn put(&self, deps: &[WriteId]) -> Write {
        let _response = self.submit(put(), deps).await;
        only(self.committed())
    }

    /// Takes the clients' writes that the actor has sent to `Store`.
    pub(super) fn committed(&self) -> Vec<Write> {
        let messages = take!(self.store, ToStore::ApplyLocalWrites);
        messages.iter().flat_map(writes_of).collect()
    }

    /// Takes the writes that the actor has sent to `Broadcaster`.
    pub(super) fn pushed(&self) -> Vec<PushedWrite> {
        let messages = take!(self.broadcaster, ToBroadcaster::PushWrites);
        let writes = messages.iter().flat_map(|it| it.writes.iter());
        writes.map(|it| it.pushed.clone()).collect()
    }

    /// Delivers a batch of writes from one writer. `after` is the timestamp of that writer's last
    /// write before the batch.
    pub(super) async fn push_after(
        &self,
        after: Timestamp,
        writes: Vec<Write>,
    ) -> oneshot::Receiver<PushResponse> {
        let batch = WriteBatch {
            writer: writes[0].id().writer,
            previous_timestamp: after,
            writes,
            continued: Vec::new(),
        };
        let response = self.actor.request(|reply| DeliverBatch { batch, reply });
        pass(1).await;
        response
    }

    /// Delivers a writer's first write.
    pub(super) async fn push(&self, write: Write) -> oneshot::Receiver<PushResponse> {
        self.push_after(Timestamp::ZERO, vec![write]).await
    }

    /// Returns the IDs of the local and pushed writes that the actor has sent to `Store`, in order.
    pub(super) fn applied(&self) -> Vec<WriteId> {
        let record = self.store.borrow();
        let applied = record.iter().flat_map(|message| match message {
            ToStore::ApplyWrites(apply) => ids(&apply.writes),
            ToStore::ApplyLocalWrites(apply) => ids(&writes_of(apply)),
            _ => Vec::new(),
        });
        applied.collect()
    }

    /// Returns the membership in which every member of `self.cluster` is up.
    pub(super) fn membership(&self) -> MembershipSnapshot {
        let peers = self.cluster.shard_peers(member(1));
        MembershipSnapshot {
            unreached: Vec::new(),
            generation: self.cluster.generation(member(1)),
            cluster: Arc::new(self.cluster.clone()),
            view: self.cluster.members().map(Member::address).collect(),
            removed: false,
            links: Vec::new(),
            is_upgraded: true,
            shard_peers: peers.into_iter().map(Member::address).collect(),
        }
    }

    /// Changes the cluster state and sends the new state to the actor, with every member up.
    pub(super) async fn change_cluster(&mut self, change: impl FnOnce(&mut ClusterState)) {
        change(&mut self.cluster);
        let membership = self.membership();
        self.send(ViewChanged { membership }).await;
    }

    /// Tells the actor that exactly these nodes are down.
    pub(super) async fn set_down(&self, down: &[u8]) {
        let mut membership = self.membership();
        let is_down = |address| down.iter().any(|n| member(*n).address() == address);
        membership.view.retain(|address| !is_down(*address));
        self.send(ViewChanged { membership }).await;
    }

    /// Tells the actor that an operator has removed its node from the cluster, or has added it
    /// again.
    pub(super) async fn set_removed(&self, removed: bool) {
        let membership = MembershipSnapshot {
            removed,
            ..self.membership()
        };
        self.send(ViewChanged { membership }).await;
    }

    /// Returns the progress report of a healthy peer `n` that has applied these writes. Its closed
    /// timestamp and its watermark are both the true time minus `margin_ms`. The peer will neither
    /// make nor wait for writes older than that.
    pub(super) fn report(&self, n: u8, applied: &[WriteId]) -> ProgressReport {
        let wall_ms = self.wall.true_ms();
        let closed_timestamp = Timestamp::from_ms(wall_ms - CONFIG.replica.margin_ms);
        let members = self.cluster.known_members();
        let watermark: Watermark = members.map(|member| (member, closed_timestamp)).collect();
        let range_state = RangeState {
            slots: self.cluster.slots_of(member(n)),
            coverage: Coverage {
                watermark: watermark.clone(),
                clock: clock(applied).into(),
            },
            bootstrapped: true,
            ..RangeState::default()
        };
        ProgressReport {
            status: ServingStatus::Serving,
            wall_ms,
            closed_timestamp,
            watermark,
            range_states: vec![range_state],
            ready: true,
        }
    }

    /// Returns a heartbeat of peer `n` with this report.
    pub(super) fn heartbeat(&self, n: u8, report: ProgressReport) -> Heartbeat {
        Heartbeat {
            from: NodeIdentity {
                member: member(n),
                generation: self.cluster.generation(member(n)),
            },
            cluster: Arc::new(self.cluster.clone()),
            raw_wall_ms: report.wall_ms,
            merge_mark: Timestamp::ZERO,
            report: Arc::new(report),
            digest: None,
        }
    }

    /// Encodes a heartbeat, decodes it and delivers it, as the network would. The encoding shortens
    /// each vector clock: one ID replaces the entries of writers that have stopped.
    pub(super) async fn receive(&self, heartbeat: &Heartbeat) {
        let heartbeat = Arc::new(wire::decode(&wire::encode(heartbeat)).unwrap());
        self.send(PeerReported { heartbeat }).await;
    }

    /// Delivers a heartbeat of a healthy peer `n` that has applied these writes.
    pub(super) async fn hear(&self, n: u8, applied: &[WriteId]) {
        let heartbeat = self.heartbeat(n, self.report(n, applied));
        self.receive(&heartbeat).await;
    }

    /// Runs `rounds` heartbeat periods. At the start of each period, every one of `peers` reports
    /// that it has applied these writes.
    pub(super) async fn hear_for(&self, rounds: u32, peers: &[u8], applied: &[WriteId]) {
        for _ in 0..rounds {
            for peer in peers {
                self.hear(*peer, applied).await;
            }
            pass(CONFIG.heartbeat_ms - peers.len() as u64).await;
        }
    }

    /// Takes the heartbeats that the actor has sent.
    pub(super) fn heartbeats(&self) -> Vec<Heartbeat> {
        let sent = take!(self.broadcaster, ToBroadcaster::SendHeartbeat);
        // The encoding leaves out the stable part of each clock, as a link does.
        let decode = |sent: &SendHeartbeat| wire::decode(&wire::encode(&sent.heartbeat)).unwrap();
        sent.iter().map(decode).collect()
    }

    /// Takes the heartbeats that the actor has sent, and returns the last.
    #[track_caller]
    pub(super) fn last_heartbeat(&self) -> Heartbeat {
        self.heartbeats().pop().expect("a heartbeat was sent")
    }
}

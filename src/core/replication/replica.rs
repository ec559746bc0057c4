//! The protocol state of one replica: which writes it has applied, and which writes its peers
//! report. It decides which requests the node may serve, and never reads or changes a value.
//!
//! Invariants:
//! - If the vector clock covers a write, the replica has already passed that write to the store. A
//!   later read finds the write or a newer version.
//! - A new write's timestamp is larger than every timestamp that its client has seen. It is also
//!   larger than the closed timestamp and the watermark.
//! - Each member reports a *closed timestamp*, up to which it makes no more writes. The *watermark*
//!   rises to the least of these once the replica has all writes that the members reported.
//! - The replica stops waiting for writes at or below the watermark. Only the vector clock proves
//!   that it has applied them.
//!
//! Values live in the store, and membership is decided elsewhere and passed to
//! [`Replica::set_cluster`]. Each submodule implements one part of the protocol on [`Replica`].

mod availability;
mod bootstrap;
mod catch_up;
mod checkpoint;
mod clients;
mod copies;
mod digests;
mod lag;
mod level;
mod links;
mod maintenance;
mod member_progress;
mod merging;
mod missing;
mod pushes;
mod repair;
mod requests;
mod retention;
mod short_wait;
mod stable_clocks;
mod time;
mod watching;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::bootstrap::Bootstrap;
use self::digests::Comparisons;
use self::lag::Lag;
use self::repair::is_current;
use self::requests::Requests;
use self::stable_clocks::StableClocks;
use self::watching::WatchHistory;
use crate::core::Millis;
use crate::core::causality::buffer::{BufferLimits, CausalBuffer};
use crate::core::causality::range_state::{RangeState, RangeStates};
use crate::core::causality::wall_time::ClockVote;
use crate::core::causality::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member, ShardRange, Writer};
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::membership::liveness::LinkStatus;
use crate::core::replication::stability::StabilityTracker;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::slot_counters::SlotCounters;
use crate::core::wire::{ArrivingWrites, Heartbeat, Level, ProgressReport, ServingStatus};

pub use self::catch_up::{CatchUp, CatchUpStatus};
pub use self::checkpoint::ReplicaCheckpoint;
pub use self::clients::{Admission, AdmitError, RequestScope};
pub use self::maintenance::Maintenance;
pub use self::member_progress::MemberProgress;
pub use self::merging::MergeMarks;
pub use self::pushes::Delivery;
pub use self::repair::{RepairOutcome, RepairPlan};

/// The timeouts and limits of a [`Replica`]. Times are in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaConfig {
    /// Limits how late a pushed write may arrive. The replica drops pushed writes at or below its
    /// closed timestamp, and keeps that timestamp this far behind the slowest member's wall clock.
    /// Distant peers add a few round trips to the margin.
    pub margin_ms: u64,
    /// How long a node looks for a peer from which to copy its new slots, before it may do without
    /// one.
    pub bootstrap_ms: Millis,
    /// Extends the wait of `bootstrap_ms` up to this time while a member's link is still pending.
    pub pending_max_ms: Millis,
    /// A peer counts as unreachable once it has sent no heartbeat for this long, or for as long as
    /// its link may be silent if that is longer.
    pub silence_ms: Millis,
    /// How long after a peer's repair request the node keeps all slots that it no longer owns.
    pub handoff_hold_ms: Millis,
    /// Two nodes' wall clocks count as agreeing if they differ by at most this much.
    pub max_drift_ms: u64,
    /// The maximum number of vector clock entries in one response; at least 1. Peers fetch the
    /// entries of writers that no longer write in pages of this size.
    pub clock_page_entries: usize,
    /// The capacity of the causal buffer, where pushed writes wait for the writes that precede
    /// them.
    pub buffer: BufferLimits,
}

/// The replication state machine of one node. It tracks which writes the node has applied, and
/// tells the caller which writes to store and which messages to send.
#[derive(Debug)]
pub struct Replica {
    own: Member,
    generation: Generation,
    cluster: Arc<ClusterState>,
    /// The members that the failure detector considers up.
    up: BTreeSet<Member>,
    /// The latest status of the link to each peer.
    links: BTreeMap<Member, LinkStatus>,
    /// For each peer whose pushes are delayed on its link, the first delayed write.
    arriving: BTreeMap<Member, ArrivingWrites>,
    /// The state of the slots that this node owns under the active or the pending shard map.
    range_states: RangeStates,
    /// The state of the slots that this node no longer owns. The node keeps these slots until their
    /// new owners have copied them.
    handoff_copies: RangeStates,
    stability: StabilityTracker,
    buffer: CausalBuffer,
    stable_clocks: StableClocks,
    /// True if the vector clocks may list writers that cannot write to any of this replica's slots.
    /// The next tick removes those entries.
    has_foreign_writers: bool,
    merge_marks: MergeMarks,
    /// `Some` while the replica compares all its data with the other owners because old data has
    /// returned to the cluster. Holds the time of that return.
    settling: Option<Timestamp>,
    /// For each peer, the slots whose whole content this replica still has to compare with that
    /// peer.
    full_repairs: BTreeMap<Member, SlotSet>,
    comparisons: Comparisons,
    clock_vote: ClockVote,
    /// The latest reading of the hybrid logical clock.
    hlc: Timestamp,
    closed_timestamp: Timestamp,
    /// The latest wall time that other members have checked, in milliseconds, and when this node
    /// took it. `None` until there is one.
    checked_time: Option<(u64, Millis)>,
    /// The tombstones of DELETEs stay until the stable watermark has passed this timestamp.
    keep_deletes_until: Timestamp,
    /// The stable watermark: all owners have the writes at or below it. It is in an `Arc` so that
    /// each request can hold it without a copy.
    stable: Arc<Watermark>,
    /// The writer identity that this node puts into new write IDs, or `None` if the active shard
    /// map gives the node no shard.
    writer: Option<Writer>,
    /// The `generation` that this node will put into its write IDs after its next change of shard
    /// range.
    next_writer_generation: Generation,
    last_written: Timestamp,
    /// Increments do not continue the totals that began at or below this timestamp.
    totals_ended: Timestamp,
    level: Level,
    /// The level whose format the data directory has. Unused without a directory.
    persisted_level: Level,
    /// A cache of the slots of recently used shard ranges.
    range_slots: BTreeMap<ShardRange, Arc<SlotSet>>,
    /// True once a peer's heartbeat has listed this node's current generation (run), or the node
    /// has given up looking for a peer. Until then the node must not write: peers that do not know
    /// of this run would not wait for its writes.
    is_acknowledged: bool,
    bootstrap: Bootstrap,
    requests: Requests,
    /// When this node last received a repair request. The node does not drop slots that it no
    /// longer owns while that repair may still be reading them.
    last_repair_served_at: Option<Millis>,
    /// For each peer, the writer and timestamp of the latest write that this node pushed and the
    /// peer acknowledged.
    push_acks: BTreeMap<Member, (Writer, Timestamp)>,
    /// The peers that lacked some of this node's writes at the last tick.
    lags: BTreeMap<Member, Lag>,
    /// The progress report from the latest durable checkpoint. Heartbeats carry this report. `None`
    /// if the node has no data directory.
    persisted_report: Option<Arc<ProgressReport>>,
    slot_counters: SlotCounters,
    watch_history: WatchHistory,
    config: ReplicaConfig,
}

impl Replica {
    /// Creates an empty replica, which still has to copy the data of its slots from the peers.
    pub fn new(
        own: Member,
        generation: Generation,
        cluster: Arc<ClusterState>,
        config: ReplicaConfig,
        now: Millis,
    ) -> Self {
        let mut replica = Self {
            own,
            generation,
            up: BTreeSet::new(),
            links: BTreeMap::new(),
            arriving: BTreeMap::new(),
            range_states: RangeStates::default(),
            handoff_copies: RangeStates::default(),
            stability: StabilityTracker::default(),
            buffer: CausalBuffer::new(config.buffer),
            stable_clocks: StableClocks::default(),
            has_foreign_writers: true,
            merge_marks: MergeMarks::default(),
            settling: None,
            full_repairs: BTreeMap::new(),
            comparisons: Comparisons::default(),
            clock_vote: ClockVote::new(config.max_drift_ms, cluster.members().count(), now),
            hlc: Timestamp::ZERO,
            closed_timestamp: Timestamp::ZERO,
            checked_time: None,
            keep_deletes_until: Timestamp::MAX,
            stable: Arc::default(),
            writer: None,
            next_writer_generation: generation,
            last_written: Timestamp::ZERO,
            totals_ended: Timestamp::ZERO,
            level: Level::Plain,
            persisted_level: Level::Plain,
            range_slots: BTreeMap::new(),
            is_acknowledged: false,
            bootstrap: Bootstrap::default(),
            requests: Requests::numbered_after(generation.wall_ms() % 1_024),
            last_repair_served_at: None,
            push_acks: BTreeMap::new(),
            lags: BTreeMap::new(),
            persisted_report: None,
            slot_counters: SlotCounters::new(
                u32::try_from(generation.wall_ms() & 0xffff_ffff).unwrap_or(0),
            ),
            watch_history: WatchHistory::default(),
            config,
            cluster,
        };
        let assigned = replica.cluster.slots_of(own);
        replica.range_states.add_slots(&assigned);
        replica.bootstrap.restart(&assigned, now);
        replica.update_writer();
        replica
    }

    /// Switches this node to a later generation (run ID), as a restart would. New write IDs contain
    /// the new generation. The node keeps all its data.
    pub fn renew(&mut self, generation: Generation) {
        debug_assert!(generation > self.generation, "generations only grow");
        (self.generation, self.next_writer_generation) = (generation, generation);
        self.writer = None;
        self.requests.cancel(|_| true);
        self.update_writer();
    }

    /// Returns this node's member and generation.
    pub fn identity(&self) -> NodeIdentity {
        NodeIdentity {
            member: self.own,
            generation: self.generation,
        }
    }

    /// Returns this replica's copy of the membership state.
    pub fn cluster(&self) -> &Arc<ClusterState> {
        &self.cluster
    }

    /// Updates the membership state and the set of members that are up. If the node loses slots, it
    /// keeps their data until the new owners have it. If it gains slots, it starts to copy them
    /// from the peers.
    pub fn set_cluster(&mut self, cluster: Arc<ClusterState>, up: BTreeSet<Member>, now: Millis) {
        self.up = up;
        if self.cluster == cluster {
            return;
        }
        self.record_ended_runs(&cluster);
        self.note_absences(&cluster);
        let agreed = self.cluster.agrees_with(&cluster);
        self.comparisons.prune(self.own, &self.cluster, &cluster);
        // A peer that has restarted may have lost the writes that it acknowledged.
        self.push_acks.retain(|peer, _| {
            cluster.is_member(*peer) && cluster.generation(*peer) == self.cluster.generation(*peer)
        });
        self.requests.cancel(|it| !is_current(&cluster, it.peer));
        self.cluster = cluster;
        self.update_voters(now);
        self.stability.retain_members(&self.cluster);
        let owned = self.cluster.slots_of(self.own);
        let held = self.range_states.slots();
        if owned != held {
            self.handoff_copies
                .take_from(&mut self.range_states, &held.difference(&owned));
            self.range_states
                .take_from(&mut self.handoff_copies, &owned);
            self.range_states.add_slots(&owned);
            self.bootstrap.restart(&owned, now);
            self.has_foreign_writers = true;
            // The requests in flight were made for the old set of slots.
            self.requests.cancel(|_| true);
        }
        self.update_writer();
        if !agreed || !owned.difference(&held).is_empty() {
            self.stability.reset_agreement();
        }
    }

    /// Processes a peer's heartbeat. The caller must have checked that it comes from the sender's
    /// current generation (run).
    pub fn receive_heartbeat(&mut self, mut heartbeat: Arc<Heartbeat>, now: Millis) {
        // The watermark must not wait for a report whose clocks this replica cannot read.
        let is_resolved = self.resolve_heartbeat(&mut heartbeat, now);
        let agrees = is_resolved && self.stability.agrees(&heartbeat, &self.cluster);
        let from = heartbeat.from.member;
        self.clock_vote.record(from, heartbeat.raw_wall_ms, now);
        self.level = self.level.max(heartbeat.level);
        self.watch_history.record_merge_mark(heartbeat.merge_mark);
        self.adopt_merge_mark(&heartbeat);
        if let Some(digest) = heartbeat.digest {
            self.compare(from, digest, now);
        }
        // Later local writes must be above the peer's closed timestamp, even if this node's wall
        // clock is slow, or the peer would drop their pushes.
        self.hlc = self.hlc.max(heartbeat.report.closed_timestamp);
        // A peer that knows this generation waits for it before raising its watermark.
        self.is_acknowledged |= heartbeat.cluster.generation(self.own) == self.generation;
        self.stability.record_heartbeat(heartbeat, now, agrees);
        self.record_offer(from, now);
    }

    fn other_members(&self) -> impl Iterator<Item = Member> {
        self.cluster.members().filter(|member| *member != self.own)
    }

    /// Returns the slots that the active shard map assigns to this node.
    pub fn owned_slots(&self) -> SlotSet {
        self.cluster.active_map().slots_of(self.own)
    }

    /// Returns the slots that this node keeps only until their new owners have them.
    pub fn handoff_slots(&self) -> SlotSet {
        self.handoff_copies.slots()
    }

    /// Gives this node a new writer identity for its write IDs if its shard range has changed. Each
    /// identity thus writes to only one shard range, whose owners receive all its writes without
    /// gaps.
    fn update_writer(&mut self) {
        let range = self.cluster.active_map().range_of(self.own);
        if range == self.writer.map(|writer| writer.range) {
            return;
        }
        self.last_written = Timestamp::ZERO;
        self.writer = range.map(|range| Writer {
            range,
            member: self.own,
            generation: self.next_writer_generation,
        });
        self.next_writer_generation = self.next_writer_generation.next();
    }

    /// Returns the writer identity that this node puts into new write IDs, or `None` if the node
    /// owns no shard.
    pub fn writer(&self) -> Option<Writer> {
        self.writer
    }

    /// Returns the state of the slots that this node owns under the active or the pending map.
    pub fn range_states(&self) -> &RangeStates {
        &self.range_states
    }

    /// Returns the replication state of the owned slots, followed by that of the handoff copies
    /// (slots kept until their new owners have them).
    pub fn held_states(&self) -> impl Iterator<Item = &RangeState> {
        self.range_states.iter().chain(self.handoff_copies.iter())
    }

    /// Returns the stable watermark: all owners have the writes at or below it.
    pub fn stable(&self) -> &Arc<Watermark> {
        &self.stable
    }

    /// Returns the timestamp up to which all owners have every member's writes. This is the
    /// smallest entry of the stable watermark.
    fn stable_watermark(&self) -> Timestamp {
        let watermarks = self.cluster.members().map(|it| self.stable.get(&it));
        watermarks.min().unwrap_or_default()
    }

    /// Returns the number of entries in the largest vector clock.
    pub fn clock_entries(&self) -> usize {
        let sizes = self
            .held_states()
            .map(|range_state| range_state.coverage.clock.len());
        sizes.max().unwrap_or_default()
    }

    /// Returns the causal buffer, where pushed writes wait for the writes that precede them.
    pub fn buffer(&self) -> &CausalBuffer {
        &self.buffer
    }

    fn slots_of(&mut self, range: ShardRange) -> Arc<SlotSet> {
        const CACHED_RANGES_MAX: usize = 64;
        if self.range_slots.len() > CACHED_RANGES_MAX {
            self.range_slots.clear();
        }
        let slots = self.range_slots.entry(range);
        slots
            .or_insert_with(|| Arc::new(SlotSet::of_range(range)))
            .clone()
    }
}

/// Returns the status that a node reports. `Stopping` takes precedence over `Removed`. If neither
/// applies, the node is `Starting` until it has copied its initial data, and then `Serving`.
pub fn status_of(is_bootstrapped: bool, is_removed: bool, is_stopping: bool) -> ServingStatus {
    match (is_stopping, is_removed, is_bootstrapped) {
        (true, ..) => ServingStatus::Stopping,
        (_, true, _) => ServingStatus::Removed,
        (.., false) => ServingStatus::Starting,
        (.., true) => ServingStatus::Serving,
    }
}

#[cfg(test)]
mod tests {
    //! Tests of repairs and merges between a few replicas, each with a store. The tests encode and
    //! decode the messages. As in production, a receiver therefore gets only the ID of a vector
    //! clock's stable part.

    mod bootstrap;
    mod catch_up;
    mod coverage;
    mod distance;
    mod lag;
    mod merging;
    mod missing;
    mod origins;
    mod outages;
    mod patches;
    mod time;
    mod watching;

    use super::*;
    use crate::core::causality::metadata::Metadata;
    use crate::core::causality::wall_time::{TimeSupport, WallTime};
    use crate::core::causality::write::{Content, Value};
    use crate::core::id::Key;
    use crate::core::id::writer::WriteId;
    use crate::core::membership::cluster::ForgetDecision;
    use crate::core::membership::liveness::Contact;
    use crate::core::sharding::placement::slot_of;
    use crate::core::store::{PageLimits, Store, StoreLimits};
    use crate::core::testing::{
        CONFIG, batch, bootstrapped, heartbeat, member, replica, wall, write_after, write_id,
    };
    use crate::core::wire::{
        Digest, RepairPage, RepairQuery, RepairRequest, RepairResponse, decode, encode,
    };

    /// A replica and its store. The tests use one value for both its monotonic time and its wall
    /// time.
    struct Node {
        replica: Replica,
        store: Store,
    }

    fn key(text: &str) -> Key {
        Key::new(text).unwrap()
    }

    fn round_trip<M: serde::Serialize + serde::de::DeserializeOwned>(message: &M) -> M {
        decode(&encode(message)).unwrap()
    }

    impl Node {
        /// Returns an empty node for member `n`, whose peers are `others`. The node has given up
        /// looking for a peer to copy data from.
        fn empty(n: u16, others: &[u16]) -> Self {
            let replica = bootstrapped(n, others);
            let store = Store::default();
            Self { replica, store }
        }

        fn write(&mut self, text: &str, content: Content, now: Millis) -> WriteId {
            let written = (self.replica).write(key(text), content, &Metadata::default(), now);
            let (write, _) = written.unwrap();
            self.store.apply(write.clone());
            write.id()
        }

        fn put(&mut self, text: &str, now: Millis) -> WriteId {
            self.write(text, Content::Value(Value::new("1").unwrap()), now)
        }

        fn keys(&self) -> BTreeSet<String> {
            let live = self.store.writes();
            let live = live.filter(|it| it.version.content.value().is_some());
            live.map(|it| it.key.as_str().to_owned()).collect()
        }

        fn tick(&mut self, now: Millis) -> Maintenance {
            let wall = WallTime {
                support: TimeSupport::Majority,
                ..self.replica.wall_time(now, now)
            };
            let due = self.replica.tick(now, wall);
            let limits = StoreLimits {
                bytes: 1 << 30,
                tombstones: 100,
            };
            (self.store).collect_garbage(due.collect_upto, due.delete_retention, limits);
            self.store.retain_collected(&due.recent_writers);
            if let Some((scope, slots)) = due.digest.clone() {
                let hash = self.store.digest(&slots, scope.expiring_before);
                self.replica.set_digest(Digest { scope, hash });
            }
            due
        }

        fn receive_heartbeat(&mut self, peer: &Self, now: Millis) {
            let heartbeat = round_trip(&peer.replica.heartbeat(ServingStatus::Serving, wall(now)));
            let mut cluster = ClusterState::clone(self.replica.cluster());
            cluster.merge(&heartbeat.cluster);
            let up = cluster.members().collect();
            self.replica.set_cluster(Arc::new(cluster), up, now);
            self.replica.receive_heartbeat(Arc::new(heartbeat), now);
        }

        /// Sends the next repair request to `peer` and applies the response. Returns the request's
        /// query, or `None` if no repair is due.
        fn request_repair(
            &mut self,
            peer: &mut Self,
            limits: PageLimits,
            now: Millis,
        ) -> Option<RepairQuery> {
            let (receiver, request) = self.replica.next_repair(now)?;
            assert_eq!(receiver, peer.replica.own);
            let response = peer.respond(&request, limits, now);
            self.finish_repair(request.number, response, now);
            Some(request.query)
        }

        fn respond(
            &mut self,
            request: &RepairRequest,
            limits: PageLimits,
            now: Millis,
        ) -> RepairResponse {
            round_trip(&match self.replica.plan_repair(round_trip(request), now) {
                RepairPlan::Respond(response) => response,
                RepairPlan::ReadPage(queries) => RepairResponse::Page(RepairPage {
                    merge_mark: self.replica.pending_merge().unwrap_or_default(),
                    ..(self.store).read_page(queries, limits.granting(request.page_bytes))
                }),
            })
        }

        fn finish_repair(&mut self, number: u64, response: RepairResponse, now: Millis) {
            let outcome = self.replica.receive_repair(number, Some(response), now);
            if let RepairOutcome::Apply(page, released) = outcome {
                self.store.apply_page(page);
                for write in released {
                    self.store.apply(write);
                }
            }
        }

        /// Receives two heartbeats from `peer`, then requests repairs from `peer` until none is
        /// due. Returns the requests.
        fn repair_from(&mut self, peer: &mut Self, now: Millis) -> Vec<RepairQuery> {
            self.receive_heartbeat(peer, now);
            self.receive_heartbeat(peer, now);
            let limits = PageLimits { bytes: 1 << 20 };
            let requests = std::iter::from_fn(|| self.request_repair(peer, limits, now));
            let requests: Vec<RepairQuery> = requests.take(100).collect();
            assert!(requests.len() < 100, "the repair does not end");
            requests
        }

        /// Switches the node to a later generation (run), in a cluster whose other members are
        /// `others`.
        fn renew(&mut self, others: &[u16], now: Millis) {
            let (own, generation) = (self.replica.own, Generation::new(10_000 + now, 0));
            let mut cluster = ClusterState::clone(replica(9, others).cluster());
            let for_good = ForgetDecision {
                by_operator: true,
                ..forget_decision()
            };
            cluster.forget(member(9), for_good);
            cluster.record_generation(own, generation);
            self.replica.renew(generation);
            (self.replica).set_cluster(Arc::new(cluster), BTreeSet::new(), now);
        }
    }

    /// Sets the link to member `n`. The link may be silent for ten round trips.
    fn connect(replica: &mut Replica, n: u16, contact: Contact, round_trip_ms: u64) {
        let status = LinkStatus {
            contact,
            round_trip_ms,
            silence_ms: 10 * round_trip_ms,
            version: None,
        };
        replica.set_link(member(n), Some(status));
    }

    fn forget_decision() -> ForgetDecision {
        ForgetDecision {
            decided_at: Timestamp::from_ms(5_000),
            decided_by: member(1),
            by_operator: false,
        }
    }

    /// Runs ten rounds in which each node ticks and then repairs from every other node. Returns the
    /// time at which the last round ends.
    fn run(nodes: &mut [Node], mut now: Millis) -> Millis {
        for _ in 0..10 {
            for at in 0..nodes.len() {
                nodes[at].tick(now);
                for other in (0..nodes.len()).filter(|other| *other != at) {
                    // Only one peer counts as reachable at a time.
                    now += CONFIG.silence_ms;
                    let [node, peer] = nodes.get_disjoint_mut([at, other]).unwrap();
                    node.repair_from(peer, now);
                }
            }
        }
        now
    }

    fn set(keys: &[&str]) -> BTreeSet<String> {
        keys.iter().map(|key| (*key).to_owned()).collect()
    }

    /// Returns an empty replica that sent a repair request at 20 ms and has no response yet. Also
    /// returns the request's number.
    fn repairing() -> (Replica, u64) {
        let (mut newcomer, source) = (replica(1, &[2]), Node::empty(2, &[1]));
        let heartbeat = source.replica.heartbeat(ServingStatus::Serving, wall(20));
        newcomer.receive_heartbeat(Arc::new(heartbeat), 20);
        let (_, request) = newcomer.next_repair(20).unwrap();
        (newcomer, request.number)
    }

    fn is_used(replica: &mut Replica, number: u64, now: Millis) -> bool {
        let outcome = replica.receive_repair(
            number,
            Some(RepairResponse::Page(RepairPage::default())),
            now,
        );
        matches!(outcome, RepairOutcome::Apply(..))
    }

    fn newcomer(others: &[u16]) -> Node {
        Node {
            replica: replica(1, others),
            store: Store::default(),
        }
    }

    #[test]
    fn a_replica_is_bootstrapped_once_it_has_copied_a_peers_writes() {
        let (mut newcomer, mut source) = (newcomer(&[2]), Node::empty(2, &[1]));
        source.put("x", 15);
        assert!(!newcomer.replica.is_bootstrapped());
        newcomer.repair_from(&mut source, 20);
        assert!(newcomer.replica.is_bootstrapped());
        assert_eq!(newcomer.keys(), set(&["x"]));
    }

    #[test]
    fn only_the_response_to_the_latest_repair_request_is_used() {
        let (mut newcomer, first) = repairing();
        newcomer.receive_repair(first, None, 21);
        let (_, second) = newcomer.next_repair(22).unwrap();
        assert!(!is_used(&mut newcomer, first, 23));
        assert!(is_used(&mut newcomer, second.number, 23));
    }

    #[test]
    fn the_response_of_a_peer_that_has_restarted_since_is_discarded() {
        let (mut newcomer, number) = repairing();
        let mut cluster = ClusterState::clone(newcomer.cluster());
        cluster.record_generation(member(2), Generation::new(9_000, 0));
        newcomer.set_cluster(Arc::new(cluster), BTreeSet::new(), 21);
        assert!(!is_used(&mut newcomer, number, 22));
    }

    #[test]
    fn writes_are_reported_as_lost_if_their_only_source_dies_during_a_bootstrap() {
        let (mut newcomer, mut source) = (newcomer(&[2]), Node::empty(2, &[1]));
        let mut keys = [key("a"), key("b")];
        keys.sort_by_key(slot_of);
        source.put(keys[0].as_str(), 15);
        let newest = source.put(keys[1].as_str(), 16);
        newcomer.receive_heartbeat(&source, 20);
        newcomer.request_repair(&mut source, PageLimits { bytes: 1 }, 20);

        let alone = replica(1, &[]).cluster;
        newcomer.replica.set_cluster(alone, BTreeSet::new(), 40);
        assert_eq!(newcomer.replica.next_repair(60), None);
        newcomer.tick(60);
        newcomer.tick(70);
        let mut metadata = Metadata::default();
        metadata.observe(&source.store.get(&keys[1]).unwrap());
        let lost = keys.map(|key| {
            let admission = newcomer.replica.admit(RequestScope::Key(&key), &metadata);
            admission.unwrap().lost.get(&newest.writer).copied()
        });
        assert_eq!(lost, [None, Some((Timestamp::ZERO, newest.timestamp))]);
    }

    #[test]
    fn a_watermark_that_rose_on_an_empty_node_deletes_nothing() {
        let mut old = Node::empty(1, &[]);
        let before = old.put("before", 15);
        old.tick(20);
        let mut metadata = Metadata::default();
        metadata.observe(&old.store.get(&key("before")).unwrap());

        // This node knows the first one only as a forgotten member, so its watermark passes the
        // write.
        let mut fresh = Node::empty(2, &[]);
        let mut cluster = ClusterState::clone(fresh.replica.cluster());
        cluster.forget(member(1), forget_decision());
        (fresh.replica).set_cluster(Arc::new(cluster), BTreeSet::new(), 20);
        fresh.put("meanwhile", 25);
        fresh.tick(30);
        let lost = |node: &Node| {
            node.replica
                .admit(RequestScope::Any, &metadata)
                .unwrap()
                .lost
        };
        assert!(lost(&fresh).contains_key(&before.writer));

        old.renew(&[], 30);
        let mut nodes = [old, fresh];
        run(&mut nodes, 40);
        for node in &nodes {
            assert_eq!(node.keys(), set(&["before", "meanwhile"]));
            assert!(lost(node).is_empty());
        }
    }

    #[test]
    fn a_replica_that_missed_a_collected_tombstone_drops_the_key_and_does_not_spread_it() {
        let (mut stale, mut deleter) = (newcomer(&[2]), Node::empty(2, &[1]));
        deleter.put("x", 15);
        deleter.put("y", 16);
        stale.repair_from(&mut deleter, 20);
        deleter.write("x", Content::Tombstone, 25);
        deleter.store.collect_tombstones(Timestamp::from_ms(25));
        deleter.repair_from(&mut stale, 30);
        stale.repair_from(&mut deleter, 30);
        assert_eq!((stale.keys(), deleter.keys()), (set(&["y"]), set(&["y"])));
    }

    #[test]
    fn a_bootstrap_fetches_the_stable_clock_in_pages_and_sets_no_merge_mark() {
        let mut source = Node::empty(2, &[]);
        for round in 0..5 {
            let now = 20 + 10 * round;
            source.put("x", now);
            source.renew(&[], now);
            source.tick(now + 5);
        }
        assert_eq!(source.replica.clock_entries(), 5);
        let mut newcomer = newcomer(&[2]);
        let requests = newcomer.repair_from(&mut source, 80);
        let is_fetch = |query: &&RepairQuery| matches!(query, RepairQuery::StableClock { .. });
        assert_eq!(requests.iter().filter(is_fetch).count(), 3, "two in a page");
        assert_eq!(newcomer.replica.clock_entries(), 5);
        assert_eq!(newcomer.keys(), set(&["x"]));
        assert_eq!(newcomer.replica.pending_merge(), None);
    }

    #[test]
    fn replicas_with_equal_clocks_and_different_values_report_it_and_repair_once_a_minute() {
        let mut nodes = [Node::empty(1, &[2]), Node::empty(2, &[1])];
        nodes[0].put("x", 15);
        run(&mut nodes, 20);
        let [one, two] = &mut nodes;
        let mut corrupt_and_compare = |text: &str, now: Millis| {
            let mut stray = write_after(1, 1, &[]);
            (stray.key, Arc::make_mut(&mut stray.version).id) = (key(text), write_id(1, 2));
            one.store.apply(stray);
            one.replica.comparisons.discard_own_digest();
            for at in [now, now + 1_000] {
                one.tick(at);
                two.tick(at);
            }
            one.receive_heartbeat(two, now + 1_000);
            assert_eq!(*one.replica.differing_peers(), [member(2)].into());
            one.repair_from(two, now + 1_000);
            (one.keys(), one.replica.differing_peers().len())
        };
        assert_eq!(corrupt_and_compare("stray", 1_000), (set(&["x"]), 0));
        assert_eq!(
            corrupt_and_compare("again", 3_000),
            (set(&["again", "x"]), 1)
        );
        assert_eq!(corrupt_and_compare("again", 63_000), (set(&["x"]), 0));
    }

    #[test]
    fn a_missing_write_starts_a_repair_only_after_a_second_heartbeat_reports_it() {
        let (mut node, mut peer) = (Node::empty(1, &[2]), Node::empty(2, &[1]));
        node.receive_heartbeat(&peer, 12);
        peer.put("x", 15);
        node.receive_heartbeat(&peer, 20);
        assert_eq!(
            node.replica.next_repair(20),
            None,
            "the push may be in flight"
        );
        node.receive_heartbeat(&peer, 21);
        assert!(node.replica.next_repair(21).is_some() && node.replica.is_repairing());
        assert_eq!(node.replica.next_repair(22), None, "one request at a time");
    }

    #[test]
    fn a_repair_releases_the_buffered_writes_that_waited_for_it() {
        let (mut node, mut peer) = (Node::empty(1, &[2]), Node::empty(2, &[1]));
        let cause = peer.put("cause", 15);
        let push = batch(0, vec![write_after(3, 16, &[cause])]);
        assert_eq!(node.replica.deliver(push).waiting, 1);
        node.repair_from(&mut peer, 20);
        assert_eq!(node.keys(), set(&["cause", "k16"]));
        assert_eq!(node.replica.buffer().writes(), 0);
    }

    #[test]
    fn a_repair_has_no_time_limit() {
        let (mut newcomer, number) = repairing();
        assert_eq!(newcomer.next_repair(30_000), None);
        assert!(!newcomer.is_bootstrapped());
        assert!(is_used(&mut newcomer, number, 30_000));
    }

    #[test]
    fn stopping_takes_precedence_over_removed_and_both_over_the_bootstrap_state() {
        assert_eq!(status_of(false, false, false), ServingStatus::Starting);
        assert_eq!(status_of(true, false, false), ServingStatus::Serving);
        for is_bootstrapped in [false, true] {
            assert_eq!(
                status_of(is_bootstrapped, true, false),
                ServingStatus::Removed
            );
            assert_eq!(
                status_of(is_bootstrapped, true, true),
                ServingStatus::Stopping
            );
        }
    }

    #[test]
    fn a_peer_that_is_still_bootstrapping_is_no_source_and_the_slots_start_empty() {
        let (mut node, peer) = (newcomer(&[2]), replica(2, &[1]));
        let starting = peer.heartbeat(ServingStatus::Starting, wall(5));
        node.replica.receive_heartbeat(Arc::new(starting), 5);
        for (now, is_bootstrapped) in [(9, false), (CONFIG.bootstrap_ms, true)] {
            assert_eq!(node.replica.next_repair(now), None);
            assert_eq!(node.replica.is_bootstrapped(), is_bootstrapped);
        }
    }
}

//! The protocol state of one replica: its range states and its peers' reports. It decides which
//! requests may be served, and never touches a value.
//!
//! Invariants:
//! - A write that the vector clock covers was given to the store before, so a later read finds it
//!   or a version that has replaced it.
//! - A new write's timestamp is above everything that its client has seen, the closed timestamp and
//!   the watermark.
//! - The watermark rises only to the least closed timestamp of all members, and only once the clock
//!   covers what each of them reported with it.
//! - Only the vector clock proves that a write was applied; the watermark only ends the wait for
//!   it.
//!
//! Values live in the store, and membership is decided elsewhere and passed to
//! [`Replica::set_cluster`]. Each submodule implements one part of the protocol on [`Replica`].

mod checkpoint;
mod clients;
mod copies;
mod digests;
mod maintenance;
mod member_progress;
mod merging;
mod pushes;
mod repair;
mod stable_clocks;
#[cfg(test)]
mod tests;
mod time;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::digests::Comparisons;
use self::repair::RepairInFlight;
use self::stable_clocks::StableClocks;
use crate::core::Millis;
use crate::core::causality::buffer::{BufferLimits, CausalBuffer};
use crate::core::causality::clock::Watermark;
use crate::core::causality::range_state::{RangeState, RangeStates};
use crate::core::causality::wall_time::ClockVote;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member, ShardRange, Writer};
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::replication::stability::{PeerReports, StabilityTracker};
use crate::core::sharding::slots::SlotSet;
use crate::core::store::slot_counters::SlotCounters;
use crate::core::wire::{Heartbeat, ProgressReport, ServingStatus};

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
    /// How far the closed timestamp trails the slowest member's wall clock. Pushed writes at or
    /// below the closed timestamp are dropped, so this limits how late a push may arrive.
    pub margin_ms: u64,
    /// How long a node that needs a first copy of some slots waits for a peer that has them. After
    /// this time, the slots start empty.
    pub bootstrap_ms: Millis,
    /// How long after its last heartbeat a peer counts as unreachable.
    pub silence_ms: Millis,
    /// How long a repair request waits for its response. A later response is discarded.
    pub repair_timeout_ms: Millis,
    /// The maximum difference between wall clocks that still counts as agreement.
    pub max_drift_ms: u64,
    /// The maximum number of entries in one response when a peer fetches the stable part of a
    /// vector clock (the entries of ended writers). At least 1.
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
    /// The state of the slots that this node owns under the active or the pending shard map.
    range_states: RangeStates,
    /// The state of slots that this node no longer owns and keeps until their new owners have them.
    handoff_copies: RangeStates,
    stability: StabilityTracker,
    buffer: CausalBuffer,
    stable_clocks: StableClocks,
    /// True if the vector clocks may have entries for writers whose shard range contains none of
    /// this replica's slots.
    has_foreign_writers: bool,
    merge_marks: MergeMarks,
    /// The merge mark (the time at which old data returned to the cluster) for which full repairs
    /// are in progress, if any.
    settling: Option<Timestamp>,
    /// For each peer, the slots that are still to be repaired in full.
    full_repairs: BTreeMap<Member, SlotSet>,
    comparisons: Comparisons,
    clock_vote: ClockVote,
    /// The latest reading of the hybrid logical clock.
    hlc: Timestamp,
    closed_timestamp: Timestamp,
    /// The stable watermark: all owners have the writes at or below it. Requests that pass the
    /// dependency check share this allocation.
    stable: Arc<Watermark>,
    /// The writer identity that this node puts into new write IDs, or `None` if the active shard
    /// map gives the node no shard.
    writer: Option<Writer>,
    /// The `generation` field for the writer that this node will start when its shard range next
    /// changes.
    next_writer_generation: Generation,
    last_written: Timestamp,
    /// A cache of the slots of recently used shard ranges.
    range_slots: BTreeMap<ShardRange, Arc<SlotSet>>,
    /// True once a peer has confirmed this node's generation (its current run), or no peer was
    /// found that could confirm it. Until then the node must not write, because the peers might
    /// raise their watermarks without waiting for its writes.
    is_acknowledged: bool,
    /// When the node started or its slots last changed. The bootstrap timeout counts from here.
    bootstrap_started_at: Millis,
    repair_in_flight: Option<RepairInFlight>,
    /// The number of the latest repair request. It also rotates requests among the eligible peers.
    repair_number: u64,
    /// When this node last received a repair request. Slots that the node has given up are kept
    /// while that repair may still be reading them.
    last_repair_served_at: Option<Millis>,
    /// For each peer, the timestamp up to which it has acknowledged the pushes of a local writer.
    push_acks: BTreeMap<Member, (Writer, Timestamp)>,
    /// The latest persisted report, which heartbeats carry. `None` without a data directory.
    persisted_report: Option<Arc<ProgressReport>>,
    slot_counters: SlotCounters,
    config: ReplicaConfig,
}

impl Replica {
    /// Creates an empty replica that still has to bootstrap: to copy its slots from the peers.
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
            stable: Arc::default(),
            writer: None,
            next_writer_generation: generation,
            last_written: Timestamp::ZERO,
            range_slots: BTreeMap::new(),
            is_acknowledged: false,
            bootstrap_started_at: now,
            repair_in_flight: None,
            repair_number: generation.wall_ms() % 1_024,
            last_repair_served_at: None,
            push_acks: BTreeMap::new(),
            persisted_report: None,
            slot_counters: SlotCounters::new(
                u32::try_from(generation.wall_ms() & 0xffff_ffff).unwrap_or(0),
            ),
            config,
            cluster,
        };
        replica
            .range_states
            .add_slots(&replica.cluster.slots_of(own));
        replica.update_writer();
        replica
    }

    /// Switches this node to a later generation, as a restart would, and starts a new writer. All
    /// data is kept.
    pub fn renew(&mut self, generation: Generation) {
        debug_assert!(generation > self.generation, "generations only grow");
        (self.generation, self.next_writer_generation) = (generation, generation);
        (self.writer, self.repair_in_flight) = (None, None);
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

    /// Updates the membership state and the set of members that are up. Slots that the node loses
    /// are kept as handoff copies until their new owners have them. Slots that it gains start to
    /// bootstrap from the peers.
    pub fn set_cluster(&mut self, cluster: Arc<ClusterState>, up: BTreeSet<Member>, now: Millis) {
        self.up = up;
        if self.cluster == cluster {
            return;
        }
        let agreed = self.cluster.agrees_with(&cluster);
        self.comparisons.prune(self.own, &self.cluster, &cluster);
        self.cluster = cluster;
        self.update_voters(now);
        self.stability.retain_members(&self.cluster);
        self.push_acks
            .retain(|member, _| self.cluster.is_member(*member));
        let owned = self.cluster.slots_of(self.own);
        let held = self.range_states.slots();
        if owned != held {
            self.handoff_copies
                .take_from(&mut self.range_states, &held.difference(&owned));
            self.range_states
                .take_from(&mut self.handoff_copies, &owned);
            self.range_states.add_slots(&owned);
            self.bootstrap_started_at = now;
            self.has_foreign_writers = true;
            // The request in flight was made for the old set of slots.
            self.repair_in_flight = None;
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
        let agrees = is_resolved && heartbeat.cluster.agrees_with(&self.cluster);
        let from = heartbeat.from.member;
        self.clock_vote.record(from, heartbeat.raw_wall_ms, now);
        if let Some(digest) = heartbeat.digest {
            self.compare(from, digest, now);
        }
        // Later local writes must be above the peer's closed timestamp, even if this node's wall
        // clock is slow, or the peer would drop their pushes.
        self.hlc = self.hlc.max(heartbeat.report.closed_timestamp);
        // A peer that knows this generation waits for it before raising its watermark.
        self.is_acknowledged |= heartbeat.cluster.generation(self.own) == self.generation;
        self.stability.record_heartbeat(heartbeat, now, agrees);
    }

    /// Returns the reports of the members whose last heartbeat is more recent than `silence_ms`.
    fn reachable(&self, now: Millis) -> impl Iterator<Item = &PeerReports> {
        let members = self.cluster.members();
        let reports = members.filter_map(|member| self.stability.peer(member, &self.cluster));
        reports.filter(move |reports| now - reports.received_at < self.config.silence_ms)
    }

    /// True once the node may serve and write: it has bootstrapped all its slots under the active
    /// shard map, and a peer has confirmed the node's generation (run) or no peer was found to do
    /// so.
    pub fn is_bootstrapped(&self) -> bool {
        let mut unbootstrapped = self.range_states.iter().filter(|it| !it.bootstrapped);
        self.is_acknowledged && unbootstrapped.all(|it| !it.slots.intersects(&self.owned_slots()))
    }

    /// Returns the slots that the active shard map assigns to this node.
    pub fn owned_slots(&self) -> SlotSet {
        self.cluster.active_map().slots_of(self.own)
    }

    /// Starts a new writer if the node's shard range has changed. All writes of one writer then go
    /// to the same owners, which receive them without gaps.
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

    /// Returns the stable watermark as one timestamp, the least of its entries: all owners have
    /// every member's writes up to it.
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

/// Returns the status that a node reports. The first that applies wins: stopping, removed, then the
/// bootstrap state.
pub fn status_of(is_bootstrapped: bool, is_removed: bool, is_stopping: bool) -> ServingStatus {
    match (is_stopping, is_removed, is_bootstrapped) {
        (true, ..) => ServingStatus::Stopping,
        (_, true, _) => ServingStatus::Removed,
        (.., false) => ServingStatus::Starting,
        (.., true) => ServingStatus::Serving,
    }
}

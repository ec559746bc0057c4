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
pub mod buffer;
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
pub mod persistence;
mod pushes;
mod repair;
mod requests;
mod retention;
mod short_wait;
pub mod stability;
mod stable_clocks;
pub mod survey;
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
use crate::core::clock::range_state::{RangeState, RangeStates};
use crate::core::clock::wall_time::ClockVote;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member, ShardRange, Writer};
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::membership::liveness::LinkStatus;
use crate::core::replica::buffer::{BufferLimits, CausalBuffer};
use crate::core::replica::stability::StabilityTracker;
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
        self.generation = generation;
        self.next_writer_generation = generation;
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
    use super::*;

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
}

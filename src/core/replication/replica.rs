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
use self::joining::RepairInFlight;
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

pub use self::clients::{Admission, AdmitError, RequestScope};
pub use self::joining::{RepairOutcome, RepairPlan};
pub use self::memory::ReplicaCheckpoint;
pub use self::merging::MergeMarks;
pub use self::progress::Maintenance;
pub use self::pushes::Delivery;
pub use self::standing::MemberProgress;

/// Times of a [`Replica`], in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaConfig {
    /// How much promises are behind the slowest wall clock: how late a push may come.
    pub margin_ms: u64,
    /// How long somebody is waited for who has what is lacking here.
    pub bootstrap_ms: Millis,
    /// Who has said nothing for so long is not counted on.
    pub silence_ms: Millis,
    /// For how long the answer to a join is used.
    pub repair_timeout_ms: Millis,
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
    cluster: Arc<ClusterState>,
    /// Those who are believed up.
    up: BTreeSet<Member>,
    /// What it keeps, or is to keep.
    range_states: RangeStates,
    /// What it keeps no longer, until those have it who do.
    handoff_copies: RangeStates,
    stability: StabilityTracker,
    buffer: CausalBuffer,
    stable_clocks: StableClocks,
    /// True if the clocks may name writers that cannot have written to this replica's slots.
    has_foreign_writers: bool,
    merge_marks: MergeMarks,
    /// The merge mark whose full repairs are under way.
    settling: Option<Timestamp>,
    /// For each peer, the slots that are still to be repaired in full.
    full_repairs: BTreeMap<Member, SlotSet>,
    comparisons: Comparisons,
    clock_vote: ClockVote,
    /// The last reading of its hybrid clock.
    hlc: Timestamp,
    closed_timestamp: Timestamp,
    /// Everybody has everything up to there.
    stable: Arc<Watermark>,
    /// In which it writes, if it keeps anything, and its last write there.
    writer: Option<Writer>,
    /// Names its next stream.
    next_writer_generation: Generation,
    last_written: Timestamp,
    /// The slots of groups that were met.
    range_slots: BTreeMap<ShardRange, Arc<SlotSet>>,
    /// Whether somebody has said that it knows this life, or nobody was there to say so.
    is_acknowledged: bool,
    /// Since when it waits for somebody who has what is lacking here.
    bootstrap_started_at: Millis,
    repair_in_flight: Option<RepairInFlight>,
    /// How often it has asked; of several who could answer each has its turn.
    repair_number: u64,
    /// When it last answered a join.
    last_repair_served_at: Option<Millis>,
    /// Of each of the others up to where it has all of a stream of this one.
    push_acks: BTreeMap<Member, (Writer, Timestamp)>,
    /// What it says of itself, if that has to be saved before.
    persisted_report: Option<Arc<ProgressReport>>,
    slot_counters: SlotCounters,
    config: ReplicaConfig,
}

impl Replica {
    /// A life that begins now, with nothing.
    pub fn new(
        own: Member,
        generation: Generation,
        cluster: Arc<ClusterState>,
        rules: ReplicaConfig,
        now: Millis,
    ) -> Self {
        let mut replica = Self {
            own,
            generation,
            up: BTreeSet::new(),
            range_states: RangeStates::default(),
            handoff_copies: RangeStates::default(),
            stability: StabilityTracker::default(),
            buffer: CausalBuffer::new(rules.buffer),
            stable_clocks: StableClocks::default(),
            has_foreign_writers: true,
            merge_marks: MergeMarks::default(),
            settling: None,
            full_repairs: BTreeMap::new(),
            comparisons: Comparisons::default(),
            clock_vote: ClockVote::new(rules.max_drift_ms, cluster.members().count(), now),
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
            config: rules,
            cluster,
        };
        replica
            .range_states
            .add_slots(&replica.cluster.slots_of(own));
        replica.update_writer();
        replica
    }

    /// Continues in a later generation, as a new writer, with all its data.
    pub fn renew(&mut self, generation: Generation) {
        debug_assert!(generation > self.generation, "generations only grow");
        (self.generation, self.next_writer_generation) = (generation, generation);
        (self.writer, self.repair_in_flight) = (None, None);
        self.update_writer();
    }

    /// Who it is.
    pub fn identity(&self) -> NodeIdentity {
        NodeIdentity {
            member: self.own,
            generation: self.generation,
        }
    }

    /// The cluster as it knows it.
    pub fn cluster(&self) -> &Arc<ClusterState> {
        &self.cluster
    }

    /// The cluster is another one from now on, or others are up.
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
        let kept = self.cluster.slots_of(self.own);
        let held = self.range_states.slots();
        if kept != held {
            self.handoff_copies
                .take_from(&mut self.range_states, &held.difference(&kept));
            self.range_states.take_from(&mut self.handoff_copies, &kept);
            self.range_states.add_slots(&kept);
            self.bootstrap_started_at = now;
            self.has_foreign_writers = true;
            // What was asked for may be kept no longer, or was lacking then and is not now.
            self.repair_in_flight = None;
        }
        self.update_writer();
        if !agreed || !kept.difference(&held).is_empty() {
            self.stability.reset_agreement();
        }
    }

    /// A node has sent a heartbeat, which is to be heeded.
    pub fn receive_heartbeat(&mut self, mut heartbeat: Arc<Heartbeat>, now: Millis) {
        // The watermark must not wait for a report whose clocks this replica cannot read.
        let is_resolved = self.resolve_heartbeat(&mut heartbeat, now);
        let agrees = is_resolved && heartbeat.cluster.agrees_with(&self.cluster);
        let from = heartbeat.from.member;
        self.clock_vote.record(from, heartbeat.raw_wall_ms, now);
        if let Some(digest) = heartbeat.digest {
            self.compare(from, digest, now);
        }
        // What is written here from now on is not too late there, however slow this clock is.
        self.hlc = self.hlc.max(heartbeat.report.closed_timestamp);
        // From now on it waits for this life.
        self.is_acknowledged |= heartbeat.cluster.generation(self.own) == self.generation;
        self.stability.record_heartbeat(heartbeat, now, agrees);
    }

    /// Returns the last heartbeats of the members that were heard recently.
    fn reachable(&self, now: Millis) -> impl Iterator<Item = &PeerReports> {
        let members = self.cluster.members();
        let heard = members.filter_map(|member| self.stability.peer(member, &self.cluster));
        heard.filter(move |heard| now - heard.received_at < self.config.silence_ms)
    }

    /// Whether it has what there is of all that it keeps by the map that holds, and may write.
    pub fn is_bootstrapped(&self) -> bool {
        let mut unjoined = self.range_states.iter().filter(|it| !it.bootstrapped);
        self.is_acknowledged && unjoined.all(|it| !it.slots.intersects(&self.owned_slots()))
    }

    /// The slots that it keeps by the map that holds.
    pub fn owned_slots(&self) -> SlotSet {
        self.cluster.active_map().slots_of(self.own)
    }

    /// Another group, another stream: who covers its last write covers all before it.
    fn update_writer(&mut self) {
        let group = self.cluster.active_map().range_of(self.own);
        if group == self.writer.map(|stream| stream.range) {
            return;
        }
        self.last_written = Timestamp::ZERO;
        self.writer = group.map(|group| Writer {
            range: group,
            member: self.own,
            generation: self.next_writer_generation,
        });
        self.next_writer_generation = self.next_writer_generation.next();
    }

    /// The stream in which it writes, if it keeps anything.
    pub fn writer(&self) -> Option<Writer> {
        self.writer
    }

    /// What it has.
    pub fn range_states(&self) -> &RangeStates {
        &self.range_states
    }

    /// The same, and what it keeps no longer.
    pub fn held_states(&self) -> impl Iterator<Item = &RangeState> {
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
            .held_states()
            .map(|range_state| range_state.coverage.clock.len());
        sizes.max().unwrap_or_default()
    }

    /// The causal buffer.
    pub fn buffer(&self) -> &CausalBuffer {
        &self.buffer
    }

    fn slots_of(&mut self, group: ShardRange) -> Arc<SlotSet> {
        const GROUPS_MAX: usize = 64;
        if self.range_slots.len() > GROUPS_MAX {
            self.range_slots.clear();
        }
        let slots = self.range_slots.entry(group);
        slots
            .or_insert_with(|| Arc::new(SlotSet::of_range(group)))
            .clone()
    }
}

/// What a replica in this state does for clients, given what else is known.
pub fn status_of(has_joined: bool, is_removed: bool, is_stopping: bool) -> ServingStatus {
    match (is_stopping, is_removed, has_joined) {
        (true, ..) => ServingStatus::Stopping,
        (_, true, _) => ServingStatus::Removed,
        (.., false) => ServingStatus::Starting,
        (.., true) => ServingStatus::Serving,
    }
}

//! Tracks the acknowledged writes that faults have destroyed or made unreachable.
//!
//! - A write is *lost* if a fault destroyed its last copy: the memory of a process, the unsynced
//!   tail of a log, or a disk. So is a write that the fault left only in handoff copies, if the old
//!   owners release those before they can notice the fault. No other write may be absent at the end
//!   of a run.
//! - A write is *missing* if, at some time, no node held it, or a running node had dropped all its
//!   holders from its member list. Readers may miss such a write. When it becomes reachable again,
//!   it may undo a later delete of its key.

use std::collections::{BTreeMap, BTreeSet};

use super::clients::AcknowledgedWrite;
use super::cluster::Cluster;
use crate::checker::{Operation, OperationId};
use crate::core::causality::range_state::RangeState;
use crate::core::id::writer::{Generation, Member, WriteId, Writer};
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::sharding::slots::SlotSet;

/// An old owner must not rely on the heartbeats of a node that has been gone for this long. It is
/// the contract's limit for noticing a failure.
const STALE_HEARTBEAT_MS: u64 = 5_000;

/// The indexes of the nodes that one running node still counts as cluster members.
type MemberSet = BTreeSet<usize>;

/// A snapshot of which writes each node holds. Vector clocks describe the writes, one clock for
/// each set of slots.
#[derive(Debug)]
pub(super) struct CopyCensus {
    /// The slots and vector clocks of each node: from its memory if it is running, otherwise from
    /// its disk.
    by_node: Vec<Vec<RangeState>>,
    /// For each node, the slots that it holds as handoff copies. A stopped node's set is empty.
    handoff_slots: Vec<SlotSet>,
    /// The slots and vector clocks on disks that are unmounted now and will be remounted later.
    unmounted: Vec<RangeState>,
    member_sets: BTreeSet<MemberSet>,
}

impl CopyCensus {
    pub(super) async fn take(cluster: &Cluster) -> Self {
        let (mut by_node, mut handoff_slots) = (Vec::new(), Vec::new());
        for at in 0..cluster.addresses.len() {
            let (range_states, handoff) = match cluster.digest(at).await {
                Some(digest) => (digest.range_states, digest.handoff_slots),
                None => (cluster.on_disk(at), SlotSet::empty()),
            };
            by_node.push(range_states);
            handoff_slots.push(handoff);
        }
        Self {
            by_node,
            handoff_slots,
            unmounted: cluster.on_unmounted_disks(),
            member_sets: member_sets(cluster).await,
        }
    }

    fn all(&self) -> impl Iterator<Item = &RangeState> {
        self.by_node.iter().flatten().chain(&self.unmounted)
    }

    fn has_all_slots(&self) -> bool {
        let bootstrapped = self.all().filter(|it| it.bootstrapped);
        bootstrapped.fold(SlotSet::empty(), |slots, it| slots.union(&it.slots)) == SlotSet::all()
    }

    fn has_copy(&self, write: &AcknowledgedWrite) -> bool {
        covers(self.all(), write)
    }

    /// Like `has_copy`, but ignores handoff copies.
    fn has_lasting_copy(&self, write: &AcknowledgedWrite) -> bool {
        let nodes = self.by_node.iter().zip(&self.handoff_slots);
        let owners = nodes.filter(|(_, handoff)| !handoff.contains(slot_of(&write.key)));
        let range_states = owners.flat_map(|(range_states, _)| range_states);
        covers(range_states.chain(&self.unmounted), write)
    }

    fn is_reachable(&self, write: &AcknowledgedWrite) -> bool {
        let has = |at: &usize| covers(self.by_node[*at].iter(), write);
        self.member_sets.iter().all(|set| set.iter().any(has))
    }
}

fn covers<'a>(
    range_states: impl Iterator<Item = &'a RangeState>,
    write: &AcknowledgedWrite,
) -> bool {
    covers_in_slot(range_states, &write.id, slot_of(&write.key))
}

fn covers_in_slot<'a>(
    mut range_states: impl Iterator<Item = &'a RangeState>,
    write: &WriteId,
    slot: Slot,
) -> bool {
    range_states.any(|it| it.slots.contains(slot) && it.coverage.clock.covers(write))
}

/// Returns each running node's member list, as a set of node indexes. The result always includes
/// the set of all nodes too.
async fn member_sets(cluster: &Cluster) -> BTreeSet<MemberSet> {
    let indexes = || 0..cluster.addresses.len();
    let mut sets = BTreeSet::from([indexes().collect()]);
    for handle in indexes().filter_map(|at| cluster.handle(at)) {
        if let Ok(members) = handle.member_progress().await {
            let is_member = |at: &usize| {
                let member = Member::new(cluster.addresses[*at]);
                members.iter().any(|it| it.member == member)
            };
            sets.insert(indexes().filter(is_member).collect());
        }
    }
    sets
}

/// A fault that destroyed memory or a disk.
#[derive(Debug)]
struct Destruction {
    at_ms: u64,
    /// For each member, the ID of its latest run that had stopped by the time of the fault.
    ended: BTreeMap<Member, Generation>,
    remaining: CopyCensus,
}

/// Tracks two sets of acknowledged writes. A write is *lost* if a fault destroyed its last copy. It
/// is *missing* if, at some time, a node could reach no copy of it.
#[derive(Debug, Default)]
pub(super) struct LossTracker {
    lost: BTreeSet<OperationId>,
    missing: BTreeSet<OperationId>,
    /// The lost writes that a fault left in handoff copies, by the time at which the old owners
    /// must have noticed that fault.
    stranded: BTreeMap<u64, Vec<OperationId>>,
    /// True if, since the first write, faults have destroyed all copies of some slot. An empty slot
    /// counts too.
    slot_lost: bool,
    /// The nodes' member lists and the number of acknowledged writes at the last check.
    checked: (BTreeSet<MemberSet>, usize),
    ended: BTreeMap<Member, Generation>,
    destructions: Vec<Destruction>,
    /// For a node and a time at which others had dropped it from their member lists, the latest
    /// wall time that those others can have agreed on.
    dropped: BTreeMap<(usize, u64), u64>,
}

impl LossTracker {
    /// Records that a writer (one run of a node) is about to stop.
    pub(super) fn record_writer_end(&mut self, writer: Writer) {
        self.ended.insert(writer.member, writer.generation);
    }

    /// Marks a write as lost if a fault has just destroyed its last copy. Skips writes that had no
    /// copy before the fault, so that the final checks report them as bugs.
    pub(super) fn record_destruction(
        &mut self,
        (before, after): (&CopyCensus, CopyCensus),
        at_ms: u64,
        acknowledged: &BTreeMap<OperationId, AcknowledgedWrite>,
    ) {
        let existed = |write: &AcknowledgedWrite| {
            // The writer may have made it between the reading of `before` and the fault.
            let writer = write.id.writer;
            before.has_copy(write) || self.ended.get(&writer.member) == Some(&writer.generation)
        };
        for (id, write) in acknowledged {
            if !after.has_copy(write) {
                self.lost.extend(existed(write).then_some(id));
            } else if !after.has_lasting_copy(write) && before.has_lasting_copy(write) {
                self.lost.insert(*id);
                let noticed_ms = at_ms + STALE_HEARTBEAT_MS;
                self.stranded.entry(noticed_ms).or_default().push(*id);
            }
        }
        self.slot_lost |= !acknowledged.is_empty() && !after.has_all_slots();
        self.check(&after, acknowledged);
        self.destructions.push(Destruction {
            at_ms,
            ended: self.ended.clone(),
            remaining: after,
        });
    }

    /// Returns the time at which [`Self::check_stranded`] is due next.
    pub(super) fn stranded_until_ms(&self) -> Option<u64> {
        self.stranded.keys().next().copied()
    }

    /// Stops excusing the oldest stranded writes that an old owner still holds.
    pub(super) fn check_stranded(
        &mut self,
        copies: &CopyCensus,
        acknowledged: &BTreeMap<OperationId, AcknowledgedWrite>,
    ) {
        let (_, stranded) = self.stranded.pop_first().unwrap_or_default();
        let is_held = |id: &OperationId| copies.has_copy(&acknowledged[id]);
        (self.lost).retain(|id| !(stranded.contains(id) && is_held(id)));
    }

    /// Updates the lost and missing writes from `copies`. A write with no reachable copy becomes
    /// missing. A write with a lasting copy does not count as lost.
    pub(super) fn check(
        &mut self,
        copies: &CopyCensus,
        acknowledged: &BTreeMap<OperationId, AcknowledgedWrite>,
    ) {
        self.lost
            .retain(|id| !copies.has_lasting_copy(&acknowledged[id]));
        let unchecked = acknowledged
            .iter()
            .filter(|(id, _)| !self.missing.contains(id));
        let missing = unchecked.filter(|(_, write)| !copies.is_reachable(write));
        let missing: Vec<OperationId> = missing.map(|(id, _)| *id).collect();
        self.missing.extend(missing);
    }

    /// Marks the writes that a fault destroyed or made unreachable while their responses were still
    /// on the way to the client.
    pub(super) fn record_late_responses(
        &mut self,
        operations: &[Operation],
        acknowledged: &BTreeMap<OperationId, AcknowledgedWrite>,
    ) {
        for operation in operations {
            let Some(write) = acknowledged.get(&operation.id) else {
                continue;
            };
            let in_flight = operation.start_ms..=operation.end_ms.unwrap_or(u64::MAX);
            let writer = write.id.writer;
            for destruction in &self.destructions {
                let has_ended = destruction.ended.get(&writer.member) >= Some(&writer.generation);
                if has_ended && in_flight.contains(&destruction.at_ms) {
                    let remaining = &destruction.remaining;
                    (self.lost).extend((!remaining.has_copy(write)).then_some(operation.id));
                    (self.missing).extend((!remaining.is_reachable(write)).then_some(operation.id));
                }
            }
        }
    }

    /// True if the caller should look for unreachable writes again. That requires two things: some
    /// node's member list lacks a node, and the member lists or the number of writes have changed
    /// since the last call.
    pub(super) async fn is_check_due(&mut self, cluster: &Cluster, writes: usize) -> bool {
        let now = (member_sets(cluster).await, writes);
        let is_due = now.0.len() > 1 && now != self.checked;
        self.checked = now;
        is_due
    }

    /// Records the nodes that some member list lacked at the last call of `is_check_due`.
    pub(super) fn record_dropped(&mut self, cluster: &Cluster, at_ms: u64) {
        for members in &self.checked.0 {
            let slowest_ms = members.iter().map(|at| cluster.clock_ms(*at)).min();
            for node in (0..cluster.addresses.len()).filter(|at| !members.contains(at)) {
                let wall_ms = self.dropped.entry((node, at_ms)).or_default();
                *wall_ms = slowest_ms.unwrap_or(0).max(*wall_ms);
            }
        }
    }

    /// Returns the latest wall time that other nodes can have agreed on without `node`, up to
    /// `at_ms`. Returns 0 if none had dropped it by then.
    pub(super) fn agreed_without_ms(&self, node: usize, at_ms: u64) -> u64 {
        let earlier = self.dropped.range((node, 0)..=(node, at_ms));
        earlier.map(|(_, wall_ms)| *wall_ms).max().unwrap_or(0)
    }

    pub(super) fn lost(&self) -> &BTreeSet<OperationId> {
        &self.lost
    }

    /// Returns the writes that at some time had no reachable copy, including all that were lost.
    pub(super) fn missing(&self) -> &BTreeSet<OperationId> {
        &self.missing
    }

    /// True if a fault destroyed the last vector clock of `slot` that included `write`.
    ///
    /// This happens when the only node with the write crashes while a peer is copying its slots.
    /// The write may survive in a slot that the peer has already copied. But a write ID does not
    /// name a slot, so the peer must report the write as lost for the slots that it has not copied.
    pub(super) fn is_coverage_lost(&self, write: &WriteId, slot: Slot) -> bool {
        let writer = write.writer;
        self.destructions.iter().any(|destruction| {
            destruction.ended.get(&writer.member) >= Some(&writer.generation)
                && !covers_in_slot(destruction.remaining.all(), write, slot)
        })
    }

    /// True if no write and no slot has lost its last copy.
    pub(super) fn nothing_lost(&self) -> bool {
        self.lost.is_empty() && !self.slot_lost
    }
}

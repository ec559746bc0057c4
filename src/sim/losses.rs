//! Tracks which acknowledged writes the faults have destroyed or put out of reach.
//!
//! - A write is *lost* if a fault destroyed its last copy: the memory of a process, the unsynced
//!   tail of a log, or a disk. No other write may be absent at the end of a run.
//! - A write is *missing* if at some time none of the members that a running node waits for had it.
//!   Readers may miss such a write, and when it returns it may undo a later delete of its key.

use std::collections::{BTreeMap, BTreeSet};

use super::clients::Made;
use super::cluster::Cluster;
use crate::checker::{Operation, OperationId};
use crate::core::causality::range_state::RangeState;
use crate::core::id::writer::{Generation, Member, Stream};
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::Slots;

/// The members that one running node waits for, by their places.
type MemberSet = BTreeSet<usize>;

/// The range states in the whole cluster at one moment.
#[derive(Debug)]
pub(super) struct Copies {
    /// Those of each node: in memory if it runs, otherwise on its disk.
    of_nodes: Vec<Vec<RangeState>>,
    /// Those on disks that are not mounted and will return.
    unmounted: Vec<RangeState>,
    member_sets: BTreeSet<MemberSet>,
}

impl Copies {
    pub(super) async fn of(cluster: &Cluster) -> Self {
        let mut of_nodes = Vec::new();
        for at in 0..cluster.addresses.len() {
            let digest = cluster.digest(at).await;
            of_nodes.push(digest.map_or_else(|| cluster.on_disk(at), |it| it.range_states));
        }
        Self {
            of_nodes,
            unmounted: cluster.on_unmounted_disks(),
            member_sets: member_sets(cluster).await,
        }
    }

    fn all(&self) -> impl Iterator<Item = &RangeState> {
        self.of_nodes.iter().flatten().chain(&self.unmounted)
    }

    fn have_all_slots(&self) -> bool {
        let joined = self.all().filter(|it| it.joined);
        joined.fold(Slots::none(), |slots, it| slots.or(&it.slots)) == Slots::all()
    }

    fn include(&self, write: &Made) -> bool {
        covers(self.all(), write)
    }

    fn are_in_reach(&self, write: &Made) -> bool {
        let has = |at: &usize| covers(self.of_nodes[*at].iter(), write);
        self.member_sets.iter().all(|set| set.iter().any(has))
    }
}

fn covers<'a>(mut range_states: impl Iterator<Item = &'a RangeState>, write: &Made) -> bool {
    let slot = slot_of(&write.key);
    range_states.any(|it| it.slots.has(slot) && it.covered.clock.covers(&write.name))
}

/// Returns the member sets of the running nodes, and the set of all nodes.
async fn member_sets(cluster: &Cluster) -> BTreeSet<MemberSet> {
    let places = || 0..cluster.addresses.len();
    let mut sets = BTreeSet::from([places().collect()]);
    for gateway in places().filter_map(|at| cluster.gateway(at)) {
        if let Ok(members) = gateway.standing().await {
            let is_member = |at: &usize| {
                let member = Member::at(cluster.addresses[*at]);
                members.iter().any(|it| it.member == member)
            };
            sets.insert(places().filter(is_member).collect());
        }
    }
    sets
}

/// A fault that destroyed memory or a disk.
#[derive(Debug)]
struct Destruction {
    at_ms: u64,
    /// The last writer of each node that had ended by then.
    ended: BTreeMap<Member, Generation>,
    left: Copies,
}

/// The lost and the missing writes of a run.
#[derive(Debug, Default)]
pub(super) struct Losses {
    lost: BTreeSet<OperationId>,
    missing: BTreeSet<OperationId>,
    /// True if some slot has lost all its copies since the first write, with keys in it or without.
    slot_lost: bool,
    /// The member sets and the number of acknowledged writes at the last check.
    checked: (BTreeSet<MemberSet>, usize),
    ended: BTreeMap<Member, Generation>,
    destructions: Vec<Destruction>,
}

impl Losses {
    /// Records that a writer is about to end.
    pub(super) fn end(&mut self, writer: Stream) {
        self.ended.insert(writer.member, writer.since);
    }

    /// Records the writes whose last copy a fault has just destroyed. A write that had no copy
    /// before the fault is not excused: a node has destroyed it by itself.
    pub(super) fn note_destruction(
        &mut self,
        (before, after): (&Copies, Copies),
        at_ms: u64,
        made: &BTreeMap<OperationId, Made>,
    ) {
        let existed = |write: &Made| {
            // The writer may have made it between the reading of `before` and the fault.
            let writer = write.name.stream;
            before.include(write) || self.ended.get(&writer.member) == Some(&writer.since)
        };
        let lost = made
            .iter()
            .filter(|(_, it)| !after.include(it) && existed(it));
        self.lost.extend(lost.map(|(id, _)| *id));
        self.slot_lost |= !made.is_empty() && !after.have_all_slots();
        self.check(&after, made);
        self.destructions.push(Destruction {
            at_ms,
            ended: self.ended.clone(),
            left: after,
        });
    }

    /// Records the writes that are out of reach, and stops excusing lost ones that have returned.
    pub(super) fn check(&mut self, copies: &Copies, made: &BTreeMap<OperationId, Made>) {
        self.lost.retain(|id| !copies.include(&made[id]));
        let unchecked = made.iter().filter(|(id, _)| !self.missing.contains(id));
        let missing = unchecked.filter(|(_, write)| !copies.are_in_reach(write));
        let missing: Vec<OperationId> = missing.map(|(id, _)| *id).collect();
        self.missing.extend(missing);
    }

    /// Records the writes whose response reached the client after their last copy was destroyed.
    pub(super) fn note_late(
        &mut self,
        operations: &[Operation],
        made: &BTreeMap<OperationId, Made>,
    ) {
        for operation in operations {
            let Some(write) = made.get(&operation.id) else {
                continue;
            };
            let under_way = operation.start_ms..=operation.end_ms.unwrap_or(u64::MAX);
            let writer = write.name.stream;
            for destruction in &self.destructions {
                let has_ended = destruction.ended.get(&writer.member) >= Some(&writer.since);
                if has_ended && under_way.contains(&destruction.at_ms) {
                    let left = &destruction.left;
                    (self.lost).extend((!left.include(write)).then_some(operation.id));
                    (self.missing).extend((!left.are_in_reach(write)).then_some(operation.id));
                }
            }
        }
    }

    /// True if a node is forgotten, and members or writes have changed since the last call.
    pub(super) async fn is_check_due(&mut self, cluster: &Cluster, writes: usize) -> bool {
        let now = (member_sets(cluster).await, writes);
        let is_due = now.0.len() > 1 && now != self.checked;
        self.checked = now;
        is_due
    }

    pub(super) fn lost(&self) -> &BTreeSet<OperationId> {
        &self.lost
    }

    /// Returns the writes that were ever missing; this includes all that were ever lost.
    pub(super) fn missing(&self) -> &BTreeSet<OperationId> {
        &self.missing
    }

    /// True if no write and no slot has lost its last copy.
    pub(super) fn are_none(&self) -> bool {
        self.lost.is_empty() && !self.slot_lost
    }
}

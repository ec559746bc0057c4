//! Tracks the writes that no remaining member had, and why.
//!
//! A write is *out of reach* while some running node waits for none of its holders. That node's
//! watermark can pass the write, so readers may miss it, and tombstones that would have hidden it
//! may be collected.

use std::collections::{BTreeMap, BTreeSet};

use causet::core::id::writer::WriteId;

use super::census::{Census, Forgetting, MemberList};
use super::cluster::Cluster;
use super::ledger::RecordedWrite;

/// A node promises to make no more writes with timestamps that are this many milliseconds or more
/// behind the slowest wall clock. No tombstone is collected sooner after its write.
pub(super) const MARGIN_MS: u64 = 2_000;

/// The reason why the cluster did not wait for a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// A holder was forgotten automatically. The replicas must keep their DELETEs for it.
    Away,
    /// Each holder was forgotten by an operator, or was unknown because `VIEW` does not list it.
    Forgotten,
    /// Only unmounted disks and snapshots had the write.
    Offline,
    /// The writer had restarted with its clock set back.
    ClockSetBack,
}

/// A period in which a write was out of reach.
#[derive(Debug, Clone, Copy)]
pub(super) struct Separation {
    pub(super) cause: Cause,
    pub(super) from_ms: u64,
    /// `None` if the end is unknown.
    pub(super) until_ms: Option<u64>,
}

impl Separation {
    /// True if the replicas may collect a tombstone from `written_ms` during this period. They keep
    /// a protected one, which is that of a delete within their budget, for a member that is away.
    pub(super) fn allows_collection(self, written_ms: u64, is_protected: bool) -> bool {
        let is_kept = is_protected && self.cause == Cause::Away;
        !is_kept && self.until_ms.is_none_or(|ms| written_ms <= ms)
    }
}

#[derive(Debug, Default)]
pub(super) struct ReachTracker {
    separations: BTreeMap<WriteId, Vec<Separation>>,
    /// The nodes that a member list may lack altogether; see [`Cause::Forgotten`].
    forgettable: BTreeSet<usize>,
    /// The DELETEs whose slot was held by a node that was over its budget for them.
    over_budget: BTreeSet<WriteId>,
    /// The state and the number of writes at the last call of `is_check_due`.
    checked: (Forgetting, usize),
    /// For a node that others did not wait for: the latest wall time that they can have agreed on,
    /// by the virtual time.
    passed: BTreeMap<(usize, Cause), BTreeMap<u64, u64>>,
}

impl ReachTracker {
    /// Records that an operator has forgotten `node`, or that some node's `VIEW` lacks it.
    pub(super) fn allow_forgetting(&mut self, node: usize) {
        self.forgettable.insert(node);
    }

    pub(super) fn is_forgettable(&self, node: usize) -> bool {
        self.forgettable.contains(&node)
    }

    /// Begins and ends the writes' separations according to a census.
    pub(super) fn check(&mut self, census: &Census, writes: &[RecordedWrite]) {
        for write in &writes[..census.write_count] {
            let mut causes = self.causes(census, write);
            let known = self.separations.entry(write.id).or_default();
            for open in known.iter_mut().filter(|it| it.until_ms.is_none()) {
                open.until_ms = (!causes.remove(&open.cause)).then_some(census.at_ms);
            }
            known.extend(causes.into_iter().map(|cause| Separation {
                cause,
                from_ms: census.at_ms,
                until_ms: None,
            }));
            let mut crowded = census.forgetting.over_budget.iter();
            if write.is_delete() && crowded.any(|at| census.nodes[*at].holds_slot(write.slot)) {
                self.over_budget.insert(write.id);
            }
        }
    }

    fn causes(&self, census: &Census, write: &RecordedWrite) -> BTreeSet<Cause> {
        let holders: Vec<usize> = census.holders(write).collect();
        if holders.is_empty() {
            let cause = census.has_offline_copy(write).then_some(Cause::Offline);
            return cause.into_iter().collect();
        }
        // `None`, for a holder that is awaited, is the least. `Away` comes next.
        let cause = |list| holders.iter().map(|at| self.cause(list, *at)).min()?;
        let lists = census.forgetting.partial_lists.iter();
        lists.filter_map(cause).collect()
    }

    /// Returns why the owner of `list` does not wait for `node`, or `None` if it waits.
    fn cause(&self, list: &MemberList, node: usize) -> Option<Cause> {
        if list.awaited.contains(&node) {
            None
        } else if self.is_forgettable(node) && !list.away.contains(&node) {
            Some(Cause::Forgotten)
        } else {
            Some(Cause::Away)
        }
    }

    /// True if a census can have another result than at the last call.
    pub(super) fn is_check_due(&mut self, now: Forgetting, write_count: usize) -> bool {
        let has_new_writes = write_count != self.checked.1;
        let is_due = now != self.checked.0 || has_new_writes && now != Forgetting::default();
        self.checked = (now, write_count);
        is_due
    }

    /// Records the wall time of the members that, at the last call of `is_check_due`, went on
    /// without some node.
    pub(super) fn record_clocks(&mut self, cluster: &Cluster, at_ms: u64) {
        for list in &self.checked.0.partial_lists {
            let slowest_ms = list.awaited.iter().map(|at| cluster.clock_ms(*at)).min();
            for node in 0..cluster.addresses.len() {
                if let Some(cause) = self.cause(list, node) {
                    let times = self.passed.entry((node, cause)).or_default();
                    let latest_ms = times.values().next_back().copied().max(slowest_ms);
                    times.insert(at_ms, latest_ms.unwrap_or(0));
                }
            }
        }
    }

    /// Returns the latest wall time that other nodes can have agreed on up to `at_ms`, while they
    /// did not wait for `node` because of `cause`.
    pub(super) fn agreed_without_ms(&self, node: usize, cause: Cause, at_ms: u64) -> Option<u64> {
        let mut earlier = self.passed.get(&(node, cause))?.range(..=at_ms);
        earlier.next_back().map(|(_, wall_ms)| *wall_ms)
    }

    pub(super) fn separations(&self, write: &WriteId) -> &[Separation] {
        self.separations.get(write).map_or(&[], Vec::as_slice)
    }

    /// True if a replica may have dropped the tombstone of this DELETE for lack of room.
    pub(super) fn was_over_budget(&self, delete: &WriteId) -> bool {
        self.over_budget.contains(delete)
    }
}

//! Follows the nodes' wall clocks, to tell which values may have been removed too early.
//!
//! Replicas remove an expired value at different moments, once a majority of clocks has passed its
//! deadline. If most clocks are then set back, a replica that still has the value keeps it. The
//! digests report that difference once the deadline is again a minute away. After members have been
//! forgotten, one wrong clock can be such a majority.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::super::census::Forgetting;
use super::super::clock::EPOCH_MS;
use super::super::ledger::RecordedWrite;
use super::Cluster;

/// A digest leaves out at least the values that expire within this many milliseconds.
const DIGEST_LEAD_MS: u64 = 60_000;

/// The effects of a run's clock jumps so far.
#[derive(Debug, Default)]
pub(super) struct ClockHistory {
    /// The latest time that the clocks of a majority of some node's members have passed.
    passed_ms: u64,
    /// The most by which that time was ahead of the virtual time; `None` before the first check.
    majority_offset_ms: Option<i64>,
    /// The deadlines that such a majority had passed while a clock was a minute behind them.
    disputed: Vec<RangeInclusive<u64>>,
    /// The virtual time at which each node's clock first jumped back.
    set_back_ms: BTreeMap<usize, u64>,
}

impl ClockHistory {
    /// Moves the clock of `node` by `by_ms`, and records the effect.
    pub(super) fn jump(&mut self, cluster: &Cluster, node: usize, by_ms: i64, at_ms: u64) {
        self.observe(cluster, &Forgetting::default(), at_ms);
        cluster.jump_clock(node, by_ms);
        self.observe(cluster, &Forgetting::default(), at_ms);
        if by_ms < 0 {
            self.set_back_ms.entry(node).or_insert(at_ms);
        }
    }

    /// Records the times on which the majorities agree now.
    pub(super) fn observe(&mut self, cluster: &Cluster, forgetting: &Forgetting, at_ms: u64) {
        let of_all = majority_clock_ms(cluster, 0..cluster.addresses.len());
        let lists = forgetting.partial_lists.iter();
        let of_some = lists.map(|it| majority_clock_ms(cluster, it.awaited.iter().copied()));
        self.passed_ms = of_some.fold(self.passed_ms.max(of_all), u64::max);
        let offset_ms = self.passed_ms.cast_signed() - EPOCH_MS - at_ms.cast_signed();
        self.majority_offset_ms = self.majority_offset_ms.max(Some(offset_ms));
        // A majority of all nodes overrules the clocks that are far behind it.
        let deadlines = cluster.slowest_clock_ms() + DIGEST_LEAD_MS..=self.passed_ms;
        let is_overruled = of_all == self.passed_ms && forgetting.partial_lists.is_empty();
        if !deadlines.is_empty() && !is_overruled {
            self.disputed.push(deadlines);
        }
    }

    /// True if one replica may have removed this value while another counted it in its digest.
    pub(super) fn may_have_expired_early(&self, write: &RecordedWrite) -> bool {
        let is_disputed = |ms| self.disputed.iter().any(|it| it.contains(&ms));
        write.deadline.is_some_and(|it| is_disputed(it.ms()))
    }

    /// Returns the most by which the clocks of a majority were ahead of the virtual time.
    pub(super) fn majority_offset_ms(&self) -> i64 {
        self.majority_offset_ms.unwrap_or(0)
    }

    pub(super) fn was_set_back(&self, node: usize, by_ms: u64) -> bool {
        self.set_back_ms.get(&node).is_some_and(|ms| *ms <= by_ms)
    }
}

/// Returns the latest time that the clocks of a majority of `nodes` have reached.
fn majority_clock_ms(cluster: &Cluster, nodes: impl Iterator<Item = usize>) -> u64 {
    let mut clocks: Vec<u64> = nodes.map(|at| cluster.clock_ms(at)).collect();
    clocks.sort_unstable();
    let middle = clocks.len().saturating_sub(1) / 2;
    clocks.get(middle).copied().unwrap_or(0)
}

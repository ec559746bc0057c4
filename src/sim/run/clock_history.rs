//! Follows the nodes' wall clocks, to tell whether a value may have been removed too early.
//!
//! Replicas remove an expired value at different moments, once a majority of clocks has passed its
//! deadline. If most clocks are then set back, a replica that still has the value keeps it. The
//! digests report that difference once the deadline is again a minute away.

use std::collections::BTreeSet;

use super::Cluster;

/// The checks treat a clock as wrong if it is off by at least this many milliseconds.
const WRONG_CLOCK_MS: u64 = 60_000;

/// The effects of a run's clock jumps so far.
#[derive(Debug, Default)]
pub(super) struct ClockHistory {
    /// The latest time that a majority of clocks had passed before some jump.
    passed_ms: u64,
    has_long_jump: bool,
    jumped_nodes: BTreeSet<usize>,
    /// True if jumps of several clocks, and of at least half of them, have left the majority's time
    /// below `passed_ms`, and some clock a minute below it.
    is_majority_set_back: bool,
}

impl ClockHistory {
    /// Moves the clock of `node` by `by_ms`, and records the effect.
    pub(super) fn jump(&mut self, cluster: &Cluster, node: usize, by_ms: i64) {
        self.passed_ms = self.passed_ms.max(majority_clock_ms(cluster));
        cluster.jump_clock(node, by_ms);
        self.has_long_jump |= by_ms.unsigned_abs() >= WRONG_CLOCK_MS;
        self.jumped_nodes.insert(node);
        let half = cluster.addresses.len().div_ceil(2);
        self.is_majority_set_back |= self.jumped_nodes.len() >= half.max(2)
            && majority_clock_ms(cluster) < self.passed_ms
            && cluster.slowest_clock_ms() + WRONG_CLOCK_MS <= self.passed_ms;
    }

    /// True if a majority may have agreed on a time that was too late. After members have been
    /// forgotten, one wrong clock can be such a majority.
    pub(super) fn may_have_expired_early(&self, has_forgotten_members: bool) -> bool {
        self.is_majority_set_back || self.has_long_jump && has_forgotten_members
    }
}

/// Returns the latest time that the clocks of a majority of all nodes have reached.
fn majority_clock_ms(cluster: &Cluster) -> u64 {
    let nodes = 0..cluster.addresses.len();
    let mut clocks: Vec<u64> = nodes.map(|at| cluster.clock_ms(at)).collect();
    clocks.sort_unstable();
    clocks[(clocks.len() - 1) / 2]
}

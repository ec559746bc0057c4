//! The order of concurrent writes that reads imply, and the cycles in that order (`CyclicCF`).
//!
//! Suppose that a read returns write `v`, and another write `w` of the same key is in the read's
//! causal past. The read then shows that `v` wins over `w`. All replicas resolve conflicts by the
//! same rule. One total order of the writes must therefore agree with all such pairs and with the
//! causal order. If the pairs and the causal order together form a cycle, no such order exists.

use std::collections::HashSet;

use fixedbitset::FixedBitSet;

use super::graph::{self, Graph};
use super::order::CausalOrder;
use super::reads::remove_forgiven;
use super::render;
use super::report::{Guarantee, Kind, Violation};
use super::traced::TracedHistory;

/// The union of the causal order and the conflict order (which concurrent write wins). Operations
/// are identified by rank, their position in a topological order.
pub(super) struct ConflictOrder {
    /// The immediate predecessors of each operation, indexed by rank (topological position).
    before: Graph,
    /// For each write, the reads that returned it. Reads that missed a newer write are left out.
    /// Writes and reads are given as ranks (topological positions).
    readers: Vec<Vec<usize>>,
    /// The number of edges that record one concurrent write winning over another.
    pub(super) steps: u64,
}

impl ConflictOrder {
    /// Combines the causal order with the order of concurrent writes that the reads imply. Ignores
    /// the reads in `stale`, which the checker has already reported for missing a write. `stale`
    /// holds graph node indexes.
    pub(super) fn new(
        traced: &TracedHistory<'_>,
        order: &CausalOrder,
        stale: &HashSet<usize>,
    ) -> Self {
        let count = order.node.len();
        let mut readers = vec![Vec::new(); count];
        for (rank, node) in order.node.iter().enumerate() {
            if let Some(source) = order.source(traced, rank)
                && !stale.contains(node)
            {
                readers[source].push(rank);
            }
        }
        let ranks = |steps: &Vec<(usize, _)>| steps.iter().map(|(rank, _)| *rank).collect();
        let mut before: Graph = order.before.iter().map(ranks).collect();
        let mut steps = 0;
        for (write, reads) in readers
            .iter()
            .enumerate()
            .filter(|(_, reads)| !reads.is_empty())
        {
            let losers = losers(traced, order, write, reads);
            steps += losers.len() as u64;
            before[write].extend(losers);
        }
        Self {
            before,
            readers,
            steps,
        }
    }

    /// Finds disjoint cycles in the combined causal and conflict order, and returns one violation
    /// for each, shortest first.
    pub(super) fn cycles(&self, traced: &TracedHistory<'_>, order: &CausalOrder) -> Vec<Violation> {
        if self.steps == 0 || graph::topological(&self.before).is_some() {
            return Vec::new();
        }
        let cycles = graph::cycles(&self.before);
        cycles
            .iter()
            .map(|cycle| self.cycle_violation(traced, order, cycle))
            .collect()
    }

    /// Returns the ranks of the writes of `key` that follow `write` in this order.
    pub(super) fn later_writes(
        &self,
        order: &CausalOrder,
        write: usize,
        key: usize,
    ) -> FixedBitSet {
        let mut after = FixedBitSet::with_capacity(order.node.len());
        let mut changed = true;
        after.insert(write);
        while changed {
            changed = false;
            for (rank, before) in self.before.iter().enumerate() {
                if !after.contains(rank) && before.iter().any(|b| after.contains(*b)) {
                    after.insert(rank);
                    changed = true;
                }
            }
        }
        after.remove(write);
        after.intersect_with(&order.writes[key]);
        after
    }

    /// Returns the read that shows that write `later` wins over write `earlier`, or `None` if the
    /// edge between them comes from the causal order.
    fn witness(&self, order: &CausalOrder, earlier: usize, later: usize) -> Option<usize> {
        if order.before[later].iter().any(|(rank, _)| *rank == earlier) {
            return None;
        }
        let seen = |read: &usize| order.precedes(earlier, *read);
        self.readers[later].iter().copied().find(seen)
    }

    fn cycle_violation(
        &self,
        traced: &TracedHistory<'_>,
        order: &CausalOrder,
        cycle: &[usize],
    ) -> Violation {
        let mut ranks = Vec::new();
        let mut lines = Vec::new();
        let mut link = "";
        let next = cycle.iter().cycle().skip(1);
        for (rank, next) in cycle.iter().zip(next) {
            ranks.push(*rank);
            lines.push((link, traced.describe(order.node[*rank])));
            link = match self.witness(order, *rank, *next) {
                None => render::link(order, *rank, *next),
                Some(read) => {
                    ranks.push(read);
                    lines.push((
                        "was in the causal past of",
                        traced.describe(order.node[read]),
                    ));
                    "which saw it lose to"
                }
            };
        }
        lines.push((link, traced.describe(order.node[cycle[0]])));
        Violation {
            kind: Kind::CyclicCf,
            guarantee: self.guarantee(order, cycle),
            operations: traced.ids(&order.nodes(&ranks)),
            explanation: format!(
                "no order of the writes is consistent with causality and the reads; \
                 in this cycle, each operation must precede the next{}",
                render::lines(&lines)
            ),
        }
    }

    /// Returns the session guarantee that `cycle` breaks, if any. If one session saw write A win
    /// over write B and also saw B win over A, the result is `MonotonicReads`.
    fn guarantee(&self, order: &CausalOrder, cycle: &[usize]) -> Option<Guarantee> {
        let [one, other] = cycle else { return None };
        let first = self.witness(order, *one, *other)?;
        let second = self.witness(order, *other, *one)?;
        let (first, second) = (first.min(second), first.max(second));
        let same = !order.path(first, second, true).is_empty();
        same.then_some(Guarantee::MonotonicReads)
    }
}

/// Returns the causally latest writes that lose a conflict to `write`. `reads` are the reads that
/// returned `write`. Any other write of the same key in the causal past of those reads has lost to
/// `write`. Writes that causally precede `write` are left out, because the causal order already
/// covers them.
fn losers(
    traced: &TracedHistory<'_>,
    order: &CausalOrder,
    write: usize,
    reads: &[usize],
) -> Vec<usize> {
    let mut seen = FixedBitSet::with_capacity(order.node.len());
    for read in reads {
        seen.union_with(&order.past[*read]);
    }
    seen.intersect_with(&order.writes[traced.nodes[order.node[write]].key]);
    seen.remove(write);
    seen.difference_with(&order.past[write]);
    remove_forgiven(traced, order, &mut seen);
    order.maximal(seen)
}

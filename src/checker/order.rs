//! The causal order of a history's operations. Operation A directly precedes operation B if B's
//! request carried the metadata of A's response, or if B read A's write. The causal order is the
//! transitive closure of this relation.
//!
//! An operation is identified by its *rank*: its position in one topological order, with causes
//! first. Everything that precedes an operation therefore has a lower rank. In any set of
//! operations, the one with the highest rank precedes none of the others.

use fixedbitset::FixedBitSet;

use super::graph::{self, Graph};
use super::traced::{ReadSource, Role, TracedHistory};

/// The kind of a direct edge in the causal order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// The later request carried the metadata of the earlier response.
    Metadata,
    /// The later read returned the earlier write.
    ReadsFrom,
    /// The later operation is part of a snapshot read, in which another read returned the earlier
    /// write.
    Snapshot,
}

/// The causal order of a history without causal cycles.
#[derive(Debug)]
pub(super) struct CausalOrder {
    /// Maps each rank (position in the topological order) to the index of its graph node.
    pub(super) node: Vec<usize>,
    /// Maps the index of each graph node to its rank (position in the topological order).
    pub(super) rank: Vec<usize>,
    /// The immediate predecessors of each operation, indexed by rank (topological position).
    pub(super) before: Vec<Vec<(usize, Step)>>,
    /// For each operation, all operations that causally precede it, by rank (topological position).
    pub(super) past: Vec<FixedBitSet>,
    /// For each operation, all operations that causally follow it, by rank (topological position).
    pub(super) future: Vec<FixedBitSet>,
    /// For each key, the ranks (topological positions) of its writes.
    pub(super) writes: Vec<FixedBitSet>,
    /// For each key, the ranks (topological positions) of its DELETEs, including those that
    /// returned "absent" but may have written a tombstone.
    pub(super) deletes: Vec<FixedBitSet>,
}

impl CausalOrder {
    /// Computes the causal order. In `traced`, each read is already linked to the write that the
    /// read returned.
    ///
    /// # Errors
    /// The causal cycles, as node indexes. Each node precedes the next, and the last precedes the
    /// first.
    pub(super) fn new(traced: &TracedHistory<'_>) -> Result<Self, Vec<Vec<usize>>> {
        let steps: Vec<Vec<(usize, Step)>> =
            (0..traced.nodes.len()).map(|n| steps(traced, n)).collect();
        let graph: Graph = steps
            .iter()
            .map(|s| s.iter().map(|(n, _)| *n).collect())
            .collect();
        let Some(node) = graph::topological(&graph) else {
            return Err(graph::cycles(&graph));
        };
        let mut rank = vec![0; node.len()];
        for (position, n) in node.iter().enumerate() {
            rank[*n] = position;
        }
        let ranked = |n: &usize| {
            steps[*n]
                .iter()
                .map(|(m, step)| (rank[*m], *step))
                .collect()
        };
        let before: Vec<Vec<(usize, Step)>> = node.iter().map(ranked).collect();
        let (past, future) = transitive_closure(&before);
        let mut writes = vec![FixedBitSet::with_capacity(node.len()); traced.keys.len()];
        for (position, n) in node.iter().enumerate() {
            if traced.nodes[*n].is_write() {
                writes[traced.nodes[*n].key].insert(position);
            }
        }
        let mut order = Self {
            node,
            rank,
            before,
            past,
            future,
            writes,
            deletes: Vec::new(),
        };
        order.deletes = order.possible_deletes(traced);
        Ok(order)
    }

    /// Returns, for each key, the ranks (topological positions) of the DELETEs that may have
    /// written a tombstone. A DELETE that returned "absent" is included only if another DELETE of
    /// the key is concurrent with that DELETE.
    fn possible_deletes(&self, traced: &TracedHistory<'_>) -> Vec<FixedBitSet> {
        let mut deletes = vec![FixedBitSet::with_capacity(self.node.len()); traced.keys.len()];
        for (rank, n) in self.node.iter().enumerate() {
            if traced.nodes[*n].role == Role::Delete || traced.may_have_deleted(*n) {
                deletes[traced.nodes[*n].key].insert(rank);
            }
        }
        for of_key in &mut deletes {
            let all = of_key.clone();
            for rank in all.ones() {
                if traced.may_have_deleted(self.node[rank])
                    && !self.is_concurrent_to_any(rank, &all)
                {
                    of_key.remove(rank);
                }
            }
        }
        deletes
    }

    fn is_concurrent_to_any(&self, rank: usize, others: &FixedBitSet) -> bool {
        let mut concurrent = others.clone();
        concurrent.remove(rank);
        concurrent.difference_with(&self.past[rank]);
        concurrent.difference_with(&self.future[rank]);
        !concurrent.is_clear()
    }

    /// True if the operation at rank `earlier` causally precedes the one at rank `later`.
    pub(super) fn precedes(&self, earlier: usize, later: usize) -> bool {
        self.past[later].contains(earlier)
    }

    /// Returns the causally latest operations in `set`: those that precede no other operation in
    /// `set`. The result is sorted by descending rank (topological position).
    pub(super) fn maximal(&self, mut set: FixedBitSet) -> Vec<usize> {
        let mut maximal = Vec::new();
        while let Some(top) = set.maximum() {
            maximal.push(top);
            set.remove(top);
            set.difference_with(&self.past[top]);
        }
        maximal
    }

    /// Converts ranks (topological positions) to the indexes of their graph nodes.
    pub(super) fn nodes(&self, ranks: &[usize]) -> Vec<usize> {
        ranks.iter().map(|r| self.node[*r]).collect()
    }

    /// Returns a shortest causal path from `from` to `to`, including both, as ranks (topological
    /// positions). The result is empty if there is no path. If `metadata_only` is true, each
    /// request on the path must have carried the metadata of the previous response.
    pub(super) fn path(&self, from: usize, to: usize, metadata_only: bool) -> Vec<usize> {
        let mut next = vec![usize::MAX; to + 1];
        let mut queue = std::collections::VecDeque::from([to]);
        while let Some(rank) = queue.pop_front() {
            if rank == from {
                return std::iter::successors(Some(from), |r| (*r != to).then(|| next[*r]))
                    .collect();
            }
            for (earlier, step) in &self.before[rank] {
                let is_unvisited = next[*earlier] == usize::MAX && *earlier >= from;
                if is_unvisited && (!metadata_only || *step == Step::Metadata) {
                    next[*earlier] = rank;
                    queue.push_back(*earlier);
                }
            }
        }
        Vec::new()
    }

    /// Returns the rank (topological position) of the write that the read at `rank` returned;
    /// `None` if the operation at `rank` is a write or did not return a known write.
    pub(super) fn source(&self, traced: &TracedHistory<'_>, rank: usize) -> Option<usize> {
        match traced.nodes[self.node[rank]].role {
            Role::Read(ReadSource::Write(writer)) => Some(self.rank[writer]),
            _ => None,
        }
    }
}

fn steps(traced: &TracedHistory<'_>, node: usize) -> Vec<(usize, Step)> {
    let node = &traced.nodes[node];
    let mut steps: Vec<_> = node.parents.iter().map(|p| (*p, Step::Metadata)).collect();
    if let Role::Read(ReadSource::Write(writer)) = node.role {
        steps.push((writer, Step::ReadsFrom));
    }
    for other in node.snapshot.clone().into_iter().flatten() {
        if let Role::Read(ReadSource::Write(writer)) = traced.nodes[other].role
            && traced.nodes[other].role != node.role
        {
            steps.push((writer, Step::Snapshot));
        }
    }
    steps
}

/// Returns the causal past and the causal future of each operation.
fn transitive_closure(before: &[Vec<(usize, Step)>]) -> (Vec<FixedBitSet>, Vec<FixedBitSet>) {
    let count = before.len();
    let mut past: Vec<FixedBitSet> = Vec::with_capacity(count);
    for steps in before {
        let mut all = FixedBitSet::with_capacity(count);
        for (earlier, _) in steps {
            all.union_with(&past[*earlier]);
            all.insert(*earlier);
        }
        past.push(all);
    }
    let mut future = vec![FixedBitSet::with_capacity(count); count];
    for (rank, steps) in before.iter().enumerate().rev() {
        for (earlier, _) in steps {
            let (low, high) = future.split_at_mut(rank);
            low[*earlier].union_with(&high[0]);
            low[*earlier].insert(rank);
        }
    }
    (past, future)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_closure_of_a_chain_spans_several_words_of_the_bitsets() {
        let chain = [0, 63, 64, 127, 128, 129];
        let mut before = vec![Vec::new(); 130];
        for pair in chain.windows(2) {
            before[pair[1]].push((pair[0], Step::Metadata));
        }
        let (past, future) = transitive_closure(&before);
        for (position, rank) in chain.into_iter().enumerate() {
            assert_eq!(past[rank].ones().collect::<Vec<_>>(), chain[..position]);
            assert_eq!(
                future[rank].ones().collect::<Vec<_>>(),
                chain[position + 1..]
            );
        }
        assert!(past[65].is_clear() && future[65].is_clear());
    }
}

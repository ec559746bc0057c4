//! Determines which session guarantee is broken when a read misses a write in the read's causal
//! past.
//!
//! A session is a chain of operations in which each request carries the metadata of the previous
//! response. In the table, the read `r` missed the write `w`, and → is a session chain of any
//! length.
//!
//! | guarantee | pattern |
//! |---|---|
//! | read your writes | `w → r` |
//! | monotonic reads | `a` reads `w`, `a → r` |
//! | monotonic writes | `w → v`, `a` reads `v`, `a → r` (or `a` = `r`) |
//! | writes follow reads | `b` reads `w`, `b → v`, `a` reads `v`, `a → r` (or `a` = `r`) |
//!
//! The patterns are tried in this order. A longer path from `w` to `r`, through several sessions,
//! is classified by its first edge: writes follow reads if that edge is a read of `w`, and
//! monotonic writes otherwise.

use fixedbitset::FixedBitSet;

use super::order::CausalOrder;
use super::report::Guarantee;
use super::traced::TracedHistory;

/// Returns the session guarantee that a read broke by missing a write, and the causal path from
/// that write to the read. The path includes both ends, and consists of ranks (topological
/// positions).
pub(super) fn classify(
    traced: &TracedHistory<'_>,
    order: &CausalOrder,
    missed: usize,
    read: usize,
) -> (Guarantee, Vec<usize>) {
    let miss = MissedWrite {
        traced,
        order,
        missed,
        read,
    };
    miss.read_your_writes()
        .or_else(|| miss.monotonic_reads())
        .or_else(|| miss.monotonic_writes())
        .or_else(|| miss.writes_follow_reads())
        .unwrap_or_else(|| miss.over_several_sessions())
}

type Classification = Option<(Guarantee, Vec<usize>)>;

struct MissedWrite<'a, 'h> {
    traced: &'a TracedHistory<'h>,
    order: &'a CausalOrder,
    missed: usize,
    read: usize,
}

impl MissedWrite<'_, '_> {
    fn read_your_writes(&self) -> Classification {
        let path = self.order.path(self.missed, self.read, true);
        (!path.is_empty()).then_some((Guarantee::ReadYourWrites, path))
    }

    fn monotonic_reads(&self) -> Classification {
        let reader = self.reader_of(self.missed, self.read)?;
        let mut path = vec![self.missed];
        path.extend(self.order.path(reader, self.read, true));
        Some((Guarantee::MonotonicReads, path))
    }

    fn monotonic_writes(&self) -> Classification {
        self.seen_writes().find_map(|(write, reader)| {
            let mut path = self.order.path(self.missed, write, true);
            if path.is_empty() {
                return None;
            }
            path.extend(self.order.path(reader, self.read, true));
            Some((Guarantee::MonotonicWrites, path))
        })
    }

    fn writes_follow_reads(&self) -> Classification {
        self.seen_writes().find_map(|(write, reader)| {
            let first = self.reader_of(self.missed, write)?;
            let mut path = vec![self.missed];
            path.extend(self.order.path(first, write, true));
            path.extend(self.order.path(reader, self.read, true));
            Some((Guarantee::WritesFollowReads, path))
        })
    }

    fn over_several_sessions(&self) -> (Guarantee, Vec<usize>) {
        let path = self.order.path(self.missed, self.read, false);
        let by_reading = path
            .get(1)
            .is_some_and(|second| self.order.source(self.traced, *second) == Some(self.missed));
        let guarantee = if by_reading {
            Guarantee::WritesFollowReads
        } else {
            Guarantee::MonotonicWrites
        };
        (guarantee, path)
    }

    /// Returns the latest read that returned `write` and whose response metadata reached operation
    /// `end`, directly or indirectly. The result is never `end` itself.
    fn reader_of(&self, write: usize, end: usize) -> Option<usize> {
        let mut earlier = self.session(end);
        earlier.remove(end);
        let reads = |rank: &usize| self.order.source(self.traced, *rank) == Some(write);
        earlier.ones().rfind(reads)
    }

    /// Returns a pair (write, read that returned it) for each read in the stale read's session,
    /// latest first. The stale read is the one that missed a write. The session consists of the
    /// stale read and all operations whose response metadata reached that read.
    fn seen_writes(&self) -> impl Iterator<Item = (usize, usize)> {
        let session: Vec<usize> = self.session(self.read).ones().collect();
        let seen = |rank: usize| Some((self.order.source(self.traced, rank)?, rank));
        session.into_iter().rev().filter_map(seen)
    }

    /// Returns `end` and all operations whose response metadata was passed on to it, directly or
    /// through other operations.
    fn session(&self, end: usize) -> FixedBitSet {
        let mut seen = FixedBitSet::with_capacity(self.order.node.len());
        let mut pending = vec![end];
        seen.insert(end);
        while let Some(rank) = pending.pop() {
            let node = &self.traced.nodes[self.order.node[rank]];
            for parent in node.parents.iter().map(|p| self.order.rank[*p]) {
                if !seen.contains(parent) {
                    seen.insert(parent);
                    pending.push(parent);
                }
            }
        }
        seen
    }
}

//! Finds stale reads: reads that missed a write in their causal past. A stale read returned the
//! key's initial state (`WriteCOInitRead`), an overwritten version (`WriteCORead`), or a deleted
//! value (resurrection).
//!
//! This module also infers why a read found a key absent, if the read's response names no delete.

use fixedbitset::FixedBitSet;

use super::order::CausalOrder;
use super::report::{Counts, Guarantee, Kind, Violation};
use super::traced::{ReadSource, Role, TracedHistory};
use super::{render, sessions};

/// The possible causes when a read finds a key absent and the response identifies no delete.
enum Explanation {
    /// The read's causal past has no write of the key, so the initial state explains it.
    Initial,
    /// The ranks (topological positions) of the deletes that may have removed the key. If the list
    /// is empty, the key should not have been absent.
    Deletes(Vec<usize>),
}

/// Links each read of an absent key to a delete, if exactly one delete can explain the absence.
/// Returns true if any read was linked.
///
/// A link stays valid in later rounds, because new causal edges can only rule out deletes.
///
/// A DELETE that returned "absent" needs two special rules. If such a DELETE is the only
/// explanation of a read, the DELETE must have written a tombstone. When such a DELETE is treated
/// as a read, it is linked only to a causally earlier delete, because the DELETE may not have seen
/// a concurrent delete.
pub(super) fn resolve_absences(traced: &mut TracedHistory<'_>, order: &CausalOrder) -> bool {
    let mut resolved = Vec::new();
    for (rank, node) in order.node.iter().enumerate() {
        if traced.nodes[*node].role == Role::Read(ReadSource::Unspecified)
            && let Explanation::Deletes(deletes) = explain(traced, order, rank)
            && let [only] = deletes.as_slice()
            && (!traced.may_have_deleted(*node) || order.precedes(*only, rank))
        {
            resolved.push((*node, order.node[*only]));
        }
    }
    for (read, delete) in &resolved {
        traced.nodes[*read].role = Role::Read(ReadSource::Write(*delete));
        traced.mark_as_delete(*delete);
    }
    !resolved.is_empty()
}

/// Finds the reads that missed a write in their causal past. Returns a pair (graph node index,
/// violation) for each.
pub(super) fn stale_reads(
    traced: &TracedHistory<'_>,
    order: &CausalOrder,
    counts: &mut Counts,
) -> Vec<(usize, Violation)> {
    let mut violations = Vec::new();
    for (rank, node) in order.node.iter().enumerate() {
        let Role::Read(source) = traced.nodes[*node].role else {
            continue;
        };
        let violation = match source {
            ReadSource::Initial => {
                counts.absent_initial += 1;
                missed_all(traced, order, rank)
            }
            ReadSource::Unspecified => check_unspecified_absence(traced, order, rank, counts),
            ReadSource::Write(writer) => {
                counts.absent_deleted += u64::from(traced.nodes[writer].role == Role::Delete);
                overwritten(traced, order, rank, order.rank[writer])
            }
            ReadSource::Invalid => None,
        };
        violations.extend(violation.map(|v| (*node, v)));
    }
    violations
}

/// Returns the ranks (topological positions) of the writes that `read` must not miss. These are the
/// writes of the same key in the read's causal past. Writes that the store was allowed to lose are
/// left out.
fn past_writes(traced: &TracedHistory<'_>, order: &CausalOrder, read: usize) -> FixedBitSet {
    let mut writes = order.writes[traced.nodes[order.node[read]].key].clone();
    writes.intersect_with(&order.past[read]);
    remove_forgiven(traced, order, &mut writes);
    writes
}

/// Removes the forgiven writes (those that the store was allowed to lose) from a set.
pub(super) fn remove_forgiven(
    traced: &TracedHistory<'_>,
    order: &CausalOrder,
    writes: &mut FixedBitSet,
) {
    if !traced.history.forgiven.is_empty() {
        *writes = filtered(writes, |write| !traced.is_forgiven(order.node[write]));
    }
}

/// Returns the elements of `set` for which `keep` is true, in a set of the same capacity.
pub(super) fn filtered(set: &FixedBitSet, keep: impl Fn(usize) -> bool) -> FixedBitSet {
    let mut kept = FixedBitSet::with_capacity(set.len());
    kept.extend(set.ones().filter(|member| keep(*member)));
    kept
}

fn explain(traced: &TracedHistory<'_>, order: &CausalOrder, read: usize) -> Explanation {
    let past = past_writes(traced, order, read);
    if past.is_clear() {
        return Explanation::Initial;
    }
    let key = traced.nodes[order.node[read]].key;
    let possible = |delete: &usize| {
        *delete != read
            && !order.precedes(read, *delete)
            && order.future[*delete].is_disjoint(&past)
    };
    Explanation::Deletes(order.deletes[key].ones().filter(possible).collect())
}

/// True if the checker cannot tell why `read` found its key absent. The response gives no reason,
/// and at least one delete is a possible but unproven cause.
pub(super) fn is_ambiguous(traced: &TracedHistory<'_>, order: &CausalOrder, read: usize) -> bool {
    let is_unspecified = traced.nodes[order.node[read]].role == Role::Read(ReadSource::Unspecified);
    is_unspecified
        && matches!(explain(traced, order, read), Explanation::Deletes(d) if !d.is_empty())
}

fn check_unspecified_absence(
    traced: &TracedHistory<'_>,
    order: &CausalOrder,
    read: usize,
    counts: &mut Counts,
) -> Option<Violation> {
    match explain(traced, order, read) {
        Explanation::Initial => counts.absent_initial += 1,
        Explanation::Deletes(deletes) if deletes.is_empty() => {
            return missed_all(traced, order, read);
        }
        Explanation::Deletes(_) => counts.absent_ambiguous += 1,
    }
    None
}

fn missed_all(traced: &TracedHistory<'_>, order: &CausalOrder, read: usize) -> Option<Violation> {
    let missed = order.maximal(past_writes(traced, order, read));
    let (guarantee, path) = nearest(traced, order, &missed, read)?;
    let message = format!(
        "{} was read as absent, and no delete explains it, although {} was in the reader's causal past",
        key_name(traced, order, read),
        render::version(traced, order.node[path[0]]),
    );
    Some(violation(
        traced,
        order,
        Kind::WriteCoInitRead,
        guarantee,
        &path,
        &message,
    ))
}

fn overwritten(
    traced: &TracedHistory<'_>,
    order: &CausalOrder,
    read: usize,
    source: usize,
) -> Option<Violation> {
    let mut overwriters = past_writes(traced, order, read);
    overwriters.intersect_with(&order.future[source]);
    overwriters.maximum()?;
    let is_delete = |rank: usize| traced.nodes[order.node[rank]].role == Role::Delete;
    let deletes = filtered(&overwriters, is_delete);
    let resurrected = !is_delete(source) && !deletes.is_clear();
    let kind = if resurrected {
        Kind::Resurrection
    } else {
        Kind::WriteCoRead
    };
    let overwriters = order.maximal(if resurrected { deletes } else { overwriters });
    let (guarantee, to_read) = nearest(traced, order, &overwriters, read)?;
    let message = format!(
        "{} was read as {}, although {}, which came after it, was in the reader's causal past",
        key_name(traced, order, read),
        render::version(traced, order.node[source]),
        render::version(traced, order.node[to_read[0]]),
    );
    let mut path = order.path(source, to_read[0], false);
    path.pop();
    path.extend(to_read);
    Some(violation(traced, order, kind, guarantee, &path, &message))
}

/// Chooses which of the `missed` writes to report. It prefers the earliest variant of `Guarantee`,
/// and then the shortest path. Returns the broken guarantee and the path from the write to the
/// read.
fn nearest(
    traced: &TracedHistory<'_>,
    order: &CausalOrder,
    missed: &[usize],
    read: usize,
) -> Option<(Guarantee, Vec<usize>)> {
    let paths = missed
        .iter()
        .map(|m| sessions::classify(traced, order, *m, read));
    paths.min_by_key(|(guarantee, to_read)| (*guarantee, to_read.len()))
}

fn key_name<'h>(traced: &TracedHistory<'h>, order: &CausalOrder, rank: usize) -> &'h str {
    traced.keys[traced.nodes[order.node[rank]].key]
}

fn violation(
    traced: &TracedHistory<'_>,
    order: &CausalOrder,
    kind: Kind,
    guarantee: Guarantee,
    path: &[usize],
    message: &str,
) -> Violation {
    Violation {
        kind,
        guarantee: Some(guarantee),
        operations: traced.ids(&order.nodes(path)),
        explanation: format!("{message}{}", render::chain(traced, order, path)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filtering_acts_on_every_word_and_keeps_the_capacity() {
        let set: FixedBitSet = [1, 100, 199].into_iter().collect();
        let kept = filtered(&set, |member| member != 199);
        assert_eq!(kept.ones().collect::<Vec<_>>(), [1, 100]);
        assert_eq!(kept.len(), set.len());
    }
}

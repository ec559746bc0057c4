//! Decides whether a recorded history is causally convergent, and explains any violation.
//!
//! A [`History`] lists operations and their responses. Causal metadata links them into a graph: the
//! parents of an operation are the operations whose response metadata that operation's request
//! carried. Clients may share, merge, drop or replay metadata. [`check`] examines a complete
//! history offline. It needs no knowledge of the store and no clocks; times are only printed.
//!
//! The check looks for the bad patterns of Bouajjani, Enea, Guerraoui and Hamza, "On Verifying
//! Causal Consistency" (POPL 2017). If no value is written twice, a history is causally convergent
//! exactly when the history contains none of five patterns. A delete is treated as a write of
//! absence with a unique identity. The causal order is the transitive closure of the metadata edges
//! and the reads-from edges. With bitsets, checking 1,000 operations takes about a millisecond.
//!
//! Counters and sets have a checker of their own, in [`merges`].
//!
//! `docs/internals/checkers.md` shows each check with an example. Deliberately not checked:
//! liveness, time bounds, the size of metadata, and whether a PUT returned `created` or `replaced`.

mod conflicts;
mod final_values;
mod graph;
mod history;
pub mod merges;
mod order;
mod reads;
mod render;
mod report;
mod sessions;
pub mod text;
mod traced;

use std::collections::HashSet;

use order::CausalOrder;
use traced::{ReadSource, Role, TracedHistory};

pub use history::{
    Absence, Action, FinalState, Held, History, Operation, OperationId, Outcome, Snapshot,
};
pub use report::{Counts, Guarantee, Kind, Report, Violation};

/// The maximum number of rounds in which the checker infers which delete made a read find its key
/// absent. Each round adds its results to the causal order, which may let the next round infer
/// more. Stopping early can miss a violation, but never reports a false one.
const ABSENCE_ROUNDS: usize = 4;

/// Checks a history and returns all violations found.
///
/// Missing information never causes a false violation. An operation without a response may or may
/// not have taken effect. If a read finds a key absent and its response names no delete
/// ([`Absence::Unnamed`]), the checker infers the cause:
///
/// - If its causal past has no write of the key, the initial state explains it.
/// - Otherwise the candidates are the DELETEs of the key that neither follow the read nor are
///   overwritten by a write in its causal past.
/// - With one candidate, the read is taken to have read from it. With none, the read is a
///   violation. With several, nothing is concluded.
///
/// A DELETE with that outcome may also have written a tombstone, if another DELETE of the key is
/// concurrent with it.
pub fn check(history: &History) -> Report {
    check_with_snapshots(history, &[])
}

/// Like [`check`], for a history in which some reads form snapshots. A write that any read of a
/// snapshot returned is in the causal past of all reads of that snapshot.
pub fn check_with_snapshots(history: &History, snapshots: &[Snapshot]) -> Report {
    let mut report = Report::default();
    count_operations(history, &mut report.counts);
    let mut traced = match TracedHistory::new(history, snapshots, &mut report.violations) {
        Ok(traced) => traced,
        Err(malformed) => {
            report.violations = malformed;
            return report;
        }
    };
    let order = causal_order(&mut traced);
    count_steps(&traced, &mut report.counts);
    report
        .violations
        .extend(final_values::divergence(&traced, &mut report.counts));
    match order {
        Ok(order) => check_order(&traced, &order, &mut report),
        Err(cycles) => {
            let violations = cycles.iter().map(|cycle| causal_cycle(&traced, cycle));
            report.violations.extend(violations);
        }
    }
    report
}

/// Builds the causal order, or returns the causal cycles if there are any. If a read found its key
/// absent and only one delete can be the cause, the order places that delete before the read.
fn causal_order(traced: &mut TracedHistory<'_>) -> Result<CausalOrder, Vec<Vec<usize>>> {
    let mut order = CausalOrder::new(traced)?;
    for _ in 0..ABSENCE_ROUNDS {
        if !reads::resolve_absences(traced, &order) {
            break;
        }
        order = CausalOrder::new(traced)?;
    }
    Ok(order)
}

fn check_order(traced: &TracedHistory<'_>, order: &CausalOrder, report: &mut Report) {
    report.counts.causal_pairs = order
        .past
        .iter()
        .map(|past| past.count_ones(..) as u64)
        .sum();
    let stale = reads::stale_reads(traced, order, &mut report.counts);
    let stale_nodes: HashSet<usize> = stale.iter().map(|(node, _)| *node).collect();
    let conflicts = conflicts::ConflictOrder::new(traced, order, &stale_nodes);
    report.counts.conflict_steps = conflicts.steps;
    report
        .violations
        .extend(stale.into_iter().map(|(_, violation)| violation));
    report.violations.extend(conflicts.cycles(traced, order));
    report
        .violations
        .extend(final_values::check_final_values(traced, order, &conflicts));
}

fn causal_cycle(traced: &TracedHistory<'_>, cycle: &[usize]) -> Violation {
    let around = cycle.iter().chain(cycle.first());
    let links: Vec<_> = around
        .scan(None, |earlier: &mut Option<usize>, node| {
            let by_metadata = earlier.is_some_and(|e| traced.nodes[*node].parents.contains(&e));
            let link = match earlier.replace(*node) {
                None => "",
                Some(_) if by_metadata => "its metadata was used by",
                Some(_) => "was read by",
            };
            Some((link, traced.describe(*node)))
        })
        .collect();
    Violation {
        kind: Kind::CyclicCo,
        guarantee: None,
        operations: traced.ids(cycle),
        explanation: format!("the causal order has a cycle{}", render::lines(&links)),
    }
}

fn count_operations(history: &History, counts: &mut Counts) {
    counts.operations = history.operations.len() as u64;
    for operation in &history.operations {
        let count = match (&operation.outcome, &operation.action) {
            (Outcome::Acknowledged { .. }, Action::Delete) => &mut counts.deletes,
            (Outcome::Acknowledged { .. }, _) => &mut counts.puts,
            (Outcome::Found { .. }, _) => &mut counts.found,
            (Outcome::Absent(_), _) => &mut counts.absent,
            (Outcome::Refused, _) => &mut counts.refused,
            (Outcome::Unknown, _) => &mut counts.unknown,
        };
        *count += 1;
    }
}

fn count_steps(traced: &TracedHistory<'_>, counts: &mut Counts) {
    counts.keys = traced.keys.len() as u64;
    let mut read_unknown = HashSet::new();
    for node in &traced.nodes {
        counts.metadata_steps += node.parents.len() as u64;
        if let Role::Read(ReadSource::Write(writer)) = node.role {
            counts.reads_from += 1;
            let unknown = |o: &Operation| o.outcome == Outcome::Unknown;
            if traced.operation(writer).is_none_or(unknown) {
                read_unknown.insert(writer);
            }
        }
    }
    counts.unknown_but_read = read_unknown.len() as u64;
}

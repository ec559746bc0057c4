//! Formats chains of operations for reports. Each operation gets one line, and a line between two
//! operations names their causal relation.

use std::fmt::Write as _;

use super::order::{CausalOrder, Step};
use super::traced::{Role, TracedHistory};

/// The maximum number of operations shown for a chain. A longer chain is shown without its middle.
const LINES_MAX: usize = 12;

/// Formats a chain of operations, causes first. `path` holds the operations' ranks (topological
/// positions).
pub(super) fn chain(traced: &TracedHistory<'_>, order: &CausalOrder, path: &[usize]) -> String {
    let mut links = Vec::with_capacity(path.len());
    for (position, rank) in path.iter().enumerate() {
        let link = position.checked_sub(1).map(|p| link(order, path[p], *rank));
        links.push((link.unwrap_or_default(), traced.describe(order.node[*rank])));
    }
    lines(&links)
}

/// Formats a chain of operations, and omits the middle if the chain is long. Each pair holds the
/// operation's relation to the previous one, and the operation's description.
pub(super) fn lines(links: &[(&str, String)]) -> String {
    let mut text = String::new();
    let head = LINES_MAX / 2;
    let tail = links.len().saturating_sub(LINES_MAX / 2);
    for (position, (link, line)) in links.iter().enumerate() {
        let shown = links.len() <= LINES_MAX || position < head || position >= tail;
        if !shown && position == head {
            let _ = write!(text, "\n      … {} more …", tail - head);
        }
        if shown {
            if !link.is_empty() {
                let _ = write!(text, "\n      ↓ {link}");
            }
            let _ = write!(text, "\n    {line}");
        }
    }
    text
}

/// Returns a phrase for reports that says why operation `earlier` directly precedes operation
/// `later`.
pub(super) fn link(order: &CausalOrder, earlier: usize, later: usize) -> &'static str {
    match order.before[later]
        .iter()
        .find(|(rank, _)| *rank == earlier)
    {
        Some((_, Step::Metadata)) => "its metadata was used by",
        Some((_, Step::ReadsFrom)) => "was read by",
        Some((_, Step::Snapshot)) => "was read in the same snapshot as",
        None => "precedes",
    }
}

/// Describes a write briefly: the written value (or the fact that the write is a delete), and the
/// write's operation ID.
pub(super) fn version(traced: &TracedHistory<'_>, node: usize) -> String {
    use super::history::Action;
    let is_delete = traced.nodes[node].role == Role::Delete;
    match traced.operation(node) {
        Some(operation) => match &operation.action {
            Action::Put { value } => format!("{value} (PUT {})", operation.id),
            _ => format!("the delete {}", operation.id),
        },
        None if is_delete => "a delete without a response".to_owned(),
        None => "a write without a response".to_owned(),
    }
}

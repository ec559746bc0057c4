//! The warnings that a command such as `get` or `put` prints if its request succeeded, but with
//! weaker consistency or durability than requested.

use causet_client::Report;

use crate::terminal::escape;

/// Returns a warning for each guarantee that the latest response did not meet. There are three
/// cases: the request was served without writes on which the session depends, the cluster has lost
/// writes that the session had seen, or a write reached too few replicas.
pub(super) fn warnings(report: &Report) -> Vec<String> {
    let missing = report.missing.as_deref().map(|writes| {
        format!("served without earlier writes that only replicas which are down have: {writes}")
    });
    let lost = (report.lost.as_deref())
        .map(|writes| format!("the cluster has lost writes that this session had seen: {writes}"));
    let copies = match (report.replicas, report.replicas_requested) {
        (Some(copies), Some(requested)) => Some(format!(
            "the write has reached only {copies} of the {requested} requested replicas"
        )),
        // A node of an earlier release does not report the requested number of replicas. Such a
        // node reports how many replicas have the write only if more than 1 was requested, so a
        // report of 1 means too few.
        (Some(1), None) => {
            Some("the write has reached only 1 of the requested replicas".to_owned())
        }
        _ => None,
    };
    let line = |text: String| format!("causet: warning: {}", escape::line(&text));
    [missing, lost, copies]
        .into_iter()
        .flatten()
        .map(line)
        .collect()
}

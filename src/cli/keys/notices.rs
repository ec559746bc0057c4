//! The warnings of a key command that has succeeded with less than the usual guarantees.

use causet_client::Report;

use crate::terminal::escape;

/// Returns one line for each shortcoming of the latest response.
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
        // An earlier release omits the request, but reports a count only if more than 1 is requested.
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

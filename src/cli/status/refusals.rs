//! Reads, from a node's metrics, the peer messages that reached another cluster or another node.

use crate::admin_client::Metrics;
use crate::core::id::Address;
use crate::core::wire::envelope::RejectionReason;

/// Returns the peer messages that a node's metrics report as recently rejected for `reason`. Each
/// item is the peer's address, and the cluster name or address that was found in place of the
/// expected one.
pub(super) fn refusals(
    metrics: &Metrics,
    reason: RejectionReason,
) -> impl Iterator<Item = (String, String)> {
    let series = metrics.series_equal_to_one("causet_peer_refused");
    series.filter_map(move |mut labels| {
        let pair = (labels.remove("peer")?, labels.remove("found")?);
        (labels.get("reason")? == reason.label()).then_some(pair)
    })
}

/// Returns the peer addresses where, according to a node's metrics, a node of another cluster was
/// recently found.
pub(super) fn foreign_peers(metrics: &Metrics) -> Vec<Address> {
    let refused = refusals(metrics, RejectionReason::Cluster);
    refused.filter_map(|(peer, _)| peer.parse().ok()).collect()
}

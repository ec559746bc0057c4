//! Finds misdirected peer messages in a node's metrics. A message is misdirected if it reached the
//! wrong cluster or the wrong node.

use super::metrics::Metrics;
use crate::core::id::Address;
use crate::core::wire::envelope::RejectionReason;

/// Returns the recent rejections of peer messages for `reason`, taken from a node's metrics. Each
/// item is a pair. The first element is the peer's address. The second is the unexpected cluster
/// name or node address that caused the rejection.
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

/// Returns the peer addresses that belong to another cluster. A node's `metrics` list them after a
/// recent message was rejected for that reason.
pub(super) fn foreign_peers(metrics: &Metrics) -> Vec<Address> {
    let refused = refusals(metrics, RejectionReason::Cluster);
    refused.filter_map(|(peer, _)| peer.parse().ok()).collect()
}

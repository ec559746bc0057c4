//! Peer messages that were refused because they reached another cluster or another node.

use std::collections::{BTreeMap, BTreeSet};

use super::found::Replica;
use super::metrics::Metrics;
use super::verdict::Problem;
use crate::cli::output::list;
use crate::core::id::Address;
use crate::core::wire::envelope::RejectionReason;

/// The `peer` and `found` labels of a node's recent refusals for one reason.
fn refusals(metrics: &Metrics, reason: RejectionReason) -> impl Iterator<Item = (String, String)> {
    let series = metrics.raised("causet_peer_refused");
    series.filter_map(move |mut labels| {
        let pair = (labels.remove("peer")?, labels.remove("found")?);
        (labels.get("reason")? == reason.label()).then_some(pair)
    })
}

/// The addresses at which a node has recently met another cluster.
pub(super) fn foreign_peers(metrics: &Metrics) -> Vec<Address> {
    let refused = refusals(metrics, RejectionReason::Cluster);
    refused.filter_map(|(peer, _)| peer.parse().ok()).collect()
}

/// One problem for each foreign cluster.
pub(super) fn foreign_clusters(replicas: &[Replica]) -> Vec<Problem> {
    let mut clusters: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for replica in replicas {
        for (peer, cluster) in refusals(&replica.metrics, RejectionReason::Cluster) {
            clusters.entry(cluster).or_default().insert(peer);
        }
    }
    let problem = |(cluster, peers): (String, BTreeSet<String>)| Problem {
        what: format!(
            "messages to or from {} are refused: another cluster, {cluster:?}, is there",
            list(peers)
        ),
        next: "if an address was reused, run causet forget for it in the cluster that had it \
               before; otherwise correct --cluster-name or VIEW"
            .to_owned(),
    };
    clusters.into_iter().map(problem).collect()
}

/// One problem for each pair of a peer and a wrong address. The gauge does not tell the direction.
pub(super) fn misdirected(replicas: &[Replica]) -> Vec<Problem> {
    let mut pairs: BTreeMap<(String, String), Vec<Address>> = BTreeMap::new();
    for replica in replicas {
        for pair in refusals(&replica.metrics, RejectionReason::Receiver) {
            pairs.entry(pair).or_default().push(replica.address);
        }
    }
    let problem = |((peer, found), nodes): ((String, String), Vec<Address>)| Problem {
        what: format!(
            "messages of {} to or from {peer} are misdirected: they reach, or are meant for, {found}",
            list(&nodes)
        ),
        next: format!(
            "the log of {} says which; check DNS, and that VIEW spells each node as its own \
             SOCKET_ADDRESS does",
            nodes[0]
        ),
    };
    pairs.into_iter().map(problem).collect()
}

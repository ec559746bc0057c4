//! Finds nodes that disagree on the evictable keys.

use std::collections::BTreeMap;

use super::finding::Finding;
use super::snapshot::ClusterSnapshot;
use crate::core::id::Address;
use crate::prose::{and_list, short_list};

/// Warns if the nodes that have reported do not all have the same prefixes.
pub(super) fn differing_prefixes(cluster: &ClusterSnapshot) -> Option<Finding> {
    let mut groups: BTreeMap<&[String], Vec<Address>> = BTreeMap::new();
    for replica in cluster.replicas.iter().filter(|it| !it.gauges.is_empty()) {
        let nodes = groups.entry(&replica.gauges.evictable_prefixes);
        nodes.or_default().push(replica.address);
    }
    if groups.len() < 2 {
        return None;
    }
    let settings = groups.into_iter().map(|(prefixes, nodes)| {
        let keys = match prefixes {
            [] => "none".to_owned(),
            _ => and_list(prefixes),
        };
        format!("{keys} at {}", short_list(nodes))
    });
    let settings = settings.collect::<Vec<_>>().join("; ");
    Some(Finding::new(
        format!("the nodes have different evictable prefixes ({settings})"),
        "give all nodes the same --evict, because each one's evictions reach all replicas",
    ))
}

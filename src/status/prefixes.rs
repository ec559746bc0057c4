//! Finds nodes that disagree on the evictable keys, or on the global keys of the Redis port.

use std::collections::BTreeMap;

use super::finding::Finding;
use super::gauges::Gauges;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot};
use crate::core::id::Address;
use crate::prose::{and_list, short_list};

/// Warns if the nodes that have reported do not all have the same evictable prefixes.
pub(super) fn differing_evictable(cluster: &ClusterSnapshot) -> Option<Finding> {
    let reported = cluster.flagged(|it| !it.is_empty());
    let settings = differences(reported, |it| &it.evictable_prefixes)?;
    Some(Finding::new(
        format!("the nodes have different evictable prefixes ({settings})"),
        "give all nodes the same --evict, because each one's evictions reach all replicas",
    ))
}

/// Likewise for the prefixes of evictable sessions.
pub(super) fn differing_sessions(cluster: &ClusterSnapshot) -> Option<Finding> {
    let reported = cluster.flagged(|it| !it.is_empty());
    let settings = differences(reported, |it| &it.redis_session_prefixes)?;
    Some(Finding::new(
        format!("the nodes have different prefixes for sessions ({settings})"),
        "give all nodes the same --redis-sessions; until then, a partition can end logins",
    ))
}

/// Warns if the nodes with a Redis port do not all have the same global prefixes.
pub(super) fn differing_global(cluster: &ClusterSnapshot) -> Option<Finding> {
    let ports = cluster.flagged(|it| it.redis_port.is_some());
    let settings = differences(ports, |it| &it.redis_global_prefixes)?;
    Some(Finding::new(
        format!("the nodes have different global prefixes ({settings})"),
        "give all nodes with a Redis port the same --redis-global; until then, a lock under these \
         prefixes can have several holders",
    ))
}

/// Describes which nodes have which prefixes. Returns `None` if all have the same.
fn differences<'a>(
    replicas: impl Iterator<Item = &'a ReplicaSnapshot>,
    prefixes: fn(&Gauges) -> &[String],
) -> Option<String> {
    let mut groups: BTreeMap<&[String], Vec<Address>> = BTreeMap::new();
    for replica in replicas {
        let nodes = groups.entry(prefixes(&replica.gauges));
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
    Some(settings.collect::<Vec<_>>().join("; "))
}

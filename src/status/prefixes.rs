//! Finds nodes that disagree on their key prefix settings: which keys may be evicted, which hold
//! login sessions, and which site runs the Redis commands on which keys.

use std::collections::{BTreeMap, BTreeSet};

use super::finding::Finding;
use super::gauges::Gauges;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot};
use crate::core::id::Address;
use crate::prose::{and_list, short_list};

/// Reports the keys that the nodes give to different sites, so that none hands out their jobs.
pub(super) fn disputed_keys(cluster: &ClusterSnapshot) -> Option<Finding> {
    let nodes = || cluster.replicas.iter().map(|it| &it.gauges);
    let assignments = nodes().flat_map(|it| &it.redis_assignments);
    let pairs: BTreeSet<_> = assignments.filter_map(|it| it.split_once('=')).collect();
    let is_disputed = |(site, prefix): &&(&str, &str)| {
        (pairs.iter()).any(|other| other.0 != *site && prefix.starts_with(other.1))
    };
    let mut keys: BTreeSet<_> = pairs.iter().filter(is_disputed).map(|it| it.1).collect();
    let with_global_keys = nodes().filter(|it| it.has_global_keys());
    let global_sites = with_global_keys.filter_map(|it| it.redis_global_site.as_ref());
    if global_sites.collect::<BTreeSet<_>>().len() > 1 {
        keys.insert("the global keys");
    }
    (!keys.is_empty()).then(|| {
        Finding::new(
            format!("the nodes disagree on the site of {}", and_list(keys)),
            "give all nodes the same causet.toml, or the same --redis-db, --redis-home and \
             --redis-global-site; until then, connected nodes refuse those jobs and locks",
        )
    })
}

/// Warns if the nodes that have reported do not all have the same evictable prefixes.
pub(super) fn differing_evictable(cluster: &ClusterSnapshot) -> Option<Finding> {
    let reported = cluster.flagged(|it| !it.is_empty());
    let settings = differences(reported, |it| &it.evictable_prefixes)?;
    Some(Finding::new(
        format!("the nodes have different evictable prefixes ({settings})"),
        "give all nodes the same --evict, because each one's evictions reach all replicas",
    ))
}

/// Warns if the nodes that have reported do not all have the same `--redis-sessions` prefixes.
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

/// Warns if the nodes with a Redis port do not all have the same word for global keys.
pub(super) fn differing_global_words(cluster: &ClusterSnapshot) -> Option<Finding> {
    let ports = cluster.flagged(|it| it.redis_port.is_some());
    let settings = differences(ports, |it| it.redis_global_word.as_slice())?;
    Some(Finding::new(
        format!("the nodes have different words for global keys ({settings})"),
        "give all nodes with a Redis port the same --redis-global-word; until then, a global lock \
         can have several holders",
    ))
}

/// Warns if the nodes with a Redis port do not all assign the same key prefixes to the same sites.
pub(super) fn differing_assignments(cluster: &ClusterSnapshot) -> Option<Finding> {
    let ports = cluster.flagged(|it| it.redis_port.is_some());
    let settings = differences(ports, |it| &it.redis_assignments)?;
    Some(Finding::new(
        format!("the nodes assign different prefixes to sites ({settings})"),
        "give all nodes with a Redis port the same causet.toml, or the same --redis-home and \
         --redis-db; until then, pops can be refused, and jobs can run twice",
    ))
}

/// Warns if the nodes with a Redis port do not all give the role `queue` to the same databases.
pub(super) fn differing_queues(cluster: &ClusterSnapshot) -> Option<Finding> {
    let ports = cluster.flagged(|it| it.redis_port.is_some());
    let settings = differences(ports, |it| &it.redis_queues)?;
    Some(Finding::new(
        format!("the nodes give the role queue to different databases ({settings})"),
        "give all nodes with a Redis port the same causet.toml, or the same --redis-db; until \
         then, workers can get errors in a failure",
    ))
}

/// True if it is certain that no node belongs to `site`. Returns false if any node has not
/// reported, because that node may belong to the site.
pub(super) fn is_unknown_site(cluster: &ClusterSnapshot, site: &str) -> bool {
    let mut nodes = cluster.replicas.iter().map(|it| &it.gauges);
    nodes.all(|it| !it.is_empty() && it.redis_site.as_deref() != Some(site))
}

/// Warns if key prefixes are assigned to a site to which no node belongs, unless another site has
/// taken it over.
pub(super) fn unknown_sites(cluster: &ClusterSnapshot) -> Option<Finding> {
    let nodes = || cluster.replicas.iter().map(|it| &it.gauges);
    let assignments = nodes().flat_map(|it| &it.redis_assignments);
    let mut unknown: BTreeSet<&str> = assignments
        .filter_map(|it| Some(it.split_once('=')?.0))
        .collect();
    let states = || nodes().flat_map(|it| &it.redis_lost_queues);
    let is_taken_over = |site| states().any(|it| it.0 == site && it.1 == "taken over");
    unknown.retain(|site| is_unknown_site(cluster, site) && !is_taken_over(*site));
    let sites: Vec<String> = unknown.into_iter().map(String::from).collect();
    let mut queues = nodes().flat_map(|it| &it.redis_queues);
    let is_queue = queues.any(|it| sites.iter().any(|site| is_of(it, site)));
    let flag = if is_queue {
        "--redis-db"
    } else {
        "--redis-home"
    };
    (!sites.is_empty()).then(|| {
        Finding::new(
            format!(
                "{flag} names a site that no node has ({})",
                and_list(&sites)
            ),
            "start its nodes, correct the name, or assign those prefixes to another site; until \
             then, no site hands out their jobs",
        )
    })
}

pub(super) fn is_of(assignment: &str, site: &str) -> bool {
    assignment.split_once('=').is_some_and(|it| it.0 == site)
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

//! Reports the nodes' own warnings about their settings, and the settings in which nodes differ.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use super::finding::Finding;
use super::gauges::Gauges;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot};
use crate::core::id::{Address, Zone};
use crate::prose::{format_bytes, short_list};

/// A setting that should be set on all nodes if it is set on any node.
struct SharedSetting {
    name: &'static str,
    /// Tells whether a node has the setting. Returns `None` if that is unknown, or if the setting
    /// does not apply to the node.
    is_set: fn(&Gauges) -> Option<bool>,
    /// The consequence at a node that lacks the setting. The warning prints it after the words
    /// "until then,".
    risk: &'static str,
}

const SHARED_SETTINGS: [SharedSetting; 4] = [
    SharedSetting {
        name: "--tokens-file (CAUSET_TOKENS_FILE)",
        is_set: |it| it.has_tokens,
        risk: "anyone can read and write all keys there",
    },
    SharedSetting {
        name: "--tls-cert-file (CAUSET_TLS_CERT_FILE)",
        is_set: |it| Some(it.certificate_expiry_s.is_some()),
        risk: "clients cannot use TLS there",
    },
    SharedSetting {
        name: "--data-dir (CAUSET_DATA_DIR)",
        is_set: |it| Some(it.directory.is_some()),
        risk: "a restart there loses the writes that no other node has",
    },
    SharedSetting {
        name: "--redis-site (CAUSET_REDIS_SITE)",
        is_set: |it| Some(*it.redis_site.as_ref()? != Zone::default_region().to_string()),
        risk: "the nodes without it form a region of their own, which grants its own locks",
    },
];

pub(super) fn warnings(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut warnings = reported_mistakes(cluster);
    warnings.extend(SHARED_SETTINGS.iter().filter_map(|it| lacking(cluster, it)));
    warnings.extend(ignored_files(cluster));
    warnings.extend(differing_tokens(cluster));
    warnings.extend(differing_sites(cluster));
    warnings.extend(differing_global_sites(cluster));
    warnings.extend(differing_redis_ports(cluster));
    warnings.extend(small_cache(cluster));
    warnings
}

/// Warns of the nodes whose settings differ from their configuration file.
fn ignored_files(cluster: &ClusterSnapshot) -> Option<Finding> {
    let outdated = cluster.flagged(|it| it.is_config_outdated);
    let nodes: Vec<_> = outdated.map(|it| it.address).collect();
    (!nodes.is_empty()).then(|| {
        Finding::new(
            format!(
                "the settings of {} differ from the configuration file, which is invalid or needs \
                 a restart",
                short_list(nodes)
            ),
            "see the log there for the cause; correct the file, or restart one node at a time",
        )
    })
}

/// Reports the nodes' own warnings about their settings. Identical warnings are merged into one
/// finding, because the nodes often share a configuration file.
fn reported_mistakes(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut mistakes: BTreeMap<&str, Vec<Address>> = BTreeMap::new();
    for replica in &cluster.replicas {
        for text in &replica.gauges.setting_warnings {
            mistakes.entry(text).or_default().push(replica.address);
        }
    }
    let findings = mistakes.into_iter().map(|(text, nodes)| {
        Finding::new(
            format!("at {}, {text}", short_list(nodes)),
            "correct or remove it, and restart the node",
        )
    });
    findings.collect()
}

fn lacking(cluster: &ClusterSnapshot, setting: &SharedSetting) -> Option<Finding> {
    let nodes = |is_set: bool| -> Vec<Address> {
        let reported = cluster.flagged(|it| !it.is_empty());
        let matches = |it: &&ReplicaSnapshot| (setting.is_set)(&it.gauges) == Some(is_set);
        reported.filter(matches).map(|it| it.address).collect()
    };
    let with = nodes(true);
    let without = nodes(false);
    (!with.is_empty() && !without.is_empty()).then(|| {
        Finding::new(
            format!(
                "{} is missing at {}, but set at {}",
                setting.name,
                short_list(without),
                short_list(with)
            ),
            format!("set it at all nodes; until then, {}", setting.risk),
        )
    })
}

fn differing_tokens(cluster: &ClusterSnapshot) -> Option<Finding> {
    let mut groups: BTreeMap<&str, BTreeSet<Address>> = BTreeMap::new();
    for replica in &cluster.replicas {
        if let Some(checksum) = &replica.gauges.tokens_checksum {
            groups.entry(checksum).or_default().insert(replica.address);
        }
    }
    let mut groups: Vec<_> = groups.into_values().map(short_list).collect();
    groups.sort_unstable();
    (groups.len() > 1).then(|| {
        let groups = groups.join("; another at ");
        Finding::new(
            format!("the nodes have different tokens files (one at {groups})"),
            "copy the latest file to all nodes; until then, a new or revoked token works only at \
             some",
        )
    })
}

/// Groups the nodes by `group`, and each group by `value`. Skips the nodes for which `group` or
/// `value` gives no result.
fn values_by_group<'a, V: Ord>(
    cluster: &'a ClusterSnapshot,
    group: fn(&Gauges) -> Option<&str>,
    value: fn(&'a Gauges) -> Option<V>,
) -> BTreeMap<&'a str, BTreeMap<V, Vec<Address>>> {
    let mut groups: BTreeMap<_, BTreeMap<_, Vec<_>>> = BTreeMap::new();
    for replica in &cluster.replicas {
        if let (Some(group), Some(value)) = (group(&replica.gauges), value(&replica.gauges)) {
            let nodes = groups.entry(group).or_default().entry(value).or_default();
            nodes.push(replica.address);
        }
    }
    groups
}

fn describe<V: Display>(values: &BTreeMap<V, Vec<Address>>) -> String {
    let parts = values.iter();
    let parts = parts.map(|(value, nodes)| format!("{value} at {}", short_list(nodes)));
    parts.collect::<Vec<_>>().join("; ")
}

/// Warns if the nodes of one zone belong to different Redis sites. Only a zone that has the name of
/// one of those sites counts, because zones in different regions may share a name such as `a`.
fn differing_sites(cluster: &ClusterSnapshot) -> Option<Finding> {
    let zones = values_by_group(
        cluster,
        |it| it.zone.as_deref(),
        |it| it.redis_site.as_deref(),
    );
    let (zone, sites) = zones
        .iter()
        .find(|(zone, sites)| sites.len() > 1 && sites.contains_key(*zone))?;
    Some(Finding::new(
        format!(
            "the nodes of zone {zone} have different sites ({})",
            describe(sites)
        ),
        "give the nodes behind one load balancer the same --redis-site; until then, a lock has a \
         holder in each site",
    ))
}

/// Warns if the nodes with global keys disagree on the site that serves those keys.
fn differing_global_sites(cluster: &ClusterSnapshot) -> Option<Finding> {
    let mut sites: BTreeMap<&str, Vec<Address>> = BTreeMap::new();
    for replica in cluster.flagged(Gauges::has_global_keys) {
        let site = replica.gauges.redis_global_site.as_deref();
        sites
            .entry(site.unwrap_or("none"))
            .or_default()
            .push(replica.address);
    }
    (sites.len() > 1).then(|| {
        Finding::new(
            format!(
                "the nodes name different sites for the global keys ({})",
                describe(&sites)
            ),
            "give all nodes with a Redis port the same --redis-global-site; until then, commands \
             on global keys can fail, or a lock can have several holders",
        )
    })
}

/// Warns if the nodes of one site use different Redis ports. Skips a site in which nodes share a
/// machine, because those nodes need different ports.
fn differing_redis_ports(cluster: &ClusterSnapshot) -> Option<Finding> {
    let sites = values_by_group(cluster, |it| it.redis_site.as_deref(), |it| it.redis_port);
    let has_own_hosts = |ports: &BTreeMap<u64, Vec<Address>>| {
        let mut hosts = BTreeSet::new();
        ports.values().flatten().all(|it| hosts.insert(it.host()))
    };
    let mut sites = sites.iter();
    let (site, ports) = sites.find(|(_, ports)| ports.len() > 1 && has_own_hosts(ports))?;
    Some(Finding::new(
        format!(
            "the nodes of site {site} have different Redis ports ({})",
            describe(ports)
        ),
        "give them the same --redis-port, unless the load balancer knows each",
    ))
}

/// Warns if one node with evictable keys has less than half the store limit of another. The small
/// store then limits the cache of the others, because an eviction removes the key at all owners.
fn small_cache(cluster: &ClusterSnapshot) -> Option<Finding> {
    let limits = || {
        let caches = cluster.flagged(|it| !it.evictable_prefixes.is_empty());
        caches.filter_map(|it| Some((it.gauges.store_limit?, it.address)))
    };
    let (smallest, node) = limits().min()?;
    let (largest, other) = limits().max()?;
    (smallest < largest / 2).then(|| {
        Finding::new(
            format!(
                "the store of {node} holds {}, but that of {other} holds {}",
                format_bytes(smallest),
                format_bytes(largest)
            ),
            "give all nodes the same --store-max-bytes and memory; until then, the smallest store \
             evicts keys for all",
        )
    })
}

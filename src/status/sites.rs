//! Checks the Redis homes that the nodes report. A home is the one node that runs the Redis
//! commands of a site (region), or those on the global keys.
//!
//! Each node chooses its homes itself, so the nodes of a site can disagree. A disagreement is only
//! a warning, because commands are still served and the data still converges. A node that sends no
//! report appears in no site.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::finding::Finding;
use super::home_groups::groups_of;
pub(crate) use super::home_groups::{HomeGroup, HomeScope};
use super::links::LinkState;
use super::prefixes::is_unknown_site;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot, shards};
use crate::core::id::Address;
use crate::prose::{pluralize, short_list};

/// Two nodes count as distant if their round trip is at least this long. The value is twice the
/// jitter that request routing tolerates on a loaded local network.
const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(20);

/// Groups the nodes that should share a Redis home: one group for each site, and a last group for
/// the global keys if any node has global key prefixes.
pub(crate) fn groups(cluster: &ClusterSnapshot) -> BTreeMap<HomeScope<'_>, HomeGroup> {
    groups_of(cluster.replicas.iter().map(|it| (it.address, &it.gauges)))
}

/// True if `replicas` belong to more than one site.
pub(super) fn are_apart(replicas: &[&ReplicaSnapshot]) -> bool {
    let groups = groups_of(replicas.iter().map(|it| (it.address, &it.gauges)));
    let sites = groups.keys().filter(|it| matches!(it, HomeScope::Site(_)));
    sites.count() > 1
}

pub(super) fn warnings(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut warnings = Vec::new();
    for (scope, group) in groups(cluster) {
        warnings.extend(group.is_split().then(|| several_homes(scope, &group)));
        if let HomeScope::Site(site) = scope {
            warnings.extend(distant_nodes(cluster, site, &group.nodes));
            warnings.extend(lacked_shards(cluster, site, &group.nodes));
            warnings.extend(broken_link(cluster, site, &group.nodes));
            warnings.extend(lost_queues(cluster, site, &group.nodes));
        }
    }
    warnings
}

fn several_homes(scope: HomeScope<'_>, group: &HomeGroup) -> Finding {
    let homes = group.homes.iter();
    let choices = homes.map(|(home, nodes)| format!("{home} for {}", short_list(nodes)));
    let choices = choices.collect::<Vec<_>>().join("; ");
    let count = group.homes.len();
    Finding::new(
        format!("there are {count} Redis homes for {scope} ({choices})"),
        "check the links between these nodes with causet status --links; until they agree, a lock \
         can have several holders",
    )
}

/// Reports the shards that have no owner in `site`. Skips a shard if one of the shard's owners has
/// not reported, because that owner may belong to `site`.
fn lacked_shards(cluster: &ClusterSnapshot, site: &str, nodes: &[Address]) -> Option<Finding> {
    let is_outside = |it: &&ReplicaSnapshot| !it.gauges.is_empty() && !nodes.contains(&it.address);
    let lacked =
        shards(cluster).filter(|(_, owners)| !owners.is_empty() && owners.iter().all(is_outside));
    let lacked: Vec<_> = lacked.map(|(shard, _)| shard).collect();
    (!lacked.is_empty()).then(|| {
        let reshard = format!(
            "run causet reshard {} while all replicas are up",
            cluster.shard_count
        );
        let advice = match u64::from(cluster.shard_count).saturating_sub(nodes.len() as u64) {
            0 => reshard,
            lacking => format!(
                "add {} to the site, then {reshard}",
                pluralize(lacking, "node")
            ),
        };
        Finding::new(
            format!(
                "site {site} has no owner of {}, so a cut hides those keys from it",
                short_list(lacked)
            ),
            advice,
        )
    })
}

/// Reports each other site whose Redis job queues `site` cannot reach, or has taken over by
/// `causet take-over`.
fn lost_queues(cluster: &ClusterSnapshot, site: &str, nodes: &[Address]) -> Vec<Finding> {
    let replicas = cluster.replicas.iter();
    let states: BTreeSet<_> = replicas
        .filter(|it| nodes.contains(&it.address))
        .flat_map(|it| &it.gauges.redis_lost_queues)
        .filter(|(lost, state)| *state == "taken over" || !is_unknown_site(cluster, lost))
        .collect();
    let finding = |(lost, state): (&String, &String)| match state.as_str() {
        "taken over" => Finding::new(
            format!("site {site} has taken over the queues of {lost}"),
            format!("start no worker in {lost} before its nodes have their links again"),
        ),
        _ => Finding::new(
            format!(
                "site {site} cannot reach the queues of {lost}, and hands out none of their jobs"
            ),
            format!("if {lost} is lost, run causet take-over {lost} at a node of {site}"),
        ),
    };
    states.into_iter().map(finding).collect()
}

/// Reports two nodes of a site that reach each other only through a third node.
fn broken_link(cluster: &ClusterSnapshot, site: &str, nodes: &[Address]) -> Option<Finding> {
    let mut replicas = cluster
        .replicas
        .iter()
        .filter(|it| nodes.contains(&it.address));
    let (one, other) = replicas.find_map(|it| {
        Some((
            it.address,
            it.gauges
                .redis_detours
                .iter()
                .find(|peer| nodes.contains(peer))?,
        ))
    })?;
    Some(Finding::new(
        format!("in site {site}, {one} reaches {other} only by way of a third node"),
        "check the network between them with causet status --links",
    ))
}

/// Reports the two nodes of a site with the longest round trip between them, if that round trip is
/// at least [`DISTANT_ROUND_TRIP`].
fn distant_nodes(cluster: &ClusterSnapshot, site: &str, nodes: &[Address]) -> Option<Finding> {
    let pairs = nodes.iter().flat_map(|&one| {
        let others = nodes.iter().filter(move |other| one < **other);
        others.filter_map(move |&other| Some((distance(cluster, one, other)?, one, other)))
    });
    let (round_trip, one, other) = pairs.max()?;
    let ms = round_trip.as_millis();
    (round_trip >= DISTANT_ROUND_TRIP).then(|| {
        Finding::new(
            format!("site {site} spans distant nodes ({ms} ms between {one} and {other})"),
            "unless they are overloaded, give each region its own --redis-site, because every \
             Redis command travels to the site's home",
        )
    })
}

/// Returns the shortest round trip between two nodes, directly or by way of a third one. Load only
/// ever lengthens a measurement, so the shortest is the best estimate of the distance.
fn distance(cluster: &ClusterSnapshot, one: Address, other: Address) -> Option<Duration> {
    let direct = round_trip(cluster, one, other)?;
    if direct < DISTANT_ROUND_TRIP {
        return Some(direct);
    }
    let detours = cluster.replicas.iter().filter_map(|third| {
        let first = round_trip(cluster, one, third.address)?;
        first.checked_add(round_trip(cluster, third.address, other)?)
    });
    detours.chain([direct]).min()
}

/// Returns the shorter of the round trips that the two ends of a steady link have measured.
fn round_trip(cluster: &ClusterSnapshot, one: Address, other: Address) -> Option<Duration> {
    let measured = |from: Address, to: Address| {
        let replica = cluster.replicas.iter().find(|it| it.address == from)?;
        let link = replica.gauges.links.iter().find(|it| it.peer == to)?;
        link.round_trip.filter(|_| link.state == LinkState::Steady)
    };
    Some(measured(one, other)?.min(measured(other, one)?))
}

//! Checks the Redis homes that the nodes report. A home is the one node that runs the Redis
//! commands of a site (region), or those on the global keys.
//!
//! A site is unhealthy if a node of it has no home, if it may lack acknowledged writes, or if its
//! nodes could protect it and do not (see [`protection`](super::protection)). A node that sends no
//! report appears in no site.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::finding::Finding;
use super::home_groups::groups_of;
pub(crate) use super::home_groups::{HomeGroup, HomeScope};
use super::links::LinkState;
use super::prefixes::{is_of, is_unknown_site};
use super::protection::{Remedy, RosterStatus};
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot, shards};
use crate::core::id::{Address, Zone};
use crate::prose::{pluralize, short_list};

/// Two nodes count as distant if their round trip is at least this long. The value is twice the
/// jitter that request routing tolerates on a loaded local network.
const DISTANT_ROUND_TRIP: Duration = Duration::from_millis(20);

/// The site of the nodes that have a Redis port and were given no site.
const DEFAULT_SITE: &str = Zone::DEFAULT_REGION;

/// The limit for [`DEFAULT_SITE`] is lower, because nobody has declared that its nodes are close.
const DEFAULT_SITE_ROUND_TRIP: Duration = Duration::from_millis(10);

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

/// Returns the name and the nodes of each site.
fn sites(cluster: &ClusterSnapshot) -> impl Iterator<Item = (&str, HomeGroup)> {
    let groups = groups(cluster).into_iter();
    groups.filter_map(|(scope, group)| match scope {
        HomeScope::Site(site) => Some((site, group)),
        HomeScope::Global => None,
    })
}

fn replicas_of<'a>(
    cluster: &'a ClusterSnapshot,
    site: &'a HomeGroup,
) -> impl Iterator<Item = &'a ReplicaSnapshot> {
    let replicas = cluster.replicas.iter();
    replicas.filter(|it| site.nodes.contains(&it.address))
}

/// Returns the site's nodes that take part in its elections. A node of 0.7.0 does not, nor does one
/// that waits for the upgrade of such a peer.
fn electors<'a>(
    cluster: &'a ClusterSnapshot,
    site: &'a HomeGroup,
) -> impl Iterator<Item = &'a ReplicaSnapshot> {
    replicas_of(cluster, site)
        .filter(|it| it.gauges.has_redis_home.is_some() && it.gauges.redis_old_peers.is_empty())
}

/// True if a site is electing its home or filling its roster, as for a second after a start.
pub(super) fn is_any_forming(cluster: &ClusterSnapshot) -> bool {
    sites(cluster).any(|(_, site)| {
        let lacks_home = |it: &ReplicaSnapshot| {
            it.gauges.has_redis_home == Some(false) || it.gauges.redis_home.is_none()
        };
        let remedy = RosterStatus::of(cluster, &site).and_then(|it| it.remedy);
        electors(cluster, &site).any(lacks_home) || remedy.as_ref().is_some_and(Remedy::is_wait)
    })
}

pub(super) fn problems(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut problems = Vec::new();
    for (name, site) in sites(cluster) {
        problems.extend(lacked_home(cluster, name, &site));
        if let Some(roster) = RosterStatus::of(cluster, &site) {
            problems.extend(roster.problems(name));
        }
    }
    problems
}

pub(super) fn warnings(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut warnings = Vec::new();
    for (scope, group) in groups(cluster) {
        let HomeScope::Site(site) = scope else {
            let is_split = spans_sites(cluster, &group);
            warnings.extend(is_split.then(|| several_homes(scope, &group)));
            continue;
        };
        warnings.extend(old_peers(cluster, site, &group));
        warnings.extend(group.is_split().then(|| several_homes(scope, &group)));
        warnings.extend(distant_nodes(cluster, site, &group.nodes));
        warnings.extend(lacked_shards(cluster, site, &group.nodes));
        warnings.extend(broken_link(cluster, site, &group.nodes));
        warnings.extend(lost_queues(cluster, site, &group.nodes));
    }
    warnings
}

/// Reports the nodes of a site that have no home.
fn lacked_home(cluster: &ClusterSnapshot, name: &str, site: &HomeGroup) -> Option<Finding> {
    let homeless = electors(cluster, site).filter(|it| it.gauges.has_redis_home == Some(false));
    let homeless: Vec<_> = homeless.map(|it| it.address).collect();
    if homeless.is_empty() {
        return None;
    }
    let nodes = short_list(&homeless);
    Some(if homeless.len() == site.nodes.len() {
        Finding::new(
            format!("site {name} has no home, so Redis commands fail at {nodes}"),
            "start the site's other nodes, or check their links; if they are lost, run causet \
             promote at a node that remains",
        )
    } else {
        Finding::new(
            format!(
                "Redis commands fail at {nodes}, for lack of a link to the home of site {name}"
            ),
            "check the network with causet status --links",
        )
    })
}

/// Reports the nodes that refuse data commands because their site still has a node of 0.7.0. This
/// is only a warning, because a rolling upgrade waits for a healthy cluster after each node.
fn old_peers(cluster: &ClusterSnapshot, name: &str, site: &HomeGroup) -> Option<Finding> {
    let blocked = || replicas_of(cluster, site).filter(|it| !it.gauges.redis_old_peers.is_empty());
    let old: BTreeSet<_> = blocked()
        .flat_map(|it| &it.gauges.redis_old_peers)
        .collect();
    (!old.is_empty()).then(|| {
        let nodes = short_list(blocked().map(|it| it.address));
        Finding::new(
            format!(
                "the Redis port of {nodes} refuses data commands while site {name} has a node of \
                 0.7.0"
            ),
            format!("upgrade {}", short_list(old)),
        )
    })
}

/// True if the homes of `group` belong to different sites. Two homes within one site are reported
/// for that site.
fn spans_sites(cluster: &ClusterSnapshot, group: &HomeGroup) -> bool {
    let replicas = cluster.replicas.iter();
    let homes = replicas.filter(|it| group.homes.contains_key(&it.address));
    are_apart(&homes.collect::<Vec<_>>())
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

/// Reports each other site whose Redis job queues or global keys `site` cannot reach, or has taken
/// over by `causet take-over`. Also reports that `site` waits for other sites after an outage.
fn lost_queues(cluster: &ClusterSnapshot, site: &str, nodes: &[Address]) -> Vec<Finding> {
    let replicas = cluster.replicas.iter();
    let states: BTreeSet<_> = replicas
        .filter(|it| nodes.contains(&it.address))
        .flat_map(|it| &it.gauges.redis_lost_queues)
        .filter(|(lost, state)| *state == "taken over" || !is_unknown_site(cluster, lost))
        .collect();
    let finding = |(lost, state): (&String, &String)| {
        let (keys, items) = keys_of(cluster, lost);
        match state.as_str() {
            "taken over" => Finding::new(
                format!("site {site} has taken over {keys}"),
                format!("this ends once {lost} is back, or the settings give it no keys"),
            ),
            "moving" => Finding::new(
                format!(
                    "site {site} hands out none of the jobs and locks that move to it from {lost}, \
                     which is out of reach and may still serve them"
                ),
                format!("restore {lost} and give it the new settings, or forget its nodes"),
            ),
            "waiting" => Finding::new(
                format!(
                    "site {site} has been down, and hands out no job and no global lock until it \
                     has heard each other site"
                ),
                format!(
                    "restore the other sites and their links; if they are lost, and had not taken \
                     {site} over, run causet resume at a node of {site}"
                ),
            ),
            _ => Finding::new(
                format!("site {site} cannot reach {keys}, and hands out none of their {items}"),
                format!("if {lost} is lost, run causet take-over {lost} at a node of {site}"),
            ),
        }
    };
    states.into_iter().map(finding).collect()
}

/// Names the keys that `site` serves for all sites, and what it hands out from them.
fn keys_of(cluster: &ClusterSnapshot, site: &str) -> (String, &'static str) {
    let nodes = || cluster.replicas.iter().map(|it| &it.gauges);
    let has_queues = nodes().any(|it| it.redis_assignments.iter().any(|it| is_of(it, site)));
    let has_global_keys =
        nodes().any(|it| it.has_global_keys() && it.redis_global_site.as_deref() == Some(site));
    match (has_queues, has_global_keys) {
        (true, true) => (
            format!("the queues of {site} and the global keys"),
            "jobs and locks",
        ),
        (false, true) => (format!("the global keys of {site}"), "locks"),
        (_, false) => (format!("the queues of {site}"), "jobs"),
    }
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

/// Reports the two nodes of a site with the longest round trip between them, if that round trip
/// reaches the site's limit.
fn distant_nodes(cluster: &ClusterSnapshot, site: &str, nodes: &[Address]) -> Option<Finding> {
    let pairs = nodes.iter().flat_map(|&one| {
        let others = nodes.iter().filter(move |other| one < **other);
        others.filter_map(move |&other| Some((distance(cluster, one, other)?, one, other)))
    });
    let (round_trip, one, other) = pairs.max()?;
    let ms = round_trip.as_millis();
    let (is_distant, advice) = if site == DEFAULT_SITE {
        (
            round_trip > DEFAULT_SITE_ROUND_TRIP,
            "name the regions, in [regions] or with --redis-site, because the nodes without one \
             form a single site, and every Redis command travels to its home",
        )
    } else {
        (
            round_trip >= DISTANT_ROUND_TRIP,
            "unless they are overloaded, give each region its own --redis-site, because every \
             Redis command travels to the site's home",
        )
    };
    is_distant.then(|| {
        Finding::new(
            format!("site {site} spans distant nodes ({ms} ms between {one} and {other})"),
            advice,
        )
    })
}

/// Returns the shortest round trip between two nodes, directly or by way of a third one. Load only
/// ever lengthens a measurement, so the shortest is the best estimate of the distance.
fn distance(cluster: &ClusterSnapshot, one: Address, other: Address) -> Option<Duration> {
    let direct = round_trip(cluster, one, other)?;
    if direct <= DEFAULT_SITE_ROUND_TRIP {
        return Some(direct);
    }
    let detours = cluster.replicas.iter().filter_map(|third| {
        let first = round_trip(cluster, one, third.address)?;
        first.checked_add(round_trip(cluster, third.address, other)?)
    });
    detours.chain([direct]).min()
}

/// Returns the shortest of the latest round trips that the two ends of a steady link have measured.
/// A node of 0.7.0 reports only their median.
fn round_trip(cluster: &ClusterSnapshot, one: Address, other: Address) -> Option<Duration> {
    let measured = |from: Address, to: Address| {
        let replica = cluster.replicas.iter().find(|it| it.address == from)?;
        let link = replica.gauges.links.iter().find(|it| it.peer == to)?;
        let least = link.least_round_trip.or(link.round_trip);
        least.filter(|_| link.state == LinkState::Steady)
    };
    Some(measured(one, other)?.min(measured(other, one)?))
}

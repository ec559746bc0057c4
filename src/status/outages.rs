//! Reports the members and zones that are down or cut off, and the consequences.
//!
//! Each outage gives one finding, however many members it affects.

use std::collections::BTreeMap;

use super::finding::Finding;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot, ReplicaState};
use crate::core::id::Address;
use crate::prose::{and_list, format_duration, short_list};

const AWAY_NOTE: &str = "the others stopped waiting for it, and merge its data when it returns";

pub(super) fn problems(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut problems: Vec<_> = cluster.replicas.iter().filter_map(hung_disk).collect();
    let zones = lost_zones(cluster);
    problems.extend(
        zones
            .iter()
            .map(|(zone, members)| lost_zone(cluster, zone, members)),
    );
    let is_in_lost_zone = |it: &ReplicaSnapshot| {
        it.zone
            .as_deref()
            .is_some_and(|zone| zones.contains_key(zone))
    };
    let down = cluster
        .replicas
        .iter()
        .filter(|it| it.is_down() && !is_in_lost_zone(it));
    problems.extend(down_replicas(cluster, &down.collect::<Vec<_>>()));
    problems.extend(crowding_tombstones(cluster));
    problems
}

/// Warns if the queried node reaches only a minority of the members. The unreachable members may be
/// running on the other side of a partition, and to stop waiting for them would then do harm.
pub(super) fn minority(cluster: &ClusterSnapshot) -> Option<Finding> {
    let all = cluster.replicas.len();
    let reached = cluster.replicas.iter().filter(|it| !it.is_down()).count();
    (reached > 0 && 2 * reached < all).then(|| {
        Finding::new(
            format!(
                "{} reaches only {reached} of {all} replicas, so it may be the one that is cut off",
                cluster.selected
            ),
            "first check its network, and ask a node on the other side; give up only the nodes \
             that you know to be gone for good",
        )
    })
}

/// Returns the members whose outage [`problems`] reports. Other checks skip these members' lag and
/// broken links, which are only symptoms of the outage.
pub(super) fn lost_members(cluster: &ClusterSnapshot) -> Vec<Address> {
    let single = cluster
        .replicas
        .iter()
        .filter(|it| it.is_down() || it.is_disk_hung());
    let in_zones = lost_zones(cluster).into_values().flatten();
    single.chain(in_zones).map(|it| it.address).collect()
}

fn hung_disk(replica: &ReplicaSnapshot) -> Option<Finding> {
    replica.is_disk_hung().then(|| {
        let path = replica.gauges.directory.as_ref();
        let path = path.map_or_default(|path| format!(" ({path})"));
        Finding::new(
            format!("the disk of {}{path} does not respond", replica.address),
            "check its volume and the kernel log; the node takes no writes, and returns when the \
             disk does",
        )
    })
}

/// Returns the zones in which every member is down or cut off from the queried node. Each zone is
/// paired with its members.
fn lost_zones(cluster: &ClusterSnapshot) -> BTreeMap<&str, Vec<&ReplicaSnapshot>> {
    let mut zones: BTreeMap<&str, Vec<&ReplicaSnapshot>> = BTreeMap::new();
    for replica in &cluster.replicas {
        if let Some(zone) = &replica.zone {
            zones.entry(zone).or_default().push(replica);
        }
    }
    // Trust the queried node's list of unreachable peers only if that node serves clients. If the
    // node does not, the fault lies with the node and not with those peers.
    let selected = cluster.serving().find(|it| it.address == cluster.selected);
    let is_cut_off = |address| selected.is_some_and(|it| it.unseen_peers.contains(&address));
    zones.retain(|_, members| {
        members
            .iter()
            .all(|it| it.is_down() || is_cut_off(it.address))
    });
    zones
}

fn lost_zone(cluster: &ClusterSnapshot, zone: &str, members: &[&ReplicaSnapshot]) -> Finding {
    let is_in_minority = minority(cluster).is_some();
    let (state, remedy) = if !members.iter().all(|it| it.state == ReplicaState::Down) {
        (
            format!("cut off from {}", cluster.selected),
            "restore the network between them",
        )
    } else if is_in_minority {
        (
            "out of reach".to_owned(),
            "restore the network or its nodes",
        )
    } else {
        ("down".to_owned(), "restore its nodes or its network")
    };
    let last_resort = if is_in_minority {
        ""
    } else {
        ", or if it is gone for good, run causet forget for each of its nodes"
    };
    let (absence, note) = if members.iter().any(|it| it.is_away) {
        (" and away".to_owned(), format!("{AWAY_NOTE}; "))
    } else {
        let seconds = members.iter().filter_map(|it| it.missing_for_s).min();
        (missing_for(seconds), String::new())
    };
    let count = members.len();
    let all = cluster.replicas.len();
    let names = short_list(members.iter().map(|it| it.address));
    Finding::new(
        format!("zone {zone} is {state}{absence} ({count} of {all} replicas: {names})"),
        format!("{note}{remedy}{last_resort}"),
    )
}

fn missing_for(seconds: Option<u64>) -> String {
    let text = seconds.map(|seconds| format!(", missing for {}", format_duration(seconds)));
    text.unwrap_or_default()
}

fn down_replicas(cluster: &ClusterSnapshot, down: &[&ReplicaSnapshot]) -> Option<Finding> {
    let first = down.first()?;
    let names = and_list(down.iter().map(|replica| {
        if replica.is_away {
            format!("{} (away)", replica.address)
        } else {
            format!("{}{}", replica.address, missing_for(replica.missing_for_s))
        }
    }));
    let remedy = if first.is_away {
        &format!("{AWAY_NOTE}; start or reconnect it")
    } else {
        "start it again"
    };
    let count = down.len();
    let all = cluster.replicas.len();
    let verb = if count == 1 { "is" } else { "are" };
    Some(Finding::new(
        format!("{count} of {all} replicas {verb} down: {names}"),
        format!(
            "{remedy}, or if it is gone for good: causet forget {}",
            first.address
        ),
    ))
}

/// Reports tombstones that exceed their memory budget, and names the missing members for which the
/// tombstones are kept. The advice takes one node's point of view, because during a partition each
/// side waits for the other.
fn crowding_tombstones(cluster: &ClusterSnapshot) -> Option<Finding> {
    let crowded = || cluster.flagged(|it| it.are_tombstones_crowded);
    let selected = crowded().find(|it| it.address == cluster.selected);
    let node = selected.or_else(|| crowded().next())?;
    let missed = node.gauges.missed_since_s.keys();
    let names = short_list(crowded().map(|it| it.address));
    let missed = and_list(missed);
    (!missed.is_empty()).then(|| {
        Finding::new(
            format!("tombstones for members that are down are filling the store of {names}"),
            format!(
                "if this lasts, bring back {missed}, or run causet forget for each with \
                 --node {}",
                node.address
            ),
        )
    })
}

/// Returns a warning whose advice mentions `causet dismiss`. Such a warning lasts until the
/// operator dismisses it, or until it expires.
fn dismissible(what: String, next: &str) -> Finding {
    Finding::new(what, format!("{next}; causet dismiss ends this warning"))
}

/// Warns that nodes have discarded tombstones for lack of room. Deleted keys can then reappear when
/// a member that has missed the deletes returns.
pub(super) fn dropped_deletes(cluster: &ClusterSnapshot) -> Option<Finding> {
    let names = short_list(
        cluster
            .flagged(|it| it.has_dropped_deletes)
            .map(|it| it.address),
    );
    let away = cluster.replicas.iter().filter(|it| it.is_away);
    let away = and_list(away.map(|it| it.address));
    let next = if away.is_empty() {
        "if a member has returned from being away, check for deleted keys that are back".to_owned()
    } else {
        format!(
            "a deleted key can return with a write that only {away} took; starting them empty \
             prevents that, and discards all such writes"
        )
    };
    let what = format!("{names} dropped the oldest deletes for lack of room");
    (!names.is_empty()).then(|| dismissible(what, &next))
}

/// Warns that nodes have discarded expired keys whose TTL an absent member may have extended. Those
/// keys then expire at that member too, once the member returns.
pub(super) fn dropped_expired_keys(cluster: &ClusterSnapshot) -> Option<Finding> {
    let nodes = cluster.flagged(|it| it.has_dropped_expired);
    let names = short_list(nodes.map(|it| it.address));
    let what = format!("{names} dropped expired keys that a member which is away may have touched");
    let next = "those keys end when it returns; raise --store-max-bytes to keep the others";
    (!names.is_empty()).then(|| dismissible(what, next))
}

/// Warns of each shard that has lost writes. One of the shard's members had earlier reported having
/// those writes.
pub(super) fn lost_data(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut ages_s = BTreeMap::new();
    for (shard, age_s) in cluster
        .replicas
        .iter()
        .flat_map(|it| &it.gauges.data_loss_ages_s)
    {
        let latest = ages_s.entry(shard).or_insert(*age_s);
        *latest = (*latest).min(*age_s);
    }
    let finding = |(shard, age_s)| {
        dismissible(
            format!("shard {shard} lost data {} ago", format_duration(age_s)),
            &format!(
                "the nodes with its only copies started without them, or were forgotten; unless \
                 you have restored the data, bring back one of their disks, or else restore a \
                 backup with causet import --shard {shard} --merge"
            ),
        )
    };
    ages_s.into_iter().map(finding).collect()
}

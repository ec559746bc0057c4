//! Finds shards whose replicas are all in one zone, so that a failure of that zone would lose them
//! all.

use std::collections::BTreeMap;

use super::finding::Finding;
use super::sites;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot, shards};
use crate::core::sharding::map::REPLICAS_MIN;
use crate::prose::{and_list, pluralize};

/// Returns one warning for each zone that holds all replicas of some shards, if the cluster has
/// several zones. As in a reshard, the nodes without a zone count as one zone, and zones in
/// different sites count as different zones, even if they have the same name.
pub(super) fn confined_shards(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let mut confined: BTreeMap<Option<&str>, Vec<String>> = BTreeMap::new();
    for (shard, owners) in shards(cluster) {
        let zone = owners.first().and_then(|owner| owner.zone.as_deref());
        if owners.len() >= REPLICAS_MIN
            && !sites::are_apart(&owners)
            && owners.iter().all(|owner| is_in(owner, zone))
        {
            confined.entry(zone).or_default().push(shard);
        }
    }
    let has_others = |zone: Option<&str>| {
        let mut replicas = cluster.replicas.iter();
        replicas.any(|replica| replica.is_zone_known() && !is_in(replica, zone))
    };
    let confined = confined.into_iter().filter(|(zone, _)| has_others(*zone));
    let findings = confined.map(|(zone, shards)| {
        let shards = and_list(shards);
        let what = match zone {
            Some(zone) => format!("all replicas of {shards} are in zone {zone}"),
            None => format!("no replica of {shards} has a zone"),
        };
        Finding::new(what, advice(cluster, zone))
    });
    findings.collect()
}

/// True if the replica is known to be in `zone`. If `zone` is `None`, true if the replica is known
/// to have no zone.
fn is_in(replica: &ReplicaSnapshot, zone: Option<&str>) -> bool {
    replica.is_zone_known() && replica.zone.as_deref() == zone
}

/// Returns the remedy for shards that are confined to `zone`. A reshard is enough only if the
/// other zones together have a node for every shard.
fn advice(cluster: &ClusterSnapshot, zone: Option<&str>) -> String {
    let shards = cluster.shard_count as usize;
    let outside = cluster.replicas.iter().filter(|it| !is_in(it, zone));
    let reshard = format!("run causet reshard {shards} while all replicas are up");
    match (shards.saturating_sub(outside.count()), zone) {
        (0, _) => reshard,
        (lacking, Some(_)) => format!(
            "add {} in another zone, then {reshard}",
            pluralize(lacking as u64, "node")
        ),
        (_, None) => format!("restart them with --zone, then {reshard}"),
    }
}

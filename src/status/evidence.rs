//! The checks that each node must pass before the cluster counts as healthy. A healthy node:
//!
//! - sends its status report;
//! - has copied every slot that is assigned to it;
//! - has the writes that its peers had at the start of the status poll;
//! - has room for another write;
//! - can reach every shard;
//! - advances its watermark (the timestamp up to which it expects no more writes).

use std::collections::BTreeMap;

use super::finding::Finding;
use super::links::LinkState;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot, ReplicaState, shards};
use crate::core::collect::CollectTree;
use crate::core::id::Address;
use crate::prose::{and_list, format_bytes, format_duration, short_list};

/// Returns a finding for each health check that a node fails. Skips the failures that merely follow
/// from the outage of the members in `lost`.
pub(super) fn problems(cluster: &ClusterSnapshot, lost: &[Address]) -> Vec<Finding> {
    let mut problems = Vec::from_iter(missing_reports(cluster));
    problems.extend(full_stores(cluster));
    problems.extend(short_memory(cluster));
    problems.extend(pending_map(cluster));
    for replica in cluster
        .replicas
        .iter()
        .filter(|it| !lost.contains(&it.address))
    {
        problems.extend(unfinished_copy(cluster, replica).or_else(|| lag(cluster, replica, lost)));
    }
    problems.extend(unreachable_shards(cluster, lost));
    problems
}

/// Reports a reshard that has not finished, or a watermark that does not advance. Almost any
/// problem has these symptoms, so this finding is useful only if there is no other finding.
pub(super) fn standstill(cluster: &ClusterSnapshot) -> Option<Finding> {
    const NEXT: &str = "check again; if this persists, see causet status --links, and the logs";
    if let Some(progress) = &cluster.copy_progress {
        return Some(Finding::new(
            format!("the shards have not settled: {progress}"),
            NEXT,
        ));
    }
    let stalled = cluster.replicas.iter().filter(|it| it.is_stalled);
    let names = short_list(stalled.map(|it| it.address));
    let what = format!(
        "the watermark of {names} does not advance, so writes may be missing and tombstones stay"
    );
    (!names.is_empty()).then(|| Finding::new(what, NEXT))
}

fn missing_reports(cluster: &ClusterSnapshot) -> Option<Finding> {
    // Skip the members that rejected the command's credentials, because another finding reports
    // those members.
    let is_denied = |it: &ReplicaSnapshot| it.denial.as_ref().is_some_and(|it| !it.is_wrong_name);
    let replicas = cluster.replicas.iter();
    let mute = replicas.filter(|it| it.state == ReplicaState::UpButUnreachable && !is_denied(it));
    let names = short_list(mute.map(|it| it.address));
    (!names.is_empty()).then(|| {
        Finding::new(
            format!(
                "no report from {names}, which {} considers up",
                cluster.selected
            ),
            "check again; if this persists, check for overload, and that new connections get there",
        )
    })
}

fn short_memory(cluster: &ClusterSnapshot) -> Option<Finding> {
    let short = cluster
        .replicas
        .iter()
        .filter(|it| it.gauges.is_memory_short);
    let names = short_list(short.clone().map(|it| it.address));
    let gauges = &short.max_by_key(|it| it.gauges.memory_bytes)?.gauges;
    let [used, limit] = [gauges.memory_bytes, gauges.memory_limit]
        .map(|bytes| format_bytes(bytes.unwrap_or_default()));
    Some(Finding::new(
        format!("the memory of {names} is nearly used up ({used} of {limit})"),
        "add memory, or delete keys; until then, PUTs get 507, and replication may wait",
    ))
}

fn full_stores(cluster: &ClusterSnapshot) -> Option<Finding> {
    let full = cluster
        .replicas
        .iter()
        .filter(|it| it.gauges.is_store_full && !it.gauges.is_memory_short);
    let names = short_list(full.clone().map(|it| it.address));
    let gauges = &full.max_by_key(|it| it.gauges.owned_bytes)?.gauges;
    let [used, limit] = [gauges.owned_bytes, gauges.store_limit]
        .map(|bytes| format_bytes(bytes.unwrap_or_default()));
    let tombstones = match gauges.tombstone_bytes {
        Some(bytes @ 1..) => format!(", with {} of tombstones", format_bytes(bytes)),
        _ => String::new(),
    };
    Some(Finding::new(
        format!("the store of {names} is full ({used} of {limit}{tombstones})"),
        "delete keys, raise --store-max-bytes, or reshard to more shards; until then, PUTs get 507 \
         and Redis writes get OOM; causet usage shows what fills it",
    ))
}

fn pending_map(cluster: &ClusterSnapshot) -> Option<Finding> {
    let progress = cluster.copy_progress.as_ref().filter(|it| it.is_pending)?;
    let next = if progress.awaited.is_empty() {
        "it finishes by itself"
    } else {
        "start or reconnect them, or run causet forget for those that are gone for good"
    };
    Some(Finding::new(
        format!("a reshard or add-member is pending: {progress}"),
        format!("{next}; the old shards serve meanwhile"),
    ))
}

fn unfinished_copy(cluster: &ClusterSnapshot, replica: &ReplicaSnapshot) -> Option<Finding> {
    let (copied, assigned) = replica.gauges.unfinished_copy()?;
    let is_resharding = cluster
        .copy_progress
        .as_ref()
        .is_some_and(|it| it.is_pending);
    // A reshard's copying needs no finding, because the table of replicas shows each node's
    // progress.
    if is_resharding && replica.state == ReplicaState::Up {
        return None;
    }
    let awaited = and_list(&replica.gauges.awaited);
    let next = if awaited.is_empty() {
        "it finishes by itself".to_owned()
    } else {
        format!(
            "it waits for {awaited}: bring them back, or run causet forget to give up their keys"
        )
    };
    let address = replica.address;
    let keys = key_progress(cluster, replica);
    Some(Finding::new(
        format!("{address} has copied {copied} of its {assigned} slots{keys}"),
        format!("{next}; until then, stop or replace no other replica of its shard"),
    ))
}

fn lag(cluster: &ClusterSnapshot, replica: &ReplicaSnapshot, lost: &[Address]) -> Option<Finding> {
    let is_lost = |writer: &String| writer.parse().is_ok_and(|it| lost.contains(&it));
    let lag = replica
        .lag
        .as_ref()
        .filter(|it| !it.writers.iter().all(is_lost))?;
    let writers = and_list(&lag.writers);
    let duration = format_duration(lag.seconds(cluster.now_ms));
    let address = replica.address;
    let keys = key_progress(cluster, replica);
    let next = if replica.gauges.is_memory_short {
        "it may need memory to catch up"
    } else {
        "it catches up by itself as fast as its links allow"
    };
    Some(Finding::new(
        format!("{address}{keys} is {duration} behind {writers}"),
        format!("{next}; until then, stop or replace no other replica of its shard"),
    ))
}

/// Returns text such as ` (3 of 10 keys)`, which compares the replica's key count with the highest
/// count in the replica's shard. Returns an empty string if no replica of the shard has more keys.
fn key_progress(cluster: &ClusterSnapshot, replica: &ReplicaSnapshot) -> String {
    let keys = |it: &ReplicaSnapshot| it.gauges.keys;
    let owners = cluster
        .replicas
        .iter()
        .filter(|it| it.shard == replica.shard);
    match keys(replica).zip(owners.filter_map(keys).max()) {
        Some((own, most)) if own < most => format!(" ({own} of {most} keys)"),
        _ => String::new(),
    }
}

/// Reports the nodes that cannot forward requests to a shard, although an owner of that shard
/// serves clients. Nodes that have the same set of unreachable shards are listed in one finding.
fn unreachable_shards(cluster: &ClusterSnapshot, lost: &[Address]) -> Vec<Finding> {
    let mut served = shards(cluster).collect_map();
    served.retain(|_, owners| {
        owners.retain(|it| it.state == ReplicaState::Up);
        !owners.is_empty()
    });
    let mut groups: BTreeMap<Vec<&String>, Vec<Address>> = BTreeMap::new();
    for replica in cluster.serving().filter(|it| !lost.contains(&it.address)) {
        let missed = served
            .iter()
            .filter(|(shard, owners)| !reaches(replica, shard, owners));
        let missed: Vec<_> = missed.map(|(shard, _)| shard).collect();
        if !missed.is_empty() {
            groups.entry(missed).or_default().push(replica.address);
        }
    }
    let findings = groups.into_iter().map(|(shards, nodes)| {
        Finding::new(
            format!(
                "{} cannot forward requests to {}",
                short_list(nodes),
                short_list(shards)
            ),
            "check DNS and the network from there to the replicas; until then, those keys get 503 \
             there",
        )
    });
    findings.collect()
}

fn reaches(replica: &ReplicaSnapshot, shard: &str, owners: &[&ReplicaSnapshot]) -> bool {
    let is_cut_off = |owner: &&ReplicaSnapshot| {
        let link = replica
            .gauges
            .links
            .iter()
            .find(|it| it.peer == owner.address);
        link.is_some_and(|it| it.state == LinkState::Broken)
            || replica.unseen_peers.contains(&owner.address)
    };
    !owners.iter().all(is_cut_off)
        && !replica
            .gauges
            .unreachable_shards
            .iter()
            .any(|it| it == shard)
}

//! Examines a snapshot of a cluster for problems, and adds advice for the operator to each problem.

use std::collections::{BTreeMap, BTreeSet};

use super::finding::Finding;
use super::snapshot::{ClusterSnapshot, ReplicaSnapshot, ReplicaState, shards};
use super::zones::confined_shards;
use super::{evidence, outages, prefixes, redis, security, settings, sites};
use crate::core::id::Address;
use crate::core::sharding::map::REPLICAS_MIN;
use crate::core::wire::envelope::RejectionReason;
use crate::prose::{and_list, format_duration, short_list};

/// A replica whose vector clock has more entries than this gets a warning.
const CLOCK_ENTRIES_WARNED: u64 = 100_000;

/// All problems and warnings of a cluster.
#[derive(Debug)]
pub(crate) struct Diagnosis {
    /// Conditions that make the cluster unhealthy, the most serious first.
    pub(crate) problems: Vec<Finding>,
    /// Conditions that deserve attention but do not make the cluster unhealthy.
    pub(crate) warnings: Vec<Finding>,
}

impl Diagnosis {
    /// Runs all checks on the snapshot.
    pub(crate) fn of(cluster: &ClusterSnapshot) -> Self {
        let replicas = &cluster.replicas;
        let mut problems = Vec::from_iter(outages::minority(cluster));
        problems.extend(unserved_shards(cluster));
        // List rejected peer messages before the members that are down, because the rejections may
        // be why those members seem down.
        problems.extend(foreign_clusters(replicas));
        problems.extend(misdirected_messages(replicas));
        problems.extend(incompatible_peers(replicas));
        problems.extend(security::problems(cluster));
        problems.extend(outages::problems(cluster));
        problems.extend(replicas.iter().filter_map(silent_replica));
        let lost = outages::lost_members(cluster);
        problems.extend(evidence::problems(cluster, &lost));
        for replica in replicas {
            problems.extend(replica_problems(replica, &lost));
        }
        problems.extend(under_replicated_shards(cluster));
        problems.extend(diverging_pairs(replicas));
        problems.extend(uncompared_replicas(replicas));
        problems.extend(pending_merge(cluster));
        problems.extend(timestamps_ahead(replicas));
        problems.extend(sites::problems(cluster));
        problems.extend(prefixes::disputed_keys(cluster));
        if problems.is_empty() {
            problems.extend(evidence::standstill(cluster));
        }
        let mut warnings = security::warnings(cluster);
        warnings.extend(settings::warnings(cluster));
        warnings.extend(outages::dropped_deletes(cluster));
        warnings.extend(outages::dropped_expired_keys(cluster));
        warnings.extend(outages::lost_data(cluster));
        warnings.extend(unassigned_nodes(cluster));
        warnings.extend(confined_shards(cluster));
        warnings.extend(prefixes::differing_evictable(cluster));
        warnings.extend(prefixes::differing_sessions(cluster));
        warnings.extend(prefixes::differing_global(cluster));
        warnings.extend(prefixes::differing_global_words(cluster));
        warnings.extend(prefixes::differing_assignments(cluster));
        warnings.extend(prefixes::differing_queues(cluster));
        warnings.extend(prefixes::unknown_sites(cluster));
        warnings.extend(sites::warnings(cluster));
        warnings.extend(redis::refused_commands(cluster));
        warnings.extend(redis::hazards(cluster));
        warnings.extend(redis::near_limits(cluster));
        warnings.extend(replicas.iter().filter_map(large_clock));
        warnings.extend(skewed_clocks(replicas));
        Self { problems, warnings }
    }

    /// True if no problem was found. Warnings do not count.
    pub(crate) fn is_well(&self) -> bool {
        self.problems.is_empty()
    }
}

/// Names each clock that is over a second off the median of all.
fn skewed_clocks(replicas: &[ReplicaSnapshot]) -> Vec<Finding> {
    const OFFSET_MAX_S: f64 = 1.0;
    let lags = replicas.iter();
    let lags = lags.filter_map(|it| Some((it.address, it.gauges.clock_lag_s?)));
    let mut lags: Vec<_> = lags.collect();
    lags.sort_by(|a, b| a.1.total_cmp(&b.1));
    let median = lags.get(lags.len() / 2).map_or(0.0, |it| it.1);
    let describe = |(address, lag): (Address, f64)| {
        let side = if lag < median { "ahead of" } else { "behind" };
        let offset = (lag - median).abs();
        (offset > OFFSET_MAX_S).then(|| {
            Finding::new(
                format!("the clock of {address} is {offset:.1} s {side} the other nodes' clocks"),
                "set the clock of that machine, and check its NTP service",
            )
        })
    };
    lags.into_iter().filter_map(describe).collect()
}

/// Reports each shard for which no owner is up.
fn unserved_shards(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let is_up = |owner: &&ReplicaSnapshot| {
        !owner.is_away
            && matches!(
                owner.state,
                ReplicaState::Up | ReplicaState::UpButUnreachable
            )
    };
    let unserved = shards(cluster).filter(|(_, owners)| !owners.iter().any(is_up));
    let findings = unserved.map(|(shard, owners)| {
        let next = if owners.is_empty() {
            format!(
                "its replicas were forgotten: start one with its data to get its keys back, or \
                 run causet add-member {shard} HOST:PORT to continue without them"
            )
        } else {
            "start them again; until then, its keys cannot be read or written".to_owned()
        };
        Finding::new(format!("no replica of {shard} is up"), next)
    });
    findings.collect()
}

/// Reports each shard that has only one owner. Skips an unsharded cluster, which may have any size.
/// Also skips shards with no owner, because `unserved_shards` reports those.
fn under_replicated_shards(cluster: &ClusterSnapshot) -> Vec<Finding> {
    if !cluster.is_sharded() {
        return Vec::new();
    }
    let small = shards(cluster).filter(|(_, owners)| (1..REPLICAS_MIN).contains(&owners.len()));
    let findings = small.map(|(shard, _)| {
        Finding::new(
            format!("{shard} has fewer than two replicas"),
            format!("run causet add-member {shard} HOST:PORT, or causet reshard"),
        )
    });
    findings.collect()
}

/// Reports peer messages that were rejected because sender and receiver belong to different
/// clusters. Returns one finding for each foreign cluster.
fn foreign_clusters(replicas: &[ReplicaSnapshot]) -> Vec<Finding> {
    let mut clusters: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for replica in replicas {
        for (peer, cluster) in replica.gauges.refusals(RejectionReason::Cluster) {
            clusters.entry(cluster).or_default().insert(peer);
        }
    }
    let findings = clusters.into_iter().map(|(cluster, peers)| {
        let peers = and_list(peers);
        Finding::new(
            format!(
                "messages to or from {peers} are refused: another cluster, {cluster:?}, is there"
            ),
            "if an address was reused, run causet forget for it in the cluster that had it \
             before; otherwise correct --cluster-name or VIEW",
        )
    });
    findings.collect()
}

/// Reports peer messages that reached a node other than their intended receiver. Returns one
/// finding for each pair of peer and unexpected address. The reports do not say which side sent the
/// message, so a finding names both directions.
fn misdirected_messages(replicas: &[ReplicaSnapshot]) -> Vec<Finding> {
    let mut pairs: BTreeMap<(String, String), Vec<Address>> = BTreeMap::new();
    for replica in replicas {
        for pair in replica.gauges.refusals(RejectionReason::Receiver) {
            pairs.entry(pair).or_default().push(replica.address);
        }
    }
    let findings = pairs.into_iter().map(|((peer, found), nodes)| {
        let first = nodes[0];
        let nodes = and_list(&nodes);
        Finding::new(
            format!(
                "messages of {nodes} to or from {peer} are misdirected: they reach, or are meant \
                 for, {found}"
            ),
            format!(
                "the log of {first} has the details; check DNS, and that VIEW spells each node as \
                 its own SOCKET_ADDRESS does"
            ),
        )
    });
    findings.collect()
}

/// Reports nodes that cannot communicate, because they support no common protocol version. Returns
/// one finding for each pair of mutually incompatible groups of nodes.
fn incompatible_peers(replicas: &[ReplicaSnapshot]) -> Vec<Finding> {
    let mut reporters: BTreeMap<Address, BTreeSet<Address>> = BTreeMap::new();
    for replica in replicas {
        for &peer in &replica.gauges.incompatible_peers {
            reporters.entry(peer).or_default().insert(replica.address);
        }
    }
    let mut groups: BTreeMap<BTreeSet<Address>, BTreeSet<Address>> = BTreeMap::new();
    for (peer, nodes) in reporters {
        groups.entry(nodes).or_default().insert(peer);
    }
    let mut findings = Vec::new();
    while let Some((nodes, peers)) = groups.pop_first() {
        if groups.get(&peers) == Some(&nodes) {
            groups.remove(&peers);
        }
        let verb = if peers.len() == 1 { "shares" } else { "share" };
        let peers = short_list(peers);
        let nodes = short_list(nodes);
        findings.push(Finding::new(
            format!("{peers} {verb} no protocol version with {nodes}"),
            "run the same release of causet on all of them",
        ));
    }
    findings
}

fn silent_replica(replica: &ReplicaSnapshot) -> Option<Finding> {
    (replica.state == ReplicaState::Silent).then(|| {
        Finding::new(
            format!("{} does not respond", replica.address),
            "check whether its process is paused or overloaded, or its machine is unreachable",
        )
    })
}

/// Returns the problems that one replica reports about itself. `lost` lists the members whose
/// outage is already reported elsewhere.
fn replica_problems(replica: &ReplicaSnapshot, lost: &[Address]) -> Vec<Finding> {
    let address = replica.address;
    let gauges = &replica.gauges;
    let mut problems = Vec::new();
    let mut add = |what: String, next: &str| problems.push(Finding::new(what, next));
    let is_copying =
        |reason: &str| reason.contains("starting") && gauges.unfinished_copy().is_some();
    if let ReplicaState::NotReady(reason) = &replica.state
        && !replica.is_disk_hung()
        && !is_copying(reason)
    {
        let next = if reason.contains("removed") {
            &format!(
                "causet view add {address} takes it back; it keeps its data, which then merges"
            )
        } else {
            "check again in a few seconds; if this persists, read its log"
        };
        add(format!("{address} serves no clients ({reason})"), next);
    }
    let unseen = and_list(
        replica
            .unseen_peers
            .iter()
            .filter(|peer| !lost.contains(peer)),
    );
    if !unseen.is_empty() && !lost.contains(&address) {
        add(
            format!("{address} does not see {unseen}"),
            "if this persists, check that they can connect to each other's TCP port",
        );
    }
    let seconds = gauges.clock_overruled_s;
    if seconds != 0 {
        let side = if seconds > 0 { "ahead of" } else { "behind" };
        let offset = format_duration(seconds.unsigned_abs());
        add(
            format!("the clock of {address} is {offset} {side} the majority, which overrules it"),
            "set the clock of that machine, and check its NTP service",
        );
    }
    if gauges.is_disk_full {
        add(
            format!("the disk of {address} is full"),
            "free some space; until then, PUTs get 507",
        );
    }
    problems
}

/// Reports each pair of replicas that hold different values. The evidence comes from the replicas'
/// own checks or from the comparison of their reports.
fn diverging_pairs(replicas: &[ReplicaSnapshot]) -> Vec<Finding> {
    const REPAIRING: &str =
        "a full repair starts automatically: check again; if this persists, read their logs";
    const UNCONFIRMED: &str =
        "expiring keys can cause this briefly: check again; if this persists, report it as a bug";
    let mut pairs: BTreeMap<(Address, Address), &str> = BTreeMap::new();
    for replica in replicas {
        let pair = |other: Address| (replica.address.min(other), replica.address.max(other));
        if let Some(other) = replica.diverges_from {
            pairs.entry(pair(other)).or_insert(UNCONFIRMED);
        }
        let peers = replica.gauges.differing_peers.iter().copied();
        pairs.extend(peers.map(|peer| (pair(peer), REPAIRING)));
    }
    let findings = pairs.into_iter().map(|((one, other), next)| {
        let what = format!("{one} and {other} have the same writes, but different values");
        Finding::new(what, next)
    });
    findings.collect()
}

/// Reports each replica that sent no digest (summary of its data), if another replica of the same
/// shard has responded. Otherwise the status would claim that the two agree without comparing them.
fn uncompared_replicas(replicas: &[ReplicaSnapshot]) -> Vec<Finding> {
    let has_peer = |replica: &&ReplicaSnapshot| {
        let mut up = replicas.iter().filter(|it| it.state == ReplicaState::Up);
        up.any(|it| it.address != replica.address && it.shard == replica.shard)
    };
    let uncompared = replicas.iter().filter(|it| it.lacks_digest);
    let findings = uncompared.filter(has_peer).map(|replica| {
        let address = replica.address;
        Finding::new(
            format!("{address} sends no readable digest, so its data cannot be compared"),
            "check again; if this persists, read its log",
        )
    });
    findings.collect()
}

fn pending_merge(cluster: &ClusterSnapshot) -> Option<Finding> {
    let merging = cluster.flagged(|it| it.is_merge_pending);
    let merging: Vec<Address> = merging.map(|replica| replica.address).collect();
    (!merging.is_empty()).then(|| {
        Finding::new(
            format!("returning data is being merged at {}", and_list(&merging)),
            "this finishes within seconds once all members are up or forgotten",
        )
    })
}

/// Warns of each node that owns no shard, and suggests adding it to the shard with the fewest live
/// owners, where nodes already suggested for a shard count as its owners. Returns nothing while a
/// reshard is pending, because the new shard map may already assign the node.
fn unassigned_nodes(cluster: &ClusterSnapshot) -> Vec<Finding> {
    if cluster
        .copy_progress
        .as_ref()
        .is_some_and(|it| it.is_pending)
    {
        return Vec::new();
    }
    let mut sizes: Vec<_> = shards(cluster)
        .map(|(shard, owners)| (shard, owners.iter().filter(|it| !it.is_down()).count()))
        .collect();
    let unassigned = cluster
        .serving()
        .filter(|it| it.shard.is_none() && !it.is_away);
    let findings = unassigned.filter_map(|ReplicaSnapshot { address, .. }| {
        let (shard, size) = sizes.iter_mut().min_by_key(|(_, size)| *size)?;
        *size += 1;
        Some(Finding::new(
            format!("{address} is in no shard, so it only forwards requests"),
            format!("to make it a replica, run causet add-member {shard} {address}"),
        ))
    });
    findings.collect()
}

/// Reports that write timestamps are ahead of the wall clocks, which a wrong clock can cause. There
/// is one finding for the whole cluster, because such timestamps spread to all replicas.
fn timestamps_ahead(replicas: &[ReplicaSnapshot]) -> Option<Finding> {
    let seconds = replicas
        .iter()
        .map(|it| it.gauges.timestamps_ahead_s)
        .max()?;
    (seconds > 0).then(|| {
        Finding::new(
            format!(
                "timestamps are {} ahead of the clocks, so values may expire early, by up to twice \
                 --max-drift-ms",
                format_duration(seconds)
            ),
            "check the clock of each machine; this ends when the clocks have caught up",
        )
    })
}

fn large_clock(replica: &ReplicaSnapshot) -> Option<Finding> {
    let entries = replica.gauges.clock_entries?;
    (entries > CLOCK_ENTRIES_WARNED).then(|| {
        Finding::new(
            format!(
                "the vector clock of {} has {entries} entries",
                replica.address
            ),
            "each start of a node that then takes writes adds a permanent entry: look for a node \
             that restarts in a loop",
        )
    })
}

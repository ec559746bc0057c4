//! Reports the commands that Redis ports have refused, because many client libraries hide such
//! errors. Also warns of commands that succeed but behave differently than on a single Redis, and
//! of Redis ports that are close to their limits on clients or subscriptions.

use std::collections::BTreeSet;

use super::finding::Finding;
use super::snapshot::ClusterSnapshot;
use crate::prose::{and_list, short_list};

const REPORTED_FOR_S: u64 = 3_600;

pub(super) fn refused_commands(cluster: &ClusterSnapshot) -> Option<Finding> {
    let since_s = (cluster.now_ms / 1_000).saturating_sub(REPORTED_FOR_S);
    let mut commands = BTreeSet::new();
    let mut nodes = BTreeSet::new();
    for replica in &cluster.replicas {
        for (command, refused_s) in &replica.gauges.redis_refused_s {
            if *refused_s >= since_s {
                commands.insert(command);
                nodes.insert(replica.address);
            }
        }
    }
    (!commands.is_empty()).then(|| {
        let commands = and_list(commands);
        let nodes = short_list(nodes);
        Finding::new(
            format!("the Redis port of {nodes} has refused commands in the last hour ({commands})"),
            "the log names the client and the reason; its library may hide the error",
        )
    })
}

/// Warns if RENAME or LTRIM has, in the last hour, moved or removed data that another site wrote,
/// which can lose or duplicate data. Each warning names the most recent key.
pub(super) fn hazards(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let since_s = (cluster.now_ms / 1_000).saturating_sub(REPORTED_FOR_S);
    let all = || (cluster.replicas.iter()).flat_map(|it| &it.gauges.redis_hazards);
    let effects = [
        (
            "RENAME",
            "collected",
            "which loses those that are under way",
        ),
        (
            "LTRIM",
            "taken a batch from",
            "which loses or doubles elements",
        ),
    ];
    let findings = effects.into_iter().filter_map(|(command, verb, effect)| {
        let recent = all().filter(|it| it.0 == command && it.1.1 >= since_s);
        let (key, _) = recent.map(|it| it.1).max_by_key(|it| it.1)?;
        Some(Finding::new(
            format!("in the last hour, {command} has {verb} {key:?} with writes of another site, {effect}"),
            "give such keys one home, in a database with the role queue or global, or by \
             --redis-global",
        ))
    });
    findings.collect()
}

pub(super) fn keyspace_subscriptions(cluster: &ClusterSnapshot) -> Option<Finding> {
    let nodes = cluster.flagged(|it| it.has_keyspace_subscription);
    let nodes = short_list(nodes.map(|it| it.address));
    (!nodes.is_empty()).then(|| {
        Finding::new(
            format!(
                "a Redis client of {nodes} subscribes to keyspace notifications (__keyspace@ or \
                 __keyevent@), which no node sends"
            ),
            "CLIENT LIST shows the subscribers; let the application poll, or watch its keys over \
             HTTP",
        )
    })
}

/// Warns of the Redis ports that have reached 80% of their limit on connections or on subscription
/// memory.
pub(super) fn near_limits(cluster: &ClusterSnapshot) -> Vec<Finding> {
    let is_near = |(used, limit): &(u64, u64)| *used >= limit - limit / 5;
    let mut findings = Vec::new();
    for replica in &cluster.replicas {
        let node = replica.address;
        if let Some((used, limit)) = replica.gauges.redis_connections.filter(is_near) {
            findings.push(Finding::new(
                format!("{node} has {used} connections, and refuses Redis clients beyond {limit}"),
                "raise --connections-max and the limit on open files, or shrink the clients' pools",
            ));
        }
        if let Some((used, limit)) = replica.gauges.redis_subscription_bytes.filter(is_near) {
            findings.push(Finding::new(
                format!("the Redis subscriptions of {node} take {used} of {limit} bytes"),
                "raise --bodies-max-bytes, of which they get an eighth",
            ));
        }
    }
    findings
}

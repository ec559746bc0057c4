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

/// Warns if LTRIM has, in the last hour, taken a batch from a list that another site wrote. The
/// warning names the most recent database.
pub(super) fn hazards(cluster: &ClusterSnapshot) -> Option<Finding> {
    let since_s = (cluster.now_ms / 1_000).saturating_sub(REPORTED_FOR_S);
    let all = (cluster.replicas.iter()).filter_map(|it| it.gauges.redis_hazards.get("LTRIM"));
    let (database, _) = all.filter(|it| it.1 >= since_s).max_by_key(|it| it.1)?;
    Some(Finding::new(
        format!(
            "in the last hour, LTRIM has taken a batch from a key of database {database} with \
             writes of another site, which loses or doubles elements"
        ),
        "give such keys one home, in a database with the role queue or global, or by \
         --redis-global",
    ))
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

//! Reports the commands that Redis ports have refused, because many libraries hide such errors.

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

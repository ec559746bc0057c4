//! Checks write propagation in an idle, converged cluster.
//!
//! A write must reach all replicas of its shard at once. If its writer cannot reach a replica, a
//! third replica must relay it.

use std::time::Duration;

use causet::core::gate::{ClientOutcome, Operation};
use causet::core::id::Key;
use causet::core::id::writer::WriteId;
use causet::core::metadata::Metadata;
use causet::core::request::{ClientWrite, KeyOutcome};
use causet::core::write::Value;
use tokio::time::Instant;

use super::cluster::Cluster;
use super::violation::Violation;

/// The time limit for a write to reach all replicas (contract §3), beyond the one-way delay between
/// regions. Only an immediate push can meet this limit; a periodic repair is too slow.
const PUSH_TIMEOUT: Duration = Duration::from_millis(20);

/// The time limit for a write to reach a replica that is cut off from the writer. The replica
/// learns of the write from another peer's heartbeat, and fetches it one heartbeat later. It may
/// ask the writer first, and that request takes 2 s to time out.
const RELAY_TIMEOUT: Duration = Duration::from_millis(4_500);

/// Prefix of the keys that these checks write. No simulated client uses it.
const KEY_PREFIX: &str = "at rest";

/// Runs the checks and returns the violations. The cluster must have converged, with healthy links
/// and no client requests. Leaves one link blocked in each shard of three or more replicas.
pub(super) async fn judge(cluster: &Cluster) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut record = |result: Result<(), (&str, String)>| {
        if let Err((name, text)) = result {
            let name = name.to_owned();
            violations.push(Violation { name, text });
        }
    };
    for members in cluster.shards() {
        for node in &members {
            record(check_push(cluster, *node, &members).await);
        }
        // Relaying needs a third replica.
        if let [first, _, .., last] = members[..] {
            let one = cluster.addresses[first];
            let other = cluster.addresses[last];
            cluster.network.block(one, other);
            cluster.network.block(other, one);
            record(check_relay(cluster, first, last).await);
        }
    }
    violations
}

async fn check_push(
    cluster: &Cluster,
    node: usize,
    members: &[usize],
) -> Result<(), (&'static str, String)> {
    let (key, id) = write(cluster, node).await?;
    let timeout = PUSH_TIMEOUT + cluster.config().round_trip_max() / 2;
    tokio::time::sleep(timeout).await;
    for other in members {
        if !has_write(cluster, *other, &key, id).await {
            let ms = timeout.as_millis();
            let text = format!("n{other} did not have {id}, a write of n{node}, after {ms} ms");
            return Err(("not pushed at once", text));
        }
    }
    Ok(())
}

/// Checks that a write made at `writer` reaches `other` although the link between them is blocked.
async fn check_relay(
    cluster: &Cluster,
    writer: usize,
    other: usize,
) -> Result<(), (&'static str, String)> {
    let (key, id) = write(cluster, writer).await?;
    let started = Instant::now();
    let timeout = cluster.config().at_distance(RELAY_TIMEOUT);
    while !has_write(cluster, other, &key, id).await {
        if started.elapsed() > timeout {
            let ms = timeout.as_millis();
            let text = format!("no replica relayed {id} from n{writer} to n{other} in {ms} ms");
            return Err(("not relayed", text));
        }
        tokio::time::sleep(PUSH_TIMEOUT).await;
    }
    Ok(())
}

async fn has_write(cluster: &Cluster, node: usize, key: &Key, id: WriteId) -> bool {
    let Some(handle) = cluster.handle(node) else {
        return false;
    };
    let get = Operation::Get { key: key.clone() };
    let response = handle.execute(get, Metadata::default(), None).await;
    let outcome = response.map(|response| response.outcome);
    matches!(outcome, Ok(ClientOutcome::Key(KeyOutcome::Found, Some(version))) if version.id >= id)
}

async fn write(cluster: &Cluster, node: usize) -> Result<(Key, WriteId), (&'static str, String)> {
    let refused = |response: String| {
        (
            "write refused while idle",
            format!("n{node} returned {response}"),
        )
    };
    let handle = cluster.handle(node);
    let handle = handle.ok_or_else(|| refused("nothing".to_owned()))?;
    let topology = handle.topology();
    // Choose a key that this node owns.
    let mut keys = (0..).map_while(|n| Key::new(&format!("{KEY_PREFIX} {n}")));
    let key = keys.find(|key| topology.owns(topology.map.shard_of(key)));
    let written = key.zip(Value::new(&format!("\"n{node}\"")));
    let (key, value) = written.ok_or_else(|| refused("nothing".to_owned()))?;
    let put = Operation::from(ClientWrite::put(key.clone(), value));
    let response = handle.execute(put, Metadata::default(), None).await;
    match response.map(|response| response.outcome) {
        Ok(ClientOutcome::Key(KeyOutcome::Created | KeyOutcome::Replaced, Some(version))) => {
            Ok((key, version.id))
        }
        other => Err(refused(format!("{other:?}"))),
    }
}

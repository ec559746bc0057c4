//! What is judged once everything is as one: a write is everywhere at once, and where its maker cannot bring it others do.

use std::time::Duration;

use tokio::time::Instant;

use super::cluster::Cluster;
use super::run::Violation;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::write::Value;
use crate::core::id::Key;
use crate::core::id::writer::WriteId;
use crate::messages::causality::{ClientOutcome, ClientWrite, Operation};

/// Within this a write is at every other node, on a fast network: no timer has a part in it (contract §3).
const PUSH_TIMEOUT: Duration = Duration::from_millis(20);

/// Within this a write is at a node that its maker cannot reach: others say in their heartbeats that they have it, and
/// a lack that lasts for another one is fetched. Before that a join may have to be given up that was just asked of the maker, which takes 2 s.
const RELAY_TIMEOUT: Duration = Duration::from_millis(4_500);

/// What the key begins with that is written; no client uses such a one.
const KEY_PREFIX: &str = "at rest";

/// What is wrong with a cluster whose nodes agree, where nobody asks for anything and all links are steady.
pub(super) async fn judge(cluster: &Cluster) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut note = |result: Result<(), (&str, String)>| {
        if let Err((name, text)) = result {
            let name = name.to_owned();
            violations.push(Violation { name, text });
        }
    };
    for members in cluster.shards() {
        for node in &members {
            note(check_push(cluster, *node, &members).await);
        }
        // Of two there is no third to bring it.
        if let [first, _, .., last] = members[..] {
            let (one, other) = (cluster.addresses[first], cluster.addresses[last]);
            cluster.network.block(one, other);
            cluster.network.block(other, one);
            note(check_relay(cluster, first, last).await);
        }
    }
    violations
}

async fn check_push(
    cluster: &Cluster,
    node: usize,
    members: &[usize],
) -> Result<(), (&'static str, String)> {
    let (key, name) = write(cluster, node).await?;
    tokio::time::sleep(PUSH_TIMEOUT).await;
    for other in members {
        if !has_write(cluster, *other, &key, name).await {
            let ms = PUSH_TIMEOUT.as_millis();
            let text = format!("n{other} did not have {name}, a write of n{node}, after {ms} ms");
            return Err(("not pushed at once", text));
        }
    }
    Ok(())
}

/// A write of the one node, from which nothing gets to the other.
async fn check_relay(
    cluster: &Cluster,
    maker: usize,
    other: usize,
) -> Result<(), (&'static str, String)> {
    let (key, name) = write(cluster, maker).await?;
    let began = Instant::now();
    while !has_write(cluster, other, &key, name).await {
        if began.elapsed() > RELAY_TIMEOUT {
            let ms = RELAY_TIMEOUT.as_millis();
            let text =
                format!("n{other} did not have {name} from others than n{maker} after {ms} ms");
            return Err(("not relayed", text));
        }
        tokio::time::sleep(PUSH_TIMEOUT).await;
    }
    Ok(())
}

async fn has_write(cluster: &Cluster, node: usize, key: &Key, name: WriteId) -> bool {
    let Some(gateway) = cluster.handle(node) else {
        return false;
    };
    let get = Operation::Get { key: key.clone() };
    let answer = gateway.client(get, Metadata::default(), None).await;
    let outcome = answer.map(|answer| answer.outcome);
    matches!(outcome, Ok(ClientOutcome::Found(version)) if version.id >= name)
}

async fn write(cluster: &Cluster, node: usize) -> Result<(Key, WriteId), (&'static str, String)> {
    let refused = |answer: String| {
        (
            "write refused at rest",
            format!("n{node} answered {answer}"),
        )
    };
    let gateway = cluster.handle(node);
    let gateway = gateway.ok_or_else(|| refused("nothing".to_owned()))?;
    let topology = gateway.topology();
    // One that the node keeps.
    let mut keys = (0..).map_while(|n| Key::new(&format!("{KEY_PREFIX} {n}")));
    let key = keys.find(|key| topology.owns(topology.map.shard_of(key)));
    let written = key.zip(Value::new(&format!("\"n{node}\"")));
    let (key, value) = written.ok_or_else(|| refused("nothing".to_owned()))?;
    let put = Operation::Write(ClientWrite::put(key.clone(), value));
    let answer = gateway.client(put, Metadata::default(), None).await;
    match answer.map(|answer| answer.outcome) {
        Ok(ClientOutcome::Created(version) | ClientOutcome::Replaced(version)) => {
            Ok((key, version.id))
        }
        other => Err(refused(format!("{other:?}"))),
    }
}

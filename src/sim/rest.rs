//! What is judged once everything is as one: a write is everywhere at once, and where its maker cannot bring it others do.

use std::time::Duration;

use tokio::time::Instant;

use super::cluster::Cluster;
use super::run::Violation;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::write::Value;
use crate::core::id::Key;
use crate::core::id::writer::Name;
use crate::messages::causality::{Change, Operation, Outcome};

/// Within this a write is at every other node, on a fast network: no timer has a part in it (contract §3).
const AT_ONCE: Duration = Duration::from_millis(20);

/// Within this a write is at a node that its maker cannot reach: others say in their heartbeats that they have it, and
/// a lack that lasts for another one is fetched. Before that a join may have to be given up that was just asked of the maker, which takes 2 s.
const BY_OTHERS: Duration = Duration::from_millis(4_500);

/// What the key begins with that is written; no client uses such a one.
const KEY: &str = "at rest";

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
            note(is_pushed(cluster, *node, &members).await);
        }
        // Of two there is no third to bring it.
        if let [first, _, .., last] = members[..] {
            let (one, other) = (cluster.addresses[first], cluster.addresses[last]);
            cluster.network.cut(one, other);
            cluster.network.cut(other, one);
            note(is_relayed(cluster, first, last).await);
        }
    }
    violations
}

async fn is_pushed(
    cluster: &Cluster,
    node: usize,
    members: &[usize],
) -> Result<(), (&'static str, String)> {
    let (key, name) = write(cluster, node).await?;
    tokio::time::sleep(AT_ONCE).await;
    for other in members {
        if !has(cluster, *other, &key, name).await {
            let ms = AT_ONCE.as_millis();
            let text = format!("n{other} did not have {name}, a write of n{node}, after {ms} ms");
            return Err(("not pushed at once", text));
        }
    }
    Ok(())
}

/// A write of the one node, from which nothing gets to the other.
async fn is_relayed(
    cluster: &Cluster,
    maker: usize,
    other: usize,
) -> Result<(), (&'static str, String)> {
    let (key, name) = write(cluster, maker).await?;
    let began = Instant::now();
    while !has(cluster, other, &key, name).await {
        if began.elapsed() > BY_OTHERS {
            let ms = BY_OTHERS.as_millis();
            let text =
                format!("n{other} did not have {name} from others than n{maker} after {ms} ms");
            return Err(("not relayed", text));
        }
        tokio::time::sleep(AT_ONCE).await;
    }
    Ok(())
}

async fn has(cluster: &Cluster, node: usize, key: &Key, name: Name) -> bool {
    let Some(gateway) = cluster.gateway(node) else {
        return false;
    };
    let get = Operation::Get { key: key.clone() };
    let answer = gateway.client(get, Metadata::default(), None).await;
    let outcome = answer.map(|answer| answer.outcome);
    matches!(outcome, Ok(Outcome::Found(version)) if version.name >= name)
}

async fn write(cluster: &Cluster, node: usize) -> Result<(Key, Name), (&'static str, String)> {
    let refused = |answer: String| {
        (
            "write refused at rest",
            format!("n{node} answered {answer}"),
        )
    };
    let gateway = cluster.gateway(node);
    let gateway = gateway.ok_or_else(|| refused("nothing".to_owned()))?;
    let topology = gateway.topology();
    // One that the node keeps.
    let mut keys = (0..).map_while(|n| Key::new(&format!("{KEY} {n}")));
    let key = keys.find(|key| topology.is_own(topology.map.shard_of(key)));
    let written = key.zip(Value::new(&format!("\"n{node}\"")));
    let (key, value) = written.ok_or_else(|| refused("nothing".to_owned()))?;
    let put = Operation::Change(Change::put(key.clone(), value));
    let answer = gateway.client(put, Metadata::default(), None).await;
    match answer.map(|answer| answer.outcome) {
        Ok(Outcome::Created(version) | Outcome::Replaced(version)) => Ok((key, version.name)),
        other => Err(refused(format!("{other:?}"))),
    }
}

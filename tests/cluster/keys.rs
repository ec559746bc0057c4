//! A cluster with a dozen keys, what operators do to it, and what a client is told of these keys.

use std::time::Duration;

use causet::core::id::Key;
use causet::core::wire::KvsMethod;
use causet::messages::view::MapOutcome;
use tokio::time::sleep;

use crate::simulation::{Cluster, request, request_with, until};

pub(crate) const KEYS: usize = 12;

/// Six nodes, so many shards, and keys that all who are to have them have. Returns also the metadata of who has written them.
pub(crate) async fn with_keys(shards: usize) -> (Cluster, String) {
    with_keys_at(6, Some(shards)).await
}

/// The same with so many nodes.
pub(crate) async fn with_keys_at(size: u8, shards: Option<usize>) -> (Cluster, String) {
    let cluster = Cluster::start_with_shards(size, shards, 11);
    let full = async || cluster.views_are_full().await;
    until(10_000, "all see all", full).await;
    let mut seen = "null".to_owned();
    for n in 0..KEYS {
        let key = format!("key{n}");
        seen = loop {
            match cluster
                .ask_for(n % usize::from(size), KvsMethod::Put, &key, &seen)
                .await
            {
                (201, seen) => break seen,
                (503, _) => sleep(Duration::from_millis(10)).await,
                other => panic!("{other:?}"),
            }
        };
    }
    sleep(Duration::from_secs(3)).await;
    (cluster, seen)
}

pub(crate) async fn deal_at(cluster: &Cluster, at: usize, count: usize) {
    let answer = cluster.nodes[at].handle().reshard(count).await;
    assert!(matches!(answer, Some(MapOutcome::Created(_))), "{answer:?}");
}

pub(crate) async fn restart(cluster: &mut Cluster, at: usize) {
    cluster.crash(at);
    cluster.restart(at);
    sleep(Duration::from_secs(5)).await;
}

/// Long enough, in virtual time, for views, links and floors to get as far as they can.
pub(crate) async fn settle() {
    sleep(Duration::from_secs(10)).await;
}

pub(crate) fn all_keys() -> Vec<String> {
    (0..KEYS).map(|n| format!("key{n}")).collect()
}

/// Those that this node keeps now.
pub(crate) fn keys_of(cluster: &Cluster, at: usize) -> Vec<String> {
    let map = cluster.nodes[at].handle().topology().map.clone();
    let own = map.shard_of_node(cluster.addresses[at]);
    let mut keys = all_keys();
    keys.retain(|key| Some(map.shard_of(&Key::new(key).unwrap())) == own);
    assert!(!keys.is_empty(), "node {at} keeps some");
    keys
}

/// Writes 2 over the 1 of these keys. Returns the writer's metadata.
pub(crate) async fn overwrite(cluster: &Cluster, at: usize, keys: &[String]) -> String {
    let mut seen = "null".to_owned();
    for key in keys {
        let put = request_with(KvsMethod::Put, key, Some("2"), &seen);
        let (status, body) = cluster.answer(at, put).await;
        assert!(matches!(status, 200 | 201), "{key} at node {at}: {body}");
        seen = body["causal-metadata"].to_string();
    }
    seen
}

/// Both forms that metadata has of the same writes: with their names, and after `base` has taken the place of these.
pub(crate) async fn named_and_settled(cluster: &Cluster, named: String) -> [String; 2] {
    settle().await;
    let (_, settled) = cluster.ask_for(0, KvsMethod::Get, "key0", &named).await;
    assert!(named.contains('@') && !settled.contains('@'), "{settled}");
    [named, settled]
}

/// What a GET is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Told {
    Value(u64),
    Absent,
    /// Anything with `"lost"`.
    Lost,
    /// 503.
    Refused,
}

pub(crate) async fn told(cluster: &Cluster, at: usize, key: &str, seen: &str) -> Told {
    let (status, body) = cluster.answer(at, request(KvsMethod::Get, key, seen)).await;
    match status {
        200 | 404 if body.get("lost").is_some() => Told::Lost,
        200 => Told::Value(body["value"].as_u64().unwrap()),
        404 => Told::Absent,
        503 => Told::Refused,
        _ => panic!("{status} {body}"),
    }
}

/// Each of these nodes tells each of these clients the same of each of these keys.
pub(crate) async fn expect(
    cluster: &Cluster,
    nodes: &[usize],
    keys: &[String],
    clients: &[String],
    expected: Told,
) {
    for &at in nodes {
        for key in keys {
            for seen in clients {
                let told = told(cluster, at, key, seen).await;
                assert_eq!(told, expected, "{key} at node {at}, after {seen}");
            }
        }
    }
}

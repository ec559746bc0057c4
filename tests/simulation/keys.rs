//! A cluster preloaded with a dozen keys, and helpers to reshard it, restart nodes and check reads.

use std::time::Duration;

use causet::core::id::Key;
use causet::core::wire::forward::KvsMethod;
use causet::service::admin;
use tokio::time::sleep;

use crate::cluster::{Cluster, request, request_with, until};

pub(crate) const KEYS: usize = 12;

/// Starts six nodes in `shards` shards, writes the test keys, and waits for them to replicate.
/// Returns the cluster and the metadata of the client that wrote the keys.
pub(crate) async fn with_keys(shards: usize) -> (Cluster, String) {
    with_keys_on(6, Some(shards)).await
}

/// Like [`with_keys`], with `size` nodes. `None` for `shards` gives an unsharded cluster.
pub(crate) async fn with_keys_on(size: u8, shards: Option<usize>) -> (Cluster, String) {
    let cluster = Cluster::start_with_shards(size, shards, 11);
    let full = async || cluster.views_are_full().await;
    until(10_000, "full views", full).await;
    let mut metadata = "null".to_owned();
    for n in 0..KEYS {
        let key = format!("key{n}");
        metadata = loop {
            match cluster
                .send_simple(n % usize::from(size), KvsMethod::Put, &key, &metadata)
                .await
            {
                (201, metadata) => break metadata,
                (503, _) => sleep(Duration::from_millis(10)).await,
                other => panic!("{other:?}"),
            }
        };
    }
    sleep(Duration::from_secs(3)).await;
    (cluster, metadata)
}

pub(crate) async fn reshard_at(cluster: &Cluster, at: usize, count: usize) {
    let outcome = admin::reshard(cluster.nodes[at].handle(), count).await;
    assert_eq!(outcome, Ok(()));
}

pub(crate) async fn restart(cluster: &mut Cluster, at: usize) {
    cluster.crash(at);
    cluster.restart(at);
    sleep(Duration::from_secs(5)).await;
}

/// Sleeps for 10 s of virtual time. That is long enough for the nodes to update their views, resume
/// replication and advance their watermarks.
pub(crate) async fn settle() {
    sleep(Duration::from_secs(10)).await;
}

pub(crate) fn all_keys() -> Vec<String> {
    (0..KEYS).map(|n| format!("key{n}")).collect()
}

/// Returns the test keys that node `at` currently owns.
pub(crate) fn keys_of(cluster: &Cluster, at: usize) -> Vec<String> {
    let map = cluster.nodes[at].handle().topology().map.clone();
    let own = map.shard_of_node(cluster.addresses[at]);
    let mut keys = all_keys();
    keys.retain(|key| Some(map.shard_of(&Key::new(key).unwrap())) == own);
    assert!(!keys.is_empty(), "node {at} owns no key");
    keys
}

/// Sets these keys to 2, and returns the writing client's metadata.
pub(crate) async fn overwrite(cluster: &Cluster, at: usize, keys: &[String]) -> String {
    let mut metadata = "null".to_owned();
    for key in keys {
        let put = request_with(KvsMethod::Put, key, Some("2"), &metadata);
        let (status, body) = cluster.send(at, put).await;
        assert!(matches!(status, 200 | 201), "{key} at node {at}: {body}");
        metadata = body["causal-metadata"].to_string();
    }
    metadata
}

/// Returns two forms of the same metadata. The first is `with_entries`, which has one entry per
/// writer. The second is the compact form that a node returns after the writes have replicated. It
/// has one `base` timestamp in place of the entries.
pub(crate) async fn metadata_forms(cluster: &Cluster, with_entries: String) -> [String; 2] {
    settle().await;
    let (_, with_base) = cluster
        .send_simple(0, KvsMethod::Get, "key0", &with_entries)
        .await;
    assert!(
        with_entries.contains('@') && !with_base.contains('@'),
        "{with_base}"
    );
    [with_entries, with_base]
}

/// The kind of response that a GET received.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadResult {
    Value(u64),
    Absent,
    /// A 200 or 404 whose `"lost"` field reports lost writes.
    Lost,
    /// A 503.
    Refused,
}

pub(crate) async fn read_key(
    cluster: &Cluster,
    at: usize,
    key: &str,
    metadata: &str,
) -> ReadResult {
    let (status, body) = cluster
        .send(at, request(KvsMethod::Get, key, metadata))
        .await;
    match status {
        200 | 404 if body.get("lost").is_some() => ReadResult::Lost,
        200 => ReadResult::Value(body["value"].as_u64().unwrap()),
        404 => ReadResult::Absent,
        503 => ReadResult::Refused,
        _ => panic!("{status} {body}"),
    }
}

/// Asserts that reading each key at each node, with each client's metadata, gives `expected`.
pub(crate) async fn expect_reads(
    cluster: &Cluster,
    nodes: &[usize],
    keys: &[String],
    clients: &[String],
    expected: ReadResult,
) {
    for &at in nodes {
        for key in keys {
            for metadata in clients {
                let result = read_key(cluster, at, key, metadata).await;
                assert_eq!(result, expected, "{key} at node {at}, after {metadata}");
            }
        }
    }
}

/// Tells node `at` to forget these nodes, as an operator does.
pub(crate) async fn forget(cluster: &Cluster, at: usize, nodes: &[usize]) {
    for &target in nodes {
        let handle = cluster.nodes[at].handle();
        handle
            .remove_member(cluster.addresses[target], true)
            .await
            .unwrap();
    }
    settle().await;
}

//! Starts sharded clusters, queries their shards, and fills them with keys.

use serde_json::Value;

use super::{Cluster, Metadata, Replica, Response, requests};

/// Starts `nodes` nodes with this `SHARD_COUNT`.
pub(crate) fn sharded(nodes: usize, shards: usize) -> Cluster {
    Cluster::with_settings(nodes, &[("shard-count", &shards.to_string())])
}

pub(crate) fn shard_of_node(replica: &Replica) -> Value {
    replica
        .fetch("/shard/node-shard-id")
        .expect_status(200)
        .json()["node-shard-id"]
        .clone()
}

pub(crate) fn members(replica: &Replica, shard: &str) -> Response {
    replica.fetch(&format!("/shard/members/{shard}"))
}

pub(crate) fn key_count(replica: &Replica, shard: &str) -> u64 {
    let response = replica.fetch(&format!("/shard/key-count/{shard}"));
    response.expect_status(200).json()["shard-key-count"]
        .as_u64()
        .unwrap()
}

/// Writes `keys` keys at the replicas in turn, each write depending on the previous one. Returns
/// the last metadata.
pub(crate) fn write_chain(cluster: &Cluster, keys: usize) -> Metadata {
    write_chain_from(cluster, 0..keys, Metadata::none())
}

/// Like [`write_chain`], for these key numbers and starting from this metadata.
pub(crate) fn write_chain_from(
    cluster: &Cluster,
    keys: std::ops::Range<usize>,
    mut metadata: Metadata,
) -> Metadata {
    let replicas: Vec<&Replica> = cluster.iter().collect();
    for n in keys {
        let put = requests::put(&format!("key{n}"), &n.to_string(), &metadata);
        let response = replicas[n % replicas.len()].request(&put.waiting());
        metadata = response.expect_result(201, "created").metadata();
    }
    metadata
}

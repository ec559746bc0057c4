//! `--zone`: a reshard spreads each shard's owners over the zones.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::support::shards::{shard_of_node, write_chain};
use crate::support::{Cluster, Replica, ReplicaBuilder, Request, TIMEOUT, eventually};

/// The zones in address order. Round-robin assignment to two shards confines `s0` to `eu` and `us`.
const ZONES: [&str; 6] = ["eu", "asia", "eu", "asia", "us", "us"];

/// Starts two shards, with one node for each of `zones` in address order.
fn start(zones: &[&str]) -> Cluster {
    let mut builders: Vec<_> = zones.iter().map(|_| Replica::builder()).collect();
    builders.sort_by_key(ReplicaBuilder::address);
    let placed = builders.into_iter().zip(zones);
    let placed = placed.map(|(node, zone)| node.settings(&[("zone", zone), ("shard-count", "2")]));
    let cluster = Cluster::spawn(placed.collect());
    cluster.await_connected();
    cluster
}

fn shards(cluster: &Cluster) -> Vec<String> {
    let shard = |replica| shard_of_node(replica).as_str().unwrap().to_owned();
    cluster.iter().map(shard).collect()
}

fn reshard(replica: &Replica) {
    let request = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":2}"#);
    replica.request(&request).expect_result(200, "resharded");
}

/// Returns the output of `causet status --json` once the cluster is well.
fn status(replica: &Replica) -> Value {
    eventually(TIMEOUT, "the cluster is well", || {
        let output = replica.cli(&["status", "--json"]);
        match output.code {
            Some(0) => Ok(serde_json::from_str(&output.stdout).unwrap()),
            _ => Err(output),
        }
    })
}

#[test]
fn a_reshard_gives_every_zone_both_shards_and_moves_only_two_nodes() {
    let cluster = start(&ZONES);
    let initial = shards(&cluster);
    assert_eq!(initial, ["s0", "s1", "s0", "s1", "s0", "s1"]);
    let metadata = write_chain(&cluster, 12);

    reshard(&cluster[0]);
    let spread = shards(&cluster);
    let pairs: BTreeSet<_> = ZONES.iter().zip(&spread).collect();
    assert_eq!(pairs.len(), 6, "{spread:?}");
    let moved = initial.iter().zip(&spread).filter(|(old, new)| old != new);
    assert_eq!(moved.count(), 2, "{spread:?}");
    for n in 0..12 {
        let response = cluster[n % 6].get(&format!("key{n}"), &metadata);
        response.expect_status(200);
    }

    reshard(&cluster[5]);
    assert_eq!(shards(&cluster), spread);
}

#[test]
fn status_warns_of_a_shard_in_one_zone_until_a_reshard() {
    let cluster = start(&["EU", "", "eu", "us"]);
    let before = status(&cluster[1]);
    let zones = [0, 1, 2, 3].map(|n| before["replicas"][n]["zone"].as_str());
    assert_eq!(zones, [Some("eu"), None, Some("eu"), Some("us")]);
    let what = "all replicas of s0 are in zone eu";
    assert_eq!(before["warnings"][0]["what"], what, "{before}");

    reshard(&cluster[1]);
    let after = status(&cluster[1]);
    assert!(after["warnings"][0].is_null(), "{after}");
}

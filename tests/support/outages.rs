//! Starts clusters with zones, and follows them through faults that last.

use std::time::Duration;

use serde_json::{Value, json};

use super::waiting::sleep;
use super::{Cluster, Replica, ReplicaBuilder, Request, TIMEOUT, eventually, http, until};

/// The deadline for a copy over a slow link, or for a sequence of the cluster's own delays.
pub(crate) const LONG_TIMEOUT: Duration = Duration::from_secs(60);
pub(crate) const CAUGHT_UP: &str = "/ready?caught-up";

/// Starts two shards, and gives the nodes these zones. The nodes are indexed in address order, so
/// the even ones own `s0`.
pub(crate) fn start(nodes: impl IntoIterator<Item = ReplicaBuilder>, zones: &[&str]) -> Cluster {
    let mut nodes: Vec<_> = nodes.into_iter().collect();
    assert_eq!(nodes.len(), zones.len());
    nodes.sort_by_key(ReplicaBuilder::address);
    let placed = nodes.into_iter().zip(zones);
    let placed = placed.map(|(node, zone)| node.settings(&[("zone", zone), ("shard-count", "2")]));
    let cluster = Cluster::spawn(placed.collect());
    cluster.await_connected();
    await_well(&cluster[0]);
    cluster
}

/// Waits until the nodes `up` see only each other, and then for the second by which they postdate
/// the cut (protocol §8). They would keep earlier keys for the other nodes after their expiry.
pub(crate) fn await_cut(cluster: &Cluster, up: &[usize]) {
    cluster.await_views(TIMEOUT, up, up);
    sleep(Duration::from_millis(1_100));
}

/// Returns the PUT of a value that expires almost at once.
pub(crate) fn put_session(number: u64, value_bytes: u64) -> Request {
    let value = "x".repeat(value_bytes.try_into().unwrap());
    Request::new("PUT", &format!("/kvs/s{number:07}")).json(&json!({"value": value, "ttl": 0.2}))
}

/// Returns the number of `keys`, `tombstones` or `bytes` in the node's store.
#[track_caller]
pub(crate) fn stored(node: &Replica, figure: &str) -> u64 {
    node.digest()[figure].as_u64().unwrap()
}

/// Returns the number of automatic decisions to forget a member that these nodes have made.
pub(crate) fn forget_decisions(cluster: &Cluster, nodes: &[usize]) -> f64 {
    let count = |&node: &usize| {
        cluster[node]
            .metrics()
            .sum(&["causet_members_forgotten_total", "room"])
    };
    nodes.iter().map(count).sum()
}

/// Like [`until`], for a condition that takes many seconds and is costly to check.
#[track_caller]
pub(crate) fn until_slowly(what: &str, mut condition: impl FnMut() -> bool) {
    until(LONG_TIMEOUT, what, || {
        sleep(Duration::from_millis(200));
        condition()
    });
}

#[track_caller]
pub(crate) fn await_caught_up(node: &Replica) {
    until(LONG_TIMEOUT, "the node has caught up", || {
        http::status(node.endpoint(), CAUGHT_UP) == Some(200)
    });
}

#[track_caller]
pub(crate) fn await_well(node: &Replica) {
    eventually(LONG_TIMEOUT, "the cluster is well", || {
        let output = node.cli(&["status"]);
        (output.code == Some(0)).ok_or(output)
    });
}

/// Waits until `causet status` reports one problem that contains all of `words`. Asserts that it
/// never says "well" meanwhile.
#[track_caller]
pub(crate) fn await_problem(node: &Replica, words: &[&str]) {
    eventually(
        LONG_TIMEOUT,
        &format!("a problem mentions {words:?}"),
        || {
            let output = node.cli(&["status", "--json"]).expect_code(1);
            let status: Value = serde_json::from_str(&output.stdout).unwrap();
            let problems = status["problems"].as_array().unwrap();
            let problems: Vec<String> = problems.iter().map(Value::to_string).collect();
            let matches = |problem: &String| words.iter().all(|word| problem.contains(word));
            problems.iter().any(matches).ok_or(problems)
        },
    );
}

//! With too few nodes for `--replicas`, a Redis write fails, and an HTTP write reports the
//! shortfall.

use crate::support::redis::{self, Client};
use crate::support::{Metadata, Replica, TIMEOUT};

const TWO_COPIES: &[(&str, &str)] = &[("replicas", "2")];

/// Asserts that `node` refuses each kind of write to `k`, whose value stays `value`.
fn expect_shortfall(node: &Replica, value: &str) {
    let mut client = Client::of(node);
    for write in ["SET k new", "INCR k", "DEL k", "MSET k new other new"] {
        client.expect(write, "-NOREPLICAS");
    }
    let transaction = client.pipeline(["MULTI", "SET k new", "EXEC"]);
    assert_eq!(transaction[2].code(), Some("NOREPLICAS"), "{transaction:?}");
    let script = client.eval("return redis.call('SET', KEYS[1], 'new')", "1 k");
    assert_eq!(script.code(), Some("NOREPLICAS"), "{script}");
    client.expect("GET k", value);

    let written = node.put("http", "1", &Metadata::none()).expect_status(201);
    assert_eq!(written.json()["replicas"], 1);
}

#[test]
fn a_cluster_of_one_node_refuses_the_redis_writes_that_need_two() {
    expect_shortfall(&redis::site(1, TWO_COPIES)[0], "nil");
}

#[test]
fn the_last_node_of_two_refuses_redis_writes_until_the_other_returns() {
    let mut cluster = redis::site(2, TWO_COPIES);
    Client::of(&cluster[0]).expect("INCR k", "1");
    cluster[1].stop();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    expect_shortfall(&cluster[0], "1");

    cluster[1].rejoin();
    cluster.await_connected();
    Client::of(&cluster[0]).expect("INCR k", "2");
}

//! The metrics that alerts need: limits beside their gauges, and counters that start at 0.
//!
//! `tests/system/deploy/operations/series.rs` holds the alert rules against the series of real
//! nodes.

use crate::support::metrics::series;
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, eventually, secured_mode};

#[test]
fn the_limits_are_metrics_with_the_values_in_force() {
    let settings = [
        ("store-max-bytes", "90000001"),
        ("tombstones-max", "1002"),
        ("parked-max", "1003"),
        ("buffer-max-writes", "1004"),
        ("buffer-max-bytes", "9000005"),
        ("outbox-max-writes", "1006"),
        ("bodies-max-bytes", "9000007"),
        ("mailbox-max", "1008"),
        ("queue-max-ms", "1009"),
        ("members-max", "19"),
        ("connections-max", "20"),
        ("max-drift-ms", "60011"),
        ("forget-after-ms", "60012"),
    ];
    let metrics = Replica::builder().settings(&settings).start().metrics();
    for (name, value) in settings {
        let limit = metrics.value(&format!(r#"causet_limit{{name="{name}"}}"#));
        assert_eq!(limit, value.parse().ok(), "{name}");
    }
    assert!(metrics.value(r#"causet_connections{kind="client"}"#) >= Some(1.0));
}

#[test]
fn no_counter_first_appears_with_its_event() {
    secured_mode::without_security();
    let limits = [("body-max-bytes", "1000"), ("store-max-bytes", "1000")];
    let mut cluster = Cluster::with_settings(2, &limits);
    let before = series(&cluster[0]);

    let node = &cluster[0];
    let fresh = Metadata::none();
    let metadata = node.create("k", "1");
    cluster[1].get_waiting("k", &metadata).expect_status(200);
    node.get("k", &Metadata::unsatisfiable()).expect_status(503);
    node.delete("absent", &fresh).expect_status(404);
    node.put("k", &"1".repeat(2_000), &fresh).expect_status(413);
    node.put("k", &"1".repeat(900), &fresh).expect_status(200);
    eventually(TIMEOUT, "the store is full", || {
        node.put("other", &"1".repeat(900), &fresh)
            .check_status(507)
    });
    let paths = "/kvs /view /health /internal/v1/digest /internal/v1/export /shard/ids \
                 /shard/node-shard-id /shard/status";
    for path in paths.split(' ') {
        node.fetch(path).expect_status(200);
    }
    for path in ["/nowhere", "/shard/members/s9", "/shard/key-count/s9"] {
        node.fetch(path).expect_status(404);
    }
    for path in ["/view", "/shard/reshard", "/shard/add-member/s0"] {
        node.request(&Request::new("PUT", path)).expect_status(400);
    }
    for call in ["write", "join", "forward"] {
        let request = Request::new("POST", &format!("/internal/v1/{call}")).body("?");
        node.request(&request).expect_status(400);
    }
    cluster[1].kill();
    let mut after = series(&cluster[0]);
    cluster[0].forget(&cluster[1].name()).expect_status(200);
    after.extend(series(&cluster[0]));

    let is_counter = |series: &&String| series.contains("_total") || series.contains("_count{");
    let new: Vec<_> = after.difference(&before).filter(is_counter).collect();
    assert!(new.is_empty(), "{new:#?}");
}

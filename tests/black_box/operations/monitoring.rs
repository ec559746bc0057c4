//! Health, readiness, metrics, and the routes between replicas (contract §5).

use std::collections::BTreeSet;

use crate::support::metrics::Metrics;
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, secured_mode, until};

#[test]
fn a_serving_replica_is_healthy_and_ready() {
    let replica = Replica::start();
    replica.fetch("/health").expect_status(200);
    replica.fetch("/ready").expect_status(200);
}

#[test]
fn metrics_are_prometheus_text_and_cover_every_component() {
    let cluster = Cluster::start(2);
    let metadata = cluster[0].create("k", "1");
    cluster[1].get_waiting("k", &metadata).expect_status(200);
    let response = cluster[0].fetch("/metrics").expect_status(200);
    let content_type = response.header("content-type").unwrap_or_default();
    assert!(content_type.starts_with("text/plain"), "{content_type}");
    let metrics = Metrics::parse(response.text());
    let words = [
        "request",
        "write",
        "parked",
        "buffer",
        "outbox",
        "mailbox",
        "repair",
        "link",
        "member",
        "keys",
        "tombstones",
        "bytes",
        "watch",
    ];
    for word in words {
        assert!(
            !metrics.families_with(&[word]).is_empty(),
            "{word}: {:?}",
            metrics.families
        );
    }
}

#[test]
fn requests_are_counted_by_route_and_status_with_a_histogram_of_latency() {
    let replica = Replica::start();
    let count = |metrics: &Metrics, status: &str| metrics.sum(&["request", "kvs", status]);
    let before = replica.metrics();
    replica.create("k", "1");
    replica.get("absent", &Metadata::none()).expect_status(404);
    until(TIMEOUT, "both requests are counted", || {
        let after = replica.metrics();
        let more = |status: &str| count(&after, status) > count(&before, status);
        more("\"201\"") && more("\"404\"")
    });
    let metrics = replica.metrics();
    let requests = metrics.families_with(&["request"]);
    let kinds: Vec<_> = requests
        .iter()
        .map(|name| metrics.families[*name].as_str())
        .collect();
    assert!(kinds.contains(&"histogram"), "{:?}", metrics.families);
}

#[test]
fn the_metrics_report_the_version() {
    let metrics = Replica::start().metrics();
    let version = concat!("version=\"", env!("CARGO_PKG_VERSION"), "\"");
    assert!(metrics.sum(&["causet_build_info", version]) > 0.5);
}

#[test]
fn gauges_show_keys_tombstones_and_members() {
    let mut cluster = Cluster::start(2);
    for key in ["a", "b", "c"] {
        cluster[0].create(key, "1");
    }
    for replica in cluster.iter() {
        replica.await_gauge("causet_keys", 3);
        replica.await_gauge("causet_members_up", 2);
    }
    cluster[1].kill();
    // The tombstone is kept, because the killed replica lacks it.
    cluster[0].delete("b", &Metadata::none()).expect_status(200);
    cluster[0].await_gauge("causet_keys", 2);
    cluster[0].await_gauge("causet_tombstones", 1);
    cluster[0].await_gauge("causet_members_up", 1);
}

#[test]
fn all_replicas_have_the_same_digest_once_writes_stop() {
    let cluster = Cluster::start(3);
    let mut keys = BTreeSet::new();
    for round in 0..60 {
        let key = format!("k{}", round % 20);
        let put = cluster[round % 3].put(&key, &round.to_string(), &Metadata::none());
        keys.insert(key.clone());
        if round % 7 == 0 {
            let deleted = cluster[(round + 1) % 3].delete_waiting(&key, &put.metadata());
            let deleted = deleted.expect_status(200).metadata();
            // The next write of this key must follow the delete, at whichever replica it is made.
            for replica in cluster.iter() {
                replica.get_waiting(&key, &deleted).expect_status(404);
            }
            keys.remove(&key);
        }
    }
    cluster.await_convergence(TIMEOUT);
    let digest = cluster[0].digest();
    assert_eq!(digest["keys"], keys.len(), "{digest}");
    assert!(digest["hash"].is_string(), "{digest}");
}

#[test]
fn different_data_has_different_digests() {
    let one = Replica::start();
    let other = Replica::start();
    one.create("k", "1");
    other.create("k", "2");
    assert_ne!(one.digest()["hash"], other.digest()["hash"]);
    let before = one.digest();
    one.put("k", "3", &Metadata::none()).expect_status(200);
    assert_ne!(one.digest()["hash"], before["hash"]);
}

#[test]
fn malformed_peer_messages_change_nothing() {
    secured_mode::without_security();
    let replica = Replica::start();
    replica.create("k", "1");
    let state = || (replica.digest()["hash"].take(), replica.view());
    let before = state();
    for call in ["write", "join", "forward", "report", "feeds"] {
        for body in [
            &b""[..],
            b"{}",
            b"[]",
            b"\xff\xff\xff\xff\xff\xff\xff\xff",
            b"not a message",
        ] {
            let request = Request::new("POST", &format!("/internal/v1/{call}")).body(body);
            replica
                .request(&request)
                .expect_error(400, "Peer message is not understood");
        }
    }
    assert_eq!(state(), before);
}

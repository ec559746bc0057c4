//! With `Prefer: replicas=N` or `--replicas`, a replica delays its response to a write so that N
//! replicas can receive the write (contract §2).

use super::setup::{ENDLESS_WAIT, UNCAPPED};
use crate::support::requests::{delete, get, put};
use crate::support::{Cluster, Metadata, Replica, Response, TIMEOUT, eventually};

/// Returns the `replicas` field: the number of replicas that have the write.
fn replica_count(response: &Response) -> Option<String> {
    response.member("replicas")
}

/// Writes the value 1 with this `Prefer` header.
#[track_caller]
fn put_preferring(replica: &Replica, key: &str, preference: &str) -> Response {
    replica.request(&put(key, "1", &Metadata::none()).header("Prefer", preference))
}

#[test]
fn a_write_with_replicas_2_returns_once_both_replicas_have_it() {
    let cluster = Cluster::start(2);
    for n in 0..20 {
        let one = &cluster[n % 2];
        let other = &cluster[1 - n % 2];
        let key = format!("k{n}");
        let written = put_preferring(one, &key, "replicas=2, wait=15");
        let written = written.expect_result(201, "created");
        assert_eq!(replica_count(&written).as_deref(), Some("2"));
        // A read without metadata never waits for the write.
        let found = other.get(&key, &Metadata::none());
        found.expect_result(200, "found");
        let delete = delete(&key, &written.metadata()).header("Prefer", "replicas=2, wait=15");
        let deleted = one.request(&delete).expect_result(200, "deleted");
        assert_eq!(replica_count(&deleted).as_deref(), Some("2"));
        other.get(&key, &Metadata::none()).expect_status(404);
    }
}

#[test]
fn a_write_that_reaches_too_few_replicas_in_time_is_applied_and_reports_the_count() {
    let mut cluster = Cluster::with_settings(2, &[("wait-max-ms", "200")]);
    cluster[1].freeze();
    for (key, preference) in [("a", "replicas=2, wait=1"), ("b", "replicas=2")] {
        let written = put_preferring(&cluster[0], key, preference);
        let written = written.expect_result(201, "created");
        assert_eq!(
            replica_count(&written).as_deref(),
            Some("1"),
            "{preference}"
        );
        assert_eq!(written.json()["replicas-requested"], 2);
        cluster[0].get(key, &written.metadata()).expect_status(200);
    }
    cluster[1].kill();
    let written = put_preferring(&cluster[0], "c", "replicas=2, wait=1");
    let written = written.expect_result(201, "created");
    assert_eq!(replica_count(&written).as_deref(), Some("1"));
    cluster[0].get("c", &written.metadata()).expect_status(200);
    cluster[1].restart();
    eventually(TIMEOUT, "a write reaches both replicas", || {
        let written = put_preferring(&cluster[0], "d", "replicas=2, wait=1");
        let reached_both = replica_count(&written).as_deref() == Some("2");
        reached_both.ok_or(written)
    });
}

#[test]
fn the_requested_count_is_capped_at_the_number_of_replicas() {
    let alone = Replica::builder().settings(&[UNCAPPED]).start();
    let preference = format!("replicas=2, {ENDLESS_WAIT}");
    let written = put_preferring(&alone, "k", &preference).expect_status(201);
    assert_eq!(replica_count(&written).as_deref(), Some("1"));
    let cluster = Cluster::with_settings(2, &[UNCAPPED]);
    for many in ["3", "1000", "99999999999999999999999"] {
        let preference = format!("replicas={many}, {ENDLESS_WAIT}");
        let written = put_preferring(&cluster[0], many, &preference).expect_status(201);
        assert_eq!(replica_count(&written).as_deref(), Some("2"), "{many}");
    }
}

#[test]
fn a_preference_that_is_malformed_or_asks_for_no_other_replica_is_ignored() {
    let cluster = Cluster::start(2);
    let preferences = [
        "replicas",
        "replicas=",
        "replicas=two",
        "replicas=-2",
        "replicas=2.5",
        "replicas=0",
        "replicas=1",
        "copies=2",
    ];
    cluster[0].create("k", "0");
    for preference in preferences {
        let written = put_preferring(&cluster[0], "k", preference);
        assert_eq!(written.status, 200, "{written:?}");
        assert_eq!(replica_count(&written), None, "{preference}");
    }
    let read = get("k", &Metadata::none()).header("Prefer", "replicas=2");
    let read = cluster[0].request(&read).expect_result(200, "found");
    assert_eq!(replica_count(&read), None, "a read reports no count");
}

#[test]
fn the_setting_is_the_default_for_requests_without_the_preference() {
    let cluster = Cluster::with_settings(2, &[("replicas", "2")]);
    let write = put("k", "1", &Metadata::none()).waiting();
    let written = cluster[0].request(&write).expect_status(201);
    assert_eq!(replica_count(&written).as_deref(), Some("2"));
    cluster[1].get("k", &Metadata::none()).expect_status(200);
    let delete = delete("k", &written.metadata()).waiting();
    let deleted = cluster[1].request(&delete).expect_status(200);
    assert_eq!(replica_count(&deleted).as_deref(), Some("2"));
    let written = put_preferring(&cluster[0], "k", "replicas=1").expect_status(201);
    assert_eq!(replica_count(&written), None);
}

#[test]
fn in_a_sharded_cluster_only_members_of_the_keys_shard_count() {
    let cluster = Cluster::with_settings(4, &[("shard-count", "2"), UNCAPPED]);
    let preference = format!("replicas=4, {ENDLESS_WAIT}");
    for (n, replica) in cluster.iter().enumerate() {
        for key in 0..30 {
            let key = format!("k{n}-{key}");
            let written = put_preferring(replica, &key, &preference);
            let written = written.expect_result(201, "created");
            assert_eq!(replica_count(&written).as_deref(), Some("2"), "{written:?}");
        }
    }
}

//! Keys with a time to live (contract §2).

use std::time::Duration;

use serde_json::{Value, json};

use crate::support::waiting::now;
use crate::support::{Cluster, Metadata, Replica, Request, Response, TIMEOUT, eventually};

#[track_caller]
pub(crate) fn put_with_ttl(
    replica: &Replica,
    key: &str,
    ttl: &str,
    metadata: &Metadata,
) -> Response {
    let body = format!(
        r#"{{"value":1,"ttl":{ttl},"causal-metadata":{}}}"#,
        metadata.text()
    );
    replica.request(&Request::new("PUT", &format!("/kvs/{key}")).body(body))
}

#[test]
fn once_a_client_has_seen_a_key_expire_no_replica_returns_it() {
    let cluster = Cluster::start(3);
    let metadata = put_with_ttl(&cluster[0], "k", "3600", &Metadata::none())
        .expect_status(201)
        .metadata();
    let found = cluster[1]
        .get_waiting("k", &metadata)
        .expect_result(200, "found");
    let left = found.json()["ttl"].as_f64().unwrap();
    assert!((3_500.0..=3_600.0).contains(&left), "{left}");

    let start = now();
    let metadata = put_with_ttl(&cluster[0], "k", "0.2", &metadata)
        .expect_status(200)
        .metadata();
    let absent = eventually(TIMEOUT, "the key expires", || {
        cluster[0].get("k", &metadata).check_status(404)
    });
    // The replica rounds the time of the write down to a millisecond.
    assert!(start.elapsed() >= Duration::from_millis(199));
    for replica in cluster.iter() {
        replica
            .get_waiting("k", &absent.metadata())
            .expect_status(404);
        replica.delete("k", &absent.metadata()).expect_status(404);
    }
    let keys = cluster[2].fetch("/kvs").expect_status(200).json();
    assert_eq!(keys["keys"], json!([]));
    eventually(TIMEOUT, "the expired version is collected", || {
        let digest = cluster[2].digest();
        let left = (digest["keys"].clone(), digest["tombstones"].clone());
        (left == (json!(0), json!(0))).ok_or(left)
    });
}

#[test]
fn a_put_creates_an_expired_key_anew() {
    let replica = Replica::start();
    put_with_ttl(&replica, "k", "0.01", &Metadata::none()).expect_status(201);
    let absent = eventually(TIMEOUT, "the key expires", || {
        replica.get("k", &Metadata::none()).check_status(404)
    });
    let response = replica.put("k", "2", &absent.metadata());
    response.expect_result(201, "created");
}

#[test]
fn a_put_without_a_ttl_removes_the_ttl() {
    let replica = Replica::start();
    let metadata = put_with_ttl(&replica, "k", "3600", &Metadata::none())
        .expect_status(201)
        .metadata();
    let metadata = replica
        .put("k", "2", &metadata)
        .expect_result(200, "replaced")
        .metadata();
    let found = replica.get("k", &metadata).expect_status(200);
    assert_eq!(found.member("ttl"), None);
    let metadata = put_with_ttl(&replica, "k", "null", &metadata)
        .expect_status(200)
        .metadata();
    let found = replica.get("k", &metadata).expect_status(200);
    assert_eq!(found.member("ttl"), None);
}

#[test]
fn an_invalid_ttl_is_refused_and_changes_nothing() {
    let replica = Replica::start();
    for ttl in ["0", "-1", "\"60\"", "1e300", "[]", "true"] {
        let response = put_with_ttl(&replica, "k", ttl, &Metadata::none());
        let response = response.expect_error(400, "ttl is malformed").json();
        assert_ne!(response["detail"], Value::Null, "{ttl}");
    }
    replica.get("k", &Metadata::none()).expect_status(404);
}

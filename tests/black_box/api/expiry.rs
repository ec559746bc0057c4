//! Keys with a time to live (contract §2).

use serde_json::{Value, json};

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
    let metadata = put_with_ttl(&cluster[0], "k", "0.7", &Metadata::none())
        .expect_status(201)
        .metadata();
    let found = cluster[1]
        .get_waiting("k", &metadata)
        .expect_result(200, "found");
    let left = found.json()["ttl"].as_f64().unwrap();
    assert!(left > 0.0 && left <= 0.7, "{left}");
    let absent = eventually(TIMEOUT, "the key expires", || {
        cluster[0].get("k", &metadata).check_status(404)
    });
    for replica in cluster.iter() {
        replica
            .get_waiting("k", &absent.metadata())
            .expect_status(404);
        replica.delete("k", &absent.metadata()).expect_status(404);
    }
    let keys = cluster[2].fetch("/kvs").expect_status(200).json();
    assert_eq!(keys["keys"], json!([]));
    cluster[1]
        .put("k", "2", &absent.metadata())
        .expect_result(201, "created");
    eventually(TIMEOUT, "the expired version is collected", || {
        let digest = cluster[2].digest();
        let left = (digest["keys"].clone(), digest["tombstones"].clone());
        (left == (json!(1), json!(0))).then_some(()).ok_or(left)
    });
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
    assert_eq!(replica.get("k", &metadata).json().get("ttl"), None);
    let metadata = put_with_ttl(&replica, "k", "null", &metadata)
        .expect_status(200)
        .metadata();
    assert_eq!(replica.get("k", &metadata).json().get("ttl"), None);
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

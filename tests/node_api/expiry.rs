//! §2: values that are there for a time.

use serde_json::{Value, json};

use crate::support::{Cluster, Metadata, Replica, Request, Response, TIMEOUT, eventually};

#[track_caller]
fn put_for(replica: &Replica, key: &str, ttl: &str, v: &Metadata) -> Response {
    let body = format!(
        r#"{{"value":1,"ttl":{ttl},"causal-metadata":{}}}"#,
        v.text()
    );
    replica.request(&Request::new("PUT", &format!("/kvs/{key}")).body(body))
}

#[test]
fn a_key_expires_at_all_replicas_and_who_has_seen_that_sees_it_everywhere() {
    let cluster = Cluster::start(3);
    let v = put_for(&cluster[0], "k", "0.7", &Metadata::none())
        .expect_status(201)
        .metadata();
    let found = cluster[1].get_waiting("k", &v).expect_result(200, "found");
    let left = found.json()["ttl"].as_f64().unwrap();
    assert!(left > 0.0 && left <= 0.7, "{left}");
    let absent = eventually(TIMEOUT, "it has expired", || {
        cluster[0].get("k", &v).check_status(404)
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
    // Nothing of it is kept for ever.
    eventually(TIMEOUT, "its room is free", || {
        let digest = cluster[2].digest();
        let left = (digest["keys"].clone(), digest["tombstones"].clone());
        (left == (json!(1), json!(0))).then_some(()).ok_or(left)
    });
}

#[test]
fn another_put_without_a_time_takes_it_away() {
    let replica = Replica::start();
    let v = put_for(&replica, "k", "3600", &Metadata::none())
        .expect_status(201)
        .metadata();
    let v = replica
        .put("k", "2", &v)
        .expect_result(200, "replaced")
        .metadata();
    assert_eq!(replica.get("k", &v).json().get("ttl"), None);
    let v = put_for(&replica, "k", "null", &v)
        .expect_status(200)
        .metadata();
    assert_eq!(replica.get("k", &v).json().get("ttl"), None);
}

#[test]
fn a_time_that_cannot_be_is_refused_and_changes_nothing() {
    let replica = Replica::start();
    for ttl in ["0", "-1", "\"60\"", "1e300", "[]", "true"] {
        let answer = put_for(&replica, "k", ttl, &Metadata::none());
        let answer = answer.expect_error(400, "ttl is malformed").json();
        assert_ne!(answer["detail"], Value::Null, "{ttl}");
    }
    replica.get("k", &Metadata::none()).expect_status(404);
}

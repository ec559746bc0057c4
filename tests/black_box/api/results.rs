//! Successful PUT, GET and DELETE requests (contract §2).

use crate::support::{Metadata, Replica, Request, Response};

#[test]
fn the_first_put_creates_and_the_second_replaces() {
    let replica = Replica::start();
    let metadata = replica
        .put("k", "1", &Metadata::none())
        .expect_result(201, "created")
        .metadata();
    let metadata = replica
        .put("k", "2", &metadata)
        .expect_result(200, "replaced")
        .metadata();
    assert_eq!(replica.get("k", &metadata).member("value").unwrap(), "2");
}

#[test]
fn a_get_returns_the_value_and_metadata() {
    let replica = Replica::start();
    let put = replica.create("k", "\"tea\"");
    let found = replica.get("k", &put).expect_result(200, "found");
    assert_eq!(found.member("value").unwrap(), "\"tea\"");
    assert!(found.metadata().covers(&put), "{found:?} {put:?}");
}

#[test]
fn a_deleted_key_does_not_exist() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let metadata = replica
        .delete("k", &metadata)
        .expect_result(200, "deleted")
        .metadata();
    replica
        .get("k", &metadata)
        .expect_error(404, "Key does not exist");
    replica
        .get("k", &Metadata::none())
        .expect_error(404, "Key does not exist");
    replica
        .delete("k", &metadata)
        .expect_error(404, "Key does not exist");
}

#[test]
fn a_put_after_a_delete_creates() {
    let replica = Replica::start();
    let mut metadata = Metadata::none();
    for value in ["1", "2", "3"] {
        metadata = replica
            .put("k", value, &metadata)
            .expect_result(201, "created")
            .metadata();
        assert_eq!(replica.get("k", &metadata).member("value").unwrap(), value);
        metadata = replica
            .delete("k", &metadata)
            .expect_result(200, "deleted")
            .metadata();
    }
}

#[test]
fn results_have_only_the_members_of_the_contract() {
    let replica = Replica::start();
    let members = |response: &Response| {
        let json = response.json();
        let names: Vec<_> = json.as_object().unwrap().keys().cloned().collect();
        names
    };
    let put = replica.put("k", "1", &Metadata::none()).expect_status(201);
    assert_eq!(members(&put), ["causal-metadata", "result"]);
    let got = replica.get("k", &put.metadata()).expect_status(200);
    assert_eq!(members(&got), ["causal-metadata", "result", "value"]);
    let deleted = replica.delete("k", &got.metadata()).expect_status(200);
    assert_eq!(members(&deleted), ["causal-metadata", "result"]);
}

#[test]
fn a_delete_is_a_write_that_later_metadata_depends_on() {
    let replica = Replica::start();
    let put = replica.create("k", "1");
    let deleted = replica.delete("k", &put).expect_status(200).metadata();
    assert!(
        deleted.covers(&put) && !put.covers(&deleted),
        "{put:?} {deleted:?}"
    );
}

#[test]
fn the_metadata_of_a_response_covers_the_metadata_of_its_request() {
    let replica = Replica::start();
    let first = replica.create("a", "1");
    let second = replica.create("b", "1");
    let put = replica.put("c", "1", &first).expect_status(201).metadata();
    assert!(put.covers(&first), "{put:?} {first:?}");
    let found = replica.get("b", &put).expect_status(200).metadata();
    assert!(found.covers(&put) && found.covers(&second), "{found:?}");
    let deleted = replica.delete("a", &found).expect_status(200).metadata();
    assert!(deleted.covers(&found), "{deleted:?} {found:?}");
}

#[test]
fn every_write_makes_metadata_that_older_metadata_does_not_cover() {
    let replica = Replica::start();
    let mut last = replica.create("k", "0");
    for value in ["1", "2", "3"] {
        let next = replica.put("k", value, &last).expect_status(200).metadata();
        assert!(
            next.covers(&last) && !last.covers(&next),
            "{last:?} {next:?}"
        );
        last = next;
    }
}

#[test]
fn old_metadata_is_always_satisfiable() {
    let replica = Replica::start();
    let mut all = vec![Metadata::none()];
    for value in ["1", "2", "3"] {
        let metadata = replica.put("k", value, all.last().unwrap()).metadata();
        all.push(metadata);
    }
    for (number, old) in all.iter().enumerate() {
        replica.get("k", old).expect_result(200, "found");
        let response = replica.put(&format!("other{number}"), "1", old);
        response.expect_result(201, "created");
    }
    for old in &all {
        replica.put("k", "4", old).expect_result(200, "replaced");
    }
}

#[test]
fn a_key_is_not_changed_by_writes_to_others() {
    let replica = Replica::start();
    for i in 0..100 {
        let key = format!("k{i}");
        let value = i.to_string();
        replica
            .put(&key, &value, &Metadata::none())
            .expect_result(201, "created");
    }
    replica.delete("k50", &Metadata::none()).expect_status(200);
    for i in (0..100).filter(|i| *i != 50) {
        let response = replica
            .get(&format!("k{i}"), &Metadata::none())
            .expect_status(200);
        assert_eq!(response.member("value").unwrap(), i.to_string());
    }
}

#[test]
fn the_content_type_of_a_request_does_not_matter() {
    let replica = Replica::start();
    replica.create("k", "0");
    for content_type in [
        "application/x-www-form-urlencoded",
        "text/plain",
        "nonsense",
        "application/json",
    ] {
        let put = Request::new("PUT", "/kvs/k").header("Content-Type", content_type);
        let response = replica.request(&put.body(format!("{{\"value\":{content_type:?}}}")));
        assert_eq!(response.status, 200, "{content_type}: {response:?}");
        assert_eq!(response.header("content-type"), Some("application/json"));
        let found = replica.get("k", &Metadata::none()).expect_status(200);
        assert_eq!(found.member("value").unwrap(), format!("{content_type:?}"));
    }
}

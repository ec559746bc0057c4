//! Errors by route and method, and the order of checks (contract §2).

use crate::support::requests::{delete, get};
use crate::support::{Metadata, Replica, Request, Response};

const NO_VALUE: &str = "PUT request does not specify a value";
const NOT_AN_OBJECT: &str = "Request body is not a JSON object";
const MALFORMED: &str = "causal-metadata is malformed";
const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";
const LONG: &str = "Key is too long";
const ABSENT: &str = "Key does not exist";

fn long_key() -> String {
    "k".repeat(51)
}

fn put_without_value(replica: &Replica, key: &str, metadata: &Metadata) -> Response {
    let body = format!(r#"{{"causal-metadata":{}}}"#, metadata.text());
    replica.request(&Request::new("PUT", &format!("/kvs/{key}")).body(body))
}

#[test]
fn an_absent_key_does_not_exist() {
    let replica = Replica::start();
    replica
        .get("absent", &Metadata::none())
        .expect_error(404, ABSENT);
    replica
        .delete("absent", &Metadata::none())
        .expect_error(404, ABSENT);
}

#[test]
fn the_metadata_of_a_404_covers_the_delete() {
    let replica = Replica::start();
    replica.create("k", "1");
    let deleted = replica
        .delete("k", &Metadata::none())
        .expect_status(200)
        .metadata();
    for request in [get("k", &Metadata::none()), delete("k", &Metadata::none())] {
        let response = replica.request(&request).expect_error(404, ABSENT);
        assert!(
            response.metadata().covers(&deleted),
            "{response:?} {deleted:?}"
        );
    }
}

#[test]
fn a_404_for_a_key_that_never_existed_adds_no_write_to_the_metadata() {
    let replica = Replica::start();
    let metadata = replica.create("other", "1");
    let response = replica.get("absent", &metadata).expect_error(404, ABSENT);
    let returned = response.metadata();
    assert!(returned.covers(&metadata), "{response:?} {metadata:?}");
    // Only `base` may rise, to the GC horizon.
    assert_eq!(returned.timestamp(), metadata.timestamp());
    assert!(returned.clocks().is_empty() || returned.clocks() == metadata.clocks());
}

#[test]
fn a_percent_encoded_spelling_of_a_route_is_not_that_route() {
    let replica = Replica::start();
    for path in ["/%6Bvs/a", "/%6Bvs", "/%76iew", "/shard/%6Dembers/s0"] {
        let request = Request::new("GET", path);
        replica.request(&request).expect_error(404, "No such route");
    }
}

#[test]
fn paths_that_are_not_keys_have_no_route() {
    let replica = Replica::start();
    for path in [
        "/kvs/", "/kvs", "/kvs/a/b", "/kvs/a/", "/kvs//", "/", "/nothing", "/views", "/Kvs/a",
    ] {
        let is_list = |method: &&str| (path, *method) == ("/kvs", "GET");
        let methods = ["GET", "PUT", "DELETE"].into_iter();
        for method in methods.filter(|method| !is_list(method)) {
            let request = Request::new(method, path).body(r#"{"value":1}"#);
            replica.request(&request).expect_error(404, "No such route");
        }
    }
}

#[test]
fn other_methods_are_refused_with_an_allow_header() {
    let replica = Replica::start();
    for method in ["POST", "OPTIONS", "BREW"] {
        let response = replica.request(&Request::new(method, "/kvs/k").body(r#"{"value":1}"#));
        assert_methods(
            &response.expect_status(405),
            &["DELETE", "GET", "PATCH", "PUT"],
        );
    }
    replica.get("k", &Metadata::none()).expect_status(404);
}

#[track_caller]
fn assert_methods(response: &Response, allowed: &[&str]) {
    let header = response.header("allow").expect("Allow");
    let methods: Vec<&str> = header.split(',').map(str::trim).collect();
    for method in allowed {
        assert!(methods.contains(method), "{method} is not in {header}");
    }
    assert!(!methods.contains(&"POST"), "{header}");
    assert!(response.json()["error"].is_string(), "{response:?}");
}

#[test]
fn the_other_routes_refuse_other_methods_too() {
    let replica = Replica::start();
    let view = replica.request(&Request::new("POST", "/view").body("{}"));
    assert_methods(&view.expect_status(405), &["DELETE", "GET", "PUT"]);
    for path in ["/health", "/ready", "/metrics"] {
        let response = replica.request(&Request::new("PUT", path).body("{}"));
        assert_methods(&response.expect_status(405), &["GET"]);
    }
}

#[test]
fn the_body_is_checked_first() {
    let replica = Replica::start();
    let key = long_key();
    let send = |method: &str| {
        let request = Request::new(method, &format!("/kvs/{key}"));
        replica.request(&request.header("Causal-Metadata", "7").body("[]"))
    };
    send("PUT").expect_error(400, NO_VALUE);
    send("GET").expect_error(400, NOT_AN_OBJECT);
    send("DELETE").expect_error(400, NOT_AN_OBJECT);
}

#[test]
fn malformed_metadata_is_reported_before_errors_of_the_value_and_the_key() {
    let replica = Replica::start();
    let bad = Metadata::raw("7");
    for key in ["k", &long_key()] {
        put_without_value(&replica, key, &bad).expect_error(400, MALFORMED);
        replica.put(key, "1", &bad).expect_error(400, MALFORMED);
        replica.get(key, &bad).expect_error(400, MALFORMED);
        replica.delete(key, &bad).expect_error(400, MALFORMED);
    }
}

#[test]
fn unsatisfied_dependencies_are_reported_before_errors_of_the_value_and_the_key() {
    let replica = Replica::start();
    for key in ["k", &long_key()] {
        put_without_value(&replica, key, &Metadata::unsatisfiable()).expect_error(503, UNSATISFIED);
        replica
            .put(key, "1", &Metadata::unsatisfiable())
            .expect_error(503, UNSATISFIED);
        replica
            .get(key, &Metadata::unsatisfiable())
            .expect_error(503, UNSATISFIED);
        replica
            .delete(key, &Metadata::unsatisfiable())
            .expect_error(503, UNSATISFIED);
    }
}

#[test]
fn a_missing_value_is_reported_before_a_long_key() {
    let replica = Replica::start();
    put_without_value(&replica, &long_key(), &Metadata::none()).expect_error(400, NO_VALUE);
}

#[test]
fn a_long_key_is_reported_before_an_absent_one() {
    let replica = Replica::start();
    replica
        .get(&long_key(), &Metadata::none())
        .expect_error(400, LONG);
    replica
        .delete(&long_key(), &Metadata::none())
        .expect_error(400, LONG);
}

#[test]
fn a_refused_write_changes_nothing() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    // The digest's clock and watermarks change with time alone.
    let state = || {
        let [_, data @ ..] = replica.data_summary();
        let writes = replica.metrics().value("causet_writes_accepted_total");
        (data, writes.unwrap())
    };
    let before = state();
    replica
        .put("k", "2", &Metadata::unsatisfiable())
        .expect_status(503);
    replica
        .put("k", "2", &Metadata::raw("7"))
        .expect_status(400);
    put_without_value(&replica, "k", &metadata).expect_status(400);
    replica
        .delete("k", &Metadata::unsatisfiable())
        .expect_status(503);
    replica.delete("absent", &metadata).expect_status(404);
    assert_eq!(state(), before);
}

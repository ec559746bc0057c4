//! §2: errors by route, method and state, and which of several errors is answered.

use crate::support::requests::{delete, get};
use crate::support::{Metadata, Replica, Request, Response};

const NO_VALUE: &str = "PUT request does not specify a value";
const NO_OBJECT: &str = "Request body is not a JSON object";
const MALFORMED: &str = "causal-metadata is malformed";
const UNMET: &str = "Causal dependencies not satisfied; try again later";
const LONG: &str = "Key is too long";
const ABSENT: &str = "Key does not exist";

fn long_key() -> String {
    "k".repeat(51)
}

fn unsatisfiable() -> Metadata {
    Metadata::unsatisfiable()
}

fn put_without_value(replica: &Replica, key: &str, v: &Metadata) -> Response {
    let body = format!(r#"{{"causal-metadata":{}}}"#, v.text());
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
fn a_404_brings_metadata_that_covers_the_delete_it_reports() {
    let replica = Replica::start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    let deleted = replica
        .delete("k", &Metadata::none())
        .expect_status(200)
        .metadata();
    for request in [get("k", &Metadata::none()), delete("k", &Metadata::none())] {
        let answer = replica.request(&request).expect_error(404, ABSENT);
        assert!(answer.metadata().covers(&deleted), "{answer:?} {deleted:?}");
    }
}

#[test]
fn a_404_of_a_key_that_never_was_gives_the_metadata_back() {
    let replica = Replica::start();
    let v = replica
        .put("other", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let answer = replica.get("absent", &v).expect_error(404, ABSENT);
    assert!(
        answer.metadata().covers(&v) && v.covers(&answer.metadata()),
        "{answer:?} {v:?}"
    );
}

#[test]
fn paths_that_are_no_keys_have_no_route() {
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
fn other_methods_are_refused_with_those_allowed() {
    let replica = Replica::start();
    for method in ["POST", "PATCH", "OPTIONS", "BREW"] {
        let answer = replica.request(&Request::new(method, "/kvs/k").body(r#"{"value":1}"#));
        assert_methods(&answer.expect_status(405), &["DELETE", "GET", "PUT"]);
    }
    replica.get("k", &Metadata::none()).expect_status(404);
}

#[track_caller]
fn assert_methods(answer: &Response, allowed: &[&str]) {
    let header = answer.header("allow").expect("Allow");
    let methods: Vec<&str> = header.split(',').map(str::trim).collect();
    for method in allowed {
        assert!(methods.contains(method), "{method} is not in {header}");
    }
    assert!(!methods.contains(&"POST"), "{header}");
    assert!(answer.json()["error"].is_string(), "{answer:?}");
}

#[test]
fn the_other_routes_refuse_other_methods_too() {
    let replica = Replica::start();
    let view = replica.request(&Request::new("POST", "/view").body("{}"));
    assert_methods(&view.expect_status(405), &["DELETE", "GET", "PUT"]);
    for path in ["/health", "/ready", "/metrics"] {
        let answer = replica.request(&Request::new("PUT", path).body("{}"));
        assert_methods(&answer.expect_status(405), &["GET"]);
    }
}

#[test]
fn a_body_that_is_no_object_comes_before_everything_else() {
    let replica = Replica::start();
    let key = long_key();
    let ask = |method: &str| {
        let request = Request::new(method, &format!("/kvs/{key}"));
        replica.request(&request.header("Causal-Metadata", "7").body("[]"))
    };
    ask("PUT").expect_error(400, NO_VALUE);
    ask("GET").expect_error(400, NO_OBJECT);
    ask("DELETE").expect_error(400, NO_OBJECT);
}

#[test]
fn malformed_metadata_comes_before_a_missing_value_a_long_key_and_an_absent_one() {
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
fn unmet_dependencies_come_before_a_missing_value_a_long_key_and_an_absent_one() {
    let replica = Replica::start();
    for key in ["k", &long_key()] {
        put_without_value(&replica, key, &unsatisfiable()).expect_error(503, UNMET);
        replica
            .put(key, "1", &unsatisfiable())
            .expect_error(503, UNMET);
        replica.get(key, &unsatisfiable()).expect_error(503, UNMET);
        replica
            .delete(key, &unsatisfiable())
            .expect_error(503, UNMET);
    }
}

#[test]
fn a_missing_value_comes_before_a_long_key() {
    let replica = Replica::start();
    put_without_value(&replica, &long_key(), &Metadata::none()).expect_error(400, NO_VALUE);
}

#[test]
fn a_long_key_comes_before_an_absent_one() {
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
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let before = replica.data_summary();
    replica.put("k", "2", &unsatisfiable()).expect_status(503);
    replica
        .put("k", "2", &Metadata::raw("7"))
        .expect_status(400);
    put_without_value(&replica, "k", &v).expect_status(400);
    replica.delete("k", &unsatisfiable()).expect_status(503);
    replica.delete("absent", &v).expect_status(404);
    assert_eq!(replica.data_summary(), before);
}

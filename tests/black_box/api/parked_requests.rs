//! `Prefer: wait=SECONDS` parks a request: the replica holds it until its dependencies arrive
//! (contract §2).
//!
//! In most tests, a request depends on a write that does not exist yet. The test then makes that
//! write, which releases the request. `tests/simulation/waiting.rs` checks the length of each wait.

use std::time::Duration;

use super::setup::{ENDLESS_WAIT, UNCAPPED};
use crate::support::http::PAUSED;
use crate::support::requests::{delete, get, put};
use crate::support::waiting::{now, sleep};
use crate::support::{Cluster, Connection, Metadata, Replica, Request, Response, secured_mode};

const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

/// Sends a request with an endless wait, and returns the connection without reading from it.
fn park(replica: &Replica, request: Request) -> Connection {
    let mut connection = replica.connect();
    let request = request.header("Prefer", ENDLESS_WAIT);
    connection.send_request(&request).unwrap();
    connection
}

#[test]
fn a_parked_get_is_released_by_the_write_at_another_replica() {
    let cluster = Cluster::with_settings(2, &[UNCAPPED]);
    let metadata = cluster[0].create("k", "1");
    let later = metadata.with_future_write();
    let mut waiting = park(&cluster[1], get("k", &later));
    cluster[1].await_gauge("causet_parked_requests", 1);
    let seen = Metadata::with_timestamp(later.timestamp());
    cluster[0].put("k", "2", &seen).expect_status(200);
    let found = waiting.read_response().unwrap().expect_result(200, "found");
    assert_eq!(found.member("value").unwrap(), "2");
    cluster[1].await_gauge("causet_parked_requests", 0);
}

#[test]
fn parked_puts_and_deletes_are_released_too() {
    let cluster = Cluster::with_settings(2, &[UNCAPPED]);
    let metadata = cluster[0].create("k", "1");
    let later = metadata.with_future_write();
    let mut deleting = park(&cluster[1], delete("k", &later));
    let mut putting = park(&cluster[1], put("new", "3", &later));
    cluster[1].await_gauge("causet_parked_requests", 2);
    let seen = Metadata::with_timestamp(later.timestamp());
    cluster[0].put("k", "2", &seen).expect_status(200);
    let deleted = deleting
        .read_response()
        .unwrap()
        .expect_result(200, "deleted")
        .metadata();
    putting
        .read_response()
        .unwrap()
        .expect_result(201, "created");
    assert!(deleted.covers(&later), "{deleted:?}");
    cluster[0]
        .get_waiting("k", &deleted)
        .expect_error(404, "Key does not exist");
}

#[test]
fn a_parked_request_is_released_by_a_write_at_its_own_replica() {
    let replica = Replica::builder().settings(&[UNCAPPED]).start();
    let metadata = replica.create("k", "1");
    let later = metadata.with_future_write();
    let mut waiting = park(&replica, get("k", &later));
    replica.await_gauge("causet_parked_requests", 1);
    let seen = Metadata::with_timestamp(later.timestamp());
    replica.put("k", "2", &seen).expect_status(200);
    let found = waiting.read_response().unwrap().expect_result(200, "found");
    assert_eq!(found.member("value").unwrap(), "2");
}

#[test]
fn a_parked_put_without_a_value_does_not_block_other_requests() {
    let replica = Replica::builder().settings(&[UNCAPPED]).start();
    let metadata = replica.create("k", "1");
    let later = metadata.with_future_write();
    let body = format!(r#"{{"causal-metadata":{}}}"#, later.text());
    let request = Request::new("PUT", "/kvs/new").body(body);
    let mut waiting = park(&replica, request);
    replica.await_gauge("causet_parked_requests", 1);
    replica.get("k", &metadata).expect_status(200);
    let seen = Metadata::with_timestamp(later.timestamp());
    replica.put("k", "2", &seen).expect_status(200);
    let refused = waiting.read_response().unwrap();
    refused.expect_error(400, "PUT request does not specify a value");
}

/// Sends a request that must get 503 after at least `wait_ms`.
#[track_caller]
fn refused_after(replica: &Replica, request: &Request, wait_ms: u64) -> Response {
    let start = now();
    let response = replica.request(request).expect_error(503, UNSATISFIED);
    let took = start.elapsed();
    // The replica rounds its times to milliseconds.
    assert!(took >= Duration::from_millis(wait_ms - 2), "after {took:?}");
    response
}

#[test]
fn a_parked_request_gets_503_when_its_wait_expires() {
    let replica = Replica::start();
    let request = get("k", &Metadata::unsatisfiable()).header("Prefer", "wait=1");
    let response = refused_after(&replica, &request, 1_000);
    assert!(response.header("retry-after").is_some(), "{response:?}");
    assert!(response.json()["missing"].is_object(), "{response:?}");
}

#[test]
fn with_a_cap_of_zero_no_request_is_parked() {
    let replica = Replica::builder().settings(&[("wait-max-ms", "0")]).start();
    let response = replica.get_waiting("k", &Metadata::unsatisfiable());
    response.expect_error(503, UNSATISFIED);
    let parked = replica.metrics().value("causet_requests_parked_total");
    assert_eq!(parked, Some(0.0));
}

#[test]
fn a_setting_makes_waiting_the_default() {
    let replica = Replica::builder()
        .settings(&[("wait-default-ms", "300")])
        .start();
    refused_after(&replica, &get("k", &Metadata::unsatisfiable()), 300);
    let parked = replica.metrics().value("causet_requests_parked_total");
    assert_eq!(parked, Some(1.0));
}

#[test]
fn a_write_is_refused_if_the_replica_was_frozen_for_longer_than_the_client_waits() {
    secured_mode::without_client_tls();
    let replica = Replica::start();
    replica.freeze();
    let write = |key: &str, wait: &str| {
        let mut connection = replica.connect();
        let put = put(key, "1", &Metadata::none()).header("Prefer", wait);
        connection.send_request(&put).unwrap();
        connection
    };
    let [mut short, mut long] = [write("short", "wait=1"), write("long", "wait=15")];
    sleep(Duration::from_millis(1_800));
    replica.thaw();
    let refused = short.read_response().unwrap();
    refused.expect_error(503, PAUSED);
    long.read_response().unwrap().expect_status(201);
    replica.get("short", &Metadata::none()).expect_status(404);
}

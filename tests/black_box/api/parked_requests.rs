//! `Prefer: wait=SECONDS` parks a request: the replica holds it until its dependencies arrive
//! (contract §2).
//!
//! In each test, a request depends on a write that does not exist yet. The test then makes that
//! write, which releases the request.

use std::time::{Duration, Instant};

use crate::support::requests::{delete, get, put};
use crate::support::waiting::{now, sleep};
use crate::support::{Cluster, Connection, Metadata, Replica, Request, Response, secured_mode};

const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

/// Sends a request with this `Prefer` header, and returns the connection without reading from it.
fn park(replica: &Replica, request: Request, wait: &str) -> Connection {
    let mut connection = replica.connect();
    let request = request.header("Prefer", wait);
    connection.send_request(&request).unwrap();
    connection
}

#[test]
fn a_parked_get_is_released_by_the_write_at_another_replica() {
    let cluster = Cluster::start(2);
    let metadata = cluster[0].create("k", "1");
    let later = metadata.with_future_write();
    let mut waiting = park(&cluster[1], get("k", &later), "wait=20");
    cluster[1].await_gauge("causet_parked_requests", 1);
    let seen = Metadata::with_timestamp(later.timestamp());
    cluster[0].put("k", "2", &seen).expect_status(200);
    let found = waiting.read_response().unwrap().expect_result(200, "found");
    assert_eq!(found.member("value").unwrap(), "2");
    cluster[1].await_gauge("causet_parked_requests", 0);
}

#[test]
fn parked_puts_and_deletes_are_released_too() {
    let cluster = Cluster::start(2);
    let metadata = cluster[0].create("k", "1");
    let later = metadata.with_future_write();
    let mut deleting = park(&cluster[1], delete("k", &later), "wait=20");
    let mut putting = park(&cluster[1], put("new", "3", &later), "wait=20");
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
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let later = metadata.with_future_write();
    let mut waiting = park(&replica, get("k", &later), "wait=20");
    replica.await_gauge("causet_parked_requests", 1);
    let seen = Metadata::with_timestamp(later.timestamp());
    replica.put("k", "2", &seen).expect_status(200);
    let found = waiting.read_response().unwrap().expect_result(200, "found");
    assert_eq!(found.member("value").unwrap(), "2");
}

#[test]
fn a_parked_put_without_a_value_does_not_block_other_requests() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let later = metadata.with_future_write();
    let body = format!(r#"{{"causal-metadata":{}}}"#, later.text());
    let request = Request::new("PUT", "/kvs/new").body(body);
    let mut waiting = park(&replica, request, "wait=20");
    replica.await_gauge("causet_parked_requests", 1);
    replica.get("k", &metadata).expect_status(200);
    let seen = Metadata::with_timestamp(later.timestamp());
    replica.put("k", "2", &seen).expect_status(200);
    let refused = waiting.read_response().unwrap();
    refused.expect_error(400, "PUT request does not specify a value");
}

/// Asserts that `took` is at least `expected_ms`, allowing for rounding to milliseconds.
#[track_caller]
fn assert_waited(took: Duration, expected_ms: u64) {
    let rounding = Duration::from_millis(2);
    assert!(
        took + rounding >= Duration::from_millis(expected_ms),
        "after {took:?}"
    );
}

/// Sends a GET with an unsatisfiable dependency and these `Prefer` headers. Returns the response
/// and the time that it took.
fn timed_get(replica: &Replica, prefer: &[&str]) -> (Response, Duration) {
    let start: Instant = now();
    let add = |request: Request, value: &&str| request.header("Prefer", value);
    let request = prefer
        .iter()
        .fold(get("k", &Metadata::unsatisfiable()), add);
    let response = replica.request(&request);
    (response, start.elapsed())
}

#[test]
fn a_parked_request_gets_503_when_its_wait_expires() {
    let replica = Replica::start();
    let (response, took) = timed_get(&replica, &["wait=1"]);
    let response = response.expect_error(503, UNSATISFIED);
    assert!(response.header("retry-after").is_some(), "{response:?}");
    assert!(response.json()["missing"].is_object(), "{response:?}");
    assert_waited(took, 1_000);
}

#[test]
fn the_wait_is_found_among_other_preferences() {
    let replica = Replica::start();
    let spellings: &[&[&str]] = &[
        &["respond-async, wait=1"],
        &["wait=1, handling=lenient"],
        &["respond-async", "wait=1"],
        &["Wait=1"],
        &["wait = 1"],
    ];
    for prefer in spellings {
        let (response, took) = timed_get(&replica, prefer);
        response.expect_error(503, UNSATISFIED);
        assert_waited(took, 1_000);
    }
}

#[test]
fn the_server_caps_the_wait() {
    let replica = Replica::builder()
        .settings(&[("wait-max-ms", "700")])
        .start();
    let (response, took) = timed_get(&replica, &["wait=25"]);
    response.expect_error(503, UNSATISFIED);
    assert_waited(took, 700);
    assert!(took < Duration::from_secs(20), "after {took:?}");
}

#[test]
fn the_default_cap_is_twenty_seconds() {
    let replica = Replica::start();
    let (response, took) = timed_get(&replica, &["wait=3600"]);
    response.expect_error(503, UNSATISFIED);
    assert_waited(took, 20_000);
}

#[test]
fn a_malformed_preference_is_ignored() {
    let replica = Replica::start();
    for prefer in [
        "wait",
        "wait=",
        "wait=soon",
        "wait=-5",
        "wait=20s",
        "waiting=20",
        "wait:20",
        "",
        ",;=",
    ] {
        let (response, took) = timed_get(&replica, &[prefer]);
        response.expect_error(503, UNSATISFIED);
        assert!(took < Duration::from_secs(15), "{prefer}: after {took:?}");
    }
}

#[test]
fn without_a_preference_the_refusal_is_immediate() {
    let replica = Replica::start();
    // Any wait would add up over 100 requests.
    let start = now();
    for _ in 0..100 {
        replica
            .get("k", &Metadata::unsatisfiable())
            .expect_error(503, UNSATISFIED);
    }
    assert!(start.elapsed() < Duration::from_secs(15));
}

#[test]
fn a_setting_makes_waiting_the_default() {
    let replica = Replica::builder()
        .settings(&[("wait-default-ms", "1000")])
        .start();
    let (response, took) = timed_get(&replica, &[]);
    response.expect_error(503, UNSATISFIED);
    assert_waited(took, 1_000);
}

#[test]
fn satisfied_requests_do_not_wait() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let start = now();
    let found = replica.request(&get("k", &metadata).header("Prefer", "wait=20"));
    found.expect_result(200, "found");
    assert!(start.elapsed() < Duration::from_secs(15));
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
    refused.expect_error(503, "Replica was paused; try again later");
    long.read_response().unwrap().expect_status(201);
    replica.get("short", &Metadata::none()).expect_status(404);
}

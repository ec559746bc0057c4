//! §2: `Prefer: wait=SECONDS` parks a request until its dependencies are there.
//!
//! A dependency that will be met is a later write of a replica, which the test makes when it likes.

use std::time::{Duration, Instant};

use crate::support::requests::{delete, get, put};
use crate::support::waiting::now;
use crate::support::{Cluster, Metadata, Replica, Request, Response, always};

const UNMET: &str = "Causal dependencies not satisfied; try again later";

fn unsatisfiable() -> Metadata {
    Metadata::unsatisfiable()
}

/// Asks in the background; the connection is read with [`Connection::answer`](crate::support::Connection::answer).
fn parked(replica: &Replica, request: Request, wait: &str) -> crate::support::Connection {
    let mut connection = replica.connect();
    let request = request.header("Prefer", wait);
    connection.send(&request.bytes()).unwrap();
    connection
}

#[test]
fn a_parked_get_is_released_by_the_write_at_another_replica() {
    let cluster = Cluster::start(2);
    let v = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let later = v.with_future_write();
    let mut waiting = parked(&cluster[1], get("k", &later), "wait=20");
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
    let v = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let later = v.with_future_write();
    let mut deleting = parked(&cluster[1], delete("k", &later), "wait=20");
    let mut putting = parked(&cluster[1], put("new", "3", &later), "wait=20");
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
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let later = v.with_future_write();
    let mut waiting = parked(&replica, get("k", &later), "wait=20");
    replica.await_gauge("causet_parked_requests", 1);
    let seen = Metadata::with_timestamp(later.timestamp());
    replica.put("k", "2", &seen).expect_status(200);
    let found = waiting.read_response().unwrap().expect_result(200, "found");
    assert_eq!(found.member("value").unwrap(), "2");
}

#[test]
fn a_request_that_waits_and_has_no_value_holds_nobody_up() {
    let replica = Replica::start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let later = v.with_future_write();
    let body = format!(r#"{{"causal-metadata":{}}}"#, later.text());
    let request = Request::new("PUT", "/kvs/new").body(body);
    let mut waiting = parked(&replica, request, "wait=20");
    replica.await_gauge("causet_parked_requests", 1);
    replica.get("k", &v).expect_status(200);
    let seen = Metadata::with_timestamp(later.timestamp());
    replica.put("k", "2", &seen).expect_status(200);
    let refused = waiting.read_response().unwrap();
    refused.expect_error(400, "PUT request does not specify a value");
}

/// The wait was that long, but for what rounding to whole milliseconds takes off.
#[track_caller]
fn assert_waited(took: Duration, wanted_ms: u64) {
    let rounding = Duration::from_millis(2);
    assert!(
        took + rounding >= Duration::from_millis(wanted_ms),
        "after {took:?}"
    );
}

/// An answer and how long it took.
fn timed(replica: &Replica, prefer: &[&str]) -> (Response, Duration) {
    let start: Instant = now();
    let add = |request: Request, value: &&str| request.header("Prefer", value);
    let request = prefer.iter().fold(get("k", &unsatisfiable()), add);
    let answer = replica.request(&request);
    (answer, start.elapsed())
}

#[test]
fn a_parked_request_ends_with_503_when_its_time_is_over() {
    let replica = Replica::start();
    let (answer, took) = timed(&replica, &["wait=1"]);
    let answer = answer.expect_error(503, UNMET);
    assert!(answer.header("retry-after").is_some(), "{answer:?}");
    assert!(answer.json()["missing"].is_object(), "{answer:?}");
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
        let (answer, took) = timed(&replica, prefer);
        answer.expect_error(503, UNMET);
        assert_waited(took, 1_000);
    }
}

#[test]
fn the_server_caps_the_wait() {
    let replica = Replica::builder()
        .settings(&[("wait-max-ms", "700")])
        .start();
    let (answer, took) = timed(&replica, &["wait=25"]);
    answer.expect_error(503, UNMET);
    assert_waited(took, 700);
    assert!(took < Duration::from_secs(20), "after {took:?}");
}

#[test]
fn the_default_cap_is_twenty_seconds() {
    let replica = Replica::start();
    let (answer, took) = timed(&replica, &["wait=3600"]);
    answer.expect_error(503, UNMET);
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
        let (answer, took) = timed(&replica, &[prefer]);
        answer.expect_error(503, UNMET);
        assert!(took < Duration::from_secs(15), "{prefer}: after {took:?}");
    }
}

#[test]
fn without_a_preference_the_answer_is_immediate() {
    let replica = Replica::start();
    // Many in a row: any wait at all would add up.
    let start = now();
    for _ in 0..100 {
        replica.get("k", &unsatisfiable()).expect_error(503, UNMET);
    }
    assert!(start.elapsed() < Duration::from_secs(15));
}

#[test]
fn a_setting_makes_waiting_the_default() {
    let replica = Replica::builder()
        .settings(&[("wait-default-ms", "1000")])
        .start();
    let (answer, took) = timed(&replica, &[]);
    answer.expect_error(503, UNMET);
    assert_waited(took, 1_000);
}

#[test]
fn satisfied_requests_do_not_wait() {
    let replica = Replica::start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let start = now();
    let found = replica.request(&get("k", &v).header("Prefer", "wait=20"));
    found.expect_result(200, "found");
    assert!(start.elapsed() < Duration::from_secs(15));
}

#[test]
fn a_write_that_has_lain_in_a_frozen_replica_for_longer_than_its_client_waits_is_not_done() {
    let replica = Replica::start();
    replica.freeze();
    let frozen = now();
    let write = |key: &str, wait: &str| {
        let mut connection = replica.connect();
        let put = put(key, "1", &Metadata::none()).header("Prefer", wait);
        connection.send(&put.bytes()).unwrap();
        connection
    };
    let [mut short, mut long] = [write("short", "wait=1"), write("long", "wait=15")];
    always(frozen, Duration::from_millis(1_800), || ());
    replica.thaw();
    let refused = short.read_response().unwrap();
    refused.expect_error(503, "Replica was paused; try again later");
    long.read_response().unwrap().expect_status(201);
    replica.get("short", &Metadata::none()).expect_status(404);
}

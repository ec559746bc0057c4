//! §3 and §5: a replica that is asked to stop says goodbye.

use std::time::Duration;

use crate::support::requests::{get, put};
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, eventually};

/// A stop takes less than this: the outboxes have a second at most.
const STOPPED: Duration = Duration::from_secs(2);

/// Sooner than any silence could be noticed: probes and the suspicion after them take longer.
const AT_ONCE: Duration = Duration::from_secs(1);

#[test]
fn a_stopped_replica_exits_with_0_and_is_gone_from_the_views_at_once() {
    let mut cluster = Cluster::start(3);
    cluster[2].terminate();
    let status = cluster[2].await_exit(STOPPED);
    assert_eq!(status.code(), Some(0), "{status}");
    cluster.await_views(AT_ONCE, &[0, 1], &[0, 1]);
}

#[test]
fn a_stopped_replica_that_is_alone_exits_with_0() {
    let mut replica = Replica::start();
    replica.put("k", "1", &Metadata::none()).expect_status(201);
    replica.terminate();
    assert_eq!(replica.await_exit(STOPPED).code(), Some(0));
}

#[test]
fn the_last_writes_before_a_stop_reach_the_others() {
    let mut cluster = Cluster::start(2);
    let mut v = Metadata::none();
    for i in 0..100 {
        v = cluster[1]
            .put(&format!("k{i}"), "1", &v)
            .expect_status(201)
            .metadata();
    }
    cluster[1].terminate();
    assert_eq!(cluster[1].await_exit(STOPPED).code(), Some(0));
    cluster[0]
        .get_waiting("k99", &v)
        .expect_result(200, "found");
}

#[test]
fn a_parked_request_is_answered_before_the_stop() {
    let mut replica = Replica::start();
    let unmet = Metadata::unsatisfiable();
    let mut parked = replica.connect();
    parked
        .send(&get("k", &unmet).header("Prefer", "wait=20").bytes())
        .unwrap();
    replica.await_gauge("causet_parked_requests", 1);
    replica.terminate();
    let answer = parked.read_response().unwrap();
    answer.expect_error(503, "Replica is shutting down");
    assert_eq!(replica.await_exit(STOPPED).code(), Some(0));
}

#[test]
fn a_stopping_replica_is_not_ready_and_takes_no_more_requests() {
    let patient = [("link-break-ms", "20000"), ("flush-ms", "5000")];
    let mut cluster = Cluster::with_settings(2, &patient);
    // The write cannot be handed over, so the stop takes its time and can be watched.
    cluster[0].freeze();
    cluster[1]
        .put("k", "1", &Metadata::none())
        .expect_status(201);
    cluster[1].terminate();
    let is_ready = Request::new("GET", "/ready");
    eventually(TIMEOUT, "it is not ready", || {
        let answer = cluster[1]
            .try_request(&is_ready)
            .map_err(|e| e.to_string())?;
        answer
            .check_status(503)
            .map_err(|other| format!("{other:?}"))
    });
    for request in [
        put("k", "2", &Metadata::none()),
        get("k", &Metadata::none()),
    ] {
        let answer = cluster[1].request(&request);
        answer.expect_error(503, "Replica is shutting down");
    }
    cluster[0].thaw();
    assert_eq!(cluster[1].await_exit(TIMEOUT).code(), Some(0));
}

#[test]
fn an_open_idle_connection_does_not_hold_up_a_stop() {
    let mut replica = Replica::start();
    let mut idle = replica.connect();
    idle.request(&Request::new("GET", "/view"))
        .unwrap()
        .expect_status(200);
    let mut half = replica.connect();
    half.send(b"GET /kvs/k HTTP/1.1\r\n").unwrap();
    replica.terminate();
    assert_eq!(replica.await_exit(STOPPED).code(), Some(0));
}

#[test]
fn a_stopped_replica_comes_back_when_it_is_started_again() {
    let mut cluster = Cluster::start(2);
    cluster[1].terminate();
    cluster[1].await_exit(STOPPED);
    let v = cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    cluster[1].restart();
    cluster.await_ready();
    cluster[1].get("k", &v).expect_result(200, "found");
}

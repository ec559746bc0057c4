//! Graceful shutdown on SIGTERM (contract §3 and §5).

use crate::support::requests::{get, put};
use crate::support::timeouts::NEVER_MS;
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, eventually};

#[test]
fn a_stopped_replica_exits_with_0_and_is_gone_from_the_views_at_once() {
    // Failure detection never ends, so the replica must announce its departure.
    let mut cluster = Cluster::with_settings(3, &[("suspicion-ms", NEVER_MS)]);
    cluster[2].stop();
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
}

#[test]
fn a_stopped_replica_that_is_alone_exits_with_0() {
    let mut replica = Replica::start();
    replica.create("k", "1");
    replica.stop();
}

#[test]
fn the_last_writes_before_a_stop_reach_the_others() {
    let mut cluster = Cluster::start(2);
    let mut metadata = Metadata::none();
    for i in 0..100 {
        metadata = cluster[1]
            .put(&format!("k{i}"), "1", &metadata)
            .expect_status(201)
            .metadata();
    }
    cluster[1].stop();
    cluster[0]
        .get_waiting("k99", &metadata)
        .expect_result(200, "found");
}

#[test]
fn a_parked_request_is_answered_before_the_stop() {
    let mut replica = Replica::start();
    let unsatisfied = Metadata::unsatisfiable();
    let mut parked = replica.connect();
    parked
        .send_request(&get("k", &unsatisfied).header("Prefer", "wait=20"))
        .unwrap();
    replica.await_gauge("causet_parked_requests", 1);
    replica.terminate();
    let response = parked.read_response().unwrap();
    response.expect_error(503, "Replica is shutting down");
    assert_eq!(replica.await_exit(TIMEOUT).code(), Some(0));
}

#[test]
fn a_stopping_replica_is_not_ready_and_refuses_requests() {
    let mut cluster = Cluster::with_settings(2, &[("flush-ms", NEVER_MS)]);
    // The write cannot reach the frozen peer, so the stop lasts long enough to observe.
    cluster[0].freeze();
    cluster[1].create("k", "1");
    cluster[1].terminate();
    let is_ready = Request::new("GET", "/ready");
    eventually(TIMEOUT, "the replica is not ready", || {
        let response = cluster[1]
            .try_request(&is_ready)
            .map_err(|e| e.to_string())?;
        response
            .check_status(503)
            .map_err(|other| format!("{other:?}"))
    });
    for request in [
        put("k", "2", &Metadata::none()),
        get("k", &Metadata::none()),
    ] {
        let response = cluster[1].request(&request);
        response.expect_error(503, "Replica is shutting down");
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
    replica.stop();
}

#[test]
fn a_stopped_replica_comes_back_when_it_is_started_again() {
    let mut cluster = Cluster::start(2);
    cluster[1].stop();
    let metadata = cluster[0].create("k", "1");
    cluster[1].rejoin();
    cluster.await_ready();
    cluster[1].get("k", &metadata).expect_result(200, "found");
}

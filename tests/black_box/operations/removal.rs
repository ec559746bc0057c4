//! A running replica that is deleted from the view stays out until it is added again or restarts
//! (contract §3).

use std::time::Duration;

use crate::support::waiting::now;
use crate::support::{Cluster, Metadata, Replica, Request, TIMEOUT, always, eventually, until};

const REMOVED: &str = "Replica was removed from the view";

/// Long enough for six heartbeats, each of which could bring the replica back.
const SEVERAL_HEARTBEATS: Duration = Duration::from_millis(1_500);

/// Starts three replicas, and asks the first replica to remove the third from the view.
fn with_last_replica_removed() -> Cluster {
    let cluster = Cluster::start(3);
    let name = cluster[2].name();
    cluster[0]
        .change_view("DELETE", &name)
        .expect_result(200, "deleted");
    assert_eq!(cluster[0].view(), cluster.names_of(&[0, 1]));
    cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    await_removed(&cluster[2]);
    cluster
}

/// Waits until the replica refuses clients because it was removed from the view.
#[track_caller]
pub(crate) fn await_removed(replica: &Replica) {
    eventually(TIMEOUT, "the replica learns of its removal", || {
        let response = replica.get("k", &Metadata::none()).check_status(503)?;
        let is_removed = response.json()["error"] == REMOVED;
        is_removed.ok_or(response)
    });
}

/// Asserts that the last of three replicas stays removed.
#[track_caller]
fn assert_stays_out(cluster: &Cluster) {
    let others = cluster.names_of(&[0, 1]);
    always(now(), SEVERAL_HEARTBEATS, || {
        assert_eq!(cluster[0].view(), others);
        assert_eq!(cluster[1].view(), others);
        cluster[2]
            .get("k", &Metadata::none())
            .expect_error(503, REMOVED);
    });
}

#[test]
fn a_delete_spreads_to_all_views_and_the_removed_replica_refuses_clients() {
    let cluster = with_last_replica_removed();
    let removed = &cluster[2];
    removed
        .put("k", "1", &Metadata::none())
        .expect_error(503, REMOVED);
    removed
        .get("k", &Metadata::none())
        .expect_error(503, REMOVED);
    removed
        .delete("k", &Metadata::none())
        .expect_error(503, REMOVED);
    removed.fetch("/ready").expect_status(503);
    removed.fetch("/health").expect_status(200);
    assert!(!removed.view().contains(&removed.name()));
    cluster[1]
        .put("k", "1", &Metadata::none())
        .expect_result(201, "created");
}

#[test]
fn a_removed_replica_that_keeps_running_stays_out() {
    let cluster = with_last_replica_removed();
    assert_stays_out(&cluster);
}

#[test]
fn a_removed_replica_comes_back_when_it_is_added() {
    let cluster = with_last_replica_removed();
    let metadata = cluster[0].create("meanwhile", "1");
    let name = cluster[2].name();
    cluster[1]
        .change_view("PUT", &name)
        .expect_result(201, "added");
    cluster.await_ready();
    eventually(TIMEOUT, "the replica catches up", || {
        cluster[2].get("meanwhile", &metadata).check_status(200)
    });
    let metadata = cluster[2]
        .put("back", "1", &metadata)
        .expect_result(201, "created")
        .metadata();
    cluster[0]
        .get_waiting("back", &metadata)
        .expect_result(200, "found");
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn a_removed_replica_comes_back_when_it_restarts() {
    let mut cluster = with_last_replica_removed();
    let metadata = cluster[0].create("meanwhile", "1");
    cluster[2].kill();
    cluster[2].rejoin();
    cluster.await_ready();
    cluster[2]
        .get_waiting("meanwhile", &metadata)
        .expect_result(200, "found");
}

#[test]
fn a_replica_can_be_removed_and_added_repeatedly() {
    let cluster = Cluster::start(2);
    let name = cluster[1].name();
    for _ in 0..3 {
        cluster[0]
            .change_view("DELETE", &name)
            .expect_result(200, "deleted");
        cluster[0]
            .change_view("DELETE", &name)
            .expect_error(404, "View has no such replica");
        await_removed(&cluster[1]);
        cluster[0]
            .change_view("PUT", &name)
            .expect_result(201, "added");
        cluster[0]
            .change_view("PUT", &name)
            .expect_result(200, "already present");
        cluster.await_ready();
    }
}

#[test]
fn a_replica_can_be_asked_to_remove_itself() {
    let cluster = Cluster::start(2);
    let name = cluster[1].name();
    cluster[1]
        .change_view("DELETE", &name)
        .expect_result(200, "deleted");
    await_removed(&cluster[1]);
    cluster.await_views(TIMEOUT, &[0], &[0]);
}

#[test]
fn writes_accepted_before_the_removal_are_not_lost() {
    let cluster = Cluster::start(3);
    let metadata = cluster[2].create("before", "1");
    cluster[0]
        .get_waiting("before", &metadata)
        .expect_status(200);
    let name = cluster[2].name();
    cluster[0]
        .change_view("DELETE", &name)
        .expect_result(200, "deleted");
    cluster[0]
        .get("before", &metadata)
        .expect_result(200, "found");
    cluster[1]
        .get_waiting("before", &metadata)
        .expect_result(200, "found");
}

#[test]
fn a_parked_request_of_a_removed_replica_is_answered() {
    let cluster = Cluster::start(2);
    let body = format!(
        r#"{{"causal-metadata":{}}}"#,
        Metadata::unsatisfiable().text()
    );
    let request = Request::new("GET", "/kvs/k")
        .header("Prefer", "wait=20")
        .body(body);
    let mut parked = cluster[1].connect();
    parked.send_request(&request).unwrap();
    cluster[1].await_gauge("causet_parked_requests", 1);
    let name = cluster[1].name();
    cluster[0]
        .change_view("DELETE", &name)
        .expect_result(200, "deleted");
    parked.read_response().unwrap().expect_error(503, REMOVED);
    until(TIMEOUT, "the replica learns of its removal", || {
        cluster[1].fetch("/ready").status == 503
    });
}

#[test]
fn a_removal_survives_a_rolling_restart_of_the_other_replicas() {
    let mut cluster = with_last_replica_removed();
    for restarted in [0, 1] {
        cluster[restarted].kill();
        cluster[restarted].rejoin();
        cluster[restarted].await_ready();
        cluster.await_views(TIMEOUT, &[0, 1], &[0, 1]);
    }
    assert_stays_out(&cluster);
}

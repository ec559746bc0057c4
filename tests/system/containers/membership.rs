//! A replica leaves on purpose: by `docker stop`, or by `DELETE /view` (contract §2 and §3).

use std::time::Duration;

use serde_json::json;

use super::cluster::{A, B, C, ContainerCluster, START_BOUND};
use super::docker;
use crate::support::Metadata;
use crate::support::waiting::{now, sleep};

/// The time limit for a stopped replica to leave the views. The contract says "at once". The
/// replica announces its departure before it exits, so the limit allows only for one message and
/// the test's polling. Failure detection alone would miss the limit: it takes at least the
/// suspicion time of 1 s.
const DEPARTURE_BOUND: Duration = Duration::from_secs(1);

#[test]
fn a_stopped_replica_replicates_its_writes_and_leaves_the_views_at_once() {
    let Some(cluster) = ContainerCluster::start("stop") else {
        return;
    };
    let mut metadata = Metadata::none();
    for number in 0..20 {
        let key = format!("key-{number}");
        metadata = cluster.put(A, &key, "kept", &metadata).metadata();
    }
    let stopping = now();
    docker::run(&["stop", &cluster.container(A)]);
    let stopped = now();
    docker::check(&cluster.container(A), "{{.State.ExitCode}}", "0").unwrap();

    let left = cluster.await_views(&[B, C], stopped, DEPARTURE_BOUND);
    let took = stopped - stopping;
    println!("docker stop took {took:?}; the replica left the views {left:?} later");
    for replica in [B, C] {
        cluster.get(replica, "key-19", &metadata).expect_status(200);
    }

    cluster.restart(A);
    let restarted = now();
    cluster.await_full_views(restarted, START_BOUND);
    cluster.await_value(A, ("key-0", "kept"), &metadata, (restarted, START_BOUND));
}

#[test]
fn a_running_replica_that_is_deleted_from_the_view_stays_out_until_it_is_added_again() {
    let Some(cluster) = ContainerCluster::start("delete-put") else {
        return;
    };
    let deleted = cluster.change_view(A, "DELETE", C).expect_status(200);
    assert_eq!(deleted.json(), json!({ "result": "deleted" }));
    cluster.await_views(&[A, B], now(), START_BOUND);
    cluster.within(now(), START_BOUND, || {
        let response = cluster.get(C, "x", &Metadata::none());
        let is_removed = response.status == 503
            && response.json()["error"] == "Replica was removed from the view";
        let error = || format!("the removed replica returns {response:?}");
        is_removed.then_some(()).ok_or_else(error)
    });
    let missed = cluster.put(B, "x", "missed", &Metadata::none()).metadata();
    let again = cluster.change_view(B, "DELETE", C);
    again.expect_error(404, "View has no such replica");

    // If heartbeats could bring the replica back, four of them would be enough.
    sleep(Duration::from_secs(1));
    for replica in [A, B] {
        cluster.check_view(replica, &[A, B]).unwrap();
    }

    let added = cluster.change_view(B, "PUT", C).expect_status(201);
    assert_eq!(added.json(), json!({ "result": "added" }));
    let start = now();
    cluster.await_full_views(start, START_BOUND);
    cluster.await_value(C, ("x", "missed"), &missed, (start, START_BOUND));
    let again = cluster.change_view(A, "PUT", C).expect_status(200);
    assert_eq!(again.json(), json!({ "result": "already present" }));
}

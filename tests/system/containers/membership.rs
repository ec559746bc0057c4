//! A replica leaves on purpose: by `docker stop`, or by `DELETE /view` (contract §2 and §3).

use std::time::Duration;

use serde_json::json;

use super::cluster::{A, B, C, ContainerCluster, await_check};
use super::docker;
use crate::support::Metadata;
use crate::support::timeouts::NEVER_MS;
use crate::support::waiting::sleep;

/// With this variable, only its goodbye can take a replica out of the views during a test.
const ENDLESS_SUSPICION: (&str, &str) = ("CAUSET_SUSPICION_MS", NEVER_MS);

#[test]
fn a_stopped_replica_replicates_its_writes_and_leaves_the_views_at_once() {
    let Some(cluster) = ContainerCluster::start_with(3, &[ENDLESS_SUSPICION], "stop") else {
        return;
    };
    let mut metadata = Metadata::none();
    for number in 0..20 {
        let key = format!("key-{number}");
        metadata = cluster.put(A, &key, "kept", &metadata).metadata();
    }
    docker::run(&["stop", &cluster.container(A)]);
    docker::check(&cluster.container(A), "{{.State.ExitCode}}", "0").unwrap();

    cluster.await_views(&[B, C]);
    for replica in [B, C] {
        cluster.get(replica, "key-19", &metadata).expect_status(200);
    }

    cluster.restart(A);
    cluster.await_full_views();
    cluster.await_value(A, "key-0", "kept", &metadata);
}

#[test]
fn a_running_replica_that_is_deleted_from_the_view_stays_out_until_it_is_added_again() {
    let Some(cluster) = ContainerCluster::start("delete-put") else {
        return;
    };
    let deleted = cluster.change_view(A, "DELETE", C).expect_status(200);
    assert_eq!(deleted.json(), json!({ "result": "deleted" }));
    cluster.await_views(&[A, B]);
    await_check("the replica knows of its removal", || {
        let response = cluster.get(C, "x", &Metadata::none());
        let is_removed = response.status == 503
            && response.json()["error"] == "Replica was removed from the view";
        let error = || format!("the removed replica returns {response:?}");
        is_removed.ok_or_else(error)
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
    cluster.await_full_views();
    cluster.await_value(C, "x", "missed", &missed);
    let again = cluster.change_view(A, "PUT", C).expect_status(200);
    assert_eq!(again.json(), json!({ "result": "already present" }));
}

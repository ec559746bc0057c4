//! The time bounds of contract §3 at default settings. Partitions have their own module.

use std::time::Duration;

use crate::support::waiting::now;
use crate::support::{
    Cluster, Metadata, Replica, Request, TIMEOUT, always, eventually, requests, until,
};

/// The time limit for an unreachable replica to leave all views.
const DETECTION_BOUND: Duration = Duration::from_secs(5);
/// The time limit for a replica to appear in all views and to catch up after it starts.
const START_BOUND: Duration = Duration::from_secs(3);
/// The time limit for a replica to converge once it is reachable again.
const CONVERGENCE_BOUND: Duration = Duration::from_secs(5);
/// Settings for one heartbeat every 2 s. They expose a replica that delays its writes until the
/// next heartbeat: the median delay would be one second.
const RARE_HEARTBEATS: [(&str, &str); 2] = [("heartbeat-ms", "2000"), ("link-break-ms", "6000")];
const PUSH_BOUND: Duration = Duration::from_millis(500);

#[test]
fn all_views_are_full_within_three_seconds_of_the_last_start() {
    let builders = (0..3).map(|_| Replica::builder()).collect();
    let cluster = Cluster::spawn(builders);
    // The bound includes the time that the replicas need to start listening.
    let started = now();
    let all = cluster.names();
    eventually(START_BOUND, "all views are full", || {
        let get = Request::new("GET", "/view");
        let view = |replica: &Replica| {
            replica
                .try_request(&get)
                .ok()
                .map(|response| response.json())
        };
        let full = serde_json::json!({"view": all});
        let views: Vec<_> = cluster.iter().map(view).collect();
        if views.iter().all(|view| *view == Some(full.clone())) {
            Ok(())
        } else {
            Err(views)
        }
    });
    // A view is full before the first contact with the peers, so the links must be checked too.
    cluster.await_links(START_BOUND.saturating_sub(started.elapsed()));
}

#[test]
fn full_views_stay_full() {
    let cluster = Cluster::start(3);
    let all = cluster.names();
    always(now(), DETECTION_BOUND, || {
        for replica in cluster.iter() {
            assert_eq!(replica.view(), all);
        }
    });
}

#[test]
fn a_killed_replica_is_gone_from_all_views_within_five_seconds() {
    let mut cluster = Cluster::start(3);
    cluster[2].kill();
    cluster.await_views(DETECTION_BOUND, &[0, 1], &[0, 1]);
}

#[test]
fn a_frozen_replica_is_gone_from_all_views_within_five_seconds_and_comes_back() {
    let cluster = Cluster::start(3);
    cluster[2].freeze();
    cluster.await_views(DETECTION_BOUND, &[0, 1], &[0, 1]);
    let metadata = cluster[0].create("k", "1");
    cluster[2].thaw();
    cluster.await_views(DETECTION_BOUND, &[0, 1, 2], &[0, 1, 2]);
    eventually(CONVERGENCE_BOUND, "the replica catches up", || {
        cluster[2].get("k", &metadata).check_status(200)
    });
}

#[test]
fn a_restarted_replica_is_in_all_views_and_caught_up_within_three_seconds() {
    let mut cluster = Cluster::start(3);
    cluster[0].create("k", "1");
    cluster[2].kill();
    cluster.await_views(DETECTION_BOUND, &[0, 1], &[0, 1]);
    let metadata = cluster[0]
        .put("k", "2", &Metadata::none())
        .expect_status(200)
        .metadata();
    cluster[2].restart();
    let restarted = now();
    let get = requests::get("k", &metadata);
    eventually(START_BOUND, "the replica catches up", || {
        let response = cluster[2].try_request(&get).map_err(|e| e.to_string())?;
        response
            .check_status(200)
            .map_err(|other| format!("{other:?}"))
    });
    let remaining = START_BOUND.saturating_sub(restarted.elapsed());
    cluster.await_views(remaining, &[0, 1, 2], &[0, 1, 2]);
}

#[test]
fn a_replica_restarted_before_its_failure_is_detected_catches_up_within_three_seconds() {
    let mut cluster = Cluster::start(2);
    let metadata = cluster[1].create("k", "1");
    cluster[0].get_waiting("k", &metadata).expect_status(200);
    for round in 0..3 {
        cluster[1].kill();
        cluster[1].restart();
        let get = requests::get("k", &metadata);
        eventually(START_BOUND, "the replica catches up", || {
            let response = cluster[1].try_request(&get).map_err(|e| e.to_string())?;
            response
                .check_status(200)
                .map_err(|other| format!("round {round}: {other:?}"))
        });
        cluster.await_views(START_BOUND, &[0, 1], &[0, 1]);
    }
}

#[test]
fn a_write_reaches_the_others_at_once_and_not_on_a_timer() {
    let cluster = Cluster::with_settings(2, &RARE_HEARTBEATS);
    let mut metadata = Metadata::none();
    let mut delays: Vec<Duration> = (0..11)
        .map(|round| {
            metadata = cluster[0]
                .put("k", &round.to_string(), &metadata)
                .metadata();
            let written = now();
            until(TIMEOUT, "the write arrives", || {
                cluster[1].get("k", &metadata).status == 200
            });
            written.elapsed()
        })
        .collect();
    delays.sort_unstable();
    assert!(delays[5] < PUSH_BOUND, "{delays:?}");
}

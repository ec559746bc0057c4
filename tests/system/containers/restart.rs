//! Starts, crashes and restarts, by `docker start` and `docker kill` (contract §3).

use super::cluster::{A, B, C, ContainerCluster};
use crate::support::{Metadata, timeouts};

#[test]
fn views_follow_a_start_a_kill_and_a_restart() {
    timeouts::detect_silence();
    let Some(cluster) = ContainerCluster::start("kill") else {
        return;
    };
    for (victim, others) in [(C, [A, B]), (A, [B, C])] {
        cluster.kill(victim);
        cluster.await_views(&others);
        let key = format!("missed-by-{victim}");
        let missed = cluster.put(B, &key, "written meanwhile", &Metadata::none());

        cluster.restart(victim);
        cluster.await_full_views();
        cluster.await_value(victim, &key, "written meanwhile", &missed.metadata());
    }
    cluster.await_convergence();
}

#[test]
fn a_killed_replica_gets_its_own_writes_and_the_later_ones_after_a_restart() {
    timeouts::detect_silence();
    let Some(cluster) = ContainerCluster::start("kill-sequence") else {
        return;
    };
    let first = cluster.put(C, "first", "one", &Metadata::none());
    let first = first.expect_status(201).metadata();
    cluster.await_value(A, "first", "one", &first);

    cluster.kill(C);
    let second = cluster.put(A, "second", "two", &first);
    let second = second.expect_status(201).metadata();
    cluster.await_views(&[A, B]);
    cluster.restart(C);
    cluster.await_full_views();
    cluster.await_value(C, "second", "two", &second);
    let read = cluster.get(C, "first", &second).expect_status(200);
    assert_eq!(read.json()["value"], "one");
}

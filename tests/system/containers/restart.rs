//! Starts, crashes and restarts, by `docker start` and `docker kill` (contract §3).

use std::time::Duration;

use super::cluster::{A, B, C, ContainerCluster, PARTITION_BOUND, START_BOUND};
use crate::support::Metadata;
use crate::support::waiting::{now, sleep};

const FIVE_SECONDS: Duration = Duration::from_secs(5);

#[test]
fn views_follow_a_start_a_kill_and_a_restart_within_the_bounds() {
    let Some(cluster) = ContainerCluster::spawn(3, None, "kill") else {
        return;
    };
    let full = cluster.await_full_views(cluster.started, START_BOUND);
    println!("start: full views after {full:?}");

    for victim in [C, A] {
        let others: Vec<usize> = [A, B, C]
            .into_iter()
            .filter(|&other| other != victim)
            .collect();
        cluster.kill(victim);
        let killed = now();
        let gone = cluster.await_views(&others, killed, PARTITION_BOUND);
        let key = format!("missed-by-{victim}");
        let missed = cluster
            .put(B, &key, "written meanwhile", &Metadata::none())
            .metadata();

        cluster.restart(victim);
        let restarted = now();
        let back = cluster.await_full_views(restarted, START_BOUND);
        let read = (key.as_str(), "written meanwhile");
        let caught_up = cluster.await_value(victim, read, &missed, (restarted, START_BOUND));
        println!("kill of {victim}: gone after {gone:?}");
        println!("restart: in all views after {back:?}, caught up after {caught_up:?}");
    }
    cluster.await_convergence(now(), START_BOUND);
}

#[test]
fn a_killed_replica_leaves_the_views_and_catches_up_after_a_restart_within_five_seconds() {
    let Some(cluster) = ContainerCluster::start("kill-sequence") else {
        return;
    };
    let first = cluster.put(C, "first", "one", &Metadata::none());
    assert_eq!(first.status, 201);
    cluster.await_value(
        A,
        ("first", "one"),
        &first.metadata(),
        (now(), FIVE_SECONDS),
    );

    // The contract prescribes this sequence and its waits.
    cluster.kill(C);
    sleep(FIVE_SECONDS);
    let second = cluster.put(A, "second", "two", &first.metadata());
    assert_eq!(second.status, 201, "{second:?}");
    sleep(FIVE_SECONDS);
    for replica in [A, B] {
        assert_eq!(cluster.check_view(replica, &[A, B]), Ok(()));
    }
    cluster.restart(C);
    sleep(FIVE_SECONDS);
    for replica in [A, B, C] {
        assert_eq!(cluster.check_view(replica, &[A, B, C]), Ok(()));
    }
    for (key, value) in [("first", "one"), ("second", "two")] {
        let read = cluster.get(C, key, &second.metadata()).expect_status(200);
        assert_eq!(read.json()["value"], value);
    }
}

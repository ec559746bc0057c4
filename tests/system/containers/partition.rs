//! Network partitions, by `docker network disconnect` and `connect` (contract §3).

use std::time::Duration;

use super::cluster::{A, B, C, ContainerCluster, UNSATISFIED};
use crate::support::timeouts::NEVER_MS;
use crate::support::waiting::{always, now, sleep};
use crate::support::{Metadata, timeouts};

const SECOND: Duration = Duration::from_secs(1);
/// The time limit for the replicas to converge after a partition heals (contract §3).
const CONVERGENCE_BOUND: Duration = Duration::from_secs(5);

/// The contract prescribes this sequence and its waits. Unlike the proxy of [`crate::bounds`],
/// Docker also takes the replica's address and routes away.
#[test]
fn a_reconnected_replica_refuses_new_metadata_until_the_link_has_settled() {
    timeouts::use_defaults();
    let Some(cluster) = ContainerCluster::start("sequence") else {
        return;
    };
    let first = cluster.put(A, "x", "old", &Metadata::none());
    assert_eq!(first.status, 201);
    let old = first.metadata();
    cluster.await_value(B, "x", "old", &old);

    cluster.disconnect(B);
    sleep(SECOND);
    let second = cluster.put(A, "x", "new", &old);
    assert_eq!(second.status, 200);
    let new = second.metadata();
    cluster.reconnect(B);
    let reconnected = now();
    sleep(SECOND);
    let read = cluster.get(B, "x", &new);
    read.expect_error(503, UNSATISFIED);
    let written = cluster.put(B, "x", "newer", &new);
    written.expect_error(503, UNSATISFIED);
    let read = cluster.get(B, "x", &old).expect_status(200);
    assert_eq!(read.json()["value"], "old");

    cluster.await_value(B, "x", "new", &new);
    cluster.await_convergence();
    let took = reconnected.elapsed();
    assert!(took <= CONVERGENCE_BOUND, "converged after {took:?}");
}

#[test]
fn a_reconnected_replica_returns_to_the_views_before_it_gets_data() {
    timeouts::detect_silence();
    let endless_settling = [
        ("CAUSET_SETTLE_MS", NEVER_MS),
        ("CAUSET_SETTLE_AT_MOST_MS", NEVER_MS),
    ];
    let Some(cluster) = ContainerCluster::start_with(3, &endless_settling, "partition") else {
        return;
    };
    cluster.disconnect(B);
    cluster.await_views(&[A, C]);
    cluster.await_views(&[B]);
    let missed = cluster.put(A, "x", "missed", &Metadata::none()).metadata();
    let own = cluster.put(B, "y", "own", &Metadata::none()).metadata();

    cluster.reconnect(B);
    cluster.await_full_views();
    always(now(), SECOND, || {
        for (replica, key, metadata) in [(B, "x", &missed), (A, "y", &own), (C, "y", &own)] {
            let read = cluster.get(replica, key, metadata);
            read.expect_error(503, UNSATISFIED);
        }
    });
}

#[test]
fn the_last_replica_accepts_writes_one_second_after_the_others_are_partitioned() {
    timeouts::detect_silence();
    let Some(cluster) = ContainerCluster::start("last") else {
        return;
    };
    let before = cluster.put(B, "x", "before", &Metadata::none()).metadata();
    cluster.await_value(A, "x", "before", &before);
    cluster.disconnect(B);
    cluster.disconnect(C);
    sleep(SECOND);
    let replaced = cluster.put(A, "x", "after", &before);
    assert_eq!(replaced.status, 200, "{replaced:?}");
    let created = cluster.put(A, "y", "new", &replaced.metadata());
    assert_eq!(created.status, 201, "{created:?}");
    let deleted = cluster.delete(A, "x", &created.metadata());
    assert_eq!(deleted.status, 200, "{deleted:?}");
    assert_eq!(cluster.get(A, "x", &deleted.metadata()).status, 404);
    let read = cluster.get(A, "y", &deleted.metadata());
    assert_eq!(read.json()["value"], "new");
}

#[test]
fn writes_on_both_sides_of_a_partition_converge_and_deleted_keys_stay_deleted() {
    timeouts::detect_silence();
    let Some(cluster) = ContainerCluster::start("both-sides") else {
        return;
    };
    let mut metadata = Metadata::none();
    for key in ["put-put", "put-delete", "deleted"] {
        metadata = cluster.put(A, key, "before", &metadata).metadata();
    }
    for replica in [B, C] {
        cluster.await_value(replica, "deleted", "before", &metadata);
    }
    cluster.disconnect(B);
    let at_a = [
        cluster.put(A, "put-put", "from A", &metadata),
        cluster.delete(A, "put-delete", &metadata),
        cluster.delete(A, "deleted", &metadata),
        cluster.put(A, "only-a", "from A", &metadata),
    ];
    let at_b = [
        cluster.put(B, "put-put", "from B", &metadata),
        cluster.put(B, "put-delete", "from B", &metadata),
        cluster.put(B, "only-b", "from B", &metadata),
    ];
    let statuses: Vec<u16> = at_a.iter().chain(&at_b).map(|it| it.status).collect();
    assert_eq!(statuses, [200, 200, 200, 201, 200, 200, 201]);
    cluster.await_views(&[A, C]);

    cluster.reconnect(B);
    cluster.await_value(B, "only-a", "from A", &at_a[3].metadata());
    for replica in [A, C] {
        cluster.await_value(replica, "only-b", "from B", &at_b[2].metadata());
    }
    cluster.await_convergence();
    // All containers have the host's clock, so the later writes of B win.
    for replica in cluster.all() {
        for key in ["put-put", "put-delete"] {
            let read = cluster.get(replica, key, &Metadata::none());
            assert_eq!(read.expect_status(200).json()["value"], "from B");
        }
        let read = cluster.get(replica, "deleted", &Metadata::none());
        read.expect_status(404);
    }
}

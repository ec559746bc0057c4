//! Network partitions, by `docker network disconnect` and `connect` (contract §3).

use std::time::Duration;

use super::cluster::{A, B, C, ContainerCluster, PARTITION_BOUND, UNSATISFIED};
use crate::support::Metadata;
use crate::support::waiting::{now, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// The time limit for a reconnected replica to return to the views. The contract says "at once". In
/// practice, each link must dial again, which it does every 250 ms, and complete its handshake.
/// The limit is shorter than
/// [`SETTLE_TIME`].
const REJOIN_BOUND: Duration = Duration::from_millis(1_500);

/// After a partition heals, replication stays paused for this long (contract §3).
const SETTLE_TIME: Duration = Duration::from_millis(2_500);

#[test]
fn a_reconnected_replica_refuses_new_metadata_until_the_link_has_settled() {
    let Some(cluster) = ContainerCluster::start("sequence") else {
        return;
    };
    let first = cluster.put(A, "x", "old", &Metadata::none());
    assert_eq!(first.status, 201);
    let old = first.metadata();
    cluster.await_value(B, ("x", "old"), &old, (now(), PARTITION_BOUND));

    // The contract prescribes this sequence and its waits.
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

    cluster.await_value(B, ("x", "new"), &new, (reconnected, PARTITION_BOUND));
    cluster.await_convergence(reconnected, PARTITION_BOUND);
}

#[test]
fn a_reconnected_replica_returns_to_the_views_at_once_and_gets_data_after_the_settle_time() {
    let Some(cluster) = ContainerCluster::start("partition") else {
        return;
    };
    cluster.disconnect(B);
    let partitioned = now();
    let left = cluster.await_views(&[A, C], partitioned, PARTITION_BOUND);
    let alone = cluster.await_views(&[B], partitioned, PARTITION_BOUND);
    let missed = cluster.put(A, "x", "missed", &Metadata::none()).metadata();
    let own = cluster.put(B, "y", "own", &Metadata::none()).metadata();

    let reconnecting = now();
    cluster.reconnect(B);
    let reconnected = now();
    let back = cluster.await_full_views(reconnected, REJOIN_BOUND);
    for offset in [SECOND, 2 * SECOND] {
        sleep((reconnecting + offset).saturating_duration_since(now()));
        for (replica, key, metadata) in [(B, "x", &missed), (A, "y", &own), (C, "y", &own)] {
            let read = cluster.get(replica, key, metadata);
            // On a stalled machine the response may come after the data has arrived.
            if reconnecting.elapsed() < SETTLE_TIME {
                read.expect_error(503, UNSATISFIED);
            }
        }
    }
    cluster.await_value(B, ("x", "missed"), &missed, (reconnected, PARTITION_BOUND));
    cluster.await_value(A, ("y", "own"), &own, (reconnected, PARTITION_BOUND));
    cluster.await_value(C, ("y", "own"), &own, (reconnected, PARTITION_BOUND));
    let converged = cluster.await_convergence(reconnected, PARTITION_BOUND);
    println!("partition: left the views after {left:?}, alone in its own after {alone:?}");
    println!("reconnect: back in the views after {back:?}, converged after {converged:?}");
}

#[test]
fn the_last_replica_accepts_writes_one_second_after_the_others_are_partitioned() {
    let Some(cluster) = ContainerCluster::start("last") else {
        return;
    };
    let before = cluster.put(B, "x", "before", &Metadata::none()).metadata();
    cluster.await_value(A, ("x", "before"), &before, (now(), PARTITION_BOUND));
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
    let Some(cluster) = ContainerCluster::start("both-sides") else {
        return;
    };
    let mut metadata = Metadata::none();
    for key in ["put-put", "put-delete", "deleted"] {
        metadata = cluster.put(A, key, "before", &metadata).metadata();
    }
    for replica in [B, C] {
        cluster.await_value(
            replica,
            ("deleted", "before"),
            &metadata,
            (now(), PARTITION_BOUND),
        );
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
    for response in at_a.iter().chain(&at_b) {
        assert!(matches!(response.status, 200 | 201), "{response:?}");
    }
    cluster.await_views(&[A, C], now(), PARTITION_BOUND);

    cluster.reconnect(B);
    let reconnected = now();
    cluster.await_value(
        B,
        ("only-a", "from A"),
        &at_a[3].metadata(),
        (reconnected, PARTITION_BOUND),
    );
    for replica in [A, C] {
        let (key, metadata) = (("only-b", "from B"), at_b[2].metadata());
        cluster.await_value(replica, key, &metadata, (reconnected, PARTITION_BOUND));
    }
    cluster.await_convergence(reconnected, PARTITION_BOUND);
    for key in ["put-put", "put-delete", "deleted"] {
        let [a, b, c] = [A, B, C].map(|replica| {
            let response = cluster.get(replica, key, &Metadata::none());
            (response.status, response.json().get("value").cloned())
        });
        assert!(a == b && b == c, "{key}: {a:?}, {b:?}, {c:?}");
        match key {
            "deleted" => assert_eq!(a.0, 404),
            "put-put" => assert_eq!(a.0, 200),
            _ => assert!(matches!(a.0, 200 | 404)),
        }
    }
}

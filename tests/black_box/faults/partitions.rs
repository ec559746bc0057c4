//! Network partitions at default settings, with the time bounds of contract §3.

use std::time::Duration;

use crate::support::waiting::{now, sleep};
use crate::support::{Cluster, Metadata, TIMEOUT, always, eventually};

/// The time limit for replicas to leave the views after a partition begins, and to return after it
/// heals.
const DETECTION_BOUND: Duration = Duration::from_secs(5);
/// After a partition of this length heals, replication stays paused for a while.
const LONG_PARTITION: Duration = Duration::from_secs(1);
/// For this long after a long partition heals, the tests expect replicas to refuse requests. It is
/// shorter than the 2.5 s for which replication stays paused.
const STILL_REFUSED: Duration = Duration::from_secs(2);
/// The time limit for replicas to converge after a partition heals.
const CONVERGENCE_BOUND: Duration = Duration::from_secs(5);

#[test]
fn a_partitioned_replica_drops_its_peers_within_five_seconds_and_accepts_writes() {
    let (cluster, proxy) = Cluster::with_proxy(3);
    proxy.partition();
    let partitioned = now();
    for (i, replica) in cluster.iter().enumerate() {
        let key = format!("k{i}");
        replica
            .put(&key, "1", &Metadata::none())
            .expect_result(201, "created");
    }
    for i in 0..3 {
        cluster.await_views(
            DETECTION_BOUND.saturating_sub(partitioned.elapsed()),
            &[i],
            &[i],
        );
        cluster[i].create("alone", &i.to_string());
    }
    proxy.heal();
    cluster.await_views(DETECTION_BOUND, &[0, 1, 2], &[0, 1, 2]);
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        for key in ["k0", "k1", "k2", "alone"] {
            replica
                .get(key, &Metadata::none())
                .expect_result(200, "found");
        }
    }
}

#[test]
fn after_a_partition_heals_no_data_flows_at_first_and_replicas_converge_in_five_seconds() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    let old = cluster[0].create("k", "1");
    cluster[1].get_waiting("k", &old).expect_status(200);
    proxy.partition();
    always(now(), LONG_PARTITION, || {
        cluster[1].get("k", &old).expect_result(200, "found");
    });
    let missed = cluster[0].put("k", "2", &old).expect_status(200).metadata();
    proxy.heal();
    let healed = now();
    let fresh = cluster[0]
        .put("fresh", "1", &missed)
        .expect_status(201)
        .metadata();
    always(healed, STILL_REFUSED, || {
        for needed in [&missed, &fresh] {
            cluster[1].get("k", needed).expect_status(503);
            cluster[1].put("other", "1", needed).expect_status(503);
        }
        let found = cluster[1].get("k", &old).expect_result(200, "found");
        assert_eq!(found.member("value").unwrap(), "1");
    });
    let remaining = || CONVERGENCE_BOUND.saturating_sub(healed.elapsed());
    let found = eventually(remaining(), "the write arrives", || {
        cluster[1].get("k", &fresh).check_status(200)
    });
    assert_eq!(found.member("value").unwrap(), "2");
    cluster.await_views(remaining(), &[0, 1], &[0, 1]);
    cluster.await_convergence(remaining());
}

#[test]
fn writes_on_both_sides_of_a_partition_converge() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    proxy.partition();
    let partitioned = now();
    let one = cluster[0].create("k", "\"one\"");
    let other = cluster[1].create("k", "\"other\"");
    cluster[0].put("only-here", "1", &one).expect_status(201);
    cluster[1].put("only-there", "1", &other).expect_status(201);
    always(partitioned, LONG_PARTITION, || {
        cluster[0]
            .get("only-there", &Metadata::none())
            .expect_status(404);
        cluster[0].get("k", &other).expect_status(503);
        cluster[1].get("k", &one).expect_status(503);
    });
    proxy.heal();
    cluster.await_convergence(CONVERGENCE_BOUND);
    let both = one.merged_with(&other);
    let read = |i: usize| {
        cluster[i]
            .get("k", &both)
            .expect_status(200)
            .member("value")
    };
    assert_eq!(read(0), read(1));
    for replica in cluster.iter() {
        replica.get("only-here", &both).expect_result(200, "found");
        replica.get("only-there", &both).expect_result(200, "found");
    }
}

#[test]
fn a_key_deleted_during_a_partition_stays_deleted() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    let metadata = cluster[0].create("k", "1");
    cluster[1].get_waiting("k", &metadata).expect_status(200);
    proxy.partition();
    let deleted = cluster[0]
        .delete("k", &metadata)
        .expect_status(200)
        .metadata();
    always(now(), LONG_PARTITION, || {
        cluster[1].get("k", &metadata).expect_result(200, "found");
    });
    proxy.heal();
    cluster.await_convergence(CONVERGENCE_BOUND);
    for replica in cluster.iter() {
        replica
            .get("k", &deleted)
            .expect_error(404, "Key does not exist");
        replica.get("k", &metadata).expect_status(404);
    }
}

#[test]
fn a_flapping_link_loses_no_write() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    let mut last = [Metadata::none(), Metadata::none()];
    for (round, ms) in [50, 700, 200, 1_200, 20, 550].into_iter().enumerate() {
        let span = Duration::from_millis(ms);
        for part in ["partitioned", "healed"] {
            if part == "partitioned" {
                proxy.partition();
            } else {
                proxy.heal();
            }
            for (i, metadata) in last.iter_mut().enumerate() {
                let key = format!("{part}-{round}-{i}");
                *metadata = cluster[i]
                    .put(&key, "1", metadata)
                    .expect_status(201)
                    .metadata();
                *metadata = cluster[i]
                    .put("shared", &round.to_string(), metadata)
                    .metadata();
            }
            sleep(span);
        }
    }
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        for metadata in &last {
            replica.get("shared", metadata).expect_result(200, "found");
        }
        let state = replica.data_summary();
        assert_eq!(state[2], 6 * 2 * 2 + 1, "{state:?}");
    }
}

//! Links survive the faults of single connections and routes.

use std::time::Duration;

use causet::core::metadata::Metadata;
use tokio::time::sleep;

use crate::cluster::{Cluster, run, until};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

fn connections(cluster: &Cluster, one: usize, other: usize) -> u64 {
    let one = cluster.addresses[one];
    let other = cluster.addresses[other];
    cluster.network.connections_between(one, other)
}

/// Writes a key at `from` and waits until `to` has it.
async fn replicate(cluster: &Cluster, from: usize, to: usize, timeout_ms: u64) {
    let key = format!("from {from} to {to} at {}", cluster.network.history().0);
    cluster.put(from, &key, "1", &mut Metadata::default()).await;
    until(timeout_ms, &key, async || cluster.has(to, &key).await).await;
}

async fn assert_views_stay_full(cluster: &Cluster, seconds: u64) {
    for step in 0..seconds * 20 {
        assert!(cluster.views_are_full().await, "after {} ms", step * 50);
        sleep(Duration::from_millis(50)).await;
    }
}

#[test]
fn simultaneous_dials_end_in_one_connection_that_stays() {
    for (seed, round_trip_ms) in (1..).zip([0, 0, 0, 50, 300, 600]) {
        run(async move {
            let cluster = Cluster::steady(2, round_trip_ms, seed).await;
            sleep(Duration::from_secs(5)).await;
            let opened = cluster.network.stats().connections;
            assert!(opened >= 2 || round_trip_ms == 0, "only one node dialed");
            assert_eq!(connections(&cluster, A, B), 1, "at {round_trip_ms} ms");
            assert_views_stay_full(&cluster, 10).await;
            assert_eq!(cluster.network.stats().connections, opened);
        });
    }
}

#[test]
fn a_half_open_connection_is_replaced_and_its_writes_arrive() {
    for round_trip_ms in [0, 300] {
        run(async move {
            let cluster = Cluster::steady(2, round_trip_ms, 1).await;
            let a = cluster.addresses[A];
            let b = cluster.addresses[B];
            cluster.network.black_hole_connections(a, b);
            let bound_ms = 5_000 + 10 * round_trip_ms;
            futures::join!(
                replicate(&cluster, A, B, bound_ms),
                replicate(&cluster, B, A, bound_ms)
            );
            cluster.until_steady(bound_ms).await;
            sleep(Duration::from_secs(5)).await;
            assert_eq!(connections(&cluster, A, B), 1);
        });
    }
}

#[test]
fn a_reset_connection_is_replaced_and_the_write_in_flight_arrives() {
    run(async {
        let cluster = Cluster::steady(2, 100, 2).await;
        cluster.put(A, "k", "1", &mut Metadata::default()).await;
        sleep(Duration::from_millis(10)).await;
        let a = cluster.addresses[A];
        let b = cluster.addresses[B];
        cluster.network.reset_connections(a, b);
        until(6_000, "the write", async || cluster.has(B, "k").await).await;
        cluster.until_steady(6_000).await;
    });
}

#[test]
fn a_node_that_returns_from_a_power_cut_replaces_the_half_open_connections() {
    run(async {
        let mut cluster = Cluster::steady(3, 0, 3).await;
        cluster.put(A, "k", "1", &mut Metadata::default()).await;
        cluster.network.cut_power(cluster.addresses[C]);
        cluster.crash(C);
        sleep(Duration::from_millis(50)).await;
        cluster.restart(C);
        until(3_000, "caught up", async || {
            cluster.views_are_full().await && cluster.has(C, "k").await
        })
        .await;
    });
}

#[test]
fn a_one_way_partition_separates_two_nodes_until_it_heals() {
    run(async {
        let cluster = Cluster::steady(2, 0, 4).await;
        let a = cluster.addresses[A];
        let b = cluster.addresses[B];
        cluster.network.block(a, b);
        cluster.put(A, "a", "1", &mut Metadata::default()).await;
        until(5_000, "each is alone", async || {
            cluster.view(A).await == [a] && cluster.view(B).await == [b]
        })
        .await;
        cluster.put(B, "b", "2", &mut Metadata::default()).await;
        cluster.network.heal();
        sleep(Duration::from_millis(2_400)).await;
        assert!(cluster.views_are_full().await);
        assert!(!cluster.has(B, "a").await && !cluster.has(A, "b").await);
        until(2_600, "converged", async || cluster.has_converged().await).await;
    });
}

#[test]
fn views_stay_full_and_writes_are_relayed_while_a_third_node_hears_both() {
    for is_one_way in [false, true] {
        run(async move {
            let cluster = Cluster::steady(3, 0, 5).await;
            let a = cluster.addresses[A];
            let b = cluster.addresses[B];
            cluster.network.block(a, b);
            if !is_one_way {
                cluster.network.block(b, a);
            }
            assert_views_stay_full(&cluster, 20).await;
            replicate(&cluster, A, B, 1_000).await;
            replicate(&cluster, B, A, 1_000).await;
        });
    }
}

//! Clusters with default settings work over long and narrow routes. The time bounds are those of
//! contract §3, plus ten round trips.

use std::time::Duration;

use causet::core::metadata::Metadata;
use causet_simulator::network::Route;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, run, until};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

const ROUND_TRIPS_MS: [u64; 3] = [50, 300, 600];

async fn put(cluster: &Cluster, at: usize, key: &str, value: &str) {
    cluster.put(at, key, value, &mut Metadata::default()).await;
}

fn repairs(cluster: &Cluster) -> u64 {
    cluster.samples("causet_repairs_total").iter().sum()
}

#[test]
fn a_write_arrives_after_the_one_way_delay() {
    for round_trip_ms in ROUND_TRIPS_MS {
        run(async move {
            let cluster = Cluster::steady(3, round_trip_ms, 1).await;
            // The second write does not wait for the acknowledgement of the first.
            for key in ["first", "second"] {
                put(&cluster, A, key, "1").await;
                let took_ms = until(round_trip_ms / 2 + 10, key, async || {
                    cluster.has(B, key).await && cluster.has(C, key).await
                });
                assert!(took_ms.await >= round_trip_ms / 2);
            }
        });
    }
}

#[test]
fn jitter_and_one_percent_loss_neither_shrink_a_view_nor_stop_the_writes() {
    for round_trip_ms in ROUND_TRIPS_MS {
        run(async move {
            let cluster = Cluster::steady(3, round_trip_ms, 3).await;
            cluster.set_routes(Route {
                jitter_us: round_trip_ms * 50,
                loss_permille: 10,
                kbit_per_s: Some(2_000),
                ..Route::with_round_trip_ms(round_trip_ms)
            });
            for n in 0..600 {
                put(&cluster, n % 3, &format!("k{n}"), "1").await;
                sleep(Duration::from_millis(100)).await;
                assert!(cluster.views_are_full().await, "after write {n}");
            }
            assert!(cluster.network.stats().lost > 10);
            let converged = async || cluster.has_converged().await;
            until(5_000 + 10 * round_trip_ms, "converged", converged).await;
        });
    }
}

#[test]
fn nodes_that_start_together_have_full_views_in_time() {
    for round_trip_ms in ROUND_TRIPS_MS {
        run(async move {
            let mut cluster = Cluster::unstarted(3, 4);
            cluster.set_routes(Route::with_round_trip_ms(round_trip_ms));
            for _ in 0..3 {
                sleep(Duration::from_millis(700)).await;
                cluster.start_next();
            }
            sleep(Duration::from_millis(3_000 + 10 * round_trip_ms)).await;
            for _ in 0..150 {
                assert!(cluster.views_are_full().await);
                sleep(Duration::from_millis(100)).await;
            }
        });
    }
}

#[test]
fn a_killed_node_leaves_the_views_and_catches_up_in_time() {
    for (round_trip_ms, power_cut) in [(50, false), (300, true), (600, false), (600, true)] {
        run(async move {
            let mut cluster = Cluster::steady(3, round_trip_ms, 5).await;
            if power_cut {
                cluster.network.cut_power(cluster.addresses[C]);
            }
            cluster.crash(C);
            until(5_000 + 10 * round_trip_ms, "gone", async || {
                cluster.view(A).await.len() == 2 && cluster.view(B).await.len() == 2
            })
            .await;
            put(&cluster, A, "missed", "1").await;
            cluster.restart(C);
            until(3_000 + 10 * round_trip_ms, "caught up", async || {
                let read = cluster.get(C, "missed", &mut Metadata::default()).await;
                assert_ne!(read, Ok(None), "the node served an empty store");
                read.is_ok() && cluster.views_are_full().await
            })
            .await;
        });
    }
}

#[test]
fn an_isolated_node_leaves_the_views_and_converges_in_time_once_its_links_have_settled() {
    for round_trip_ms in ROUND_TRIPS_MS {
        run(async move {
            let cluster = Cluster::steady(3, round_trip_ms, 6).await;
            let extra_ms = 10 * round_trip_ms;
            cluster.isolate(C);
            put(&cluster, A, "a", "1").await;
            put(&cluster, C, "c", "2").await;
            until(5_000 + extra_ms, "gone", async || {
                cluster.view(A).await.len() == 2 && cluster.view(C).await.len() == 1
            })
            .await;
            sleep(Duration::from_secs(1)).await;
            cluster.network.heal();
            let healed = Instant::now();
            let back = until(1_000 + extra_ms, "back", async || {
                cluster.views_are_full().await
            });
            let converged = until(5_000 + extra_ms, "converged", async || {
                let has_flowed = cluster.has(C, "a").await || cluster.has(A, "c").await;
                assert!(!has_flowed || healed.elapsed() >= Duration::from_millis(2_500));
                cluster.has_converged().await
            });
            futures::join!(back, converged);
        });
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_large_value_and_the_write_behind_it_arrive_without_a_repair_or_a_broken_link() {
        for (round_trip_ms, kbit_per_s, bytes) in [(50, 16_000, 7_000_000), (600, 2_000, 2_000_000)]
        {
            run(async move {
                let cluster = Cluster::steady(3, round_trip_ms, 2).await;
                cluster.set_routes(Route {
                    kbit_per_s: Some(kbit_per_s),
                    ..Route::with_round_trip_ms(round_trip_ms)
                });
                sleep(Duration::from_secs(5)).await;
                let before = (repairs(&cluster), cluster.network.stats());
                put(&cluster, A, "large", &"x".repeat(bytes)).await;
                put(&cluster, A, "small", "1").await;
                let transfer_ms = bytes as u64 * 8 / kbit_per_s;
                let timeout_ms = transfer_ms * 11 / 10 + 3 * round_trip_ms;
                until(timeout_ms, "the small write", async || {
                    assert!(cluster.links_are_steady());
                    cluster.has(B, "small").await && cluster.has(C, "small").await
                })
                .await;
                assert!(cluster.has(B, "large").await && cluster.has(C, "large").await);
                sleep(Duration::from_secs(5)).await;
                let stats = cluster.network.stats();
                assert_eq!(repairs(&cluster), before.0);
                assert_eq!(stats.connections, before.1.connections);
                assert!(stats.bytes - before.1.bytes < bytes as u64 * 22 / 10);
            });
        }
    }
}

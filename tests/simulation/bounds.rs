//! The time bounds of contract §3, to the millisecond: default settings, and a round trip of 10 ms,
//! the longest for which the bounds hold without an addition. `distance.rs` has the longer ones.

use std::time::Duration;

use causet::core::id::Address;
use causet::core::metadata::Metadata;
use causet::core::request::ClientRefusal;
use causet::service::admin;
use causet_simulator::network::{NetworkConditions, Route};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, run};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

const ROUND_TRIP_MS: u64 = 10;
const ONE_WAY_MS: u64 = ROUND_TRIP_MS / 2;
const HEARTBEAT_MS: u64 = 250;
/// Delays that put an event at different points between two heartbeats.
const PHASES_MS: [u64; 4] = [0, 7, 125, 249];
/// The smallest cluster with a third node, and the largest one for which all bounds hold.
const SIZES: [u8; 2] = [3, 12];
/// Pairs of a size and a phase. The large cluster is costly to simulate, so it gets one phase.
const SIZES_AND_PHASES_MS: [(u8, u64); 5] = [(3, 0), (3, 7), (3, 125), (3, 249), (12, 7)];

async fn pause(ms: u64) {
    sleep(Duration::from_millis(ms)).await;
}

/// Checks `holds` once each millisecond, and returns the time from `start` until it was true.
async fn ms_until(start: Instant, mut holds: impl AsyncFnMut() -> bool) -> u64 {
    /// Enough turns for a message that arrives in this millisecond to pass through all actors.
    const TURNS: usize = 10;
    loop {
        for _ in 0..TURNS {
            yield_now().await;
        }
        let has_happened = holds().await;
        let elapsed_ms = u64::try_from(start.elapsed().as_millis()).unwrap();
        if has_happened {
            return elapsed_ms;
        }
        assert!(elapsed_ms < 60_000, "the condition never holds");
        pause(1).await;
    }
}

/// Returns a cluster without running nodes, in which every message takes exactly [`ONE_WAY_MS`].
fn unstarted(size: u8) -> Cluster {
    let cluster = Cluster::unstarted(size, 1);
    cluster.network.set_conditions(NetworkConditions {
        delay_min_us: 0,
        delay_max_us: 0,
        ..NetworkConditions::RELIABLE
    });
    cluster.set_routes(Route::with_round_trip_ms(ROUND_TRIP_MS));
    cluster
}

/// Returns a cluster that has been running for two seconds, and for `phase_ms` more.
async fn running(size: u8, phase_ms: u64) -> Cluster {
    let mut cluster = unstarted(size);
    for _ in 0..size {
        cluster.start_next();
    }
    pause(2_000 + phase_ms).await;
    assert!(cluster.links_are_steady());
    cluster
}

async fn put(cluster: &Cluster, at: usize, key: &str) -> Metadata {
    let mut metadata = Metadata::default();
    cluster.put(at, key, "1", &mut metadata).await;
    metadata
}

async fn is_ready(cluster: &Cluster, at: usize) -> bool {
    admin::check_ready(cluster.nodes[at].handle()).await.is_ok()
}

/// True if no node but `gone` has `gone` in its view.
async fn is_in_no_other_view(cluster: &Cluster, gone: usize) -> bool {
    for at in (0..cluster.nodes.len()).filter(|at| *at != gone) {
        if cluster.view(at).await.contains(&cluster.addresses[gone]) {
            return false;
        }
    }
    true
}

#[test]
fn a_write_on_an_idle_link_arrives_after_exactly_the_one_way_delay() {
    for phase_ms in PHASES_MS {
        run(async move {
            let cluster = running(3, phase_ms).await;
            let start = Instant::now();
            put(&cluster, A, "k").await;
            let has_arrived = async || cluster.has(B, "k").await && cluster.has(C, "k").await;
            assert_eq!(ms_until(start, has_arrived).await, ONE_WAY_MS);
        });
    }
}

#[test]
fn a_write_that_closely_follows_another_is_held_for_at_most_one_millisecond() {
    for gap_ms in [0, 1] {
        run(async move {
            let cluster = running(2, 100).await;
            for n in 0..20 {
                put(&cluster, A, &format!("k{n}")).await;
                pause(gap_ms).await;
            }
            let start = Instant::now();
            put(&cluster, A, "last").await;
            let took_ms = ms_until(start, async || cluster.has(B, "last").await).await;
            assert!(took_ms <= ONE_WAY_MS + 1, "{took_ms} ms");
        });
    }
}

#[test]
fn nodes_that_start_within_two_seconds_are_connected_three_seconds_after_the_last_start() {
    for size in SIZES {
        run(async move {
            let mut cluster = unstarted(size);
            cluster.start_next();
            for _ in 1..size {
                pause(2_000 / u64::from(size - 1)).await;
                cluster.start_next();
            }
            pause(3_000).await;
            // A view is full during the start-up grace even without any contact.
            assert!(cluster.links_are_steady(), "{size} nodes");
            for at in 0..cluster.nodes.len() {
                assert!(is_ready(&cluster, at).await, "node {at} of {size}");
            }
            for _ in 0..100 {
                assert!(cluster.views_are_full().await, "{size} nodes");
                pause(100).await;
            }
        });
    }
}

#[test]
fn a_member_that_is_never_seen_stays_in_the_view_for_exactly_ten_seconds() {
    run(async {
        let mut cluster = unstarted(2);
        let start = Instant::now();
        cluster.start_next();
        let is_gone = async || is_in_no_other_view(&cluster, B).await;
        assert_eq!(ms_until(start, is_gone).await, 10_000);
    });
}

#[test]
fn an_added_address_that_never_answers_stays_in_the_view_for_exactly_ten_seconds() {
    run(async {
        let cluster = running(2, 7).await;
        let added: Address = "10.10.0.99:8090".parse().unwrap();
        let start = Instant::now();
        let handle = cluster.nodes[A].handle();
        admin::add_to_view(handle, added).await.unwrap();
        let is_gone = async || !cluster.view(A).await.contains(&added);
        assert_eq!(ms_until(start, is_gone).await, 10_000);
    });
}

#[test]
fn the_grace_ends_as_soon_as_a_reached_member_reports_the_peer_down() {
    run(async {
        let mut cluster = running(3, 0).await;
        cluster.crash(B);
        cluster.crash(C);
        pause(5_000).await;
        let start = Instant::now();
        cluster.restart(B);
        let is_gone = async || is_in_no_other_view(&cluster, C).await;
        let took_ms = ms_until(start, is_gone).await;
        assert!(took_ms <= HEARTBEAT_MS, "{took_ms} ms");
    });
}

#[test]
fn a_killed_node_is_gone_from_all_views_within_five_seconds() {
    for (size, phase_ms) in SIZES_AND_PHASES_MS {
        // After a power cut, no reset tells the peers that their connections have ended.
        for is_power_cut in [false, true] {
            run(async move {
                let mut cluster = running(size, phase_ms).await;
                if is_power_cut {
                    cluster.network.cut_power(cluster.addresses[C]);
                }
                cluster.crash(C);
                pause(5_000).await;
                let mut others = cluster.addresses.clone();
                others.remove(C);
                for at in (0..cluster.nodes.len()).filter(|at| *at != C) {
                    assert_eq!(cluster.view(at).await, others, "node {at} of {size}");
                }
            });
        }
    }
}

#[test]
fn an_isolated_node_is_gone_from_all_views_and_alone_in_its_own_within_five_seconds() {
    for (size, phase_ms) in SIZES_AND_PHASES_MS {
        run(async move {
            let cluster = running(size, phase_ms).await;
            cluster.isolate(C);
            pause(5_000).await;
            assert!(is_in_no_other_view(&cluster, C).await, "{size} nodes");
            assert_eq!(cluster.view(C).await, [cluster.addresses[C]]);
        });
    }
}

#[test]
fn a_restarted_node_is_in_all_views_and_caught_up_within_three_seconds() {
    // The node returns before, while and after the others detect its failure.
    for (size, down_ms) in [(3, 0), (3, 1_100), (3, 6_000), (12, 2_000)] {
        run(async move {
            let mut cluster = running(size, 0).await;
            cluster.crash(C);
            put(&cluster, A, "missed").await;
            pause(down_ms).await;
            cluster.restart(C);
            pause(3_000).await;
            let case = format!("{size} nodes, down for {down_ms} ms");
            assert!(cluster.views_are_full().await, "{case}");
            assert!(cluster.has(C, "missed").await, "{case}");
        });
    }
}

#[test]
fn after_a_cut_of_a_second_or_more_no_data_flows_for_2500_ms_and_all_converge_within_5_s() {
    for cut_ms in [1_000, 8_000] {
        for phase_ms in PHASES_MS {
            run(async move {
                let case = format!("cut for {cut_ms} ms at phase {phase_ms}");
                let cluster = running(3, phase_ms).await;
                cluster.isolate(C);
                let missed = put(&cluster, A, "a").await;
                put(&cluster, C, "c").await;
                pause(cut_ms).await;
                cluster.network.heal();
                let healed = Instant::now();

                // The next dial comes with a heartbeat, and the views follow its handshake.
                let back_ms = ms_until(healed, async || cluster.views_are_full().await).await;
                assert!(
                    back_ms <= HEARTBEAT_MS + 10 * ROUND_TRIP_MS,
                    "{case}: {back_ms} ms"
                );
                put(&cluster, A, "fresh").await;
                let has_flowed = async || {
                    let read = cluster.get(C, "a", &mut missed.clone()).await;
                    !matches!(read, Err(ClientRefusal::UnmetDependencies { .. }))
                        || cluster.has(C, "fresh").await
                        || cluster.has(A, "c").await
                };
                let flowed_ms = ms_until(healed, has_flowed).await;
                assert!(flowed_ms >= 2_500, "{case}: {flowed_ms} ms");
                let converged_ms = ms_until(healed, async || cluster.has_converged().await).await;
                assert!(converged_ms <= 5_000, "{case}: {converged_ms} ms");
            });
        }
    }
}

#[test]
fn an_empty_node_whose_peers_refuse_connections_serves_after_exactly_500_ms() {
    run(async {
        let mut cluster = unstarted(2);
        let start = Instant::now();
        cluster.start_next();
        assert_eq!(
            ms_until(start, async || is_ready(&cluster, A).await).await,
            500
        );
    });
}

#[test]
fn an_empty_node_whose_connection_to_a_peer_stays_pending_serves_after_exactly_three_seconds() {
    run(async {
        let mut cluster = unstarted(2);
        cluster.isolate(A);
        let start = Instant::now();
        cluster.start_next();
        assert_eq!(
            ms_until(start, async || is_ready(&cluster, A).await).await,
            3_000
        );
    });
}

#[test]
fn an_empty_node_whose_source_falls_silent_during_the_copy_serves_after_thirty_seconds() {
    run(async {
        let mut cluster = running(2, 0).await;
        put(&cluster, A, "k").await;
        cluster.crash(B);
        cluster.network.interrupt_next_repair();
        cluster.restart(B);
        let is_interrupted = async || cluster.network.stats().repairs_interrupted > 0;
        ms_until(Instant::now(), is_interrupted).await;
        let took_ms = ms_until(Instant::now(), async || is_ready(&cluster, B).await).await;
        // The time counts from the source's last heartbeat, and is checked with the node's own.
        assert!(took_ms.abs_diff(30_000) <= HEARTBEAT_MS, "{took_ms} ms");
    });
}

#[test]
fn a_stopping_node_hands_over_its_last_write_and_is_gone_from_the_views_at_once() {
    for phase_ms in PHASES_MS {
        run(async move {
            let cluster = running(3, phase_ms).await;
            put(&cluster, C, "last").await;
            let start = Instant::now();
            cluster.nodes[C].stop().await;
            // The peers confirm the write with their next heartbeats.
            let limit = Duration::from_millis(HEARTBEAT_MS + ROUND_TRIP_MS);
            assert!(start.elapsed() <= limit, "{:?}", start.elapsed());
            let is_gone = async || is_in_no_other_view(&cluster, C).await;
            assert_eq!(ms_until(Instant::now(), is_gone).await, ONE_WAY_MS);
            assert!(cluster.has(A, "last").await && cluster.has(B, "last").await);
        });
    }
}

#[test]
fn a_stopping_node_waits_exactly_one_second_for_a_silent_peer() {
    run(async {
        let cluster = running(2, 0).await;
        cluster.isolate(B);
        put(&cluster, A, "last").await;
        let start = Instant::now();
        cluster.nodes[A].stop().await;
        assert_eq!(start.elapsed(), Duration::from_secs(1));
    });
}

//! A broken link does not split a site, and the end of a fault stalls nobody whom it has spared.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;

use super::{Layout, Sites, layout, sharded, sleep_ms};
use crate::cluster::{run, until};

/// A simulated disk stalls now and then, which the tests for stalls cannot allow.
fn without_disks(layout: Layout) -> Layout {
    Layout {
        disks: None,
        ..layout
    }
}

impl Sites {
    /// Asserts for 8 s that the commands at `nodes` wait for no other site.
    async fn assert_no_stall(&self, nodes: &[usize]) {
        for round in 0..80 {
            for &node in nodes {
                let sent = Instant::now();
                let replies = self
                    .call(node, &format!("SETNX s{node}:{round} a; INCR n{node}"))
                    .await;
                assert_eq!(replies, format!("1; {}", round + 1));
                assert!(
                    sent.elapsed() < Duration::from_millis(80),
                    "n{node} in round {round}: {:?}",
                    sent.elapsed()
                );
            }
            sleep_ms(100).await;
        }
    }
}

#[test]
fn a_site_is_one_redis_whichever_of_its_links_breaks() {
    for (sizes, ends) in [
        (&[3][..], [0, 1]),
        (&[3], [0, 2]),
        (&[3], [1, 2]),
        (&[2, 2], [0, 1]),
    ] {
        run(async move {
            let sites = Sites::settled(layout(sizes)).await;
            sites.separate(&ends[..1], &ends[1..]);
            sleep_ms(5_000).await;
            let nodes = sites.nodes_of(0);
            for round in 0..20 {
                let lock = format!("SETNX lock{round} a");
                let replies = join_all(nodes.iter().map(|it| sites.call(*it, &lock))).await;
                assert_eq!(replies.concat().replace('0', ""), "1", "{ends:?}");
                let number = sites.call(nodes[round % nodes.len()], "INCR n").await;
                assert_eq!(number, (round + 1).to_string());
            }
        });
    }
}

#[test]
fn the_home_does_not_flap_with_a_link() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        for _ in 0..4 {
            site.separate(&[0], &[1]);
            sleep_ms(5_000).await;
            assert_eq!(site.site_homes(), [0; 3]);
            assert_eq!(site.roster(0, "member"), [0, 2]);
            site.network.heal();
            sleep_ms(5_000).await;
            assert_eq!(site.site_homes(), [0; 3]);
            assert!(site.has_full_roster(0));
        }
    });
}

#[test]
fn the_return_of_an_isolated_node_stalls_only_its_own_clients() {
    for layout in [layout(&[3]), layout(&[3, 2])] {
        run(async move {
            let sites = Sites::settled(without_disks(layout)).await;
            sites.isolate(2);
            sleep_ms(4_000).await;
            assert_eq!(sites.call(0, "INCR other").await, "1");
            sites.network.heal();
            let returned = async {
                for number in 2..=21 {
                    assert_eq!(sites.call(2, "INCR other").await, number.to_string());
                    sleep_ms(100).await;
                }
            };
            futures::join!(sites.assert_no_stall(&[0, 1]), returned);
            assert!(sites.has_full_roster(0));
        });
    }
}

/// Two voters that lose each other both go on alone. Node 1 does so in a new term.
#[test]
fn of_two_lone_homes_the_later_term_stays_and_gets_the_writes_of_both() {
    run(async {
        let site = Sites::settled(layout(&[2])).await;
        site.separate(&[0], &[1]);
        sleep_ms(3_000).await;
        assert_eq!(site.site_homes(), [0, 1]);
        for node in site.nodes() {
            assert_eq!(site.call(node, "INCR n").await, "1");
        }
        site.network.heal();
        site.settle().await;
        assert_eq!(site.site_homes(), [1; 2]);
        until(10_000, "both increments", async || {
            site.call(0, "GET n").await == "2"
        })
        .await;
    });
}

#[test]
fn no_count_goes_back_if_a_detour_opens_late_and_the_link_returns() {
    for sizes in [&[2, 1][..], &[3]] {
        run(async move {
            let sites = Sites::settled(layout(sizes)).await;
            let detour = format!(r#"causet_redis_detour{{peer="{}"}}"#, sites.address(0));
            let has_detour = || sites.sample(1, &detour) == Some(1);
            let fault = async {
                sleep_ms(200).await;
                sites.separate(&[0], &[1]);
                // The link breaks after a second. Opening the detour then takes four delayed hops.
                sleep_ms(800).await;
                let delay = Duration::from_millis(100);
                sites.network.slow_down(sites.address(2), delay);
                until(3_000, "a detour", async || has_detour()).await;
                sleep_ms(1_500).await;
                sites.network.heal();
                until(20_000, "the link", async || !has_detour()).await;
                sleep_ms(1_000).await;
            };
            let counts = sites
                .repeat_during(fault, &[0, 1], |_| "INCR n".into())
                .await;
            counts.assert_counted_up();
        });
    }
}

/// Node 1 lacks a write of the west, on which the next write of its home depends.
#[test]
fn a_late_write_from_another_site_stalls_no_reply() {
    run(async {
        let sites = Sites::settled(without_disks(layout(&[3, 1]))).await;
        sites.network.block(sites.address(3), sites.address(1));
        assert_eq!(sites.call(3, "SET cause a").await, "OK");
        until(100, "the write at the home", async || {
            sites.call(0, "GET cause").await == "a"
        })
        .await;
        sites.assert_no_stall(&[0, 1, 2]).await;
        assert!(sites.has_full_roster(0));
    });
}

#[test]
fn a_heal_stalls_only_the_commands_for_global_keys() {
    run(async {
        let sites = Sites::settled(without_disks(layout(&[2, 2]))).await;
        sites.separate(&[0, 1], &[2, 3]);
        sleep_ms(4_000).await;
        let use_global_key = async |node| {
            for _ in 0..20 {
                sites.call(node, "INCR plain; INCR global:n").await;
                sleep_ms(100).await;
            }
        };
        join_all(sites.nodes().map(&use_global_key)).await;
        sites.network.heal();
        futures::join!(
            sites.assert_no_stall(&[0, 1, 2, 3]),
            join_all(sites.nodes().map(&use_global_key))
        );
    });
}

#[test]
fn the_commands_of_a_hot_key_share_their_round_trips_to_a_distant_owner() {
    run(async {
        let sites = Sites::settled(without_disks(sharded(&[2, 2]))).await;
        sites.stop(1).await;
        sleep_ms(3_000).await;
        // Both shards have some of the keys.
        for key in 0..6 {
            let increment = async |at: u64| {
                sleep_ms(at * 10).await;
                let sent = Instant::now();
                let pipeline = match at % 3 {
                    0 => format!("MULTI; INCR n{key}; EXPIRE n{key} 900; EXEC"),
                    _ => format!("INCR n{key}"),
                };
                let reply = sites.call(0, &pipeline).await;
                assert!(sent.elapsed().as_millis() < 600, "{:?}", sent.elapsed());
                reply
                    .split([' ', '['])
                    .find_map(|it| it.parse::<u64>().ok())
                    .expect(&reply)
            };
            let mut numbers = join_all((0..100).map(increment)).await;
            numbers.sort_unstable();
            assert_eq!(numbers, (1..=100).collect::<Vec<_>>());
        }
        assert!(sites.sample(0, "causet_redis_delegations_total") > Some(0));
    });
}

#[test]
fn a_detour_outlasts_the_planned_restarts_of_its_third_nodes_and_of_its_end() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        sites.separate(&[0], &[1]);
        sleep_ms(5_000).await;
        let restarts = async {
            for node in [2, 3] {
                sites.stop(node).await;
                sites.start(node);
                sleep_ms(5_000).await;
            }
        };
        let counts = async {
            for number in 1..=70 {
                assert_eq!(sites.call(1, "INCR n").await, number.to_string());
            }
        };
        futures::join!(restarts, counts);
        sites.stop(1).await;
        sites.start(1);
        assert_eq!(sites.call(1, "INCR n").await, "71");
        assert_eq!(sites.call(0, "INCR n").await, "72");
    });
}

/// The time of the restart decides which end opens the detour.
#[test]
fn a_node_that_starts_without_a_link_to_its_home_awaits_the_report_of_its_detour() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        sites.separate(&[0], &[1]);
        for round in 0..8 {
            sleep_ms(5_000 + 37 * round).await;
            sites.stop(1).await;
            sites.start(1);
            assert_eq!(sites.call(1, &format!("INCR n{round}")).await, "1");
            assert_eq!(sites.call(0, &format!("INCR n{round}")).await, "2");
        }
    });
}

/// Each read at the west brings a dependency on the writes that its home has missed.
#[test]
fn a_cut_that_begins_in_one_shard_sends_no_write_to_a_nearby_site() {
    run(async {
        let nearby = Layout {
            round_trip_ms: 2,
            ..sharded(&[2, 2])
        };
        let sites = Sites::settled(nearby).await;
        sites.separate(&[0], &[2, 3]);
        for key in 0..8 {
            assert_eq!(sites.call(0, &format!("SET k{key} a")).await, "OK");
        }
        sleep_ms(20).await;
        sites.separate(&[1], &[2, 3]);
        let reads = (0..8).map(async |it| sites.call(2, &format!("GET k{it}")).await);
        let writes = (0..8).map(async |it| {
            sleep_ms(20).await;
            sites.call(2, &format!("INCR n{it}")).await
        });
        let (_, numbers) = futures::join!(join_all(reads), join_all(writes));
        assert_eq!(numbers, ["1"; 8]);
    });
}

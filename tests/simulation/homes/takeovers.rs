//! The west of 2 + 2 nodes loses the east, which serves the global keys.

use super::{Sites, layout, sharded, sleep_ms};
use crate::cluster::run;

const EAST: [usize; 2] = [0, 1];
const WEST: [usize; 2] = [2, 3];

impl Sites {
    async fn stop_all(&self, nodes: [usize; 2]) {
        for node in nodes {
            self.stop(node).await;
        }
        sleep_ms(1_000).await;
    }

    /// Starts a site while the link to the other is down, and waits out all timed waits.
    async fn start_in_a_cut(&self, nodes: [usize; 2]) {
        self.separate(&EAST, &WEST);
        for node in nodes {
            self.start(node);
        }
        sleep_ms(30_000).await;
    }

    /// Returns sites whose east has started in a cut, after the west has drawn the number 2.
    async fn with_outdated_east() -> Self {
        let sites = Self::settled(layout(&[2, 2])).await;
        assert_eq!(sites.call(0, "INCR global:n").await, "1");
        sites.stop_all(EAST).await;
        sites.take_over(2, 0).await.unwrap();
        assert_eq!(sites.call(3, "INCR global:n").await, "2");
        sites.start_in_a_cut(EAST).await;
        sites
    }
}

#[test]
fn in_a_cut_only_the_east_grants_a_global_lock() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        assert_eq!(sites.call(2, "SET global:flag 1").await, "OK");
        sites.separate(&EAST, &WEST);
        sleep_ms(30_000).await;
        for node in WEST {
            for command in ["SETNX global:lock b", "INCR global:n", "DEL global:flag"] {
                assert_eq!(sites.code(node, command).await, "-TRYAGAIN");
            }
            let plain = "SET global:other 1; GET global:flag";
            assert_eq!(sites.call(node, plain).await, "OK; 1");
        }
        assert_eq!(sites.call(1, "SETNX global:lock a").await, "1");
    });
}

#[test]
fn a_site_that_starts_before_its_link_repeats_no_number() {
    run(async {
        let sites = Sites::with_outdated_east().await;
        for node in EAST {
            assert_eq!(sites.call(node, &format!("SETNX lock{node} a")).await, "1");
            assert_eq!(sites.code(node, "INCR global:n").await, "-TRYAGAIN");
        }
        sites.network.heal();
        sites.settle().await;
        assert_eq!(sites.call(0, "INCR global:n").await, "3");
        assert_eq!(sites.call(3, "INCR global:n").await, "4");
    });
}

/// The new home may be the owner of the other shard, which has never had a write.
#[test]
fn a_site_also_waits_if_only_one_of_its_shards_has_data() {
    for owner in EAST {
        run(async move {
            let sites = Sites::settled(sharded(&[2, 2])).await;
            let mut keys = (0..100).map(|it| format!("global:n{it}"));
            let key = keys.find(|it| sites.owns(owner, it)).unwrap();
            let increment = format!("INCR {key}");
            assert_eq!(sites.call(0, &increment).await, "1");
            sites.stop_all(EAST).await;
            sites.start_in_a_cut(EAST).await;
            assert_eq!(sites.code(0, &increment).await, "-TRYAGAIN");
        });
    }
}

#[test]
fn later_homes_inherit_the_wait_and_its_end_by_an_order_at_any_node() {
    for node in EAST {
        run(async move {
            let sites = Sites::with_outdated_east().await;
            let restart_each = async || {
                for node in EAST {
                    sites.crash(node, false);
                    sites.start(node);
                    sleep_ms(15_000).await;
                }
            };
            restart_each().await;
            assert_eq!(sites.code(0, "INCR global:n").await, "-TRYAGAIN");
            sites.resume(node).await.unwrap();
            assert_eq!(sites.call(node, "INCR global:n").await, "2");
            restart_each().await;
            assert_eq!(sites.call(node, "INCR global:n").await, "3");
        });
    }
}

#[test]
fn a_take_over_and_its_end_outlast_a_restart_of_all_nodes() {
    run(async {
        let sites = Sites::with_outdated_east().await;
        let restart_west = async || {
            sleep_ms(2_000).await;
            for node in WEST {
                sites.crash(node, false);
            }
            sites.start_in_a_cut(WEST).await;
        };
        restart_west().await;
        assert_eq!(sites.call(2, "INCR global:n").await, "3");
        restart_west().await;
        sites.network.heal();
        sites.settle().await;
        assert_eq!(sites.call(0, "INCR global:n").await, "4");
        restart_west().await;
        assert_eq!(sites.code(2, "INCR global:n").await, "-TRYAGAIN");
    });
}

#[test]
fn the_east_awaits_the_writes_of_a_stand_in_that_has_restarted() {
    run(async {
        let sites = Sites::with_outdated_east().await;
        let keys = sites.take_many_locks(3, "global:").await;
        sleep_ms(2_000).await;
        for node in WEST {
            sites.crash(node, false);
        }
        sites.start_in_a_cut(WEST).await;
        sites.network.heal();
        sleep_ms(3_000).await;
        for key in keys.iter().rev() {
            let reply = sites.code(0, &format!("SETNX {key} b")).await;
            assert!(["0", "-TRYAGAIN"].contains(&&*reply), "{key}: {reply}");
        }
    });
}

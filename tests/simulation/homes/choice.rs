//! The home is the reachable node that has been healthy longest.

use causet_simulator::homes::Deployment;
use causet_simulator::plan::DiskState;
use futures::future::join_all;

use super::{Sites, layout, sharded, sleep_ms};
use crate::cluster::run;

#[test]
fn simultaneous_increments_at_all_nodes_get_distinct_numbers() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        let mut numbers = join_all(site.nodes().map(|it| site.call(it, "INCR n"))).await;
        numbers.sort();
        assert_eq!(numbers, ["1", "2", "3"]);
    });
}

#[test]
fn the_home_of_a_new_cluster_waits_for_the_owners_of_the_other_shard() {
    for seed in 0..8 {
        run(async move {
            let site = Sites(Deployment::new(&sharded(&[4]), seed));
            site.nodes().for_each(|it| site.start(it));
            let increments =
                (0..16).map(async |it| site.call(it % 4, &format!("INCR n{it}")).await);
            assert_eq!(join_all(increments).await, ["1"; 16]);
            for node in site.nodes() {
                assert_eq!(site.sample(node, "causet_redis_fallbacks_total"), Some(0));
            }
        });
    }
}

#[test]
fn a_restarted_home_does_not_return_although_its_address_and_its_clock_are_the_lowest() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        site.cluster().jump_clock(0, -30_000);
        site.restart(0).await;
        sleep_ms(10_000).await;
        assert_eq!(site.site_homes(), [1; 3]);
    });
}

#[test]
fn a_home_that_was_cut_off_is_behind_until_it_has_the_missed_writes() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        site.separate(&[0], &[1, 2]);
        sleep_ms(5_000).await;
        site.take_many_locks(2, "").await;
        site.network.heal();
        sleep_ms(5_000).await;
        assert_eq!(site.site_homes(), [1; 3]);
        assert_eq!(site.sample(0, "causet_redis_healthy"), Some(0));
        site.settle().await;
        assert_eq!(site.site_homes(), [1; 3]);
    });
}

#[test]
fn a_home_with_a_slow_disk_gives_way_and_its_locks_hold() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        assert_eq!(site.call(0, "SETNX lock a").await, "1");
        site.cluster().set_disk(0, DiskState::Hung);
        assert_eq!(site.code(2, "SET k a").await, "-INDOUBT");
        assert_eq!(site.site_homes(), [1; 3]);
        assert_eq!(site.call(2, "SETNX lock b").await, "0");
    });
}

#[test]
fn the_last_node_serves_although_it_is_not_healthy() {
    run(async {
        let site = Sites::settled(layout(&[2])).await;
        site.crash(0, true);
        sleep_ms(2_000).await;
        assert_eq!(site.sample(1, "causet_redis_healthy"), Some(0));
        assert_eq!(site.call(1, "SETNX k a; SETNX global:k a").await, "1; 1");
    });
}

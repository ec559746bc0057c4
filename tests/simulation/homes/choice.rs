//! A site elects its home among the nodes that have all its acknowledged writes.

use causet::core::redis::home::Scope;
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
fn a_home_that_was_cut_off_is_not_on_the_roster_until_it_has_the_missed_writes() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        site.isolate(0);
        sleep_ms(5_000).await;
        let successor = site.home(1, Scope::Site).unwrap();
        assert_eq!(site.site_homes(), [successor; 2]);
        site.take_many_locks(2, "").await;
        site.network.heal();
        sleep_ms(5_000).await;
        assert_eq!(site.site_homes(), [successor; 3]);
        assert_eq!(site.roster(successor, "member"), [1, 2]);
        assert_eq!(site.sample(0, "causet_redis_healthy"), Some(0));
        site.settle().await;
        assert_eq!(site.site_homes(), [successor; 3]);
    });
}

#[test]
fn a_home_with_a_slow_disk_hands_over_and_its_locks_hold() {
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
fn the_last_node_of_two_serves_with_the_acknowledged_writes() {
    for (crashed, last) in [(0, 1), (1, 0)] {
        run(async move {
            let site = Sites::settled(layout(&[2])).await;
            assert_eq!(site.call(0, "INCR n").await, "1");
            site.crash(crashed, true);
            sleep_ms(2_000).await;
            assert_eq!(site.roster(last, "member"), [last]);
            assert_eq!(site.call(last, "INCR n; SETNX global:k a").await, "2; 1");
        });
    }
}

/// Without its disk, the node does not know the sites of the other members.
#[test]
fn a_node_that_boots_before_its_network_does_not_elect_itself() {
    for (sizes, has_disk) in [(&[3][..], true), (&[3], false), (&[2, 2], false)] {
        run(async move {
            let sites = Sites::settled(layout(sizes)).await;
            assert_eq!(sites.call(0, "SETNX lock a").await, "1");
            sites.crash(1, true);
            if !has_disk {
                sites.replace_disk(1);
            }
            sites.isolate(1);
            sites.start(1);
            for _ in 0..6 {
                let reply = sites.call(1, "SETNX lock b").await;
                assert!(reply.starts_with("-TRYAGAIN"), "{reply}");
                assert_eq!(sites.home(1, Scope::Site), None);
            }
            sites.network.heal();
            assert_eq!(sites.call(1, "SETNX lock b; GET lock").await, "0; a");
            assert_eq!(sites.site_homes()[..2], [0, 0]);
        });
    }
}

/// Detours through the other site connect node 1 to the others, but carry no votes.
#[test]
fn three_nodes_without_a_link_among_them_have_no_home() {
    run(async {
        let sites = Sites::settled(layout(&[3, 2])).await;
        sites.separate(&[0], &[1, 2, 4]);
        sites.separate(&[2], &[1, 3]);
        sleep_ms(15_000).await;
        let codes = join_all((0..3).map(|it| sites.code(it, "SETNX lock a"))).await;
        assert_eq!(codes, ["-TRYAGAIN"; 3]);
        sites.network.heal();
        assert_eq!(sites.call(2, "SETNX lock a").await, "1");
    });
}

//! The east serves the global keys for both sites, whose homes are nodes 0 and 2.

use causet_simulator::homes::Layout;
use futures::future::{join, join_all};
use tokio::time::Instant;

use super::{Sites, layout, sharded, sleep_ms};
use crate::cluster::run;

#[test]
fn a_lock_has_one_holder_in_each_site_and_a_global_lock_one_in_the_cluster() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        for (pipeline, holders) in [
            ("SETNX lock a", 2),
            ("SETNX global:lock a", 1),
            ("MULTI; GET k; SETNX global:job a; GET k; EXEC", 1),
        ] {
            let replies = join_all(sites.nodes().map(|it| sites.call(it, pipeline))).await;
            let grants = replies.iter().filter(|it| it.contains('1'));
            assert_eq!(grants.count(), holders, "{pipeline}: {replies:?}");
        }
    });
}

#[test]
fn the_holder_of_a_global_lock_sees_the_last_holders_writes_through_any_node() {
    for (first, second) in [([0, 1], [2, 3]), ([2, 3], [0, 1])] {
        run(async move {
            let sites = Sites::settled(layout(&[2, 2])).await;
            assert_eq!(sites.call(first[1], "SETNX global:lock a").await, "1");
            sites.delay_replication(first[0]).await;
            assert_eq!(sites.call(first[0], "SET balance 7").await, "OK");
            assert_eq!(sites.call(first[1], "DEL global:lock").await, "1");
            assert_eq!(sites.call(second[1], "SETNX global:lock b").await, "1");
            assert_eq!(sites.call(second[0], "GET balance").await, "7");
        });
    }
}

#[test]
fn a_holder_sees_those_writes_as_soon_as_a_long_repair_has_ended() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        sites.separate(&[0, 1], &[2, 3]);
        sleep_ms(5_000).await;
        sites.take_many_locks(0, "").await;
        sites.network.heal();
        sleep_ms(3_000).await;
        assert_eq!(sites.call(2, "SETNX global:early a").await, "1");
        sites.network.slow_down_copies(None);
        sleep_ms(4_000).await;

        sites.delay_replication(0).await;
        assert_eq!(
            sites.call(0, "SET balance 7; DEL global:early").await,
            "OK; 1"
        );
        assert_eq!(sites.call(2, "SETNX global:early b").await, "1");
        assert_eq!(sites.call(2, "GET balance").await, "7");
    });
}

/// Both owners of a shard are near then, and only that of the writer's site has the write.
#[test]
fn a_holder_at_a_nearby_site_sees_those_writes_right_after_a_heal() {
    run(async {
        let nearby = Layout {
            round_trip_ms: 2,
            ..sharded(&[2, 2])
        };
        let sites = Sites::settled(nearby).await;
        sites.separate(&[0, 1], &[2, 3]);
        sleep_ms(5_000).await;
        sites.network.heal();
        sleep_ms(4_000).await;
        for round in 0..4 {
            sites.separate(&[1], &[3]);
            let release = format!("SET balance{round} 7; DEL global:lock");
            sites.call(0, &release).await;
            let holder = async {
                assert_eq!(sites.call(2, "SETNX global:lock b").await, "1");
                assert_eq!(sites.call(2, &format!("GET balance{round}")).await, "7");
            };
            let link = async {
                sleep_ms(100).await;
                sites.network.heal();
            };
            join(holder, link).await;
            sleep_ms(100).await;
        }
    });
}

#[test]
fn a_global_decision_during_a_long_repair_hides_no_write_of_the_site() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        sites.heal_with_missing_locks().await;
        sleep_ms(3_000).await;
        assert_eq!(sites.call(1, "SETNX lock a").await, "1");
        sites.call(1, "SETNX global:other a").await;
        let sent = Instant::now();
        assert_eq!(sites.call(1, "GET lock").await, "a");
        assert!(
            sent.elapsed().as_millis() < 80,
            "the far site served the read"
        );
    });
}

#[test]
fn other_keys_do_not_wait_for_the_site_of_the_global_keys() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        sites.separate(&[0, 1], &[2, 3]);
        let sent = Instant::now();
        assert_eq!(sites.call(3, "SETNX lock a; INCR n").await, "1; 1");
        assert!(sent.elapsed().as_millis() < 40);
    });
}

#[test]
fn after_a_heal_the_east_learns_of_the_locks_of_its_stand_in() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        let keys = sites.heal_with_missing_locks().await;
        sleep_ms(200).await;
        for key in keys.iter().rev() {
            let reply = sites.code(0, &format!("SETNX {key} b")).await;
            assert!(["0", "-TRYAGAIN"].contains(&&*reply), "{key}: {reply}");
        }
    });
}

#[test]
fn a_site_that_is_far_behind_its_stand_in_skips_none_of_its_locks() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        let keys = sites.heal_with_missing_locks().await;
        sleep_ms(6_000).await;
        let read = format!("EXISTS {}", keys.join(" "));
        assert_eq!(sites.code(0, &read).await, "-TRYAGAIN");
        for key in keys.iter().rev() {
            let reply = sites.code(3, &format!("SETNX {key} b")).await;
            assert!(["0", "-TRYAGAIN"].contains(&&*reply), "{key}: {reply}");
        }
    });
}

#[test]
fn planned_restarts_in_the_east_fail_no_global_command_of_the_west() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        let stops = async {
            for node in [0, 1] {
                sleep_ms(500).await;
                sites.restart(node).await;
            }
            sleep_ms(500).await;
            sites.stop(0).await;
            sleep_ms(2_000).await;
        };
        let increment = |_| "INCR global:n".to_owned();
        let counts = sites.repeat_during(stops, &[2, 3], increment).await;
        counts.assert_counted_up();
        counts.assert_none_failed();
    });
}

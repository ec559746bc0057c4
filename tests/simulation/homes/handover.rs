//! A new home continues where the former one has ended.

use causet::core::redis::home::Scope;
use futures::join;

use super::{Sites, layout, sharded, sleep_ms};
use crate::cluster::{run, until};

#[test]
fn in_a_planned_stop_all_commands_wait_for_the_running_transaction() {
    run(async {
        let site = Sites::settled(sharded(&[4])).await;
        // Half of these keys take a round trip to the other shard.
        let steps: Vec<String> = (0..100).map(|it| format!("INCR n{it}")).collect();
        let transaction = format!("MULTI; {}; SET lock a; EXEC", steps.join("; "));
        let delay = std::time::Duration::from_millis(15);
        site.network.slow_down(site.address(0), delay);
        let rivals = async {
            sleep_ms(20).await;
            join!(
                site.stop(0),
                site.call(2, "GET lock"),
                site.call(3, "SETNX lock b")
            )
        };
        let (replies, ((), read, claim)) = join!(site.call(0, &transaction), rivals);
        assert!(replies.ends_with(" 1 OK]"), "{replies}");
        assert_eq!([read, claim], ["a", "0"]);
    });
}

#[test]
fn a_node_that_has_missed_a_lock_does_not_succeed_a_crashed_home() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        site.network.slow_down_copies(Some(1));
        site.separate(&[0], &[1]);
        assert_eq!(site.call(2, "SETNX lock a").await, "1");
        sleep_ms(50).await;
        site.crash(0, false);
        sleep_ms(50).await;
        assert_eq!(site.call(2, "SETNX lock b").await, "0");
        assert_eq!(site.call(1, "SETNX lock b").await, "0");
        assert_eq!(site.site_homes(), [2; 2]);
    });
}

/// The new home's fetch of these writes outlasts its preparation, so its commands must wait for
/// them.
#[test]
fn a_home_that_all_nodes_elect_grants_no_lock_that_only_its_elector_knows() {
    run(async {
        let site = Sites::settled(layout(&[2])).await;
        site.stop(0).await;
        let locks = site.take_many_locks(1, "").await;
        site.stop(1).await;
        site.network.slow_down_copies(Some(1));
        site.nodes().for_each(|it| site.start(it));
        until(30_000, "a home", async || {
            site.home(1, Scope::Site).is_some()
        })
        .await;
        assert_eq!(site.home(1, Scope::Site), Some(0));
        for lock in locks.iter().rev().take(3) {
            assert_ne!(site.call(0, &format!("SETNX {lock} b")).await, "1");
        }
    });
}

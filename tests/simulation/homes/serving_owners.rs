//! The home, node 0, sends all requests for the other shard to one of its owners, node 1 or 3.

use causet_simulator::plan::DiskState;
use futures::join;

use super::{Sites, sharded, sleep_ms};
use crate::cluster::run;

/// Each of the two owners, with the other.
const OWNERS: [(usize, usize); 2] = [(1, 3), (3, 1)];

#[test]
fn the_home_forwards_no_write_to_an_owner_with_a_hung_disk() {
    for (hung, other) in OWNERS {
        run(async move {
            let site = Sites::settled(sharded(&[4])).await;
            site.cluster().set_disk(hung, DiskState::Hung);
            sleep_ms(3_000).await;
            for key in 0..10 {
                assert_eq!(site.call(other, &format!("INCR n{key}")).await, "1");
            }
        });
    }
}

#[test]
fn the_crash_of_the_serving_owner_does_not_expel_the_peer_that_lacks_its_last_write() {
    let mut replies = OWNERS.map(|(crashed, other)| run(crash_before_a_push(crashed, other)));
    replies.sort();
    assert_eq!(replies, ["-INDOUBT", "1"], "one of the two has served");
}

/// Returns the reply to a write that `other` could not get from `crashed`.
async fn crash_before_a_push(crashed: usize, other: usize) -> String {
    let site = Sites::settled(sharded(&[4])).await;
    let key = site.foreign_keys(0).next().unwrap();
    let increment = format!("INCR {key}");
    site.separate(&[crashed], &[other]);
    let crash = async {
        sleep_ms(100).await;
        site.crash(crashed, true);
        for _ in 0..400 {
            assert!(site.roster(0, "member").contains(&other));
            sleep_ms(10).await;
        }
    };
    let (reply, ()) = join!(site.code(0, &increment), crash);
    assert!(!site.roster(0, "member").contains(&crashed));
    let next = if reply == "1" { "2" } else { "1" };
    assert_eq!(site.call(0, &increment).await, next);
    reply
}

#[test]
fn no_number_repeats_through_the_crash_and_the_return_of_either_owner() {
    for (crashed, other) in OWNERS {
        for is_power_cut in [false, true] {
            run(async move {
                let site = Sites::settled(sharded(&[4])).await;
                let key = site.foreign_keys(0).next().unwrap();
                let failure = async {
                    sleep_ms(300).await;
                    // The other owner then lacks the last writes.
                    site.separate(&[crashed], &[other]);
                    sleep_ms(50).await;
                    site.crash(crashed, is_power_cut);
                    sleep_ms(2_500).await;
                    site.network.heal();
                    site.start(crashed);
                    site.settle().await;
                    sleep_ms(500).await;
                };
                let increment = |_| format!("INCR {key}");
                let counts = site.repeat_during(failure, &[0, 2, other], increment).await;
                counts.assert_counted_up();
            });
        }
    }
}

#[test]
fn no_number_repeats_and_no_command_fails_through_a_restart_of_each_owner() {
    run(async {
        let site = Sites::settled(sharded(&[4])).await;
        let key = site.foreign_keys(0).next().unwrap();
        let restarts = async {
            for owner in [1, 3, 1] {
                sleep_ms(300).await;
                site.restart(owner).await;
            }
        };
        let increment = |_| format!("INCR {key}");
        let counts = site.repeat_during(restarts, &[0, 0, 2], increment).await;
        counts.assert_counted_up();
        counts.assert_none_failed();
        let total = counts.acknowledged().count().to_string();
        assert_eq!(site.call(0, &format!("GET {key}")).await, total);
    });
}

//! A new home continues where the former one has ended.

use futures::join;

use super::{Sites, layout, sharded, sleep_ms};
use crate::cluster::run;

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
fn a_node_takes_its_metadata_to_the_next_home_after_a_crash() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        site.network.slow_down_copies(Some(1));
        site.separate(&[0], &[1]);
        assert_eq!(site.call(2, "SETNX lock a").await, "1");
        sleep_ms(50).await;
        site.crash(0, false);
        sleep_ms(50).await;
        assert_eq!(site.call(2, "SETNX lock b").await, "0");
    });
}

#[test]
fn after_a_heal_the_remaining_home_learns_of_the_locks_of_the_other() {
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

//! Plain commands do not depend on the home, and no write runs twice.

use causet_simulator::plan::DiskState;
use futures::join;
use tokio::time::Instant;

use super::{Sites, layout, sharded, sleep_ms};
use crate::cluster::run;

#[test]
fn a_node_runs_the_write_that_a_full_home_refuses_and_avoids_that_home_for_3_s() {
    run(async {
        let site = Box::pin(Sites::with_full_home()).await;
        assert_eq!(site.call(1, "SET k a").await, "OK");
        for wait_ms in [2_900, 200] {
            sleep_ms(wait_ms).await;
            assert_eq!(site.call(1, "GET k").await, "a");
            assert_eq!(site.sample(1, "causet_redis_fallbacks_total"), Some(2));
        }
    });
}

#[test]
fn a_node_without_a_link_to_the_home_runs_plain_commands_at_once() {
    run(async {
        let site = Sites::with_unreachable_home().await;
        let sent = Instant::now();
        assert_eq!(site.call(2, "SET k a; GET k").await, "OK; a");
        assert_eq!(sent.elapsed().as_secs(), 0);
    });
}

#[test]
fn the_home_forwards_no_write_to_an_owner_with_a_hung_disk() {
    for hung in [1, 3] {
        run(async move {
            let site = Sites::settled(sharded(&[4])).await;
            site.cluster().set_disk(hung, DiskState::Hung);
            sleep_ms(3_000).await;
            for key in 0..10 {
                assert_eq!(site.call(4 - hung, &format!("INCR n{key}")).await, "1");
            }
        });
    }
}

#[test]
fn an_unanswered_read_is_repeated_and_an_unanswered_write_is_in_doubt() {
    run(async {
        let site = Sites::settled(layout(&[2])).await;
        assert_eq!(site.call(1, "SET k a").await, "OK");
        sleep_ms(100).await;
        site.network.block(site.address(0), site.address(1));
        let (read, write) = join!(site.call(1, "GET k"), site.code(1, "INCR n"));
        assert_eq!([read, write], ["a", "-INDOUBT"]);
        site.network.heal();
        site.settle().await;
        assert_eq!(site.call(1, "GET n").await, "1");
    });
}

//! Only the home runs commands. Any other node relays them, and sends no write twice.

use causet_simulator::homes::Deployment;
use futures::join;
use tokio::time::Instant;

use super::{Sites, layout, sleep_ms};
use crate::cluster::{run, until};

#[test]
fn a_node_without_a_home_refuses_each_kind_of_command_after_5_s() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        site.isolate(2);
        sleep_ms(2_000).await;
        for command in [
            "GET k",
            "SET k a",
            "INCR k",
            "SET k a NX",
            "SET k a GET",
            "SETNX k a",
            "GETSET k a",
            "GETDEL k",
            "HSETNX k f a",
            "MULTI; SETNX k a; EXEC",
            "WATCH k",
            "HINCRBY global:k f 1",
            "ZINCRBY global:k 1 a",
        ] {
            let sent = Instant::now();
            let replies = site.call(2, command).await;
            assert!(replies.contains("TRYAGAIN"), "{command}: {replies}");
            assert_eq!(sent.elapsed().as_secs(), 5, "{command}");
        }
        site.network.heal();
        site.settle().await;
        assert_eq!(site.call(2, "EXISTS k global:k").await, "0");
    });
}

#[test]
fn a_write_that_a_full_home_refuses_runs_nowhere() {
    run(async {
        let mut deployment = Deployment::new(&layout(&[2]), 1);
        deployment.settings[0].limits.store_max_bytes = 1_000;
        let site = Sites::started(deployment).await;
        let filling = format!("SET filler {}", "x".repeat(1_200));
        assert_eq!(site.call(0, &filling).await, "OK");
        sleep_ms(2_000).await;
        for write in ["SET k a", "SETNX k a"] {
            assert_eq!(site.code(1, write).await, "-OOM");
            assert_eq!(site.call(1, "GET k").await, "nil");
        }
    });
}

#[test]
fn an_unanswered_read_is_repeated_and_an_unanswered_write_is_in_doubt() {
    run(async {
        let site = Sites::settled(layout(&[2])).await;
        assert_eq!(site.call(1, "SET k a").await, "OK");
        site.network.block(site.address(0), site.address(1));
        let (read, write) = join!(site.call(1, "GET k"), site.code(1, "INCR n"));
        assert_eq!([read, write], ["a", "-INDOUBT"]);
        site.network.heal();
        site.settle().await;
        assert_eq!(site.call(1, "GET n").await, "1");
    });
}

#[test]
fn an_unanswered_write_is_not_sent_to_the_next_home_and_may_merge_late() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        for peer in [1, 2] {
            site.network.block(site.address(0), site.address(peer));
        }
        assert_eq!(site.code(2, "SETNX lock a").await, "-INDOUBT");
        assert_eq!(site.call(2, "GET lock").await, "nil");
        assert_eq!(site.code(0, "GET lock").await, "-TRYAGAIN");
        site.network.heal();
        until(10_000, "the late write", async || {
            site.call(2, "GET lock").await == "a"
        })
        .await;
    });
}

//! A decision runs at most once, only at a home, and after all earlier decisions.

use tokio::time::Instant;

use super::{Sites, layout, sleep_ms};
use crate::cluster::run;

#[test]
fn a_node_without_a_link_to_the_home_refuses_each_kind_of_decision_after_5_s() {
    run(async {
        let site = Sites::with_unreachable_home().await;
        for decision in [
            "SET k a NX",
            "SET k a GET",
            "SETNX k a",
            "GETSET k a",
            "GETDEL k",
            "HSETNX k f a",
            "MULTI; SETNX k a; EXEC",
            "WATCH k; MULTI; SET k a; EXEC",
            "HINCRBY global:k f 1",
            "ZINCRBY global:k 1 a",
        ] {
            let sent = Instant::now();
            let replies = site.call(2, decision).await;
            assert!(replies.contains("TRYAGAIN"), "{decision}: {replies}");
            assert_eq!(sent.elapsed().as_secs(), 5, "{decision}");
        }
        assert_eq!(site.call(2, "EXISTS k global:k").await, "0");
    });
}

#[test]
fn a_decision_that_a_full_home_refuses_runs_nowhere() {
    run(async {
        let site = Box::pin(Sites::with_full_home()).await;
        assert_eq!(site.code(1, "SETNX lock a").await, "-OOM");
        assert_eq!(site.call(1, "GET lock").await, "nil");
    });
}

#[test]
fn an_unanswered_decision_is_not_sent_again() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        for peer in [1, 2] {
            site.network.block(site.address(0), site.address(peer));
        }
        assert_eq!(site.code(2, "SETNX lock a").await, "-INDOUBT");
        assert_eq!(site.call(2, "GET lock").await, "nil");
        assert_eq!(site.call(0, "GET lock").await, "a");
    });
}

#[test]
fn a_home_that_is_far_behind_skips_no_earlier_decision() {
    run(async {
        let sites = Sites::settled(layout(&[2, 2])).await;
        let keys = sites.heal_with_missing_locks().await;
        sleep_ms(6_000).await;
        let found = sites.call(0, &format!("EXISTS {}", keys.join(" "))).await;
        assert!(
            found.parse::<usize>().unwrap() < keys.len(),
            "a plain command skips them"
        );
        for key in keys.iter().rev() {
            let reply = sites.code(3, &format!("SETNX {key} b")).await;
            assert!(["0", "-TRYAGAIN"].contains(&&*reply), "{key}: {reply}");
        }
    });
}

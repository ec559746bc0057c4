//! A site is one Redis while one of its nodes freezes, loses its links or dies.

use std::collections::BTreeSet;
use std::time::Duration;

use causet::core::redis::home::Scope;
use causet_simulator::homes::WorkStep;
use futures::future::join_all;
use futures::join;

use super::{Sites, freezing, layout, sleep_ms};
use crate::cluster::run;

#[test]
fn a_home_that_freezes_under_its_own_clients_repeats_no_job_and_no_number() {
    run(async {
        let site = Sites::with_queue(freezing(&[3])).await;
        let jobs: Vec<String> = (1..=1_000).map(|it| it.to_string()).collect();
        let push = format!("RPUSH jobs {}", jobs.join(" "));
        assert_eq!(site.call(0, &push).await, "1000");
        let freeze = async {
            sleep_ms(210).await;
            let time = Duration::from_millis(2_500);
            site.network.pause(site.address(0), time);
            sleep_ms(4_500).await;
        };
        let nodes = [0, 0, 0, 1, 2];
        let (pops, counts) = join!(
            site.repeat_during(freeze, &nodes, |_| "LPOP jobs".into()),
            site.repeat_during(sleep_ms(4_710), &nodes, |_| "INCR n".into())
        );
        pops.assert_counted_up();
        counts.assert_counted_up();
        assert_ne!(site.home(0, Scope::Site), Some(0));
    });
}

#[test]
fn a_home_that_freezes_within_a_pipeline_repeats_no_job_and_no_number() {
    run(async {
        let site = Sites::with_queue(freezing(&[3])).await;
        let jobs: Vec<String> = (1..=100).map(|it| format!("job{it}")).collect();
        site.call(0, &format!("RPUSH jobs {}", jobs.join(" ")))
            .await;
        let pipeline = ["LPOP jobs; INCR n"; 10].join("; ");
        let before = site.call(0, &pipeline).await;
        let freeze = async {
            tokio::task::yield_now().await;
            let time = Duration::from_millis(2_500);
            site.network.pause(site.address(0), time);
            sleep_ms(2_000).await;
            site.call(1, &pipeline).await
        };
        let (woken, successor) = join!(site.call(0, &pipeline), freeze);
        let replies = [before, woken, successor].join("; ");
        let mut seen = BTreeSet::new();
        for reply in replies.split("; ").filter(|it| !it.starts_with('-')) {
            assert!(seen.insert(reply), "{reply} is repeated: {replies}");
        }
        assert!(seen.len() >= 40, "{replies}");
    });
}

#[test]
fn a_command_that_has_waited_at_a_frozen_home_does_not_overwrite_the_lock_of_its_successor() {
    run(async {
        let site = Sites::settled(freezing(&[3])).await;
        let mut connection = site.connect(0).unwrap();
        assert_eq!(connection.call("GET lock").await.unwrap(), "nil");
        site.network.pause(site.address(0), Duration::from_secs(4));
        let successor = async {
            sleep_ms(2_500).await;
            assert_eq!(site.call(1, "SET lock b NX").await, "OK");
        };
        let (queued, ()) = join!(connection.call("SET lock a NX"), successor);
        assert_eq!(queued.unwrap(), "nil");
        site.settle().await;
        assert_eq!(site.call(0, "GET lock").await, "b");
    });
}

#[test]
fn a_read_that_outlasts_the_lease_of_its_home_shows_no_value() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        assert_eq!(site.call(0, "SET k old").await, "OK");
        let work = WorkStep {
            group: 0,
            step: 0,
            ms: 3_000,
        };
        let transaction = format!("MULTI; GET k; {work}; EXEC");
        let successor = async {
            sleep_ms(10).await;
            site.isolate(0);
            sleep_ms(2_200).await;
            assert_eq!(site.call(1, "SET k new").await, "OK");
        };
        let (replies, ()) = join!(site.call(0, &transaction), successor);
        assert!(replies.contains("-TRYAGAIN"), "{replies}");
        assert!(!replies.contains("old"), "{replies}");
    });
}

/// The last attempts come after the time at which most nodes could choose a home as a last resort.
#[test]
fn an_isolated_node_gives_its_clients_no_lock_no_job_and_no_stale_value() {
    run(async {
        let site = Sites::with_queue(layout(&[3])).await;
        assert_eq!(site.call(2, "SET k old; RPUSH jobs a b").await, "OK; 2");
        site.isolate(2);
        let commands = ["SETNX lock a", "LPOP jobs", "GETSET k new"];
        assert_eq!(site.call(1, &commands.join("; ")).await, "1; a; old");
        for _ in 0..4 {
            let commands = ["SETNX lock b", "LPOP jobs", "GET k"];
            for code in join_all(commands.map(|it| site.code(2, it))).await {
                assert!(["-TRYAGAIN", "-INDOUBT"].contains(&&*code), "{code}");
            }
        }
        site.network.heal();
        assert_eq!(site.call(2, "MGET lock k").await, "[a new]");
    });
}

#[test]
fn a_home_that_drops_off_the_network_before_it_dies_loses_no_acknowledged_job() {
    for sizes in [&[3][..], &[2, 2]] {
        run(async move {
            let sites = Sites::with_queue(layout(sizes)).await;
            let failure = async {
                sleep_ms(500).await;
                sites.isolate(0);
                sleep_ms(500).await;
                sites.crash(0, true);
                sleep_ms(3_000).await;
            };
            let push = |job| format!("RPUSH jobs {job}");
            let pushes = sites.repeat_during(failure, &[0, 0, 1], push).await;
            let list = sites.call(1, "LRANGE jobs 0 -1").await;
            let jobs: BTreeSet<&str> = list.split(['[', ' ', ']']).collect();
            for push in pushes.acknowledged() {
                let job = push.command.rsplit(' ').next().unwrap();
                assert!(jobs.contains(job), "{push:?} is missing from {list}");
            }
            assert!(pushes.acknowledged().count() > 100, "{pushes:?}");
            assert!(pushes.failed().count() > 0);
        });
    }
}

#[test]
fn a_site_that_restarts_from_its_disks_first_learns_of_a_logout_at_the_other() {
    for down_ms in [2_000, 15_000] {
        run(async move {
            let sites = Sites::settled(layout(&[2, 2])).await;
            assert_eq!(sites.call(0, "SET session a; SET own a").await, "OK; OK");
            sleep_ms(2_000).await;
            for node in [0, 1] {
                sites.crash(node, false);
            }
            sleep_ms(down_ms).await;
            assert_eq!(sites.call(2, "DEL session").await, "1");
            for node in [0, 1] {
                sites.start(node);
            }
            let reads = [0, 1].map(|it| sites.call(it, "MGET session own"));
            assert_eq!(join_all(reads).await, ["[nil a]"; 2]);
        });
    }
}

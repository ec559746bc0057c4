//! Moments of a long span that a random seed rarely hits.

use std::cell::Cell;
use std::time::Duration;

use causet_simulator::homes::{Layout, WorkStep};
use causet_simulator::plan::{DiskState, Durability};
use futures::join;

use super::{Sites, freezing, layout, sharded, sleep_ms};
use crate::cluster::run;

const GROUP: u64 = 1;

/// Returns a transaction that writes `key`, works for `ms`, and only then leaves `last` in it.
fn long_transaction(key: &str, ms: u64) -> String {
    let work = |step, ms| {
        let group = GROUP;
        WorkStep { group, step, ms }
    };
    format!(
        "MULTI; SET {key} first; {}; {}; SET {key} last; {}; EXEC",
        work(0, ms / 2),
        work(1, ms / 2),
        work(2, 0)
    )
}

fn assert_committed(replies: &str) {
    assert!(!replies.contains('-'), "{replies}");
    assert!(replies.ends_with(']'), "{replies}");
}

impl Sites {
    fn is_group_complete(&self) -> bool {
        self.work.runs_of(GROUP).iter().any(|it| it.is_complete)
    }

    /// Returns the number of groups that have run command by command.
    fn stepwise_groups(&self) -> u64 {
        self.totals(&["causet_redis_stepwise_groups_total"])[0]
    }
}

#[test]
fn a_pause_freezes_a_group_and_the_timers_of_its_node() {
    run(async {
        let site = Sites::settled(freezing(&[3])).await;
        let pause = async {
            site.work.reach(GROUP, 0).await;
            let metrics = || site.cluster().handle(0).unwrap().metrics_text();
            site.network.pause(site.address(0), Duration::from_secs(4));
            let before = metrics();
            sleep_ms(3_900).await;
            assert_eq!(site.work.runs_of(GROUP)[0].step, 0);
            let links = |text: &str| {
                let lines = text.lines().filter(|it| it.starts_with("causet_link_"));
                lines.collect::<String>()
            };
            assert_eq!(links(&metrics()), links(&before));
            assert_eq!(site.call(1, "SET k later").await, "OK");
        };
        let transaction = long_transaction("k", 1_000);
        let (replies, ()) = join!(site.call(0, &transaction), pause);
        assert!(replies.contains("-INDOUBT"), "{replies}");
        site.settle().await;
        assert_eq!(site.call(0, "GET k").await, "later");
    });
}

#[test]
fn a_stop_just_after_the_beginning_of_a_long_group_waits_for_it() {
    for delay_ms in [0, 50, 99, 120] {
        run(async move {
            let site = Sites::settled(layout(&[3])).await;
            let stop = async {
                site.work.reach(GROUP, 0).await;
                sleep_ms(delay_ms).await;
                site.stop(0).await;
            };
            let others = async {
                sleep_ms(500).await;
                assert_eq!(site.call(2, "GET other").await, "nil");
                assert!(!site.is_group_complete());
                join!(site.call(1, "INCR n"), site.call(2, "SET lock b NX GET"))
            };
            let transaction = long_transaction("lock", 4_000);
            let (replies, (), (count, holder)) = join!(site.call(0, &transaction), stop, others);
            assert_committed(&replies);
            assert_eq!([count, holder], ["1", "last"]);
            assert_eq!(site.call(2, "MGET lock n").await, "[last 1]");
            assert_eq!(site.stepwise_groups(), 0);
        });
    }
}

/// A span holds back the ticks that time a save. The home therefore begins a handover during a span
/// only if the last tick before it finds the disk slow. A short group puts the long one behind a
/// tick.
#[test]
fn a_handover_for_a_slow_disk_waits_for_a_long_span_and_fails_no_command() {
    let delays_ms = (950..1_150).step_by(40);
    let hits = delays_ms.filter(|it| run(hang_disk_before_a_long_group(*it)));
    assert!(hits.count() > 0, "no handover has met a span");
}

/// Returns true if the home has begun a handover during its span.
async fn hang_disk_before_a_long_group(delay_ms: u64) -> bool {
    let site = Sites::settled(layout(&[3])).await;
    site.cluster().set_disk(0, DiskState::Hung);
    let recovery = async {
        sleep_ms(1_700).await;
        site.cluster().set_disk(0, DiskState::Healthy);
        site.work.runs_of(GROUP).iter().any(|it| it.node == 0) && site.site_homes().is_empty()
    };
    let short = async {
        sleep_ms(delay_ms).await;
        let work = WorkStep {
            group: GROUP + 1,
            step: 0,
            ms: 90,
        };
        let transaction = format!("MULTI; GET lock; {work}; EXEC");
        assert_committed(&site.call(1, &transaction).await);
    };
    let long = async {
        sleep_ms(delay_ms + 10).await;
        site.call(2, &long_transaction("lock", 4_500)).await
    };
    let others = async {
        site.work.reach(GROUP, 0).await;
        sleep_ms(500).await;
        let decision = async {
            let holder = site.call(1, "SET lock b NX GET").await;
            assert!(site.is_group_complete());
            holder
        };
        join!(site.call(2, "INCR n"), decision)
    };
    let (early, is_hit, (), replies, (count, holder)) =
        join!(site.call(1, "SET early v"), recovery, short, long, others);
    assert_committed(&replies);
    assert_eq!([early, count, holder], ["OK", "1", "last"]);
    assert_eq!(site.call(2, "MGET lock n early").await, "[last 1 v]");
    assert_eq!(site.stepwise_groups(), 0);
    is_hit
}

#[test]
fn of_two_lone_homes_that_meet_each_answers_its_running_command() {
    for node in [0, 1] {
        run(async move {
            let site = Sites::settled(layout(&[2])).await;
            site.isolate(1);
            sleep_ms(4_000).await;
            assert_eq!(site.site_homes(), [0, 1]);
            let heal = async {
                site.work.reach(GROUP, 0).await;
                site.network.heal();
            };
            let transaction = long_transaction("lock", 4_500);
            let (replies, ()) = join!(site.call(node, &transaction), heal);
            assert_committed(&replies);
            site.settle().await;
            assert_eq!(site.call(1 - node, "GET lock").await, "last");
        });
    }
}

#[test]
fn a_forwarded_write_at_the_beginning_of_a_long_span_counts_once() {
    for disks in [None, Some(Durability::Interval), Some(Durability::Always)] {
        run(async move {
            let site = Sites::settled(Layout {
                disks,
                ..sharded(&[4])
            })
            .await;
            let keys: Vec<String> = site.foreign_keys(0).take(4).collect();
            let add = async |key: &str, delay_ms| {
                site.work.reach(GROUP, 0).await;
                sleep_ms(delay_ms).await;
                site.call(0, &format!("INCR {key}")).await
            };
            let transaction = long_transaction(&keys[0], 4_500);
            let (replies, early, middle, late) = join!(
                site.call(0, &transaction),
                add(&keys[1], 0),
                add(&keys[2], 50),
                add(&keys[3], 95)
            );
            assert_committed(&replies);
            assert_eq!([early, middle, late], ["1"; 3]);
            let read = format!("MGET {}", keys.join(" "));
            assert_eq!(site.call(2, &read).await, "[last 1 1 1]");
            assert_eq!(site.stepwise_groups(), 0);
        });
    }
}

#[test]
fn a_delegated_group_awaits_its_checkpoint_through_a_long_span() {
    run(async {
        let site = Sites::settled(sharded(&[4])).await;
        let keys: Vec<String> = site.foreign_keys(0).take(3).collect();
        let set_disks = |state| [1, 3].map(|owner| site.cluster().set_disk(owner, state));
        // The second group waits for the save after that of the first, which the span holds back.
        set_disks(DiskState::Hung);
        let add = async |key: &str, delay_ms| {
            sleep_ms(delay_ms).await;
            let transaction = format!("MULTI; INCR {key}; INCR {key}; EXEC");
            site.call(0, &transaction).await
        };
        let long = async {
            sleep_ms(60).await;
            site.call(0, &long_transaction(&keys[0], 4_000)).await
        };
        let recovery = async {
            site.work.reach(GROUP, 0).await;
            set_disks(DiskState::Healthy);
        };
        let (first, second, replies, ()) =
            join!(add(&keys[1], 0), add(&keys[2], 30), long, recovery);
        assert_committed(&replies);
        assert_eq!([first, second], ["OK; QUEUED; QUEUED; [1 2]"; 2]);
    });
}

#[test]
fn a_stopping_node_waits_for_the_commands_that_it_has_relayed_to_a_long_span() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        let stop = async {
            sleep_ms(300).await;
            site.stop(2).await;
        };
        let write = async {
            sleep_ms(200).await;
            site.call(2, "INCR n").await
        };
        let transaction = long_transaction("lock", 4_800);
        let (replies, (), count) = join!(site.call(2, &transaction), stop, write);
        assert_committed(&replies);
        assert_eq!(count, "1");
    });
}

#[test]
fn a_site_without_an_owner_reads_no_part_of_a_span_at_another_site() {
    run(async {
        let site = Sites::settled(sharded(&[3, 1])).await;
        site.stop(2).await;
        let key = site.foreign_keys(3).next().unwrap();
        let read = async {
            sleep_ms(500).await;
            site.call(3, &format!("GET {key}")).await
        };
        let transaction = long_transaction(&key, 4_000);
        let (replies, seen) = join!(site.call(0, &transaction), read);
        assert_committed(&replies);
        assert_eq!(seen, "last");
    });
}

#[test]
fn clients_that_repeat_a_long_script_do_not_starve_another_run_of_it() {
    run(async {
        let site = Sites::settled(layout(&[3])).await;
        let script = |key: &str, ms| {
            let source = "redis.call('ECHO','work:'..ARGV[1])return\tredis.call('INCR',KEYS[1])";
            format!("EVAL {source} 1 {key} {GROUP}:0:{ms}")
        };
        let long_runs = Cell::new(0);
        let repeat = async || {
            for _ in 0..6 {
                site.call(1, &script("long", 1_000)).await;
                long_runs.set(long_runs.get() + 1);
            }
        };
        let short = async {
            sleep_ms(5_500).await;
            let before = long_runs.get();
            assert_eq!(site.call(2, &script("short", 0)).await, "1");
            long_runs.get() - before
        };
        let ((), (), (), overtaken_by) = join!(repeat(), repeat(), repeat(), short);
        assert!(overtaken_by <= 4, "{overtaken_by}");
    });
}

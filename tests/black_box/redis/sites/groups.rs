//! Transactions, scripts and commands of several writes run whole, and arrive whole.

use std::thread;
use std::time::Duration;

use super::held_script::{HeldScript, ScriptInSpan, foreign_names, release};
use super::{clients, counted, home_first, two_sites};
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client, await_home};
use crate::support::shards::shard_of_node;
use crate::support::waiting::sleep;
use crate::support::{Cluster, TIMEOUT, limiters, slots, timeouts, until};

/// A node notices a pause of this length when it wakes.
const PAUSE: Duration = Duration::from_secs(2);

fn stepwise(cluster: &Cluster) -> u64 {
    cluster
        .iter()
        .map(|it| counted(it, &["stepwise_groups"]))
        .sum()
}

fn no_counter_loses_its_ttl(nodes: usize, settings: &[(&str, &str)]) {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let dir = temp_dir();
    let node = |index: usize| {
        redis::site_node("east", settings)
            .settings(timeouts::QUICK_RECOVERY)
            .settings(&[("data-dir", &path_in(&dir, &index.to_string()))])
    };
    let mut cluster = redis::site_of((0..nodes).map(node));
    for (round, fault) in ["kill", "freeze", "stop", "kill"].into_iter().enumerate() {
        let home = await_home(&cluster);
        let endpoints: Vec<_> = cluster.iter().map(redis::endpoint).collect();
        limiters::during(&endpoints, round, || match fault {
            "kill" => cluster[home].kill(),
            "stop" => cluster[home].stop(),
            _ => {
                cluster[home].freeze();
                sleep(PAUSE);
                cluster[home].thaw();
            }
        });
        if fault != "freeze" {
            cluster[home].rejoin();
        }
        cluster.await_connected();
    }
    cluster.await_convergence(TIMEOUT);
    limiters::assert_ttls(&mut Client::of(&cluster[0]));
}

#[test]
fn no_counter_loses_its_ttl_when_the_home_is_killed_frozen_or_stopped() {
    no_counter_loses_its_ttl(2, &[]);
}

#[test]
fn another_site_never_reads_half_of_a_transaction_or_a_rename() {
    slots::HEAVY.take_slot();
    let sites = two_sites();
    let [mut writer, mut reader] = sites.clients(0);
    writer.run_all(["HSET h a 1 b 1", "SET x v", "SADD s m", "WAIT 1 0"]);
    // On a busy machine, a group can outlast its span. Such a round proves nothing.
    until(
        4 * TIMEOUT,
        "all groups of a round keep within their spans",
        || {
            let before = stepwise(&sites.cluster);
            let mut torn = 0;
            thread::scope(|scope| {
                let writing = scope.spawn(|| {
                    for _ in 0..500 {
                        writer.run_all(
                            "MULTI;DEL h;HSET h a 1;HSET h b 1;EXEC;RENAME x y;RENAME y x;SMOVE s t m;SMOVE t s m"
                                .split(';'),
                        );
                    }
                });
                while !writing.is_finished() {
                    let replies = reader.pipeline(["HLEN h", "EXISTS x y s t"]);
                    torn += usize::from(
                        replies[0].number() != Some(2) || replies[1].number() != Some(2),
                    );
                }
            });
            writer.run_all(["WAIT 1 0"]);
            let is_valid = stepwise(&sites.cluster) == before;
            assert!(torn == 0 || !is_valid, "{torn} torn reads");
            is_valid
        },
    );
}

#[test]
fn a_group_awaits_its_disk_only_at_its_end_also_while_a_member_is_down() {
    timeouts::detect_silence();
    let dir = temp_dir();
    let mut cluster = redis::site_of(["a", "b"].map(|it| {
        redis::site_node("east", timeouts::QUICK_RECOVERY)
            .settings(&[("data-dir", &path_in(&dir, it))])
    }));
    let [home, other] = home_first(&cluster);
    Client::of(&cluster[home]).run_all(["SET a 0", "WAIT 1 0"]);
    cluster[home].kill();
    redis::await_home_among(&cluster, &[other], "site");
    let mut client = Client::of(&cluster[other]);
    until(TIMEOUT, "a transaction keeps within its span", || {
        let before = counted(&cluster[other], &["stepwise_groups"]);
        client.run_all("MULTI;INCR a;MSET a 1 b 2;DEL a b;SET a 3;EXEC".split(';'));
        counted(&cluster[other], &["stepwise_groups"]) == before
    });
}

#[test]
fn neither_a_pause_nor_a_hang_up_ends_a_script_that_has_written() {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let cluster = redis::site(2, timeouts::QUICK_RECOVERY);
    let [home, other] = home_first(&cluster).map(|it| &cluster[it]);
    let finish = "redis.call('SET', KEYS[1], 'done')";
    let scripts = [
        HeldScript::start(home, "own", "", finish),
        HeldScript::start(other, "relayed", "", finish),
    ];
    home.freeze();
    drop(scripts);
    sleep(PAUSE);
    home.thaw();
    release(home, "own");
    release(home, "relayed");
    until(TIMEOUT, "both scripts finish", || {
        Client::of(other).call("MGET own relayed").to_string() == "[done done]"
    });
}

#[test]
fn a_long_script_lets_replication_go_on_and_publishes_at_its_end() {
    let cluster = redis::site(2, &[]);
    let [home] = home_first(&cluster).map(|it| &cluster[it]);
    let [mut client, mut listener] = clients(&cluster);
    listener.run_all(["SUBSCRIBE news"]);
    let script = HeldScript::start(
        home,
        "latch",
        "local count = redis.call('PUBLISH', 'news', 'second')",
        "redis.call('SET', KEYS[1], 2) return count",
    );
    client.expect_all(&[
        ("MSET a 1 b 1", "OK"),
        ("WAIT 1 0", "1"),
        ("PUBLISH news first", "1"),
    ]);
    assert_eq!(script.finish(home).to_string(), "1");
    listener.expect_next("[message news first]");
    listener.expect_next("[message news second]");
    assert!(counted(home, &["stepwise_groups", "bounds"]) > 0);
}

#[test]
fn a_script_that_is_always_long_stays_whole_in_each_run() {
    let cluster = redis::site(1, &[]);
    let write = "redis.call('INCR', KEYS[1])";
    for count in 1..=3 {
        let script = ScriptInSpan::start(&cluster[0], "1 n", write, &format!("return {write}"));
        sleep(Duration::from_millis(200));
        assert_eq!(script.finish(&cluster[0]).number(), Some(2 * count));
    }
    assert_eq!(stepwise(&cluster), 0);
}

#[test]
fn a_script_for_another_shard_outlives_its_home() {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let mut cluster = redis::site(4, &[("shard-count", "2")]);
    let [home, owner] = home_first(&cluster);
    let [latch] = foreign_names(&cluster[home]);
    let _script = HeldScript::start(
        &cluster[home],
        &latch,
        "",
        "redis.call('SET', KEYS[1], 'done')",
    );
    cluster[home].kill();
    release(&cluster[owner], &latch);
    until(TIMEOUT, "the script finishes", || {
        Client::of(&cluster[owner])
            .call(&format!("GET {latch}"))
            .to_string()
            == "done"
    });
}

#[test]
fn a_script_across_shards_outlives_an_owner_that_freezes() {
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    let settings = [&[("shard-count", "2")], timeouts::QUICK_RECOVERY].concat();
    let cluster = redis::site(4, &settings);
    let first = shard_of_node(&cluster[await_home(&cluster)]);
    let owners = cluster.iter().filter(|it| shard_of_node(it) != first);
    // One of the two is the serving owner.
    for (round, owner) in owners.enumerate() {
        let home = &cluster[await_home(&cluster)];
        let [latch] = foreign_names(owner);
        let [target] = foreign_names(home);
        let additions = format!(
            "local n = 0 for i = 1, 3 do n = n + redis.call('SADD', '{target}', {round} .. i) end return n"
        );
        let script = HeldScript::start(home, &latch, "", &additions);
        owner.freeze();
        // A reply that waits for a failed serving owner is in doubt.
        let reply = script.finish(home);
        assert!(
            reply.number() == Some(3) || reply.code() == Some("INDOUBT"),
            "{reply}"
        );
        Client::of(home).expect(&format!("SCARD {target}"), &(3 * (round + 1)).to_string());
        owner.thaw();
        cluster.await_connected();
        cluster.await_convergence(TIMEOUT);
    }
}

#[test]
fn groups_for_one_other_shard_run_there_and_publish_at_their_home() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(4, &[("shard-count", "2")]);
    let [home] = home_first(&cluster).map(|it| &cluster[it]);
    let [mut client, _, mut listener] = clients(&cluster);
    let [a, b] = foreign_names(home);
    listener.run_all(["SUBSCRIBE news"]);
    let replies = client.pipeline(
        format!(
            "MSET {a} 1 {b} 1;MULTI;INCR {a};PUBLISH news first;INCR {b};EXEC;PUBLISH news second"
        )
        .split(';'),
    );
    assert_eq!(replies[5].to_string(), "[2 1 2]");
    listener.expect_next("[message news first]");
    listener.expect_next("[message news second]");
    let undeclared = "return redis.call('INCR', ARGV[1]) + redis.call('INCR', ARGV[2])";
    assert_eq!(
        client.eval(undeclared, &format!("0 {a} {b}")).to_string(),
        "6"
    );
    assert_eq!(counted(home, &["stepwise_groups"]), 0);
    client.expect("MSET a 1 b 1 c 1 d 1 e 1 f 1 g 1 h 1", "OK");
    assert_eq!(counted(home, &["stepwise_groups", "shards"]), 1);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn no_counter_loses_its_ttl_with_shards() {
        no_counter_loses_its_ttl(4, &[("shard-count", "2")]);
    }

    #[test]
    #[ignore = "second tier"]
    fn a_planned_stop_lets_a_long_script_finish_and_serves_other_commands_meanwhile() {
        slots::HEAVY.take_slot();
        let mut cluster = redis::site(2, &[]);
        let [home, other] = home_first(&cluster);
        let script = HeldScript::start(
            &cluster[other],
            "latch",
            "",
            "return redis.call('SET', KEYS[1], 'done')",
        );
        cluster[home].terminate();
        let mut client = Client::of(&cluster[other]);
        // A stop without scripts ends its commands after 6 s.
        for round in 0..7 {
            client.expect(&format!("SETNX lock{round} a"), "1");
            sleep(Duration::from_secs(1));
        }
        assert_eq!(script.finish(&cluster[other]).to_string(), "OK");
        assert!(cluster[home].await_exit(TIMEOUT).success());
        client.expect("GET latch", "done");
    }
}

//! An honest script finishes, and is isolated at the keys that it has not declared.

use std::thread;
use std::time::Duration;

use super::held_script::{HeldScript, foreign_names, peek};
use super::{clients, counted, home_first};
use crate::support::redis::{self, Client};
use crate::support::waiting::sleep;
use crate::support::{Cluster, Replica, slots};

/// Gives scripts that cannot finish the time to go as far as they can.
const HEAD_START: Duration = Duration::from_millis(300);

/// Reads its key, and then uses an undeclared key that its source does not reveal.
const REWRITE: &str = "local n = redis.call('GET', KEYS[1]) or 0 local b = 'b' \
                       redis.call('TYPE', b) redis.call('SET', KEYS[1], n + 1)";

fn send_script(node: &Replica, source: &str, key: &str) -> Client {
    let mut client = Client::of(node);
    client
        .send(redis::encode(&["EVAL", source, "1", key]))
        .unwrap();
    client
}

fn no_addition_vanishes(cluster: &Cluster, declared: &str, set: &str) {
    let drain =
        "local all = redis.call('SMEMBERS', ARGV[1]) redis.call('DEL', ARGV[1]) return #all";
    let [mut client, mut adder] = clients(cluster);
    let mut drain = || {
        client
            .eval(drain, &format!("1 {declared} {set}"))
            .number()
            .unwrap()
    };
    let mut drained = 0;
    thread::scope(|scope| {
        let adding = scope.spawn(|| {
            for member in 0..500 {
                adder.expect(&format!("SADD {set} {member}"), "1");
            }
        });
        while !adding.is_finished() {
            drained += drain();
        }
    });
    assert_eq!(drained + drain(), 500);
}

#[test]
fn no_addition_vanishes_from_an_undeclared_set_that_a_script_drains() {
    no_addition_vanishes(&redis::site(1, &[]), "lock", "tag");
}

#[test]
fn a_delegated_script_has_its_claims_at_its_home() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(4, &[("shard-count", "2")]);
    let [home] = home_first(&cluster);
    let [declared, set] = foreign_names(&cluster[home]);
    no_addition_vanishes(&cluster, &declared, &set);
}

#[test]
fn a_script_that_must_wait_for_the_right_to_claim_starts_again() {
    let cluster = redis::site(1, &[]);
    let node = &cluster[0];
    let first = HeldScript::start(
        node,
        "latch",
        "redis.call('TYPE', 'a')",
        "redis.call('INCR', 'n')",
    );
    let mut second = send_script(node, REWRITE, "n");
    // The waiting script ends the first one's old claims. Releasing the first one earlier would let
    // both change `n` at once.
    second.expect_next("nil");
    let reads = counted(node, &["commands_total", "\"GET\""]);
    assert!(reads > 1, "the second script has read only once");
    first.finish(node);
    second.expect("GET n", "2");
}

#[test]
fn a_script_that_has_claimed_before_waits_for_the_right_and_runs_once() {
    let cluster = redis::site(1, &[]);
    let node = &cluster[0];
    send_script(node, REWRITE, "n").expect_next("nil");
    let reads = || counted(node, &["commands_total", "\"GET\""]);
    let earlier = reads();
    let holder = HeldScript::start(node, "latch", "redis.call('TYPE', 'a')", "");
    send_script(node, REWRITE, "n").expect_next("nil");
    assert_eq!(reads(), earlier + 1);
    holder.finish(node);
}

#[test]
fn known_scripts_queue_before_they_begin_and_delay_no_unrelated_one() {
    let cluster = redis::site(1, &[]);
    let node = &cluster[0];
    let mut client = Client::of(node);
    let pair = "redis.call('INCR', KEYS[1]) local b = 'b' redis.call('TYPE', b) redis.call('INCR', KEYS[1])";
    client.eval(pair, "1 earlier");

    let first = HeldScript::start(node, "latch", "redis.call('TYPE', 'a')", "");
    client.run_all(["MULTI", "INCR before"]);
    client.eval(pair, "1 inside");
    client.send("INCR before\r\nEXEC\r\n").unwrap();
    let waiting: Vec<_> = (0..40)
        .map(|it| send_script(node, pair, &format!("n{it}")))
        .collect();
    let mut new = send_script(node, &pair.replace(", b)", ", 'b')"), "new");
    sleep(HEAD_START);
    for key in ["before", "n0", "new"] {
        assert_ne!(peek(node, key), Some(1), "{key} is half done");
    }
    send_script(node, "return redis.call('INCR', KEYS[1])", "unrelated").expect_next("1");
    first.finish(node);
    new.expect_next("nil");
    for mut client in waiting {
        client.expect_next("nil");
    }
}

#[test]
fn a_long_script_gives_up_its_claims_to_others_and_goes_on() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(1, &[]);
    let node = &cluster[0];
    let script = HeldScript::start(
        node,
        "latch",
        "redis.call('INCR', 'n')",
        "return redis.call('INCR', 'n')",
    );
    send_script(node, "return redis.call('INCR', 'n')", "other").expect_next("2");
    assert_eq!(script.finish(node).to_string(), "3");
}

/// A wait in a cycle would end only when a script loses its claims, after 2 s. Those behind it
/// would then exceed their timeout.
#[test]
fn the_first_runs_of_delegated_scripts_do_not_wait_for_each_other() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(4, &[("shard-count", "2")]);
    let [home] = home_first(&cluster).map(|it| &cluster[it]);
    let keys: [String; 6] = foreign_names(home);
    for round in 0..10 {
        let source = format!(
            "local other = ARGV[1] redis.call('INCR', KEYS[1]) redis.call('INCR', other) -- {round}"
        );
        let mut clients: Vec<_> = (0..24).map(|_| Client::of(home)).collect();
        for (at, client) in clients.iter_mut().enumerate() {
            client
                .send(redis::encode(&[
                    "EVAL",
                    &source,
                    "1",
                    &keys[at % 6],
                    &keys[(at + 1) % 6],
                ]))
                .unwrap();
        }
        for mut client in clients {
            client.expect_next("nil");
        }
    }
    Client::of(home).expect(&format!("MGET {}", keys.join(" ")), "[80 80 80 80 80 80]");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn an_honest_script_finishes_beyond_the_bounds_of_a_span() {
        slots::HEAVY.take_slot();
        let cluster = redis::site(1, &[]);
        let mut client = Client::of(&cluster[0]);
        let items = |chunk: usize, form: fn(usize) -> String| {
            (chunk * 1_000..).take(1_000).map(form).collect::<String>()
        };
        client.run_all(
            (0..100).map(|it| format!("MSET{}", items(it, |it| format!(" group:{it} 1")))),
        );
        client.run_all(
            (0..30).map(|it| format!("ZADD due{}", items(it, |it| format!(" {it} {it}")))),
        );
        let flush = "local cursor, count = '0', 0
        repeat
            local page = redis.call('SCAN', cursor, 'MATCH', 'group:*', 'COUNT', 1000)
            cursor = page[1]
            for _, key in ipairs(page[2]) do count = count + redis.call('DEL', key) end
        until cursor == '0'
        return count";
        assert_eq!(client.eval(flush, "0").to_string(), "100000");
        let migrate = "local due = redis.call('ZRANGE', KEYS[1], 0, -1)
        for _, item in ipairs(due) do redis.call('ZREM', KEYS[1], item) end
        for _, item in ipairs(due) do redis.call('SADD', KEYS[2], item) end";
        assert_eq!(client.eval(migrate, "2 due ready").to_string(), "nil");
        client.expect_all(&[("SCARD ready", "30000"), ("DBSIZE", "1")]);
    }
}

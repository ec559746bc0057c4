//! The commands of a pipeline travel together, and each still gets its own reply.

use std::thread;

use super::name_in;
use super::sites::clients;
use crate::support::redis::{self, Client, incompressible};
use crate::support::{Replica, TIMEOUT};

#[test]
fn an_error_within_a_run_affects_no_other_command() {
    let cluster = redis::sharded(&[]);
    let mut client = Client::of(&cluster[0]).select(2);
    for shard in ["s0", "s1"] {
        let [a, b, c] = ["a", "b", "c"].map(|stem| name_in(&cluster[0], shard, stem));
        client.expect_all(&[
            (format!("SETEX {a} 1000 text"), "OK"),
            (format!("HSET {b} f 1 g 2"), "2"),
            (format!("HSET {a} f 1"), "-WRONGTYPE"),
            (format!("ZADD {c} 1 m"), "1"),
            (format!("ZADD {b} 1 m"), "-WRONGTYPE"),
            (format!("HSET {c} f 1"), "-WRONGTYPE"),
            (format!("HSET {b} g 3 h 4"), "1"),
            (format!("ZADD {c} 2 m x n"), "-ERR"),
            (format!("SADD {a} m"), "-WRONGTYPE"),
            (format!("DEL {a}"), "1"),
            (format!("EXPIRE {a} 1000"), "0"),
            (format!("SADD {a} m"), "1"),
            (format!("SISMEMBER {a} m"), "1"),
            (format!("GET {a}"), "-WRONGTYPE"),
            (format!("TTL {a}"), "-1"),
            (format!("HGET {c} m"), "-WRONGTYPE"),
            (format!("ZSCORE {c} m"), "1"),
            (format!("HGETALL {b}"), "[f 1 g 3 h 4]"),
        ]);
    }
}

#[test]
fn increments_in_a_run_get_the_replies_that_they_get_alone() {
    let cluster = redis::sharded(&[]);
    let mut client = Client::of(&cluster[0]).select(2);
    for shard in ["s0", "s1"] {
        let [n, x, h, z] = ["n", "x", "h", "z"].map(|stem| name_in(&cluster[0], shard, stem));
        client.expect(&format!("INCRBYFLOAT {x} 0.5"), "0.5");
        client.expect(&format!("INCRBYFLOAT {x} 0.5"), "1");
        let commands = [
            (format!("INCR {n}"), "1"),
            (format!("HINCRBY {h} f 5"), "5"),
            (format!("DECRBY {n} 3"), "-2"),
            (format!("ZINCRBY {z} 1.5 m"), "1.5"),
            (format!("INCRBY {n} one"), "-ERR"),
            (format!("DECR {n}"), "-3"),
            (format!("INCR {x}"), "2"),
            (format!("INCR {h}"), "-WRONGTYPE"),
            (format!("HSET {h} text a"), "1"),
            (format!("HINCRBY {h} text 1"), "-ERR"),
            (format!("HINCRBY {h} f -7"), "-2"),
            (format!("ZINCRBY {z} inf m"), "inf"),
            (format!("SET {n} {}", i64::MAX), "OK"),
            (format!("INCR {n}"), "-ERR"),
            (format!("DEL {n}"), "1"),
            (format!("INCRBY {n} 7"), "7"),
        ];
        // Each command in turn is the last one of a run that could be made whole.
        for split in 0..commands.len() {
            client.expect_all(&commands[..split]);
            client.expect_all(&commands[split..]);
            client.expect(&format!("DEL {n} {h} {z}"), "3");
            client.expect(&format!("INCRBYFLOAT {x} -1"), "1");
        }
    }
}

#[test]
fn commands_on_one_string_see_each_other_and_fail_alone() {
    let cluster = redis::sharded(&[("body-max-bytes", "100000")]);
    let mut client = Client::of(&cluster[0]).select(2);
    for shard in ["s0", "s1"] {
        let [s, h] = ["s", "h"].map(|stem| name_in(&cluster[0], shard, stem));
        client.expect_all(&[
            (format!("SETEX {s} 1000 a"), "OK"),
            (format!("APPEND {s} b"), "2"),
            (format!("SETBIT {s} 6 1"), "0"),
            (format!("SETBIT {s} 6 1"), "1"),
            (format!("SETRANGE {s} 2 de"), "4"),
            (format!("SETRANGE {s} 200000 x"), "-UNSUPPORTED"),
            (format!("APPEND {s} f"), "5"),
            (format!("SETBIT {s} 0 2"), "-ERR"),
            (format!("APPEND {s} g"), "6"),
            (format!("GETRANGE {s} 0 -1"), "cbdefg"),
            (format!("GETBIT {s} 6"), "1"),
            (format!("BITCOUNT {s} 0"), "-ERR"),
            (format!("BITPOS {s} 1"), "1"),
            (format!("HSET {h} f 1"), "1"),
            (format!("APPEND {h} a"), "-WRONGTYPE"),
            (format!("SETBIT {h} x 1"), "-ERR"),
        ]);
        client.expect_ttl(&s, 1_000);
    }
}

#[test]
fn concurrent_pipelines_of_appends_lose_and_repeat_nothing() {
    const COUNT: i64 = 500;
    let cluster = redis::site(2, &[]);
    let work = |mut client: Client| -> Vec<i64> {
        let replies = client.pipeline((0..COUNT).map(|_| "APPEND s x"));
        replies.iter().map(|it| it.number().unwrap()).collect()
    };
    let [at_home, relaying] = clients(&cluster);
    let mut lengths = thread::scope(|scope| {
        let other = scope.spawn(|| work(relaying));
        [work(at_home), other.join().unwrap()].concat()
    });
    lengths.sort_unstable();
    assert!(lengths.into_iter().eq(1..=2 * COUNT));
    cluster.await_convergence(TIMEOUT);
}

#[test]
fn concurrent_pipelines_on_the_same_keys_lose_and_repeat_nothing() {
    const ROUNDS: i64 = 300;
    let cluster = redis::site(2, &[]);
    let work = |mut client: Client, name: &str| -> [Vec<i64>; 3] {
        let round = |it| {
            [
                "INCR n".to_owned(),
                format!("SADD s {it}"),
                format!("RPUSH l {name}{it}"),
            ]
        };
        let replies = client.pipeline((0..ROUNDS).flat_map(round));
        let numbers: Vec<_> = replies.iter().map(|it| it.number().unwrap()).collect();
        let column = |first| numbers.iter().skip(first).step_by(3).copied().collect();
        [0, 1, 2].map(column)
    };
    let [at_home, relaying] = clients(&cluster);
    let [ours, theirs] = thread::scope(|scope| {
        let other = scope.spawn(|| work(relaying, "b"));
        [work(at_home, "a"), other.join().unwrap()]
    });
    for column in [0, 2] {
        assert!(ours[column].is_sorted() && theirs[column].is_sorted());
        let mut all = [&ours[column][..], &theirs[column]].concat();
        all.sort_unstable();
        assert!(all.into_iter().eq(1..=2 * ROUNDS));
    }
    assert_eq!(ours[1].iter().chain(&theirs[1]).sum::<i64>(), ROUNDS);
}

#[test]
fn a_full_store_refuses_only_the_writes_of_a_run_that_need_room() {
    let cluster = redis::sharded(&[("store-max-bytes", "400000"), ("body-max-bytes", "100000")]);
    let mut client = Client::of(&cluster[0]).select(2);
    let remote = |stem: &str| name_in(&cluster[0], "s1", stem);
    let [a, b, c] = ["a", "b", "c"].map(remote);
    let local = name_in(&cluster[0], "s0", "k");
    client.expect(&format!("MSET {a} old {b} old {c} old"), "OK");
    // The last one takes the store so far beyond its limit that no DEL below makes room.
    let filler = incompressible(30_000);
    assert!((0..20).any(|it| {
        let key = remote(&format!("filler{it}-"));
        client.call(&format!("SET {key} {filler}")).code() == Some("OOM")
    }));
    cluster.await_convergence(TIMEOUT);
    let page = incompressible(4_000);
    client.expect_all(&[
        (format!("DEL {a}"), "1"),
        (format!("SET {b} {page}"), "-OOM"),
        (format!("EXPIRE {b} 1000"), "1"),
        (format!("HSET {a} f {page}"), "-OOM"),
        (format!("DEL {c}"), "1"),
        (format!("SET {local} new"), "OK"),
        (format!("EXISTS {a} {c}"), "0"),
        (format!("MGET {b} {local}"), "[old new]"),
    ]);
    client.expect_ttl(&b, 1_000);
}

#[test]
fn a_pipeline_may_write_and_read_more_than_one_request_holds() {
    let cluster = redis::sharded(&[("body-max-bytes", "20000")]);
    let mut client = Client::of(&cluster[0]);
    let values: Vec<_> = (0..100).map(|it| incompressible(1_500 + it)).collect();
    let numbered = values.iter().enumerate();
    let writes = numbered
        .clone()
        .map(|(key, it)| (format!("HSET {key} f {it}"), "1"));
    let reads = numbered.map(|(key, it)| (format!("HGET {key} f"), it.as_str()));
    client.expect_all(&writes.chain(reads).collect::<Vec<_>>());
}

#[test]
fn a_write_carries_the_expire_behind_it_and_both_get_their_replies() {
    let cluster = redis::site(2, &[]);
    let writes_accepted = || {
        let count = |it: &Replica| it.metrics().value("causet_writes_accepted_total").unwrap();
        cluster.iter().map(count).sum::<f64>()
    };
    let [mut at_home, mut relaying] = clients(&cluster);
    for (number, command, first, second) in [
        (0, "HSET # f 1", "1", "0"),
        (1, "HMSET # f 1", "OK", "OK"),
        (2, "HINCRBY # f 2", "2", "4"),
        (3, "INCR #", "1", "2"),
        (4, "DECRBY # 2", "-2", "-4"),
        (5, "SADD # m", "1", "0"),
    ] {
        let key = format!("k{number}");
        let command = command.replace('#', &key);
        let before = writes_accepted();
        let transaction = [
            "MULTI",
            &command,
            &format!("EXPIRE {key} 500"),
            "PING",
            "EXEC",
        ];
        let replies = relaying.pipeline(transaction);
        assert_eq!(replies[4].to_string(), format!("[{first} 1 PONG]"));
        assert_eq!(Some(writes_accepted() - before), Some(1.0), "{command}");
        at_home.expect_ttl(&key, 500);
        let replies = at_home.pipeline([command, format!("PEXPIRE {key} 900000")]);
        assert_eq!(Some(writes_accepted() - before), Some(2.0), "{key}");
        assert_eq!(replies[0].to_string(), second);
        assert_eq!(replies[1].number(), Some(1));
        relaying.expect_ttl(&key, 900);
    }
}

#[test]
fn an_expire_runs_by_itself_after_a_command_that_cannot_carry_it() {
    let cluster = redis::site(1, &[]);
    let mut client = Client::of(&cluster[0]);
    client.expect_all(&[
        ("SET text a", "OK"),
        ("HSET text f 1", "-WRONGTYPE"),
        ("EXPIRE text 500", "1"),
        ("ZADD absent XX 1 m", "0"),
        ("EXPIRE absent 500", "0"),
        ("HSET a f 1", "1"),
        ("EXPIRE b 500", "0"),
        ("HSET a f 2", "0"),
        ("EXPIRE a 500 XX", "0"),
        ("HSET a f 3", "0"),
        ("EXPIRE a soon", "-ERR"),
        ("HSET a f 4", "0"),
        ("EXPIRE a", "-ERR"),
        ("TTL a", "-1"),
        ("HSET a f 5", "0"),
        ("EXPIRE a 0", "1"),
        ("EXISTS a absent", "0"),
    ]);
    client.expect_ttl("text", 500);
}

#[test]
fn a_full_store_renews_all_counters_that_it_has_taken_with_their_expire() {
    let cluster = redis::site(
        1,
        &[("store-max-bytes", "300000"), ("body-max-bytes", "100000")],
    );
    let mut client = Client::of(&cluster[0]);
    let mut count = |key, seconds| {
        let commands = [format!("INCR k{key}"), format!("EXPIRE k{key} {seconds}")];
        client
            .pipeline(commands)
            .iter()
            .all(|it| it.code().is_none())
    };
    let keys = (0..5_000).take_while(|it| count(*it, 1_000)).count();
    assert!((100..5_000).contains(&keys), "{keys}");
    assert!((0..keys).all(|it| count(it, 2_000)));
}

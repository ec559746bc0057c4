//! The commands of a pipeline travel together, and each still gets its own reply.

use super::name_in;
use crate::support::TIMEOUT;
use crate::support::redis::{self, Client, incompressible};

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

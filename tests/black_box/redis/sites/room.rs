//! A full store refuses a group whole, or lets it finish from its reserve.

use super::clients;
use crate::support::redis::{self, Client, incompressible};
use crate::support::{Cluster, TIMEOUT, slots, until};

const SMALL_STORE: &[(&str, &str)] =
    &[("store-max-bytes", "1000000"), ("body-max-bytes", "100000")];

/// Some of these are in each shard.
const HASHES: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Returns a site whose stores are full, and a client of its home.
fn full_site(nodes: usize, settings: &[(&str, &str)]) -> (Cluster, Client) {
    let cluster = redis::site(nodes, &[SMALL_STORE, settings].concat());
    let [mut client] = clients(&cluster);
    client.run_all(HASHES.map(|it| format!("HSET {it} field old")));
    client.run_all(["SET text old", "SADD target old", "SADD source x y z"]);
    let page = incompressible(10_000);
    let mut keys = 0..;

    until(TIMEOUT, "every shard is full", || {
        let replies = client.pipeline(
            keys.by_ref()
                .take(30)
                .map(|it| format!("SET page{it} {page}")),
        );
        replies.iter().all(|it| it.code() == Some("OOM"))
    });
    // A part of the reserve keeps each store full when it prunes the metadata of its keys.
    let enlarge = "redis.call('DEL', KEYS[1]) redis.call('SET', KEYS[1], ARGV[1])";
    for key in 0..16 {
        client.eval(enlarge, &format!("1 page{key} {}", incompressible(12_000)));
    }
    (cluster, client)
}

fn expect_whole_refusals(client: &mut Client) {
    let long = incompressible(500);
    for hash in HASHES {
        for other in ["PING", "SET text new"] {
            let replies = client.pipeline(
                format!("MULTI;DEL {hash};{other};HSET {hash} other {long};EXEC").split(';'),
            );
            client.expect(&format!("HGETALL {hash}"), "[field old]");
            assert_eq!(replies[4].code(), Some("OOM"));
        }
        client.expect(&format!("MSET text new new-{hash} {long}"), "-OOM");
    }
    assert_eq!(
        client
            .eval(
                "redis.call('MSET', KEYS[1], 'new', KEYS[2], 1)",
                "2 text fresh"
            )
            .code(),
        Some("OOM")
    );
    client.expect_all(&[
        ("SUNIONSTORE target source", "-OOM"),
        ("SMEMBERS target", "[old]"),
        ("GET text", "old"),
    ]);
    let replies = client.pipeline(["MULTI", "SET text new", "DEL a b", "EXEC"]);
    assert_eq!(replies[3].to_string(), "[OK 2]");
}

#[test]
fn a_full_store_refuses_a_group_before_its_first_write() {
    let (_cluster, mut client) = full_site(1, &[]);
    expect_whole_refusals(&mut client);
}

#[test]
fn full_shards_refuse_a_group_before_its_first_write() {
    slots::HEAVY.take_slot();
    let (_cluster, mut client) = full_site(4, &[("shard-count", "2")]);
    expect_whole_refusals(&mut client);
}

#[test]
fn a_script_finishes_from_the_reserve_until_half_of_that_is_spent() {
    let (_cluster, mut client) = full_site(1, &[]);
    let rewrite = "redis.call('DEL', KEYS[1]) return redis.call('HSET', KEYS[1], 'field', ARGV[1])";
    let value = incompressible(20_000);
    let mut outcomes = Vec::new();
    for hash in HASHES {
        outcomes.push(client.eval(rewrite, &format!("1 {hash} {value}")));
        client.expect(&format!("HLEN {hash}"), "1");
    }
    assert_eq!(
        (outcomes[0].number(), outcomes[5].code()),
        (Some(1), Some("OOM"))
    );
    assert_eq!(
        client
            .eval("return redis.call('DEL', KEYS[1])", "1 a")
            .number(),
        Some(1)
    );
}

#[test]
fn a_script_moves_more_than_the_reserve_in_a_full_store() {
    const JOBS: usize = 800;
    let cluster = redis::site(2, SMALL_STORE);
    let [mut client] = clients(&cluster);
    let padding = incompressible(300);
    client.run_all((0..JOBS).map(|it| format!("ZADD due {it} {it}{padding}")));
    let page = incompressible(10_000);
    let mut pages = (0..).map(|it| format!("SET page{it} {page}"));
    until(TIMEOUT, "the store is full", || {
        client.pipeline(pages.next())[0].code() == Some("OOM")
    });
    let migrate = "local jobs = redis.call('ZRANGE', KEYS[1], 0, -1)
        redis.call('ZREMRANGEBYRANK', KEYS[1], 0, -1)
        for _, job in ipairs(jobs) do
          redis.call('RPUSH', KEYS[2], job) redis.call('RPUSH', KEYS[3], 1)
        end
        return #jobs";
    let reply = client.eval(migrate, "3 due ready notify");
    assert_eq!(reply.to_string(), JOBS.to_string());
    client.expect("LLEN ready", &JOBS.to_string());
}

#[test]
fn a_transaction_that_exceeds_the_room_and_the_reserve_is_refused_whole() {
    let cluster = redis::site(1, SMALL_STORE);
    let mut client = Client::of(&cluster[0]);
    for (pages, keys) in [(120, "0"), (70, "70")] {
        client.expect("MULTI", "OK");
        client.fill("page", pages, 10_000);
        client.call("EXEC");
        client.expect("DBSIZE", keys);
    }
}

#[test]
fn each_kind_of_write_passes_its_trial_at_another_shard() {
    slots::HEAVY.take_slot();
    let cluster = redis::site(4, &[SMALL_STORE, &[("shard-count", "2")]].concat());
    let [mut client] = clients(&cluster);
    let page = incompressible(50_000);
    client.run_all(HASHES.map(|it| format!("SADD set-{it} x y")));
    client.run_all([
        "MULTI",
        &format!("MSET {}", HASHES.map(|it| format!("{it} {page}")).join(" ")),
        "DEL a b c d e",
    ]);
    let writes = "INCR n-*;SETEX s-* 900 v;SETNX t-* v;EXPIRE set-* 900;SREM set-* x;HSET h-* f v;ZADD z-* 1 m;SUNIONSTORE u-* set-*;RENAME set-* r-*";
    for name in HASHES {
        client.run_all(writes.replace('*', name).split(';'));
    }
    assert!(
        client
            .call("EXEC")
            .items()
            .iter()
            .all(|it| it.code().is_none())
    );
    client.expect_all(&[
        ("DBSIZE", "43"),
        ("MGET n-a n-b n-c n-d n-e n-f", "[1 1 1 1 1 1]"),
    ]);
}

#[test]
fn a_write_that_only_its_transaction_makes_possible_is_judged_too() {
    let (_cluster, mut client) = full_site(1, &[]);
    let value = incompressible(20_000);
    let mut outcomes = Vec::new();
    for hash in HASHES {
        let refill = format!("MULTI;DEL {hash};HSETNX {hash} field {value};EXEC");
        outcomes.push(client.pipeline(refill.split(';'))[3].code() == Some("OOM"));
        client.expect(&format!("HLEN {hash}"), "1");
    }
    assert_eq!((outcomes[0], outcomes[5]), (false, true));
    for refill in [
        "COPY a text",
        "RENAMENX a text",
        "SUNIONSTORE text source text",
    ] {
        let replies = client.pipeline(["MULTI", "DEL text", refill, "EXEC"]);
        assert_eq!(replies[3].code(), Some("OOM"), "{refill}");
        client.expect("GET text", "old");
    }
}

#[test]
fn a_new_script_that_shows_an_addition_needs_half_of_the_reserve() {
    let (_cluster, mut client) = full_site(1, &[]);
    let arguments = format!("0 {}", incompressible(20_000));
    for hash in HASHES.iter().chain(&HASHES) {
        let source =
            format!("redis.call('DEL', '{hash}') redis.call('HSET', '{hash}', 1, ARGV[1])");
        let reply = client.eval(&source, &arguments);
        assert!(reply.code().is_none_or(|it| it == "OOM"), "{reply}");
        client.expect(&format!("HLEN {hash}"), "1");
    }
    client.expect("HGETALL f", "[field old]");
    let removal = "redis.call('PERSIST', 'f') return redis.call('DEL', 'f')";
    assert_eq!(client.eval(removal, "0").number(), Some(1));
}

#[test]
fn a_full_store_takes_a_write_in_place_and_the_expire_behind_it() {
    let (_cluster, mut client) = full_site(1, &[]);
    client.expect_all(&[
        ("HSET a field new", "0"),
        ("EXPIRE a 500", "1"),
        ("HSET b other new", "-OOM"),
        ("EXPIRE b 500", "1"),
    ]);
    client.expect_ttl("a", 500);
}

//! The behaviour of hashes, sets and sorted sets that no comparison with Redis covers.

use std::collections::BTreeSet;

use serde_json::json;

use super::story::{Story, WEST};
use crate::support::redis::{self, Client, Reply, incompressible};
use crate::support::{Metadata, run, tools};

#[test]
fn an_object_from_http_is_a_hash_even_if_its_fields_begin_like_those_of_a_sorted_set() {
    let node = redis::node(&[]).start();
    node.create("redis%2F0%2Fk", r#"{"$zone":"1","$z":"2"}"#);
    Client::of(&node).expect_all(&[
        ("TYPE k", "hash"),
        ("HGET k $zone", "1"),
        ("ZCARD k", "-WRONGTYPE"),
        ("ZADD k 1 one", "-WRONGTYPE"),
        ("HSET k $zone east f new", "1"),
        ("HLEN k", "3"),
        ("HMGET k $zone $z f", "[east 2 new]"),
        ("HSTRLEN k $zone", "4"),
        ("HDEL k $z f absent", "2"),
        ("HEXISTS k $z", "0"),
        ("HSCAN k 0", "[0 [$zone east]]"),
        ("HDEL k $zone", "1"),
        ("EXISTS k", "0"),
    ]);
}

#[test]
fn http_reads_and_writes_a_sorted_set_as_an_object() {
    let node = redis::node(&[]).start();
    node.create("redis%2F0%2Fk", r#"{"$z:a":"10","$z:b":"9","$z:c":"-1"}"#);
    Client::of(&node).expect_all(&[
        ("TYPE k", "zset"),
        ("ZRANGE k 0 -1", "[c b a]"),
        ("HLEN k", "-WRONGTYPE"),
        ("ZADD k 2.5 a 3 d", "1"),
        ("ZREM k c", "1"),
        ("ZRANGE k 0 -1", "[a d b]"),
    ]);
    let found = node.get("redis%2F0%2Fk", &Metadata::none()).json();
    assert_eq!(
        found["value"],
        json!({"$z:a": "2.5", "$z:b": "9", "$z:d": "3"})
    );
}

#[test]
fn sorted_sets_merge_by_member() {
    Story::in_database(0)
        .east("ZADD scores 1 a 2 b; ZADD deleted 1 a; ZADD emptied 1 a")
        .cut()
        .west("ZADD scores 9 a; ZADD emptied 2 b")
        .east("ZADD scores 5 a 6 b; DEL deleted; ZREM emptied a")
        .west("ZADD scores 3 b; ZADD deleted 2 b")
        .heal()
        .expect("ZRANGE scores 0 -1 WITHSCORES", "[b 3 a 5]")
        .expect("ZRANGE deleted 0 -1", "[b]")
        .expect("ZRANGE emptied 0 -1", "[b]");
}

#[test]
fn a_sorted_set_that_meets_a_hash_becomes_its_fields() {
    Story::in_database(0)
        .cut()
        .east("HSET k f v")
        .west("ZADD k 1 m")
        .heal()
        .expect("TYPE k", "hash")
        .expect("HGETALL k", "[$z:m 1 f v]")
        .expect("HLEN k", "2")
        .expect("ZCARD k", "-WRONGTYPE");
}

#[test]
fn counts_and_ranks_leave_out_an_expired_incarnation() {
    Story::in_database(0)
        .cut()
        .east("HSET h a 1; SADD s a; ZADD z 2 a")
        .west("HSET h b 1; SADD s b; ZADD z 1 b; PEXPIRE h 1; PEXPIRE s 1; PEXPIRE z 1")
        .await_absence(WEST, "h s z")
        .heal()
        .expect("HLEN h", "1")
        .expect("SCARD s", "1")
        .expect("ZCARD z", "1")
        .expect("ZRANK z a", "0");
}

#[test]
fn srandmember_draws_every_member_and_repeats_one_only_for_a_negative_count() {
    let node = redis::node(&[]).start();
    let mut client = Client::of(&node);
    client.run_all((0..21).map(|it| format!("SADD k m{it}")));
    client.expect("SREM k m7", "1");
    let distinct = |items: &[Reply]| items.iter().cloned().collect::<BTreeSet<_>>();
    let members = distinct(client.call("SMEMBERS k").items());
    // A thousand fair draws miss one of twenty members with a probability below 1e-20.
    assert_eq!(
        distinct(&client.pipeline(["SRANDMEMBER k"; 1_000])),
        members
    );
    assert_eq!(
        distinct(client.call("SRANDMEMBER k -1000").items()),
        members
    );
    let mut drawn = BTreeSet::new();
    for reply in client.pipeline(["SRANDMEMBER k 10"; 100]) {
        assert_eq!(distinct(reply.items()).len(), 10);
        drawn.extend(distinct(reply.items()));
    }
    assert_eq!(drawn, members);
}

#[test]
fn redis_cli_finds_the_key_of_each_type_that_takes_the_most_memory() {
    let Some(mut command) = tools::require_program("redis-cli", &["--version"]) else {
        return;
    };
    let cluster = redis::sharded(&[]);
    let mut client = Client::of(&cluster[0]);
    let types = [
        ("string", "SET @"),
        ("hash", "HSET @ f"),
        ("set", "SADD @"),
        ("zset", "ZADD @ 1"),
    ];
    for (kind, write) in types {
        for bytes in [10, 5_000, 700] {
            let start = write.replace('@', &format!("{kind}-{bytes}"));
            client.run_all([format!("{start} {}", incompressible(bytes))]);
        }
        let usage = client.call(&format!("MEMORY USAGE {kind}-5000"));
        assert!(
            (5_000..20_000).contains(&usage.number().unwrap()),
            "{kind}: {usage}"
        );
    }
    let endpoint = redis::endpoint(&cluster[0]);
    command.args(["-p", &endpoint.address.port().to_string(), "--memkeys"]);
    let output = run(command).expect_code(0).stdout;
    let (_, summary) = output.split_once("summary").unwrap();
    for (kind, _) in types {
        assert!(summary.contains(&format!("\"{kind}-5000\"")), "{output}");
    }
}

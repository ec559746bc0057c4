//! The stored format of Redis keys and values, and its fixtures.

use std::fs;

use serde_json::Value;

use crate::support::redis::{self, Client};
use crate::support::{Metadata, Replica};

/// A fixture has an export, and the inline commands that have made it.
const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures");

const READS: &[(&str, &str)] = &[
    ("MGET number padded text", r"*[$-5, $007, $hi \xe2\x82\xac]"),
    ("MGET session binary", r"*[$saved, $\x80a]"),
    (
        r#"MGET "k\xff" "k\xee\xbf\xbf" "" "#,
        "*[$byte, $character, $empty]",
    ),
    (r#"HMGET hash f $12345678 "\xfe" "#, r"*[$1, $\xff, $text]"),
    (r#"SMISMEMBER set a "\xff" $b c"#, "*[:1, :1, :1, :0]"),
    ("TYPE session", "+string"),
    ("INCR number", ":-4"),
    ("SELECT 15", "+OK"),
    ("GET text", "$other"),
];

const SORTED_SET_READS: &[(&str, &str)] = &[
    (
        "ZRANGE scores 0 -1 WITHSCORES",
        "*[$least, $-inf, $negative, $-1, $tenth, $0.10000000000000001, $time, $1798761600.5, $large, $1e+21, $greatest, $inf]",
    ),
    (
        "ZRANGE names 0 -1",
        r"*[$, $$z:a, $a, $\x80, $\xe2\x82\xac, $\xff]",
    ),
    ("ZRANGE window 0 -1 WITHSCORES", "*[$kept, $2, $moved, $4]"),
    ("PERSIST window", ":1"),
    ("TYPE window", "+zset"),
    ("ZADD window 3 new 1 moved", ":1"),
    ("ZRANK window new", ":2"),
    ("ZREM window kept moved new", ":3"),
    ("EXISTS window", ":0"),
    ("HGETALL hash", "*[$$z:a, $1]"),
];

const ELEMENT_READS: &[(&str, &str)] = &[
    ("LRANGE jobs 0 -1", r"*[$first, $7, $between, $, $\xff, $7]"),
    ("PERSIST jobs", ":1"),
    ("LPUSH jobs head", ":7"),
    ("RPUSH jobs tail", ":8"),
    ("LPOS jobs 7 COUNT 0", "*[:2, :6]"),
    (
        "XRANGE log - +",
        r"*[*[$1-1, *[$f, $7, $f, $\xff]], *[$5-0, *[$g, $text]]]",
    ),
    ("TYPE empty", "+stream"),
    ("XLEN empty", ":0"),
];

fn inline(client: &mut Client, line: &str) -> String {
    client.send(format!("{line}\n")).unwrap();
    format!("{:?}", client.receive().unwrap())
}

fn imported(fixture: &str) -> Replica {
    let node = redis::node(&[]).start();
    node.cli(&["import", &format!("{FIXTURES}/{fixture}/export.jsonl")])
        .expect_code(0);
    node
}

/// Returns all keys and values, with one name for the fields of all boxes.
fn contents(node: &Replica) -> (Value, Vec<String>) {
    let page = node.fetch("/kvs?values=true").expect_status(200).json();
    let values = page["values"]
        .as_array()
        .unwrap()
        .iter()
        .map(Value::to_string);
    let unnamed = |text: String| {
        if text.starts_with("{\"$") && !text.starts_with("{\"$z:") {
            format!("box{}", &text[11..])
        } else {
            text
        }
    };
    (page["keys"].clone(), values.map(unnamed).collect())
}

fn check_fixture(fixture: &str, reads: &[(&str, &str)]) {
    let commands = fs::read_to_string(format!("{FIXTURES}/{fixture}/commands.txt")).unwrap();
    let old = imported(fixture);
    let new = redis::site_node("east", &[("redis-home", "east=redis/")]).start();
    let mut writer = Client::of(&new);
    for line in commands.lines() {
        assert!(!inline(&mut writer, line).starts_with('-'), "{line}");
    }
    assert_eq!(contents(&new), contents(&old));
    let mut reader = Client::of(&old);
    for (line, reply) in reads {
        assert_eq!(inline(&mut reader, line), *reply);
    }
}

#[test]
fn the_fixture_reads_as_it_was_written_and_this_build_writes_the_same() {
    check_fixture("redis-1", READS);
}

#[test]
fn the_sorted_sets_read_as_they_were_written_and_this_build_writes_the_same() {
    check_fixture("redis-1-sorted-sets", SORTED_SET_READS);
}

#[test]
fn the_lists_and_streams_read_as_they_were_written_and_this_build_writes_the_same() {
    check_fixture("redis-1-elements", ELEMENT_READS);
}

#[test]
fn a_restored_hash_or_set_ends_with_its_last_part() {
    let node = imported("redis-1");
    let mut client = Client::of(&node);
    assert_eq!(inline(&mut client, r#"HDEL hash f $12345678 "\xfe""#), ":3");
    assert_eq!(inline(&mut client, r#"SREM set a "\xff" $b"#), ":3");
    client.expect("EXISTS hash set", "0");
}

#[test]
fn any_json_of_an_http_client_is_readable_and_flushall_leaves_other_keys() {
    let node = redis::node(&[]).start();
    let values = [
        ("a", "1.50"),
        ("b", r#""\ud800""#),
        ("h", r#"{ "$ref" : [1, 2] , "n":null }"#),
        ("s", r#"[ 1,"\u0041" ]"#),
    ];
    for (name, json) in values {
        node.create(&format!("redis%2F0%2F{name}"), json);
    }
    let mut client = Client::of(&node);
    client.expect("MGET a b", r#"[1.50 "\ud800"]"#);
    client.expect("HGETALL h", "[$ref [1, 2] n null]");
    client.expect("HSET h $ref new", "0");
    client.expect("HVALS h", "[new null]");
    client.expect("SMEMBERS s", "[1 A]");

    let others = ["other", "redis%2Fnotes", "redis%2F16%2Fk"];
    for key in others {
        node.create(key, "1");
    }
    client.expect("FLUSHALL", "OK");
    client.expect("DBSIZE", "0");
    for key in others {
        node.get(key, &Metadata::none()).expect_status(200);
    }
}

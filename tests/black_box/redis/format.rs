//! The stored format of Redis keys and values, and its fixture.

use serde_json::Value;

use crate::support::redis::{self, Client};
use crate::support::{Metadata, Replica};

const FIXTURE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/fixtures/redis-1/export.jsonl"
);

/// The inline commands that have made the fixture.
const COMMANDS: &str = include_str!("../../fixtures/redis-1/commands.txt");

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

fn inline(client: &mut Client, line: &str) -> String {
    client.send(format!("{line}\n")).unwrap();
    format!("{:?}", client.receive().unwrap())
}

fn imported() -> Replica {
    let node = redis::node(&[]).start();
    node.cli(&["import", FIXTURE]).expect_code(0);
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
        if text.starts_with("{\"$") {
            format!("box{}", &text[11..])
        } else {
            text
        }
    };
    (page["keys"].clone(), values.map(unnamed).collect())
}

#[test]
fn the_fixture_reads_as_it_was_written_and_this_build_writes_the_same() {
    let old = imported();
    let new = redis::node(&[]).start();
    let mut writer = Client::of(&new);
    for line in COMMANDS.lines() {
        assert!(!inline(&mut writer, line).starts_with('-'), "{line}");
    }
    assert_eq!(contents(&new), contents(&old));
    let mut reader = Client::of(&old);
    for (line, reply) in READS {
        assert_eq!(inline(&mut reader, line), *reply);
    }
}

#[test]
fn a_restored_hash_or_set_ends_with_its_last_part() {
    let node = imported();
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

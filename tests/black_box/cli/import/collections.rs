//! Sorted sets and large collections of the Redis port, in exports, imports and other commands.

use std::ops::Range;

use serde_json::{Value, json};

use super::{assert_says, contents, gzip, import};
use crate::support::redis::{self, Client};
use crate::support::{Replica, Request, TIMEOUT};

/// With this limit, no request or response holds a whole collection.
const SMALL_BODIES: &[(&str, &str)] = &[("body-max-bytes", "16384")];
const PARTS: u32 = 3_000;
const MERGE: [&str; 3] = ["--shard", "s0", "--merge"];
const SORTED_SET: &str = r#"{"key":"redis/0/z","value":{"$z:a":"2","$z:b":"-inf"},"ttl":900}"#;

fn node() -> Replica {
    redis::node(SMALL_BODIES).start()
}

fn fill(node: &Replica, numbers: Range<u32>) {
    let mut client = Client::of(node);
    for chunk in numbers.collect::<Vec<_>>().chunks(100) {
        let words = |part: fn(&u32) -> String| chunk.iter().map(part).collect::<String>();
        client.run_all([
            format!("HSET hash{}", words(|it| format!(" f\"{it} {it}"))),
            format!("SADD set{}", words(|it| format!(" m,{it}"))),
            format!("ZADD zset{}", words(|it| format!(" -{it} m{it}"))),
        ]);
    }
}

/// Returns a node with a collection of each type, and its backup.
fn source() -> (Replica, String) {
    let source = node();
    fill(&source, 0..PARTS);
    Client::of(&source).run_all(["EXPIRE hash 9000", "EXPIRE zset 9000"]);
    let backup = source.cli(&["export", "-o", "-"]).expect_code(0).stdout;
    (source, backup)
}

#[track_caller]
fn assert_restored(target: &Replica, source: &Replica) {
    assert!(contents(target) == contents(source), "the values differ");
    let mut client = Client::of(target);
    client.expect("TTL set", "-1");
    for command in ["TTL hash", "TTL zset"] {
        assert!(matches!(client.call(command).number(), Some(8_000..=9_100)));
    }
}

fn batch_get(node: &Replica, body: &Value) -> Value {
    node.request(&Request::new("POST", "/batch/get").json(body))
        .json()
}

/// Returns the entry of a hash whose fields have 64 KiB each.
fn wide_hash(fields: usize) -> String {
    let content = "x".repeat(64 << 10);
    let fields: Vec<_> = (0..fields)
        .map(|it| format!(r#""{it:04}":"{content}""#))
        .collect();
    format!(
        "{{\"key\":\"redis/0/wide\",\"value\":{{{}}}}}\n",
        fields.join(",")
    )
}

#[test]
fn collections_replace_their_keys_in_all_shards_and_keep_their_deadlines() {
    let (source, backup) = source();
    let cluster = redis::sharded(SMALL_BODIES);
    let target = &cluster[0];
    let output = import(target, &[], gzip(&backup)).expect_code(0);
    assert_says(&output, "3 keys created, 0 replaced");
    cluster.await_convergence(TIMEOUT);
    fill(target, PARTS..PARTS + 1);
    Client::of(target).expect("SETEX set 900 text", "OK");
    let output = import(target, &["--dry-run", "--overwrite"], &backup).expect_code(0);
    assert_says(&output, "dry run: 3 existing keys would be overwritten");
    let output = import(target, &["--overwrite"], backup.repeat(2)).expect_code(0);
    assert_says(&output, "0 keys created, 6 replaced");
    cluster.await_convergence(TIMEOUT);
    assert_restored(target, &source);
    let output = import(target, &["--shard", "s0,s1", "--merge"], &backup).expect_code(0);
    assert_says(&output, "3 exist and are kept");
}

#[test]
fn a_merge_completes_collections_that_are_too_large_to_read_and_keeps_newer_parts() {
    let (source, backup) = source();
    let target = node();
    fill(&target, 0..PARTS - 500);
    for node in [&source, &target] {
        Client::of(node).run_all([
            "HSET hash f\"2999 newer",
            "ZADD zset 7 m2999",
            "SADD set new",
        ]);
    }
    let output = import(&target, &[&MERGE[..], &["--dry-run"]].concat(), &backup).expect_code(0);
    assert_says(&output, "3 would be merged");
    let output = import(&target, &["--missing"], &backup).expect_code(0);
    for parts in ["499 fields", "499 members", "500 members"] {
        assert_says(&output, &format!("kept, but it lacks {parts}"));
    }
    for totals in ["3 merged", "3 exist and are kept"] {
        assert_says(&import(&target, &MERGE, &backup).expect_code(0), totals);
        assert_restored(&target, &source);
    }
}

#[test]
fn absent_collections_are_created_and_those_that_were_never_lost_are_kept() {
    let (source, backup) = source();
    for flags in [&MERGE[..], &["--missing"]] {
        let target = node();
        assert_says(
            &import(&target, flags, &backup).expect_code(0),
            "3 keys created",
        );
        assert_restored(&target, &source);
    }
    Client::of(&source).expect("ZREM zset m1", "1");
    import(&source, &MERGE, &backup).expect_code(0);
    Client::of(&source).expect("ZSCORE zset m1", "nil");
}

#[test]
fn a_merge_names_the_lists_and_streams_that_clients_have_created_since_the_backup() {
    let start = || redis::node(&[("redis-site", "a"), ("redis-db", "0=queue:a")]).start();
    let source = start();
    Client::of(&source).run_all(["RPUSH jobs a b", "XADD log 1-1 f a é 7", "RPUSH other a"]);
    let backup = source.cli(&["export", "-o", "-"]).expect_code(0).stdout;
    let output = import(&source, &MERGE, &backup).expect_code(0);
    assert_says(&output, "3 exist and are kept");
    assert!(!output.stderr.contains("kept, but"), "{output:?}");

    let target = start();
    let mut client = Client::of(&target);
    client.run_all(["RPUSH jobs c", "XADD log 2-1 f c", "SADD other c"]);
    let before = contents(&target);
    for flags in [&[&MERGE[..], &["--dry-run"]].concat(), &MERGE[..]] {
        let output = import(&target, flags, &backup).expect_code(1);
        for key in ["jobs", "log", "other"] {
            assert_says(&output, &format!(r#""redis/0/{key}": kept, but it was"#));
        }
        assert_says(&output, "not merged, which affects 3 keys");
        assert_eq!(contents(&target), before);
    }

    client.run_all(["RENAME jobs newer", "DEL log other"]);
    for totals in ["3 keys created", "3 exist and are kept"] {
        let output = import(&target, &MERGE, &backup).expect_code(0);
        assert_says(&output, totals);
        assert!(!output.stderr.contains("kept, but"), "{output:?}");
    }
    client.expect("LLEN jobs", "2");
    client.expect("LLEN newer", "1");
}

#[test]
fn a_merge_never_mixes_a_hash_and_a_sorted_set() {
    for parts in [1, PARTS] {
        let source = node();
        fill(&source, 0..parts);
        let backup = source.cli(&["export", "-o", "-"]).expect_code(0).stdout;
        let target = node();
        Client::of(&target).run_all(["ZADD hash 1 a", "HSET zset a 1", "INCR set"]);
        let before = contents(&target);
        let output = import(&target, &MERGE, &backup).expect_code(1);
        assert_eq!(output.stderr.matches("has another type").count(), 3);
        assert_eq!(contents(&target), before);
    }
}

#[test]
fn of_the_small_values_only_a_sorted_set_of_the_port_is_written_by_patches() {
    let node = node();
    let hash = r#"{"key":"redis/0/h","value":{"$z:a":"2","b":"1"}}"#;
    let repeats = r#"{"key":"redis/0/r","value":{ "$z:a" : "1", "$z:\u0061": "3" }}"#;
    let input = [
        SORTED_SET,
        &SORTED_SET.replace("redis/0/", ""),
        hash,
        repeats,
    ];
    import(&node, &[], input.join("\n")).expect_code(0);
    let read = batch_get(
        &node,
        &json!({"keys": ["redis/0/z", "z", "redis/0/h"], "patched": true}),
    );
    let is_patched = [0, 1, 2].map(|at| read["results"][at]["patched"]["created-ms"].is_u64());
    assert_eq!(is_patched, [true, false, false]);
    Client::of(&node).expect("ZRANGE z 0 -1 WITHSCORES", "[b -inf a 2]");
    Client::of(&node).expect("ZRANGE r 0 -1 WITHSCORES", "[a 3]");
}

#[test]
fn a_collection_that_does_not_fit_leaves_its_key_unchanged() {
    let node = node();
    Client::of(&node).expect("HSET wide a 1", "1");
    let long_key = SORTED_SET.replace("/z", &"/z".repeat(200));
    let strict = redis::node(&[("key-max-chars", "100")]).start();
    for flags in [&["--dry-run"][..], &[]] {
        assert_says(
            &import(&node, flags, wide_hash(2)).expect_code(1),
            "raise --body-max-bytes",
        );
        assert_says(
            &import(&strict, flags, &long_key).expect_code(1),
            "raise --key-max-chars",
        );
    }
    Client::of(&node).expect("HGETALL wide", "[a 1]");
}

#[test]
fn a_batch_read_tells_which_parts_a_collection_has() {
    let node = node();
    Client::of(&node).run_all(["ZADD z 1 a 2 b", "SET text 1"]);
    let read = |keys: &[&str]| batch_get(&node, &json!({"keys": keys, "parts": ["$z:c", "$z:a"]}));
    let expected = json!({"type": "zset", "parts": 2, "has": [false, true]});
    assert_eq!(read(&["redis/0/z"])["results"][0]["collection"], expected);
    for (key, result) in [("redis/0/text", "found"), ("redis/0/none", "absent")] {
        let found = &read(&[key])["results"][0];
        assert_eq!(found["result"], result);
        assert_eq!(found.get("collection"), None);
    }
    for keys in [&[][..], &["other"], &["redis/0/z", "redis/0/text"]] {
        assert_eq!(read(keys)["error"], "Batch is malformed");
    }
}

#[test]
fn a_collection_for_which_the_store_has_no_room_leaves_its_key_unchanged() {
    let node = redis::node(&[("store-max-bytes", "2000000"), ("body-max-bytes", "200000")]).start();
    let mut client = Client::of(&node);
    client.expect("HSET wide a 1", "1");
    client.fill("other", 10, 100_000);
    assert_says(
        &import(&node, &[], wide_hash(20)).expect_code(1),
        "the key is unchanged",
    );
    client.expect("HGETALL wide", "[a 1]");
    // The value that it replaces makes room.
    for _ in 0..2 {
        import(&node, &[], wide_hash(10)).expect_code(0);
    }
    client.expect("HLEN wide", "10");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn only_an_export_has_the_contents_of_a_very_large_collection() {
        let node = redis::node(&[]).start();
        let entry = wide_hash(520);
        import(&node, &[], &entry).expect_code(0);
        assert_says(&node.cli(&["get", "redis/0/wide"]).expect_code(1), "HSCAN");
        assert!(
            node.cli(&["usage"])
                .expect_code(0)
                .stdout
                .contains("redis/0/wide")
        );

        let listed = node
            .cli(&["list", "--values", "--json"])
            .expect_code(0)
            .stdout;
        assert!(listed.contains(r#"{"$summary":{"type":"hash","parts":520}}"#));
        assert_says(
            &import(&node, &[], &listed).expect_code(1),
            "only the summary",
        );
        import(&node, &[], listed.replace("redis/0/", "")).expect_code(0);

        let small = wide_hash(1);
        let output = import(&node, &["--dry-run"], &small).expect_code(0);
        assert_says(&output, "dry run: 1 existing key would be overwritten");
        assert_says(
            &import(&node, &["--missing"], &small).expect_code(0),
            "1 exist and are kept",
        );

        let export = node
            .cli(&["export", "--prefix", "redis/", "-o", "-"])
            .expect_code(0);
        assert_says(&export, "1 keys written, 1 left out");
        assert!(export.stdout.contains(&entry));
    }
}

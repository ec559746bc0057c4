//! `causet usage`, and the stores' limits in `causet status`.

use serde_json::{Value, json};

use crate::support::redis::{self, Client};
use crate::support::requests::{batch_write, string_of_size};
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, eventually};

fn usage(node: &Replica, arguments: &[&str]) -> Value {
    let output = node.cli(&[&["usage", "--json"], arguments].concat());
    serde_json::from_str(&output.expect_code(0).stdout).unwrap()
}

fn levels(report: &Value) -> Value {
    let prefixes = report["prefixes"].as_array().unwrap().iter();
    prefixes
        .map(|it| json!([it["prefix"], it["keys"]]))
        .collect()
}

#[test]
fn all_shards_are_counted_level_by_level_and_agree_with_their_stores() {
    let mut cluster = Cluster::with_settings(4, &[("shard-count", "2"), ("evict", "cache/")]);
    let node = &cluster[0];
    let writes = (0..20).flat_map(|number| [
        json!({"key": format!("cache/page:{number}"), "value": "x".repeat(3_000 + 100 * number)}),
        json!({"key": format!("cache/menu/{number}"), "value": 1}),
        json!({"key": format!("rate:{number}"), "increment": 1, "ttl": 9_000}),
    ]);
    node.request(&batch_write(&writes.collect(), &Metadata::none()))
        .expect_status(200);
    node.create("motd", "1");
    let top = eventually(TIMEOUT, "the usage is that of the stores", || {
        let top = usage(node, &[]);
        let stored: f64 = cluster
            .iter()
            .map(|it| it.gauge("causet_store_bytes"))
            .sum();
        if top["total"]["keys"] == 61 && top["total"]["bytes"] == stored / 2.0 {
            Ok(top)
        } else {
            Err((top, stored))
        }
    });
    assert_eq!(levels(&top), json!([["cache/", 40], ["rate:", 20]]));
    assert_eq!(top["direct"]["keys"], 1);
    assert_eq!(top["total"]["evictable-bytes"], top["prefixes"][0]["bytes"]);
    assert_eq!(top["total"]["expiring-bytes"], top["prefixes"][1]["bytes"]);
    assert_eq!(top["largest-keys"][0]["key"], "cache/page:19");
    assert_eq!(levels(&node.fetch("/usage").json()), levels(&top));
    for prefix in ["cache", "cache/"] {
        assert_eq!(
            levels(&usage(node, &[prefix])),
            json!([["cache/page:", 20], ["cache/menu/", 20]])
        );
    }
    assert_eq!(usage(node, &["--limit", "1"])["other"]["keys"], 20);

    cluster[1].kill();
    cluster[3].kill();
    assert_eq!(cluster[0].cli(&["usage"]).expect_code(1).stdout, "");
}

#[test]
fn names_stay_text_and_bad_queries_are_refused() {
    let node = Replica::start();
    node.create("a%1B%5B2J%0A:b", "1");
    let table = node.cli(&["usage"]).expect_code(0).stdout;
    assert!(
        table.contains(r#"[2J\n:b""#) && !table.contains('\u{1b}'),
        "{table}"
    );
    for query in ["part=0", "part=33", "part=x", "prefx=a"] {
        node.fetch(&format!("/usage?{query}"))
            .expect_error(400, "Query is malformed");
    }
}

#[test]
fn the_status_shows_each_store_against_its_limit() {
    let node = Replica::builder()
        .settings(&[("store-max-bytes", "1048576"), ("body-max-bytes", "700000")])
        .start();
    node.create("k", &string_of_size(265_000));
    super::await_output(&node, &["status"], 0, "1.0 MiB  25%");
}

#[test]
fn the_largest_redis_collections_are_shown_with_their_types() {
    let node = redis::node(&[]).start();
    Client::of(&node)
        .run_all(["HSET h f v", "SADD s a b", "ZADD z 1 a 2 b 3 c", "SET k v"].map(String::from));
    let output = node.cli(&["usage"]).expect_code(0);
    let (_, table) = output.stdout.split_once("COLLECTIONS\n").unwrap();
    let mut rows: Vec<Vec<&str>> = table
        .lines()
        .map(|it| it.split_whitespace().collect())
        .collect();
    rows.sort();
    assert_eq!(
        rows,
        [
            ["hash", "1", "redis/0/h"],
            ["set", "2", "redis/0/s"],
            ["zset", "3", "redis/0/z"]
        ]
    );
}

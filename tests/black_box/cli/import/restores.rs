//! Imports of a part of an export, and of what an export says about itself.

use serde_json::{Value, json};

use super::{assert_says, contents, import, pairs};
use crate::support::timeouts::detect_silence;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, eventually, requests, slots};

const FIXTURE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/fixtures/export-1-with-ids/backup.jsonl"
);

fn export(replica: &Replica) -> String {
    replica.cli(&["export", "-o", "-"]).expect_code(0).stdout
}

fn patch(replica: &Replica, key: &str, members: &str) -> Value {
    let response = replica.patch(key, members, &Metadata::none());
    assert!(response.status < 300, "{response:?}");
    response.json()
}

fn order(replica: &Replica, id: u32) -> Value {
    let members = format!(r#""increment":200,"id":"order-{id}""#);
    patch(replica, "sales", &members)["value"].clone()
}

#[test]
fn shard_prefix_and_missing_combine_and_a_dry_run_counts_what_is_overwritten() {
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    let node = &cluster[0];
    let keys: Vec<String> = (0..20)
        .map(|it| format!("{}{it}", ["a", "b"][it % 2]))
        .collect();
    let line = |key| format!("{}\n", json!({"key": key, "value": "old"}));
    let input: String = keys.iter().map(line).collect();
    let is_chosen = |key: &&String| {
        key.starts_with('a') && node.get(key, &Metadata::none()).json()["shard-id"] == "s1"
    };
    let chosen: Vec<&String> = keys.iter().filter(is_chosen).collect();
    node.create(chosen[0], r#""new""#);

    let flags = ["--shard", "s1", "--prefix", "a", "--missing", "--dry-run"];
    let dry = |flags: &[&str]| import(node, flags, &input).expect_code(0);
    assert_says(&dry(&flags[5..]), "1 existing key would be overwritten");
    assert_says(&dry(&flags), "0 existing keys would be overwritten");
    let misspelt = dry(&["--prefix", "a", "--prefix", "b*", "--dry-run"]);
    assert_says(&misspelt, r#"no key starts with "b*""#);
    assert_eq!(misspelt.stderr.matches("no key starts with").count(), 1);
    assert_eq!(contents(node).len(), 1);

    let output = import(node, &flags[..5], &input).expect_code(0);
    assert_says(&output, "deleted since the export return");
    let [created, others] = [chosen.len() - 1, keys.len() - chosen.len()];
    let totals = format!(
        "{created} keys created, 0 replaced, 0 lines refused, 1 exist and are kept, {others} not \
         selected"
    );
    assert_eq!(output.last_stderr_line(), totals);
    let mut expected: Vec<_> = chosen.iter().map(|it| (it.as_str(), r#""old""#)).collect();
    expected[0].1 = r#""new""#;
    assert_eq!(contents(node), pairs(&expected));

    let output = import(node, &["--shard", "s2"], &input).expect_code(1);
    assert_says(&output, "no shard s2: the cluster has 2 shards");
}

#[test]
fn a_stored_export_names_its_origin_and_its_warning_and_keeps_the_ids_of_a_counter() {
    let replica = Replica::start();
    let output = replica.cli(&["import", FIXTURE]).expect_code(0);
    assert_says(&output, "Z from the cluster \"shop\" with 2 shards");
    assert_says(&output, "to have the same, run: causet reshard 2");
    assert_says(&output, "with --cluster-name shop");
    assert_says(&output, "warning from the export: 127.0.0.1:28104 is down");
    assert_eq!([1, 2, 3].map(|id| order(&replica, id)), [500, 500, 700]);
}

#[test]
fn orders_that_are_replayed_after_a_restore_count_once() {
    let named = [("cluster-name", "shop")];
    let [source, target] = [(); 2].map(|()| Replica::builder().settings(&named).start());
    patch(&source, "sales", r#""increment":100,"ttl":1000"#);
    for id in 0..1500 {
        order(&source, id);
    }
    let backup = export(&source);
    for _ in 0..2 {
        let output = import(&target, &[], &backup).expect_code(0);
        assert!(!output.stderr.contains("warning"), "{output:?}");
        assert_eq!([0, 1499].map(|id| order(&target, id)), [300_100; 2]);
    }
    let ids = |export: &str| {
        export
            .split_once(r#""ids""#)
            .unwrap()
            .1
            .lines()
            .next()
            .map(str::to_owned)
    };
    assert_eq!(ids(&export(&target)), ids(&backup));
    assert!(target.get("sales", &Metadata::none()).json()["ttl"].is_number());

    // This is what an import leaves if it stops after its first request.
    target.put("sales", "100", &Metadata::none());
    let output = import(&target, &["--missing"], &backup).expect_code(0);
    assert_says(&output, "delete the key and import again");
}

#[test]
fn a_set_or_object_beyond_the_limit_on_bodies_is_imported_with_the_same_settings() {
    slots::HEAVY.take_slot();
    let [source, target] = [(); 2].map(|()| Replica::start());
    // Each quote doubles in the export.
    let text = |number: u32| format!("{number:05}{}", r#"{"a":"b"},"#.repeat(38));
    for first in (0..17_000).step_by(1_000) {
        let members: Vec<String> = (first..first + 1_000).map(text).collect();
        patch(&source, "set", &format!(r#""add":{}"#, json!(members)));
    }
    let backup = export(&source);
    assert!(backup.len() > 8 << 20);
    import(&target, &["--dry-run"], &backup).expect_code(0);
    import(&target, &[], &backup).expect_code(0);
    assert_eq!(contents(&target), contents(&source));

    let small = [("body-max-bytes", "4096")];
    let [source, target] = [(); 2].map(|()| Replica::builder().settings(&small).start());
    source.create("object", r#"{"none":null}"#);
    for name in 0..20 {
        let value = requests::string_of_size(1_000);
        patch(
            &source,
            "object",
            &format!(r#""fields":{{"{name}":{value}}}"#),
        );
    }
    import(&target, &[], export(&source)).expect_code(0);
    let object = |it: &Replica| it.get("object", &Metadata::none()).json()["value"].clone();
    assert_eq!(object(&target), object(&source));
}

#[test]
fn an_export_without_some_nodes_says_so_itself_or_fails_on_request() {
    detect_silence();
    let mut cluster = Cluster::start(2);
    cluster[0].create("k", "1");
    cluster[1].kill();
    let warning = format!("warning from the export: {} is down", cluster[1].name());
    let target = Replica::start();
    for flags in [&["export"][..], &["export", "--output", "-"]] {
        let backup = cluster[0].cli(flags).expect_code(0).stdout;
        assert_says(&import(&target, &[], backup).expect_code(0), &warning);
    }
    let failed = cluster[0].cli(&["export", "--require-all"]).expect_code(1);
    assert_says(&failed, "--require-all is not met");
    import(&target, &[], failed.stdout).expect_code(1);

    cluster[1].restart();
    eventually(TIMEOUT, "the export has all nodes", || {
        let export = cluster[0].cli(&["export", "--require-all"]);
        (export.stdout == "{\"key\":\"k\",\"value\":1}\n").ok_or(export)
    });
}

#[test]
fn a_bulk_file_of_workers_kv_is_decoded_and_expires() {
    let replica = Replica::start();
    let input = json!([
        {"key": "plain", "value": "aGk=", "base64": false, "metadata": {"a": 1}},
        {"key": "encoded", "value": "R3LDvMOfZQ==", "base64": true, "metadata": {}},
        {"key": "brief", "value": "1", "expiration_ttl": 1000, "expiration": 1},
        {"key": "dated", "value": "1", "expiration": 4_000_000_000_u64},
        {"key": "expired", "value": "1", "expiration": 1_000_000_000},
    ]);
    let output = import(&replica, &[], input.to_string()).expect_code(0);
    assert_eq!(output.stderr.matches("unknown member").count(), 1);
    assert_says(&output, r#"the unknown member "metadata" is ignored"#);
    let expected = [
        ("plain", r#""aGk=""#),
        ("encoded", r#""Grüße""#),
        ("brief", r#""1""#),
        ("dated", r#""1""#),
    ];
    assert_eq!(contents(&replica), pairs(&expected));
    let expires = |key| replica.get(key, &Metadata::none()).json()["ttl"].is_number();
    assert_eq!(
        ["plain", "brief", "dated"].map(expires),
        [false, true, true]
    );
}

#[test]
fn a_counter_with_an_initial_value_is_restored_as_it_was_read() {
    let [source, target] = [(); 2].map(|()| Replica::start());
    source.create("put", "7");
    for key in ["alone", "put"] {
        patch(&source, key, r#""increment":40,"id":"$initial""#);
        patch(&source, key, r#""increment":2,"id":"order""#);
    }
    import(&target, &[], export(&source)).expect_code(0);
    let of_older_node = r#"{"key":"older","value":42,"ids":{"$initial":40,"order":2}}"#;
    import(&target, &[], of_older_node).expect_code(0);
    let expected = [("alone", "42"), ("older", "42"), ("put", "9")];
    assert_eq!(contents(&target), pairs(&expected));
}

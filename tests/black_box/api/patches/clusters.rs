//! Patches at several replicas, and merged values in every kind of read.

use std::collections::BTreeSet;
use std::thread;

use serde_json::{Value, json};

use super::{INCREMENT, assert_value, patch};
use crate::api::batches::column;
use crate::support::contents::{Contents, assert_serves};
use crate::support::events::Watcher;
use crate::support::process::run_with_input;
use crate::support::requests::{self, batch_get, batch_write};
use crate::support::shards::sharded;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT};

/// The number of keys of each type in a sharded cluster. They spread over both shards.
const KEYS: usize = 6;

#[test]
fn simultaneous_increments_at_one_replica_each_return_another_value() {
    let cluster = Cluster::start(2);
    cluster.await_links(TIMEOUT);
    let increment = |_| {
        let value = patch(&cluster[0], "n", INCREMENT).json()["value"].take();
        value.as_u64().expect("an increment returns the counter")
    };
    let mut values: Vec<u64> = thread::scope(|scope| {
        let client = || (0..25).map(increment).collect::<Vec<_>>();
        let clients: Vec<_> = (0..16).map(|_| scope.spawn(client)).collect();
        (clients.into_iter().flat_map(|it| it.join().unwrap())).collect()
    });
    values.sort_unstable();
    assert_eq!(values, (1..=400).collect::<Vec<_>>());
    cluster.await_convergence(TIMEOUT);
    assert_value(&cluster[1], "n", "400");
}

#[test]
fn patches_on_both_sides_of_a_partition_merge() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    cluster[0].create("o", r#"{"kept":0,"gone":0}"#);
    cluster[0].create("s", r#"["gone","kept"]"#);
    cluster.await_convergence(TIMEOUT);

    proxy.partition();
    let largest = format!(r#""increment":{}"#, i64::MAX);
    for (node, key, members) in [
        (0, "n", r#""increment":10"#),
        (1, "n", r#""increment":-3"#),
        (0, "n", r#""increment":100,"id":"once""#),
        (1, "n", r#""increment":100,"id":"once""#),
        (0, "o", r#""fields":{"a":1,"gone":null}"#),
        (1, "o", r#""fields":{"b":2}"#),
        (0, "s", r#""add":["b","both"]"#),
        (1, "s", r#""add":["a","both"],"remove":["gone"]"#),
        (0, "large", &largest),
        (1, "large", &largest),
        (0, "mixed", r#""add":["hidden"]"#),
        (1, "mixed", INCREMENT),
    ] {
        let response = patch(&cluster[node], key, members);
        assert!(response.status < 300, "{members}: {response:?}");
    }
    assert_value(&cluster[0], "n", "110");
    assert_value(&cluster[1], "n", "97");
    assert_ne!(cluster[0].digest()["hash"], cluster[1].digest()["hash"]);

    proxy.heal();
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        assert_value(replica, "n", "107");
        assert_value(replica, "s", r#"["a","b","both","kept"]"#);
        assert_value(replica, "large", "18446744073709551614");
        assert_value(replica, "mixed", "1");
        let object = replica.get("o", &Metadata::none()).json()["value"].take();
        assert_eq!(object, json!({"a": 1, "b": 2, "kept": 0}));
        patch(replica, "large", INCREMENT).expect_error(409, "Counter would overflow");
    }
}

/// Changes every key through every node. Returns the resulting contents, and the last metadata.
fn patch_everywhere(cluster: &Cluster) -> (Contents, Metadata) {
    let mut contents = Contents::new();
    let mut metadata = Metadata::none();
    let mut shards = BTreeSet::new();
    for (node, replica) in cluster.iter().enumerate() {
        for number in 0..KEYS {
            for (kind, members) in [
                ("n", INCREMENT.to_owned()),
                ("o", format!(r#""fields":{{"f{node}":{node}}}"#)),
                ("s", format!(r#""add":["m{node}"]"#)),
            ] {
                let request = requests::patch(&format!("{kind}{number}"), &members, &metadata);
                let response = replica.request(&request.header("Prefer", "wait=15, replicas=4"));
                let response = response.expect_status(if node == 0 { 201 } else { 200 });
                let body = response.json();
                assert_eq!(body["replicas"], 2, "{body}");
                assert_eq!(body.get("value"), (kind == "n").then_some(&json!(node + 1)));
                shards.insert(body["shard-id"].to_string());
                metadata = response.metadata();
            }
        }
    }
    assert_eq!(shards.len(), 2);
    for number in 0..KEYS {
        contents.insert(format!("n{number}"), json!(4));
        contents.insert(
            format!("o{number}"),
            json!({"f0": 0, "f1": 1, "f2": 2, "f3": 3}),
        );
        contents.insert(format!("s{number}"), json!(["m0", "m1", "m2", "m3"]));
    }
    (contents, metadata)
}

fn assert_every_read_shows(replica: &Replica, contents: &Contents, metadata: &Metadata) {
    assert_serves(replica, contents, metadata);
    let counted = replica.fetch("/kvs?count=true").expect_status(200).json();
    assert_eq!(counted["count"], contents.len());
    let keys: Vec<&String> = contents.keys().collect();
    let snapshot = replica.request(&batch_get(&keys, metadata).waiting());
    let values: Value = contents.values().cloned().collect();
    assert_eq!(column(&snapshot, "value"), values);
    Watcher::start(&replica.endpoint(), "values=true").until_copy_is(contents);
}

/// Asserts that the owner's rejections and a batch of patches pass through `replica`.
fn check_forwarded_outcomes(replica: &Replica, contents: &mut Contents, metadata: &mut Metadata) {
    let mut writes = Vec::new();
    for key in (0..KEYS).map(|number| format!("n{number}")) {
        for (members, error) in [
            (r#""add":["a"]"#, "Key has another type"),
            (
                r#""increment":9223372036854775807"#,
                "Counter would overflow",
            ),
            (r#""increment":1,"if-unchanged":null"#, "Key has changed"),
        ] {
            replica
                .patch(&key, members, metadata)
                .expect_error(409, error);
        }
        writes.push(json!({"key": key, "increment": 10}));
        contents.insert(key.clone(), json!(contents[&key].as_u64().unwrap() + 10));
    }
    let batch = batch_write(&writes.into(), metadata).waiting();
    let response = replica.request(&batch);
    assert_eq!(
        column(&response, "value"),
        json!(vec![&contents["n0"]; KEYS])
    );
    *metadata = response.metadata();
}

#[test]
fn any_node_patches_any_key_and_every_kind_of_read_shows_the_merged_values() {
    let cluster = sharded(4, 2);
    let mut watcher = Watcher::synced(&cluster[3].endpoint(), "values=true");
    let (mut contents, mut metadata) = patch_everywhere(&cluster);
    watcher.until_copy_is(&contents);

    for replica in cluster.iter() {
        check_forwarded_outcomes(replica, &mut contents, &mut metadata);
    }
    for (key, members) in [
        ("s0", r#""remove":["m0","m1","m2","m3"]"#),
        ("o0", r#""fields":{"f0":null,"f1":null,"f2":null}"#),
    ] {
        let response = cluster[0].patch(key, members, &metadata);
        metadata = response.expect_status(200).metadata();
    }
    contents.remove("s0");
    contents.insert("o0".to_owned(), json!({"f3": 3}));
    watcher.until_copy_is(&contents);
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        assert_every_read_shows(replica, &contents, &metadata);
        replica.await_gauge("causet_patches_waiting", 0);
    }

    // An export holds plain JSON, which can be patched again after its import.
    let export = cluster[1].cli(&["export"]).expect_code(0).stdout;
    let restored = &Replica::start();
    run_with_input(restored.cli_command(&["import", "-"]), &export).expect_code(0);
    assert_every_read_shows(restored, &contents, &Metadata::none());
    assert_eq!(patch(restored, "n0", INCREMENT).json()["value"], 45);
}

//! `POST /batch/get` and `POST /batch/write`: results, refusals and preferences.

use serde_json::{Value, json};

use super::setup::noticing_partitions;
use crate::support::files::{path_in, temp_dir};
use crate::support::requests::{batch_get, batch_write, unordered_batch_write};
use crate::support::shards::sharded;
use crate::support::{Metadata, Replica, Request, Response, TIMEOUT};

fn keys(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("k{number:04}")).collect()
}

/// Returns writes that give each key its own name as the value.
fn puts(keys: &[String]) -> Value {
    keys.iter()
        .map(|key| json!({"key": key, "value": key}))
        .collect()
}

/// Returns one member of each result.
#[track_caller]
pub(crate) fn column(response: &Response, member: &str) -> Value {
    assert_eq!(response.status, 200, "{response:?}");
    let results = response.json()["results"].take();
    results
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it[member].clone())
        .collect()
}

fn send(replica: &Replica, request: Request) -> Response {
    replica.request(&request.waiting())
}

#[test]
fn every_node_reads_what_a_batch_has_written_to_all_shards() {
    let cluster = sharded(4, 2);
    let keys = keys(1_000);
    let written = send(
        &cluster[0],
        unordered_batch_write(&puts(&keys), &Metadata::none()),
    );
    assert_eq!(column(&written, "status"), json!(vec![201; 1_000]));
    assert_eq!(column(&written, "key"), json!(keys));
    for node in cluster.iter() {
        let read = send(node, batch_get(&keys, &written.metadata()));
        assert_eq!(column(&read, "value"), json!(keys));
        assert_eq!(column(&read, "version"), column(&written, "version"));
    }
    let metrics = cluster[0].metrics();
    assert_eq!(
        metrics.value(r#"causet_batch_keys_total{operation="write"}"#),
        Some(1_000.0)
    );
    assert_eq!(
        metrics.value(r#"causet_snapshots_total{outcome="ok"}"#),
        Some(1.0)
    );
}

#[test]
fn the_results_follow_the_request_and_tell_null_from_absent() {
    let replica = Replica::start();
    let writes = json!([
        {"key": "b", "value": 1},
        {"key": "b", "value": null, "ttl": 600},
        {"key": "never", "delete": true},
        {"key": "a/é", "value": 1},
        {"key": "a/é", "delete": true},
    ]);
    let written = send(&replica, batch_write(&writes, &Metadata::none()));
    assert_eq!(column(&written, "status"), json!([201, 200, 404, 201, 200]));
    assert_eq!(written.json()["complete"], true);
    let read = send(&replica, batch_get(&["b", "a/é", "b"], &written.metadata()));
    assert_eq!(column(&read, "result"), json!(["found", "absent", "found"]));
    assert!(
        column(&read, "ttl")[0]
            .as_f64()
            .is_some_and(|ttl| (500.0..=600.0).contains(&ttl))
    );
    let empty = send(&replica, batch_get(&keys(0), &Metadata::none()));
    assert_eq!(column(&empty, "key"), json!([]));
}

#[test]
fn a_failed_condition_ends_only_an_ordered_batch() {
    let cluster = sharded(4, 2);
    let keys = keys(12);
    let first = send(
        &cluster[0],
        batch_write(&puts(&keys[..2]), &Metadata::none()),
    );
    let mut writes = puts(&keys);
    writes[0]["if-unchanged"] = column(&first, "version")[0].take();
    writes[1]["if-unchanged"] = Value::Null;
    let ordered = send(&cluster[1], batch_write(&writes, &first.metadata()));
    assert_eq!(column(&ordered, "status"), json!([200, 409]));
    assert_eq!(ordered.json()["complete"], false);

    writes[1]["if-unchanged"] = column(&ordered, "version")[1].take();
    let unordered = send(
        &cluster[1],
        unordered_batch_write(&writes, &ordered.metadata()),
    );
    assert_eq!(
        column(&unordered, "status"),
        json!([&[409, 200][..], &[201; 10]].concat())
    );
    assert_eq!(unordered.json()["complete"], false);
}

#[test]
fn a_malformed_batch_names_its_entry_and_applies_nothing() {
    let replica = Replica::start();
    let refuse = |request: Request, detail: &str| {
        let refusal = replica
            .request(&request)
            .expect_error(400, "Batch is malformed")
            .json();
        assert!(
            refusal["detail"].as_str().unwrap().contains(detail),
            "{detail}: {refusal}"
        );
    };
    let none = Metadata::none();
    for write in [
        json!({"key": "k", "value": 1, "tll": 5}),
        json!({"key": "k", "value": 1, "ttl": 0}),
        json!({"key": "k", "value": 1, "delete": true}),
        json!({"key": "k", "value": 1, "if-unchanged": 7}),
        json!({"key": "k"}),
        json!({"key": "", "value": 1}),
        json!({"key": "k".repeat(51), "value": 1}),
        json!({"key": 7, "value": 1}),
        json!("k"),
    ] {
        refuse(
            batch_write(&json!([{"key": "good", "value": 1}, write]), &none),
            "writes[1]: ",
        );
    }
    refuse(batch_write(&puts(&keys(101)), &none), "more than 100");
    refuse(
        unordered_batch_write(&puts(&keys(1_001)), &none),
        "more than 1000",
    );
    refuse(batch_get(&keys(1_001), &none), "more than 1000");
    refuse(batch_get(&["k", ""], &none), "keys[1]: ");
    let post = |path| Request::new("POST", path);
    refuse(post("/batch/get").json(&json!({"keys": "k"})), "keys: ");
    refuse(
        post("/batch/write").json(&json!({"writes": [], "atomic": true})),
        "atomic",
    );
    assert_eq!(replica.fetch("/kvs").json()["keys"], json!([]));
}

#[test]
fn values_that_exceed_the_body_limit_together_are_refused() {
    let replica = Replica::builder()
        .settings(&[("body-max-bytes", "4096")])
        .start();
    for key in ["a", "b"] {
        replica.create(key, &json!("x".repeat(3_000)).to_string());
    }
    let read = |keys: &[&str]| replica.request(&batch_get(keys, &Metadata::none()));
    read(&["a", "c"]).expect_status(200);
    read(&["a", "b"]).expect_error(413, "Values are too large");
    read(&["a", "a"]).expect_error(413, "Values are too large");
}

#[test]
fn an_acknowledged_batch_survives_a_crash() {
    let dir = temp_dir();
    let keys = keys(100);
    let data = path_in(&dir, "data");
    let mut replica = Replica::builder().settings(&[("data-dir", &data)]).start();
    let written = send(&replica, batch_write(&puts(&keys), &Metadata::none()));
    replica.kill();
    replica.restart();
    replica.await_ready();
    let read = send(&replica, batch_get(&keys, &written.metadata()));
    assert_eq!(column(&read, "value"), json!(keys));
}

#[test]
fn batches_wait_for_replicas_and_can_prefer_availability() {
    let (cluster, proxy) = noticing_partitions(2);
    let keys = keys(3);
    let write = |keys, metadata: &Metadata| batch_write(&puts(keys), metadata);
    let to_both = write(&keys[..1], &Metadata::none()).header("Prefer", "replicas=2, wait=15");
    assert_eq!(cluster[1].request(&to_both).json()["replicas"], 2);
    proxy.partition();
    let seen = send(&cluster[1], write(&keys[1..2], &Metadata::none())).metadata();
    cluster.await_views(TIMEOUT, &[0], &[0]);

    let send_available = |request: Request| {
        let refusal = cluster[0].request(&request).expect_status(503);
        let served = cluster[0].request(&request.header("Prefer", "available"));
        assert!(refusal.json()["missing"].is_object(), "{refusal:?}");
        assert_eq!(served.json()["missing"], refusal.json()["missing"]);
        served
    };
    let written = send_available(write(&keys[2..], &seen));
    let read = send_available(batch_get(&keys, &written.metadata()));
    assert_eq!(column(&read, "result"), json!(["found", "absent", "found"]));
    proxy.heal();
    let read = send(&cluster[0], batch_get(&keys, &read.metadata()));
    assert_eq!(column(&read, "value"), json!(keys));
}

#[test]
fn a_list_can_be_reversed_and_counted_across_shards() {
    let cluster = sharded(4, 2);
    let mut keys = keys(25);
    let others = ["j".to_owned(), "l".to_owned()];
    let writes = puts(&[&keys[..], &others].concat());
    let seen = send(&cluster[0], batch_write(&writes, &Metadata::none())).metadata();
    let list = |query: &str| {
        let request = Request::new("GET", &format!("/kvs?prefix=k&{query}"));
        send(&cluster[3], request.header("Causal-Metadata", seen.text()))
            .expect_status(200)
            .json()
    };
    let mut listed = Vec::new();
    let mut after = json!("");
    while let Some(key) = after.as_str() {
        let mut page = list(&format!("reverse=true&limit=10&after={key}"));
        assert_eq!(page["snapshot"], true);
        listed.append(page["keys"].as_array_mut().unwrap());
        after = page["after"].take();
    }
    keys.reverse();
    assert_eq!(listed, keys);
    assert_eq!(list("count=true")["count"], 25);
    assert_eq!(list("count=true&after=k0019")["count"], 5);
}

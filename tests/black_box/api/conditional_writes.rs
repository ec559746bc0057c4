//! Conditional writes with `if-unchanged` (contract §2).

use std::sync::Barrier;

use serde_json::{Value, json};

use crate::support::{Cluster, Metadata, Replica, Request, Response};

/// Sends a conditional PUT of `value`, or a conditional DELETE if `value` is `None`. `read` is the
/// metadata of an earlier response about the key, and goes into the `if-unchanged` field.
pub(crate) fn write_if_unchanged(
    replica: &Replica,
    key: &str,
    value: Option<u64>,
    read: &Metadata,
) -> Response {
    let mut body = json!({"causal-metadata": null});
    body["if-unchanged"] = serde_json::from_str(read.text()).unwrap();
    let method = value.map_or("DELETE", |value| {
        body["value"] = json!(value);
        "PUT"
    });
    let request = Request::new(method, &format!("/kvs/{key}"));
    replica.request(&request.body(body.to_string()).waiting())
}

#[test]
fn a_conditional_write_succeeds_only_if_the_key_is_unchanged_since_the_read() {
    let cluster = Cluster::start(2);
    let one = &cluster[0];
    let other = &cluster[1];
    let created = write_if_unchanged(one, "k", Some(1), &Metadata::none())
        .expect_result(201, "created")
        .metadata();
    let refused = write_if_unchanged(one, "k", Some(2), &Metadata::none())
        .expect_error(409, "Key has changed");
    assert_eq!(refused.json()["value"], json!(1));
    // The metadata of a 409 or of a GET is valid for the next attempt, at any replica.
    let replaced = write_if_unchanged(other, "k", Some(2), &refused.metadata())
        .expect_result(200, "replaced")
        .metadata();
    write_if_unchanged(other, "k", Some(3), &created).expect_error(409, "Key has changed");
    let read = one
        .get_waiting("k", &replaced)
        .expect_status(200)
        .metadata();
    write_if_unchanged(one, "k", None, &created).expect_error(409, "Key has changed");
    let deleted = write_if_unchanged(one, "k", None, &read)
        .expect_result(200, "deleted")
        .metadata();
    let gone = write_if_unchanged(one, "k", Some(4), &read)
        .expect_error(409, "Key has changed")
        .json();
    assert_eq!(gone.get("value"), None);
    write_if_unchanged(one, "k", Some(5), &deleted).expect_result(201, "created");
}

#[test]
fn metadata_of_another_key_does_not_satisfy_the_condition() {
    let replica = Replica::start();
    let metadata = replica.create("k", "1");
    let metadata = replica
        .put("other", "1", &metadata)
        .expect_status(201)
        .metadata();
    write_if_unchanged(&replica, "k", Some(2), &metadata).expect_error(409, "Key has changed");
    let listed = replica.fetch("/kvs").expect_status(200).metadata();
    write_if_unchanged(&replica, "k", Some(2), &listed).expect_error(409, "Key has changed");
    let body = r#"{"value":1,"if-unchanged":7}"#;
    let response = replica.request(&Request::new("PUT", "/kvs/k").body(body));
    let response = response.expect_error(400, "if-unchanged is malformed");
    assert_ne!(response.json()["detail"], Value::Null);
}

#[test]
fn concurrent_conditional_increments_at_one_replica_are_never_lost() {
    const CLIENTS: u64 = 8;
    const EACH: u64 = 10;
    let replica = Replica::start();
    let count = || {
        let mut read = replica.get("n", &Metadata::none());
        for _ in 0..EACH {
            loop {
                let number = read.json()["value"].as_u64().unwrap_or(0);
                read = write_if_unchanged(&replica, "n", Some(number + 1), &read.metadata());
                if read.status != 409 {
                    assert!([200, 201].contains(&read.status), "{read:?}");
                    break;
                }
            }
            read = replica.get("n", &read.metadata());
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(count);
        }
    });
    let end = replica
        .get("n", &Metadata::none())
        .expect_status(200)
        .json();
    assert_eq!(end["value"], json!(CLIENTS * EACH));
}

#[test]
fn racing_creates_through_one_node_have_one_winner_in_either_shard() {
    const CLIENTS: usize = 4;
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    let start = Barrier::new(CLIENTS);
    let race = |key: &str| {
        start.wait();
        write_if_unchanged(&cluster[0], key, Some(1), &Metadata::none()).status
    };
    for key in (0..100).map(|n| format!("race-{n}")) {
        let mut statuses = std::thread::scope(|scope| {
            let clients = [(); CLIENTS].map(|()| scope.spawn(|| race(&key)));
            clients.map(|client| client.join().unwrap())
        });
        statuses.sort_unstable();
        assert_eq!(statuses, [201, 409, 409, 409], "{key}");
    }
}

#[test]
fn a_precondition_in_a_header_is_evaluated_or_refused_and_never_ignored() {
    let replica = Replica::start();
    let send = |method: &str, value: u32, name: &str, tag: &str| {
        let request = Request::new(method, "/kvs/k").json(&json!({"value": value}));
        replica.request(&request.header(name, tag))
    };
    send("PUT", 1, "If-None-Match", "*").expect_status(201);
    for method in ["PUT", "DELETE"] {
        send(method, 2, "If-None-Match", "*").expect_error(412, "Precondition failed");
        let refusal = send(method, 2, "If-Match", "\"a\"").expect_status(412);
        assert!(refusal.text().contains("if-unchanged"), "{refusal:?}");
    }
    let refusal = send("PUT", 2, "If-Match", "*").expect_status(400);
    assert!(refusal.text().contains("if-unchanged"), "{refusal:?}");
    assert_eq!(replica.get("k", &Metadata::none()).json()["value"], 1);
    send("PUT", 3, "If-None-Match", "\"a\"").expect_status(200);
    send("DELETE", 0, "If-Match", "*").expect_status(200);
}

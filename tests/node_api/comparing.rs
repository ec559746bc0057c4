//! §2: writes that are done only if nobody has changed the key.

use std::sync::Barrier;

use serde_json::{Value, json};

use crate::support::{Cluster, Metadata, Replica, Request, Response};

/// PUT of a value, or DELETE without one, if the key is as it was `read`.
fn change(replica: &Replica, key: &str, value: Option<u64>, read: &Metadata) -> Response {
    let mut body = json!({"causal-metadata": null});
    body["if-unchanged"] = serde_json::from_str(read.text()).unwrap();
    let method = value.map_or("DELETE", |value| {
        body["value"] = json!(value);
        "PUT"
    });
    let request = Request::new(method, &format!("/kvs/{key}"));
    replica.request(&request.body(body.to_string()).header("Prefer", "wait=15"))
}

#[test]
fn a_write_is_done_only_if_the_key_is_as_its_client_has_read_it() {
    let cluster = Cluster::start(2);
    let (one, other) = (&cluster[0], &cluster[1]);
    let made = change(one, "k", Some(1), &Metadata::none())
        .expect_result(201, "created")
        .metadata();
    let refused = change(one, "k", Some(2), &Metadata::none()).expect_error(409, "Key has changed");
    assert_eq!(refused.json()["value"], json!(1));
    // What the refusal brings will do for the next attempt, and so will a GET's, also elsewhere.
    let replaced = change(other, "k", Some(2), &refused.metadata())
        .expect_result(200, "replaced")
        .metadata();
    change(other, "k", Some(3), &made).expect_error(409, "Key has changed");
    let read = one
        .get_waiting("k", &replaced)
        .expect_status(200)
        .metadata();
    change(one, "k", None, &made).expect_error(409, "Key has changed");
    let deleted = change(one, "k", None, &read)
        .expect_result(200, "deleted")
        .metadata();
    let gone = change(one, "k", Some(4), &read)
        .expect_error(409, "Key has changed")
        .json();
    assert_eq!(gone.get("value"), None);
    change(one, "k", Some(5), &deleted).expect_result(201, "created");
}

#[test]
fn metadata_of_another_key_is_not_taken_for_that_of_this_one() {
    let replica = Replica::start();
    let v = replica
        .put("k", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    let v = replica.put("other", "1", &v).expect_status(201).metadata();
    change(&replica, "k", Some(2), &v).expect_error(409, "Key has changed");
    let listed = replica.fetch("/kvs").expect_status(200).metadata();
    change(&replica, "k", Some(2), &listed).expect_error(409, "Key has changed");
    let body = r#"{"value":1,"if-unchanged":7}"#;
    let answer = replica.request(&Request::new("PUT", "/kvs/k").body(body));
    let answer = answer.expect_error(400, "if-unchanged is malformed");
    assert_ne!(answer.json()["detail"], Value::Null);
}

#[test]
fn of_many_who_count_at_one_replica_none_is_lost() {
    const CLIENTS: u64 = 8;
    const EACH: u64 = 25;
    let replica = Replica::start();
    let count = || {
        let mut read = replica.get("n", &Metadata::none());
        for _ in 0..EACH {
            loop {
                let number = read.json()["value"].as_u64().unwrap_or(0);
                read = change(&replica, "n", Some(number + 1), &read.metadata());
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
        change(&cluster[0], key, Some(1), &Metadata::none()).status
    };
    for key in (0..400).map(|n| format!("race-{n}")) {
        let mut statuses = std::thread::scope(|scope| {
            let clients = [(); CLIENTS].map(|()| scope.spawn(|| race(&key)));
            clients.map(|client| client.join().unwrap())
        });
        statuses.sort_unstable();
        assert_eq!(statuses, [201, 409, 409, 409], "{key}");
    }
}

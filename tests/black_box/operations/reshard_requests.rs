//! `PUT /shard/reshard`: validation, room, concurrent requests and shutdown (contract §4).

use std::thread;

use serde_json::json;

use crate::support::outages::LONG_TIMEOUT;
use crate::support::shards::{shard_of_node, sharded};
use crate::support::{Cluster, Metadata, Replica, Request, Response, TIMEOUT, eventually, until};

const TOO_FEW: &str = "Not enough nodes to provide fault tolerance with requested shard count";

fn reshard(target: &Replica, body: &str) -> Response {
    target.request(&Request::new("PUT", "/shard/reshard").body(body))
}

#[test]
fn a_shard_count_that_is_not_a_positive_integer_is_refused() {
    let replica = Replica::start();
    let mut bodies: Vec<String> = ["", "{}", "null", "[2]", "2", "not json"]
        .map(str::to_owned)
        .into();
    let counts = [
        "null", "0", "-1", "1.5", "\"2\"", "[2]", "{}", "true", "1e400",
    ];
    bodies.extend(counts.map(|count| format!("{{\"shard-count\":{count}}}")));
    for body in bodies {
        let refused = reshard(&replica, &body);
        refused.expect_error(400, "shard-count is missing or malformed");
    }
    let ids = replica.fetch("/shard/ids").json();
    assert_eq!(ids, json!({"shard-ids": ["s0"]}));
}

#[test]
fn a_shard_count_that_leaves_a_shard_with_one_node_is_refused() {
    let cluster = sharded(5, 2);
    for count in [
        "3",
        "3.0",
        "0.3E1",
        "99",
        "18446744073709551616",
        "99999999999999999999999",
    ] {
        for replica in cluster.iter() {
            let refused = reshard(replica, &format!("{{\"shard-count\":{count}}}"));
            refused.expect_error(400, TOO_FEW);
        }
    }
    let ids = cluster[0].fetch("/shard/ids").json();
    assert_eq!(ids, json!({"shard-ids": ["s0", "s1"]}));
    let alone = Replica::start();
    reshard(&alone, r#"{"shard-count":1}"#).expect_error(400, TOO_FEW);
}

#[test]
fn after_a_reshard_returns_every_node_uses_the_new_map() {
    for cluster in [Cluster::start(4), sharded(5, 1)] {
        let response = reshard(&cluster[1], r#"{"shard-count":2}"#);
        response.expect_result(200, "resharded");
        for replica in cluster.iter() {
            let ids = replica.fetch("/shard/ids").json();
            assert_eq!(ids, json!({"shard-ids": ["s0", "s1"]}));
            let own = shard_of_node(replica);
            assert!(own.is_string(), "every node is in a shard");
            replica.await_gauge("causet_shards", 2);
            replica.await_gauge("causet_shard_map_epoch", 2);
            replica.await_gauge("causet_shard", 1);
            let label = format!("shard={own}");
            assert!(replica.metrics().sum(&["causet_shard", &label]) > 0.0);
        }
    }
}

#[test]
fn one_of_two_conflicting_reshards_may_be_reported_as_superseded() {
    let cluster = sharded(6, 2);
    let race = || {
        thread::scope(|scope| {
            let requests = [(0, 3), (5, 1)].map(|(node, shards)| {
                let replica = &cluster[node];
                let body = json!({ "shard-count": shards });
                let response = scope.spawn(move || reshard(replica, &body.to_string()));
                (shards, response)
            });
            requests.map(|(shards, response)| (shards, response.join().unwrap()))
        })
    };
    let (winner, refused) = eventually(LONG_TIMEOUT, "two reshards conflict", || {
        let [one, other] = race();
        match (one.1.status, other.1.status) {
            (200, 503) => Ok((one.0, other.1)),
            (503, 200) => Ok((other.0, one.1)),
            statuses => Err(statuses),
        }
    });
    refused.expect_error(503, "Another reshard has taken the place of this one");
    for replica in cluster.iter() {
        let ids = replica.fetch("/shard/ids").json();
        assert_eq!(ids["shard-ids"].as_array().map(Vec::len), Some(winner));
    }
}

#[test]
fn a_pending_reshard_request_is_answered_before_a_stop() {
    let mut cluster = sharded(4, 2);
    // The reshard cannot finish until the frozen node responds or is declared down.
    cluster[3].freeze();
    let mut client = cluster[0].connect();
    let body = r#"{"shard-count":1}"#;
    let reshard = Request::new("PUT", "/shard/reshard").body(body);
    let request = reshard.header("Expect", "100-continue").bytes();
    let (head, body) = request.split_at(request.len() - body.len());
    client.send_start(head).unwrap();
    client.read_head().unwrap().expect_status(100);
    client.send(body).unwrap();
    cluster[0].terminate();
    let response = client.read_response().unwrap();
    response.expect_error(503, "Replica is shutting down");
    assert_eq!(cluster[0].await_exit(TIMEOUT).code(), Some(0));
}

/// Starts two shards, and fills their stores to about four fifths. Returns the keys' value too.
fn nearly_full(nodes: usize) -> (Cluster, String) {
    let settings = [
        ("shard-count", "2"),
        ("store-max-bytes", "921600"),
        ("body-max-bytes", "10000"),
        // A node that has served a copy releases its handoff copies only after this time.
        ("call-timeout-ms", "4000"),
    ];
    let cluster = Cluster::with_settings(nodes, &settings);
    let value = format!("\"{}\"", "v".repeat(7_500));
    for number in 0..200 {
        cluster[0].create(&format!("key{number}"), &value);
    }
    cluster.await_convergence(TIMEOUT);
    (cluster, value)
}

#[test]
fn a_reshard_to_fewer_shards_is_refused_with_the_sizes_until_the_data_fits() {
    let (cluster, _) = nearly_full(4);
    let refused = reshard(&cluster[0], r#"{"shard-count":1}"#);
    let body = refused
        .expect_error(507, "Data does not fit into the requested shard count")
        .json();
    assert_eq!(body["limit-bytes"], 921_600);
    assert!(
        (1_500_000..1_600_000).contains(&body["needed-bytes"].as_u64().unwrap()),
        "{body}"
    );
    let output = cluster[1].cli(&["reshard", "1"]).expect_code(1);
    let sizes = "would hold about 1.4 MiB, and its store-max-bytes is 900 KiB";
    assert!(output.stderr.contains(sizes), "{output:?}");

    for number in 0..100 {
        cluster[0]
            .delete_waiting(&format!("key{number}"), &Metadata::none())
            .expect_status(200);
    }
    eventually(TIMEOUT, "the data fits", || {
        reshard(&cluster[0], r#"{"shard-count":1}"#).check_status(200)
    });
    cluster[0].create("next", "1");
}

#[test]
fn a_reshard_to_more_shards_refuses_no_overwrite() {
    let (cluster, value) = nearly_full(6);
    let has_handed_off = |replica: &Replica| replica.gauge("causet_keys_left_over") < 0.5;
    thread::scope(|scope| {
        let request = scope.spawn(|| reshard(&cluster[0], r#"{"shard-count":3}"#));
        let mut keys = (0..200).cycle().map(|number| format!("key{number}"));
        until(LONG_TIMEOUT, "the keys have moved", || {
            for (replica, key) in cluster.iter().zip(&mut keys) {
                replica
                    .put_waiting(&key, &value, &Metadata::none())
                    .expect_status(200);
            }
            request.is_finished() && cluster.iter().all(has_handed_off)
        });
        request.join().unwrap().expect_result(200, "resharded");
    });
}

//! `Prefer: available` (contract §2).

use serde_json::json;

use super::setup::noticing_partitions;
use crate::support::requests::{delete, get, put};
use crate::support::shards::{shard_of_node, sharded};
use crate::support::{Cluster, Metadata, Replica, Request, Response, TIMEOUT, eventually};

const UNSATISFIED: &str = "Causal dependencies not satisfied; try again later";

fn send_available(replica: &Replica, request: Request) -> Response {
    replica.request(&request.header("Prefer", "handling=lenient, Available"))
}

#[test]
fn a_client_is_served_without_a_missing_write_and_gets_it_when_it_returns() {
    let (cluster, proxy) = noticing_partitions(2);
    let here = &cluster[0];
    let there = &cluster[1];
    let shared = there.create("k", "1");
    here.get_waiting("k", &shared).expect_status(200);
    proxy.partition();
    let seen = there.put("k", "2", &shared).expect_status(200).metadata();
    let seen = there.put("new", "1", &seen).expect_status(201).metadata();
    cluster.await_views(TIMEOUT, &[0], &[0]);

    let refusal = here.get("k", &seen).expect_error(503, UNSATISFIED);
    let read = send_available(here, get("k", &seen)).expect_status(200);
    assert_eq!(read.json()["value"], 1);
    assert!(refusal.json()["missing"].is_object(), "{refusal:?}");
    assert!(refusal.json()["down-ms"].is_u64(), "{refusal:?}");
    assert_eq!(read.json()["missing"], refusal.json()["missing"]);
    let list = Request::new("GET", "/kvs").header("Causal-Metadata", seen.text());
    let listed = send_available(here, list).expect_status(200);
    assert_eq!(listed.json()["keys"], json!(["k"]));
    assert_eq!(listed.json()["missing"], refusal.json()["missing"]);
    let written = send_available(here, put("own", "1", &seen)).expect_status(201);
    for response in [&read, &listed, &written] {
        here.get("k", &response.metadata()).expect_status(503);
    }
    // A reader of that write does not inherit the missing dependency.
    let reader = here.get("own", &Metadata::none()).expect_status(200);
    here.get("k", &reader.metadata()).expect_status(200);

    send_available(here, delete("new", &seen)).expect_error(503, UNSATISFIED);
    let create = put("new", "2", &seen).header("If-None-Match", "*");
    send_available(here, create).expect_error(503, UNSATISFIED);

    proxy.heal();
    let read = here.get_waiting("k", &written.metadata());
    assert_eq!(read.expect_status(200).json()["value"], 2);
    let read = send_available(here, get("k", &written.metadata()));
    assert_eq!(read.expect_status(200).member("missing"), None);
}

#[test]
fn a_write_of_a_member_that_is_up_is_not_waived() {
    let cluster = Cluster::start(2);
    let ahead = cluster[1].create("k", "1").with_future_write();
    send_available(&cluster[0], get("k", &ahead)).expect_error(503, UNSATISFIED);
}

#[test]
fn a_write_passes_on_no_missing_dependency_of_another_shard() {
    let mut cluster = sharded(4, 2);
    let own_shard = shard_of_node(&cluster[0]);
    let key_where = |is_own: bool| {
        let is_wanted = |key: &String| {
            let shard = &cluster[0].get(key, &Metadata::none()).json()["shard-id"];
            (*shard == own_shard) == is_own
        };
        (0..100).map(|n| format!("k{n}")).find(is_wanted).unwrap()
    };
    let own = key_where(true);
    let foreign = key_where(false);
    let ahead = cluster[0].create(&own, "1").with_future_write();
    cluster.await_convergence(TIMEOUT);
    cluster[0].kill();
    eventually(TIMEOUT, "the node has left the view", || {
        send_available(&cluster[1], get(&own, &ahead)).check_status(200)
    });
    let write = put(&foreign, "1", &ahead).waiting();
    let written = send_available(&cluster[1], write).expect_status(201);
    assert!(written.member("missing").is_some());
    let reader = eventually(TIMEOUT, "the write is read", || {
        let read = cluster[1].get(&foreign, &Metadata::none());
        read.check_status(200)
    });
    cluster[1].get(&own, &reader.metadata()).expect_status(200);
}

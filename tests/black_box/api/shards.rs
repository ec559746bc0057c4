//! Sharded clusters without a reshard: any node serves any key (contract §4).

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::batches::column;
use super::setup::{AWAITS_PEER, await_steady_links};
use crate::support::http::await_status;
use crate::support::requests::{delete, get, put, unordered_batch_write};
use crate::support::shards::{
    key_count, members, shard_of_node, sharded, write_chain, write_chain_from,
};
use crate::support::{Cluster, Connection, Metadata, Replica, Request, TIMEOUT, eventually, until};

#[test]
fn every_node_names_the_same_shards_and_is_in_one_of_them() {
    let cluster = sharded(5, 2);
    let mut nodes: Vec<&Replica> = cluster.iter().collect();
    nodes.sort_by_key(|replica| replica.address());
    for replica in cluster.iter() {
        let ids = replica.fetch("/shard/ids").expect_status(200).json();
        assert_eq!(ids, json!({"shard-ids": ["s0", "s1"]}));
        for (shard, own) in [("s0", 0), ("s1", 1)] {
            let expected = nodes.iter().skip(own).step_by(2);
            let expected: Vec<String> = expected.map(|replica| replica.name()).collect();
            let reported = members(replica, shard).expect_status(200).json();
            assert_eq!(reported, json!({"shard-members": expected}));
        }
    }
    for (index, replica) in nodes.iter().enumerate() {
        assert_eq!(shard_of_node(replica), format!("s{}", index % 2));
    }
}

#[test]
fn an_unknown_shard_is_not_found() {
    let replica = Replica::start();
    for name in ["s1", "s01", "0", "nothing"] {
        members(&replica, name).expect_error(404, "No such shard");
        let count = replica.fetch(&format!("/shard/key-count/{name}"));
        count.expect_error(404, "No such shard");
    }
}

#[test]
fn an_unsharded_cluster_has_one_shard_with_all_nodes() {
    let cluster = Cluster::start(2);
    cluster[0].create("k", "1");
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        let ids = replica.fetch("/shard/ids").expect_status(200).json();
        assert_eq!(ids, json!({"shard-ids": ["s0"]}));
        assert_eq!(shard_of_node(replica), "s0");
        let reported = members(replica, "s0").expect_status(200).json();
        assert_eq!(reported, json!({"shard-members": cluster.names()}));
        assert_eq!(key_count(replica, "s0"), 1);
    }
}

#[test]
fn a_starting_node_refuses_to_count_keys() {
    let mut cluster = Cluster::start(2);
    cluster[0].create("k", "1");
    cluster[1].kill();
    cluster[0].freeze();
    // The node forwards the request to its frozen peer, and must give up on that call.
    cluster[1].restart_with(&[AWAITS_PEER, ("call-timeout-ms", "500")]);
    await_status(cluster[1].endpoint(), "/view", 200);
    let count = cluster[1].fetch("/shard/key-count/s0");
    count.expect_error(503, "Cannot forward request");
    cluster[0].thaw();
    cluster[1].await_ready();
    assert_eq!(key_count(&cluster[1], "s0"), 1);
}

#[test]
fn any_node_serves_any_key_and_reports_its_shard() {
    let cluster = sharded(4, 2);
    let metadata = write_chain(&cluster, 40);
    let mut shards = BTreeSet::new();
    for n in 0..40 {
        let mut reported = BTreeSet::new();
        for replica in cluster.iter() {
            let get = get(&format!("key{n}"), &metadata).waiting();
            let response = replica.request(&get).expect_result(200, "found").json();
            assert_eq!(response["value"], n);
            reported.insert(response["shard-id"].as_str().unwrap().to_owned());
        }
        assert_eq!(reported.len(), 1, "all nodes report the same shard");
        shards.append(&mut reported);
    }
    assert_eq!(shards.len(), 2);
    let deleted = cluster[3].request(&delete("key0", &metadata).waiting());
    let metadata = deleted.expect_result(200, "deleted").metadata();
    for replica in cluster.iter() {
        let get = get("key0", &metadata).waiting();
        let absent = replica
            .request(&get)
            .expect_error(404, "Key does not exist");
        assert!(absent.json()["shard-id"].is_string());
        assert!(absent.metadata().covers(&metadata));
    }
}

#[test]
fn keys_are_spread_evenly_and_every_node_reports_the_same_counts() {
    let cluster = sharded(4, 2);
    let writes = (0..600).map(|n| json!({"key": format!("key{n}"), "value": n}));
    let batch = unordered_batch_write(&writes.collect(), &Metadata::none());
    let written = cluster[0].request(&batch.waiting());
    assert_eq!(column(&written, "status"), json!(vec![201; 600]));
    eventually(TIMEOUT, "all nodes report the same counts", || {
        let counts: Vec<[u64; 2]> = cluster
            .iter()
            .map(|replica| ["s0", "s1"].map(|shard| key_count(replica, shard)))
            .collect();
        let same = counts.iter().all(|count| *count == counts[0]);
        let [s0, s1] = counts[0];
        if same && s0 + s1 == 600 && s0.abs_diff(300) < 75 {
            Ok(())
        } else {
            Err(counts)
        }
    });
}

#[test]
fn dependencies_carry_across_shards() {
    let cluster = sharded(4, 2);
    let metadata = write_chain_from(&cluster, 0..20, Metadata::ahead());
    assert_eq!(
        metadata.clocks().len(),
        2,
        "one clock for each shard: {metadata:?}"
    );
    // A write to one shard depends on both shards, and its readers inherit those dependencies.
    let written = cluster[0].request(&put("key0", "\"again\"", &metadata).waiting());
    let written = written.expect_result(200, "replaced").metadata();
    assert!(written.covers(&metadata), "{written:?} {metadata:?}");
    until(TIMEOUT, "the new value is read", || {
        let read = cluster[1].get("key0", &Metadata::none());
        read.metadata().covers(&written)
    });
}

#[test]
fn a_bad_request_gets_the_same_error_at_every_node() {
    let cluster = sharded(4, 2);
    let bad = |replica: &Replica| {
        let put = Request::new("PUT", "/kvs/k").body("{}");
        replica
            .request(&put)
            .expect_error(400, "PUT request does not specify a value");
        let get = Request::new("GET", "/kvs/k").body("[1]");
        replica
            .request(&get)
            .expect_error(400, "Request body is not a JSON object");
        let get = Request::new("GET", "/kvs/k").body(r#"{"causal-metadata":7}"#);
        replica
            .request(&get)
            .expect_error(400, "causal-metadata is malformed");
        let long = replica.put(&"k".repeat(51), "1", &Metadata::none());
        long.expect_error(400, "Key is too long");
    };
    cluster.iter().for_each(bad);
}

#[test]
fn metadata_in_the_header_is_forwarded_and_returned_in_the_header() {
    let cluster = sharded(4, 2);
    let metadata = write_chain(&cluster, 10);
    for replica in cluster.iter() {
        for n in 0..10 {
            let get = Request::new("GET", &format!("/kvs/key{n}"));
            let get = get.header("Causal-Metadata", metadata.text()).waiting();
            let response = replica.request(&get).expect_result(200, "found");
            let header = response.header("causal-metadata").unwrap().to_owned();
            assert!(Metadata::raw(header).covers(&metadata));
        }
    }
}

/// Creates a key at `replica`, in the replica's own shard or in another one. Returns the key and
/// the metadata.
fn create_in_shard(replica: &Replica, is_own: bool) -> (String, Metadata) {
    let own = shard_of_node(replica);
    let is_wanted = |key: &String| (shard_of_key(replica, key) == own) == is_own;
    let key = (0..20).map(|n| format!("key{n}")).find(is_wanted);
    let key = key.expect("20 keys span both shards");
    let metadata = replica.create(&key, "1");
    (key, metadata)
}

fn shard_of_key(replica: &Replica, key: &str) -> Value {
    replica.get(key, &Metadata::none()).json()["shard-id"].take()
}

/// Starts two shards of two nodes. Returns the cluster, a key that node 0 must forward, and
/// metadata that depends on a future write in that key's shard.
pub(super) fn remote_future_write() -> (Cluster, String, Metadata) {
    let cluster = sharded(4, 2);
    let (key, metadata) = create_in_shard(&cluster[0], false);
    (cluster, key, metadata.with_future_write())
}

/// Tells node 0 to stop, and keeps it running meanwhile: it waits to send a write to its frozen
/// peer, which this function returns. A node otherwise has only 300 ms for its last responses.
pub(super) fn begin_slow_stop(cluster: &Cluster) -> &Replica {
    let own = shard_of_node(&cluster[0]);
    let peer = cluster.iter().skip(1).find(|it| shard_of_node(it) == own);
    let peer = peer.expect("a shard has two nodes");
    peer.freeze();
    create_in_shard(&cluster[0], true);
    cluster[0].terminate();
    peer
}

/// Waits until one of the replicas in `among` holds a request whose dependencies have not arrived.
/// Returns the index of that replica.
pub(super) fn await_parked(cluster: &Cluster, among: &[usize]) -> usize {
    let holds = |i: &usize| cluster[*i].gauge("causet_parked_requests") > 0.5;
    eventually(TIMEOUT, "a replica parks the request", || {
        among.iter().copied().find(holds).ok_or("none")
    })
}

/// Sends a request that node 0 forwards to another node. That node holds the request, because its
/// dependencies have not arrived. Returns the cluster, the client's connection and the index of
/// that node.
fn park_remotely(request: impl Fn(&str, &Metadata) -> Request) -> (Cluster, Connection, usize) {
    let (cluster, key, metadata) = remote_future_write();
    let mut client = cluster[0].connect();
    let waiting = request(&key, &metadata).header("Prefer", "wait=20");
    client.send_request(&waiting).unwrap();
    let parking_node = await_parked(&cluster, &[1, 2, 3]);
    (cluster, client, parking_node)
}

#[test]
fn a_client_whose_request_waits_at_another_node_is_answered_before_a_stop() {
    let (mut cluster, mut client, _) = park_remotely(get);
    let peer = begin_slow_stop(&cluster);
    let response = client.read_response().unwrap();
    response.expect_error(503, "Replica is shutting down");
    peer.thaw();
    assert_eq!(cluster[0].await_exit(TIMEOUT).code(), Some(0));
}

#[test]
fn a_forwarded_write_that_is_pending_at_a_stop_is_reported_as_possibly_applied() {
    let (cluster, mut client, _) = park_remotely(|key, metadata| put(key, "2", metadata));
    begin_slow_stop(&cluster);
    let response = client.read_response().unwrap();
    let response = response.expect_error(503, "Cannot forward request");
    let detail = "the key's owner did not respond; the write may have been done";
    assert_eq!(response.json()["detail"], detail);
    assert_eq!(
        response.header("retry-after"),
        None,
        "clients must not retry automatically"
    );
}

#[test]
fn a_forwarded_request_moves_to_another_member_when_its_node_stops() {
    let (mut cluster, _client, first) = park_remotely(get);
    cluster[first].terminate();
    assert_eq!(cluster[first].await_exit(TIMEOUT).code(), Some(0));
    let others: Vec<usize> = (1..4).filter(|i| *i != first).collect();
    await_parked(&cluster, &others);
}

#[test]
fn forwarding_skips_a_dead_member_and_fails_if_the_whole_shard_is_down() {
    let mut cluster = sharded(4, 2);
    let metadata = write_chain(&cluster, 20);
    cluster.await_convergence(TIMEOUT);
    let members_of = |cluster: &Cluster, shard: &str| -> Vec<usize> {
        (0..4)
            .filter(|&i| shard_of_node(&cluster[i]) == shard)
            .collect()
    };
    let s0 = members_of(&cluster, "s0");
    let s1 = members_of(&cluster, "s1");
    cluster[s1[0]].kill();
    let mut shards = Vec::new();
    for n in 0..20 {
        let response = cluster[s0[0]].get(&format!("key{n}"), &metadata);
        let mut found = response.expect_result(200, "found").json();
        assert_eq!(found["value"], n);
        shards.push(found["shard-id"].take());
    }
    assert!(shards.contains(&json!("s0")) && shards.contains(&json!("s1")));
    let remaining = json!({"shard-members": [cluster[s1[1]].address().to_string()]});
    eventually(TIMEOUT, "the killed node is no longer listed", || {
        let members = cluster[s0[0]].fetch("/shard/members/s1").json();
        if members == remaining {
            Ok(())
        } else {
            Err(members)
        }
    });
    cluster[s1[1]].kill();
    for (n, shard) in shards.iter().enumerate() {
        let response = cluster[s0[0]].get(&format!("key{n}"), &metadata);
        if shard == "s0" {
            response.expect_result(200, "found");
        } else {
            assert!(response.header("retry-after").is_some(), "{response:?}");
            response.expect_error(503, "Cannot forward request");
        }
    }
    let count = cluster[s0[0]].fetch("/shard/key-count/s1");
    count.expect_error(503, "Cannot forward request");
}

#[test]
fn a_restarted_member_finds_its_shard_and_its_data() {
    let mut cluster = sharded(4, 2);
    let metadata = write_chain(&cluster, 20);
    cluster.await_convergence(TIMEOUT);
    let shard = shard_of_node(&cluster[2]);
    cluster[2].kill();
    cluster[2].restart();
    cluster.await_ready();
    cluster.await_links(TIMEOUT);
    assert_eq!(shard_of_node(&cluster[2]), shard);
    cluster.await_convergence(TIMEOUT);
    for n in 0..20 {
        let get = get(&format!("key{n}"), &metadata).waiting();
        let response = cluster[2].request(&get).expect_result(200, "found");
        assert_eq!(response.json()["value"], n);
    }
}

#[test]
fn a_node_without_a_shard_count_joins_no_shard_and_still_serves_all_keys() {
    let cluster = sharded(4, 2);
    let metadata = write_chain(&cluster, 20);
    let newcomer = Replica::builder().view(cluster.names().join(",")).start();
    eventually(TIMEOUT, "the newcomer has the shard map", || {
        let ids = newcomer.fetch("/shard/ids").json();
        if ids == json!({"shard-ids": ["s0", "s1"]}) {
            Ok(())
        } else {
            Err(ids)
        }
    });
    assert_eq!(shard_of_node(&newcomer), Value::Null);
    await_steady_links(&newcomer, 4);
    for n in 0..20 {
        let get = get(&format!("key{n}"), &metadata).waiting();
        let response = newcomer.request(&get).expect_result(200, "found");
        assert_eq!(response.json()["value"], n);
    }
    let seen = |replica: &Replica| replica.view().contains(&newcomer.name());
    until(TIMEOUT, "all replicas see the newcomer", || {
        cluster.iter().all(seen)
    });
    let written = newcomer.request(&put("new", "1", &metadata).waiting());
    written.expect_result(201, "created");
    let in_shards = ["s0", "s1"].map(|shard| {
        members(&cluster[0], shard)
            .expect_status(200)
            .text()
            .to_owned()
    });
    assert!(
        in_shards
            .iter()
            .all(|members| !members.contains(&newcomer.name()))
    );
}

//! Sharded clusters without a reshard: any node serves any key (contract §4).

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::support::metadata::timestamp_in;
use crate::support::requests::{get, put};
use crate::support::shards::{key_count, members, shard_of_node, sharded, write_chain};
use crate::support::waiting::now;
use crate::support::{
    Cluster, Connection, Metadata, Replica, Request, Response, TIMEOUT, eventually, requests,
    slots, until,
};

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
    let waiting = [("bootstrap-ms", "4000"), ("startup-grace-ms", "60000")];
    let mut cluster = Cluster::with_settings(2, &waiting);
    cluster[0].create("k", "1");
    cluster[1].kill();
    cluster[0].freeze();
    cluster[1].restart();
    let count = Request::new("GET", "/shard/key-count/s0");
    let response = eventually(TIMEOUT, "the node listens", || {
        cluster[1].try_request(&count)
    });
    response.expect_status(503);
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
            let get = get(&format!("key{n}"), &metadata).header("Prefer", "wait=15");
            let response = replica.request(&get).expect_result(200, "found").json();
            assert_eq!(response["value"], n);
            reported.insert(response["shard-id"].as_str().unwrap().to_owned());
        }
        assert_eq!(reported.len(), 1, "all nodes report the same shard");
        shards.append(&mut reported);
    }
    assert_eq!(shards.len(), 2);
    let deleted = cluster[3].delete("key0", &metadata);
    let metadata = deleted.expect_result(200, "deleted").metadata();
    for replica in cluster.iter() {
        let get = get("key0", &metadata).header("Prefer", "wait=15");
        let absent = replica
            .request(&get)
            .expect_error(404, "Key does not exist");
        assert!(absent.json()["shard-id"].is_string());
        assert!(absent.metadata().covers(&metadata));
    }
}

#[test]
fn keys_are_spread_evenly_and_every_node_reports_the_same_counts() {
    slots::HEAVY.take_slot();
    let cluster = sharded(4, 2);
    write_chain(&cluster, 600);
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
    let metadata = write_chain(&cluster, 20);
    assert_eq!(
        metadata.clocks().len(),
        2,
        "one clock for each shard: {metadata:?}"
    );
    // A write to one shard depends on both shards, and its readers inherit those dependencies.
    let written = cluster[0].put("key0", "\"again\"", &metadata);
    let written = written.expect_result(200, "replaced").metadata();
    let get = get("key0", &Metadata::none()).header("Prefer", "wait=15");
    let read = || cluster[1].request(&get).expect_status(200).metadata();
    until(TIMEOUT, "the new value is read", || read().covers(&written));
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
            let get = get
                .header("Causal-Metadata", metadata.text())
                .header("Prefer", "wait=15");
            let response = replica.request(&get).expect_result(200, "found");
            let header = response.header("causal-metadata").unwrap().to_owned();
            assert!(Metadata::raw(header).covers(&metadata));
        }
    }
}

/// Calls [`remote_future_write`]. Returns the cluster, and a GET built from the resulting key and
/// metadata.
fn remote_future_read(settings: &[(&str, &str)]) -> (Cluster, Request) {
    let (cluster, key, metadata) = remote_future_write(settings);
    (cluster, get(&key, &metadata))
}

/// Starts two shards of two nodes. Returns the cluster, a key that node 0 must forward, and
/// metadata that depends on a future write in that key's shard.
pub(crate) fn remote_future_write(settings: &[(&str, &str)]) -> (Cluster, String, Metadata) {
    let settings = [settings, &[("shard-count", "2")]].concat();
    let cluster = Cluster::with_settings(4, &settings);
    let own = shard_of_node(&cluster[0]);
    let remote = (0..20).find_map(|n| {
        let response = cluster[0]
            .put(&format!("key{n}"), "1", &Metadata::none())
            .expect_status(201);
        (response.json()["shard-id"] != own).then(|| (n, response.metadata()))
    });
    let (n, metadata) = remote.expect("one of 20 keys is in the other shard");
    let clocks = metadata.clocks();
    let (shard, clock) = clocks.first_key_value().expect("the write has a clock");
    let (writer, _) = clock.first_key_value().expect("the clock has a writer");
    let later = Metadata::in_shard(shard, &[(writer, timestamp_in(30_000))]);
    (cluster, format!("key{n}"), later)
}

fn refused_forwards(replica: &Replica) -> u64 {
    let metrics = replica.fetch("/metrics");
    let name = "causet_forwards_total{outcome=\"refused\"} ";
    let line = metrics
        .text()
        .lines()
        .find_map(|line| line.strip_prefix(name));
    line.map_or(0, |count| count.parse().unwrap())
}

#[test]
fn a_forwarded_request_waits_at_one_member_and_not_at_each_in_turn() {
    let (cluster, read) = remote_future_read(&[]);
    let unsatisfied = "Causal dependencies not satisfied; try again later";
    let declining = read.clone().header("Prefer", "wait=0");
    cluster[0]
        .request(&declining)
        .expect_error(503, unsatisfied);
    assert_eq!(refused_forwards(&cluster[0]), 2, "both members were tried");
    let waiting = read.header("Prefer", "wait=1");
    cluster[0].request(&waiting).expect_error(503, unsatisfied);
    assert_eq!(
        refused_forwards(&cluster[0]),
        5,
        "both without a wait, then one with it"
    );
}

/// Waits until one of the replicas in `among` holds a request whose dependencies have not arrived.
/// Returns the index of that replica.
pub(crate) fn await_parked(cluster: &Cluster, among: &[usize]) -> usize {
    let holds = |i: &usize| cluster[*i].gauge("causet_parked_requests") > 0.5;
    eventually(TIMEOUT, "a replica parks the request", || {
        among.iter().copied().find(holds).ok_or("none")
    })
}

/// Sends a request that node 0 forwards to another node. That node holds the request, because its
/// dependencies have not arrived. Returns the cluster, the client's connection and the index of
/// that node.
fn park_remotely(request: impl Fn(&str, &Metadata) -> Request) -> (Cluster, Connection, usize) {
    let (cluster, key, metadata) = remote_future_write(&[]);
    let mut client = cluster[0].connect();
    let waiting = request(&key, &metadata).header("Prefer", "wait=20");
    client.send_request(&waiting).unwrap();
    let parking_node = await_parked(&cluster, &[1, 2, 3]);
    (cluster, client, parking_node)
}

#[test]
fn a_client_whose_request_waits_at_another_node_is_answered_before_a_stop() {
    let (mut cluster, mut client, _) = park_remotely(get);
    cluster[0].terminate();
    let response = client.read_response().unwrap();
    response.expect_error(503, "Replica is shutting down");
    assert_eq!(cluster[0].await_exit(TIMEOUT).code(), Some(0));
}

#[test]
fn a_forwarded_write_that_is_pending_at_a_stop_is_reported_as_possibly_applied() {
    let (cluster, mut client, _) = park_remotely(|key, metadata| put(key, "2", metadata));
    cluster[0].terminate();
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
fn the_forwarding_node_applies_the_default_wait() {
    let settings = [("wait-default-ms", "1500"), ("call-timeout-ms", "1000")];
    let (cluster, read) = remote_future_read(&settings);
    let unsatisfied = "Causal dependencies not satisfied; try again later";
    let start = now();
    cluster[0].request(&read).expect_error(503, unsatisfied);
    assert!(start.elapsed().as_millis() >= 1_500);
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
    let (s0, s1) = (members_of(&cluster, "s0"), members_of(&cluster, "s1"));
    cluster[s1[0]].kill();
    let start = now();
    for n in 0..20 {
        let response = cluster[s0[0]].get(&format!("key{n}"), &metadata);
        assert_eq!(response.expect_result(200, "found").json()["value"], n);
    }
    assert!(start.elapsed() < TIMEOUT);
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
    eventually(TIMEOUT, "only keys of s0 are served", || {
        let responses = (0..20).map(|n| cluster[s0[0]].get(&format!("key{n}"), &metadata));
        let statuses: BTreeSet<u16> = responses.map(|response| response.status).collect();
        if statuses == BTreeSet::from([200, 503]) {
            Ok(())
        } else {
            Err(statuses)
        }
    });
    let refused = (0..20).map(|n| cluster[s0[0]].get(&format!("key{n}"), &metadata));
    for response in refused.filter(|response| response.status == 503) {
        assert!(response.header("retry-after").is_some());
        response.expect_error(503, "Cannot forward request");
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
    cluster[2].await_ready();
    assert_eq!(shard_of_node(&cluster[2]), shard);
    cluster.await_convergence(TIMEOUT);
    for n in 0..20 {
        let get = get(&format!("key{n}"), &metadata).header("Prefer", "wait=15");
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
    for n in 0..20 {
        let get = get(&format!("key{n}"), &metadata).header("Prefer", "wait=15");
        let response = newcomer.request(&get).expect_result(200, "found");
        assert_eq!(response.json()["value"], n);
    }
    newcomer
        .put("new", "1", &metadata)
        .expect_result(201, "created");
    let seen = |replica: &Replica| replica.view().contains(&newcomer.name());
    until(TIMEOUT, "all replicas see the newcomer", || {
        cluster.iter().all(seen)
    });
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

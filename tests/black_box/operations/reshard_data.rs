//! `PUT /shard/reshard` in clusters that hold data (contract §4).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::{Value, json};

use crate::support::requests::get;
use crate::support::shards::{key_count, shard_of_node, sharded, write_chain_from};
use crate::support::{
    Cluster, Metadata, Replica, Request, Response, TIMEOUT, requests, slots, until,
};

pub(crate) fn reshard(replica: &Replica, shards: usize) -> Response {
    let body = json!({ "shard-count": shards }).to_string();
    replica.request(&Request::new("PUT", "/shard/reshard").body(body))
}

/// Asserts that every node returns every key without waiting. Returns the last response's metadata.
fn assert_all_readable(cluster: &Cluster, keys: usize, metadata: &Metadata) -> Metadata {
    let mut last = metadata.clone();
    for replica in cluster.iter() {
        for n in 0..keys {
            let response = replica
                .get(&format!("key{n}"), metadata)
                .expect_result(200, "found");
            assert_eq!(response.json()["value"], n);
            last = response.metadata();
        }
    }
    last
}

/// Asserts that every node reports `shards` shards, each with at least two members, and `keys` keys
/// in total.
fn assert_shards(cluster: &Cluster, shards: usize, keys: u64) {
    let ids: Vec<String> = (0..shards).map(|n| format!("s{n}")).collect();
    for replica in cluster.iter() {
        let reported = replica.fetch("/shard/ids").expect_status(200).json();
        assert_eq!(reported, json!({ "shard-ids": ids }));
        let mut members = BTreeSet::new();
        let mut counted = 0;
        for id in &ids {
            let reported = replica
                .fetch(&format!("/shard/members/{id}"))
                .expect_status(200)
                .json();
            let shard_members = reported["shard-members"].as_array().unwrap().clone();
            assert!(shard_members.len() >= 2, "{reported}");
            members.extend(shard_members.iter().map(Value::to_string));
            let count = replica
                .fetch(&format!("/shard/key-count/{id}"))
                .expect_status(200)
                .json();
            counted += count["shard-key-count"].as_u64().unwrap();
        }
        assert_eq!((members.len(), counted), (cluster.iter().count(), keys));
    }
}

fn assert_resharded(response: &Response) {
    assert_eq!(
        response.json(),
        json!({"result": "resharded"}),
        "{response:?}"
    );
}

#[test]
fn after_a_reshard_returns_every_node_serves_every_key_and_counts_correctly() {
    slots::HEAVY.take_slot();
    let cluster = sharded(6, 2);
    let mut metadata = write_chain_from(&cluster, 0..60, Metadata::none());
    cluster.await_convergence(TIMEOUT);
    for (turn, shards) in [3, 2, 1, 3, 3].into_iter().enumerate() {
        let response = reshard(&cluster[turn % 6], shards).expect_status(200);
        assert_resharded(&response);
        assert_shards(&cluster, shards, 60);
        metadata = assert_all_readable(&cluster, 60, &metadata);
    }
}

/// The clients let the replicas wait for their dependencies, so no replica may refuse a request.
#[test]
fn clients_read_and_write_during_reshards() {
    slots::HEAVY.take_slot();
    let cluster = sharded(6, 2);
    let before = write_chain_from(&cluster, 0..60, Metadata::none());
    let stop = AtomicBool::new(false);
    let counts = thread::scope(|scope| {
        let clients: Vec<_> = (0..3)
            .map(|client| {
                let (cluster, before, stop) = (&cluster, &before, &stop);
                scope.spawn(move || run_client(cluster, client, before, stop))
            })
            .collect();
        let responses = [3, 1, 2].map(|shards| reshard(&cluster[shards], shards));
        stop.store(true, Ordering::Relaxed);
        for response in &responses {
            assert_resharded(response);
        }
        let counts = clients.into_iter().map(|client| client.join().unwrap());
        counts.collect::<Vec<usize>>()
    });
    // The last writes may still be in transit, some of them from the previous owners of their keys.
    let keys = 60 + counts.iter().sum::<usize>() as u64;
    until(TIMEOUT, "all keys are counted", || {
        key_count(&cluster[0], "s0") + key_count(&cluster[0], "s1") == keys
    });
    cluster.await_convergence(TIMEOUT);
    assert_shards(&cluster, 2, keys);
}

/// Writes new keys until `stop` is set. Each write depends on the previous one. After each write,
/// the client reads an old key at the next node. Returns the number of writes.
fn run_client(cluster: &Cluster, client: usize, before: &Metadata, stop: &AtomicBool) -> usize {
    let replicas: Vec<&Replica> = cluster.iter().collect();
    let mut metadata = before.clone();
    let mut written = 0;
    while !stop.load(Ordering::Relaxed) {
        let at = client + written;
        let put = requests::put(&format!("{client}-{written}"), "1", &metadata);
        let put = replicas[at % replicas.len()].request(&put.header("Prefer", "wait=15"));
        metadata = put.expect_result(201, "created").metadata();
        let read = get(&format!("key{}", at % 60), &metadata).header("Prefer", "wait=15");
        let read = replicas[(at + 1) % replicas.len()].request(&read);
        metadata = read.expect_result(200, "found").metadata();
        written += 1;
    }
    written
}

#[test]
fn handoff_copies_are_counted_while_they_are_held() {
    // A replica keeps its handoff copies for the duration of the call timeout.
    let settings = [("shard-count", "2"), ("call-timeout-ms", "60000")];
    let cluster = Cluster::with_settings(6, &settings);
    write_chain_from(&cluster, 0..60, Metadata::none());
    assert_resharded(&reshard(&cluster[0], 3));
    until(TIMEOUT, "a node reports handoff copies", || {
        let mut statuses = cluster.iter().map(|it| it.fetch("/shard/status").json());
        statuses.any(|it| it["this-node"]["keys-held-for-others"].as_u64() > Some(0))
    });
}

#[test]
fn metadata_from_before_a_reshard_is_valid_for_writes_and_deletes() {
    let cluster = sharded(4, 2);
    let mut metadata = write_chain_from(&cluster, 0..20, Metadata::none());
    reshard(&cluster[1], 1).expect_status(200);
    let deleted = cluster[2].delete("key3", &metadata);
    metadata = deleted.expect_result(200, "deleted").metadata();
    let put = requests::put("key4", "\"new\"", &metadata);
    let put = cluster[3].request(&put.header("Prefer", "wait=15"));
    metadata = put.expect_result(200, "replaced").metadata();
    for replica in cluster.iter() {
        let waiting = |key| get(key, &metadata).header("Prefer", "wait=15");
        replica.request(&waiting("key3")).expect_status(404);
        let read = replica.request(&waiting("key4")).expect_status(200).json();
        assert_eq!(read["value"], "new");
    }
}

#[test]
fn an_unsharded_cluster_can_be_sharded() {
    let cluster = Cluster::start(4);
    let metadata = write_chain_from(&cluster, 0..20, Metadata::none());
    assert_resharded(&reshard(&cluster[0], 2).expect_status(200));
    assert_shards(&cluster, 2, 20);
    assert_all_readable(&cluster, 20, &metadata);
}

#[test]
fn old_shard_ranges_leave_the_metadata_after_a_reshard() {
    let cluster = sharded(4, 2);
    let metadata = write_chain_from(&cluster, 0..20, Metadata::none());
    reshard(&cluster[0], 1).expect_status(200);
    let metadata = assert_all_readable(&cluster, 20, &metadata);
    until(
        TIMEOUT,
        "the metadata names only the new shard range",
        || {
            let get = get("key1", &metadata).header("Prefer", "wait=15");
            let shards: Vec<String> = cluster[1]
                .request(&get)
                .metadata()
                .clocks()
                .into_keys()
                .collect();
            shards.iter().all(|shard| shard == "0/1")
        },
    );
}

#[test]
fn a_reshard_skips_a_node_that_is_down_and_the_node_returns_without_a_shard() {
    let mut cluster = sharded(5, 2);
    let metadata = write_chain_from(&cluster, 0..20, Metadata::none());
    cluster.await_convergence(TIMEOUT);
    cluster[4].kill();
    let gone = cluster[4].name();
    until(TIMEOUT, "the killed node leaves the views", || {
        (0..4).all(|n| !cluster[n].view().contains(&gone))
    });
    reshard(&cluster[0], 1).expect_status(200);
    for n in 0..20 {
        let read = cluster[1].get(&format!("key{n}"), &metadata);
        assert_eq!(read.expect_result(200, "found").json()["value"], n);
    }
    cluster[4].restart();
    cluster[4].await_ready();
    until(TIMEOUT, "the restarted node has the new map", || {
        let shard = cluster[4].fetch("/shard/node-shard-id").json();
        shard == json!({"node-shard-id": null})
    });
    let read = cluster[4]
        .get("key1", &metadata)
        .expect_result(200, "found");
    assert_eq!(read.json()["value"], 1);
}

#[test]
fn a_standalone_node_hands_its_writes_to_the_sharded_cluster_that_it_joins() {
    let cluster = sharded(4, 2);
    let standalone = Replica::start();
    let metadata = standalone.create("alone", "1");
    standalone
        .change_view("PUT", &cluster[0].name())
        .expect_status(201);
    for replica in cluster.iter() {
        let read = get("alone", &metadata).header("Prefer", "wait=15");
        let read = replica.request(&read).expect_result(200, "found");
        assert_eq!(read.json()["value"], 1);
    }
}

/// The node restarts with its original `VIEW` and `SHARD_COUNT`, which describe an outdated map.
#[test]
fn a_node_restarted_after_a_reshard_uses_the_current_map_instead_of_its_settings() {
    let mut cluster = sharded(6, 2);
    let metadata = write_chain_from(&cluster, 0..20, Metadata::none());
    reshard(&cluster[0], 3).expect_status(200);
    for n in 0..6 {
        let shard = shard_of_node(&cluster[n]);
        cluster[n].kill();
        cluster[n].restart();
        cluster.await_ready();
        cluster[n].await_ready();
        assert_eq!(shard_of_node(&cluster[n]), shard);
        cluster.await_convergence(TIMEOUT);
    }
    assert_shards(&cluster, 3, 20);
    assert_all_readable(&cluster, 20, &metadata);
}

//! `PUT /shard/reshard` in clusters that hold data (contract §4).

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use serde_json::{Value, json};

use crate::support::shards::{key_count, shard_of_node, sharded, write_chain_from};
use crate::support::waiting::SetOnDrop;
use crate::support::{
    Cluster, Metadata, Replica, Request, Response, TIMEOUT, eventually, slots, until,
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
    let cluster = sharded(6, 2);
    let mut metadata = write_chain_from(&cluster, 0..24, Metadata::none());
    cluster.await_convergence(TIMEOUT);
    for (turn, shards) in [3, 2, 1, 3, 3].into_iter().enumerate() {
        let response = reshard(&cluster[turn % 6], shards).expect_status(200);
        assert_resharded(&response);
        assert_shards(&cluster, shards, 24);
        metadata = assert_all_readable(&cluster, 24, &metadata);
    }
}

/// The clients let the replicas wait for their dependencies, so no replica may refuse a request.
#[test]
fn clients_read_and_write_during_reshards() {
    slots::HEAVY.take_slot();
    let cluster = sharded(6, 2);
    let before = write_chain_from(&cluster, 0..60, Metadata::none());
    let stop = AtomicBool::new(false);
    let written = AtomicUsize::new(0);
    thread::scope(|scope| {
        let _stop = SetOnDrop(&stop);
        for client in 0..3 {
            let cluster = &cluster;
            let before = &before;
            let stop = &stop;
            let written = &written;
            scope.spawn(move || run_client(cluster, client, before, stop, written));
        }
        for shards in [3, 1, 2] {
            let earlier = written.load(Ordering::Relaxed);
            until(TIMEOUT, "the clients are at work", || {
                written.load(Ordering::Relaxed) > earlier
            });
            assert_resharded(&reshard(&cluster[shards], shards));
        }
    });
    // The last writes may still be in transit, some of them from the previous owners of their keys.
    let keys = 60 + written.into_inner() as u64;
    until(TIMEOUT, "all keys are counted", || {
        key_count(&cluster[0], "s0") + key_count(&cluster[0], "s1") == keys
    });
    cluster.await_convergence(TIMEOUT);
    assert_shards(&cluster, 2, keys);
}

/// Writes new keys until `stop` is set, and counts them in `total`. Each write depends on the
/// previous one. After each write, the client reads an old key at the next node.
fn run_client(
    cluster: &Cluster,
    client: usize,
    before: &Metadata,
    stop: &AtomicBool,
    total: &AtomicUsize,
) {
    let nodes = cluster.iter().len();
    let mut metadata = before.clone();
    for at in (client..usize::MAX).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let put = cluster[at % nodes].put_waiting(&format!("{client}-{at}"), "1", &metadata);
        metadata = put.expect_result(201, "created").metadata();
        total.fetch_add(1, Ordering::Relaxed);
        let read = cluster[(at + 1) % nodes].get_waiting(&format!("key{}", at % 60), &metadata);
        metadata = read.expect_result(200, "found").metadata();
    }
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
fn handoff_copies_are_dropped_once_their_new_owners_have_them() {
    let cluster = Cluster::with_settings(4, &[("call-timeout-ms", "2500")]);
    write_chain_from(&cluster, 0..20, Metadata::none());
    cluster.await_convergence(TIMEOUT);
    assert_resharded(&reshard(&cluster[0], 2));
    eventually(TIMEOUT, "each key is at two nodes only", || {
        let gauges = ["causet_keys", "causet_keys_left_over"];
        let held = gauges.map(|name| cluster.iter().map(|it| it.gauge(name)).sum::<f64>());
        let is_released = (39.5..40.5).contains(&held[0]) && held[1] < 0.5;
        is_released.ok_or(held)
    });
}

#[test]
fn metadata_from_before_a_reshard_is_valid_for_writes_and_deletes() {
    let cluster = sharded(4, 2);
    let mut metadata = write_chain_from(&cluster, 0..20, Metadata::none());
    reshard(&cluster[1], 1).expect_status(200);
    let deleted = cluster[2].delete("key3", &metadata);
    metadata = deleted.expect_result(200, "deleted").metadata();
    let put = cluster[3].put_waiting("key4", "\"new\"", &metadata);
    metadata = put.expect_result(200, "replaced").metadata();
    for replica in cluster.iter() {
        replica.get_waiting("key3", &metadata).expect_status(404);
        let read = replica
            .get_waiting("key4", &metadata)
            .expect_status(200)
            .json();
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
    let has_old_range = |metadata: &Metadata| metadata.clocks().keys().any(|it| it != "0/1");
    assert!(has_old_range(&metadata), "{metadata:?}");
    reshard(&cluster[0], 1).expect_status(200);
    assert_all_readable(&cluster, 20, &metadata);
    until(TIMEOUT, "the metadata names no old shard range", || {
        let read = cluster[1].get_waiting("key1", &metadata);
        !has_old_range(&read.expect_status(200).metadata())
    });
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
    cluster[4].rejoin();
    cluster.await_connected();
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
        // The write counts as lost if the watermarks pass it before it has merged.
        let read = eventually(TIMEOUT, "the write has merged", || {
            replica.get_waiting("alone", &metadata).check_status(200)
        });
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
        cluster[n].rejoin();
        cluster.await_connected();
        assert_eq!(shard_of_node(&cluster[n]), shard);
        cluster.await_convergence(TIMEOUT);
    }
    assert_shards(&cluster, 3, 20);
    assert_all_readable(&cluster, 20, &metadata);
}

//! §4: PUT `/shard/reshard` with data in the shards.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use serde_json::{Value, json};

use super::shards::{chain_on, key_count, shard_of_node, sharded};
use crate::support::requests::get;
use crate::support::{Cluster, Metadata, Replica, Request, Response, TIMEOUT, until};

fn reshard(replica: &Replica, shards: usize) -> Response {
    let body = json!({ "shard-count": shards }).to_string();
    replica.request(&Request::new("PUT", "/shard/reshard").body(body))
}

/// Every key at every node, at once; what the last answer says was observed.
fn expect_all(cluster: &Cluster, keys: usize, v: &Metadata) -> Metadata {
    let mut last = v.clone();
    for replica in cluster.iter() {
        for n in 0..keys {
            let answer = replica
                .get(&format!("key{n}"), v)
                .expect_result(200, "found");
            assert_eq!(answer.json()["value"], n);
            last = answer.metadata();
        }
    }
    last
}

/// The shards as every node tells them, each with at least two members, and all keys counted once.
fn expect_shards(cluster: &Cluster, shards: usize, keys: u64) {
    let ids: Vec<String> = (0..shards).map(|n| format!("s{n}")).collect();
    for replica in cluster.iter() {
        let told = replica.fetch("/shard/ids").expect_status(200).json();
        assert_eq!(told, json!({ "shard-ids": ids }));
        let mut members = BTreeSet::new();
        let mut counted = 0;
        for id in &ids {
            let told = replica
                .fetch(&format!("/shard/members/{id}"))
                .expect_status(200)
                .json();
            let of_shard = told["shard-members"].as_array().unwrap().clone();
            assert!(of_shard.len() >= 2, "{told}");
            members.extend(of_shard.iter().map(Value::to_string));
            let count = replica
                .fetch(&format!("/shard/key-count/{id}"))
                .expect_status(200)
                .json();
            counted += count["shard-key-count"].as_u64().unwrap();
        }
        assert_eq!((members.len(), counted), (cluster.iter().count(), keys));
    }
}

fn resharded(answer: &Response) {
    assert_eq!(answer.json(), json!({"result": "resharded"}), "{answer:?}");
}

#[test]
fn when_a_reshard_is_answered_every_key_is_at_every_node_and_the_counts_are_right() {
    let cluster = sharded(6, 2);
    let mut v = chain_on(&cluster, 0..60, Metadata::none());
    cluster.await_convergence(TIMEOUT);
    for (turn, shards) in [3, 2, 1, 3, 3].into_iter().enumerate() {
        let answer = reshard(&cluster[turn % 6], shards).expect_status(200);
        resharded(&answer);
        expect_shards(&cluster, shards, 60);
        v = expect_all(&cluster, 60, &v);
    }
}

/// Willing to wait for a key that is on its way, nobody is refused.
#[test]
fn clients_read_and_write_while_keys_are_dealt_anew() {
    let cluster = sharded(6, 2);
    let before = chain_on(&cluster, 0..60, Metadata::none());
    let dealt = AtomicBool::new(false);
    let chains = thread::scope(|scope| {
        let clients: Vec<_> = (0..3)
            .map(|client| {
                let (cluster, before, dealt) = (&cluster, &before, &dealt);
                scope.spawn(move || go_on(cluster, client, before, dealt))
            })
            .collect();
        let answers = [3, 1, 2].map(|shards| reshard(&cluster[shards], shards));
        dealt.store(true, Ordering::Relaxed);
        for answer in &answers {
            resharded(answer);
        }
        let chains = clients.into_iter().map(|client| client.join().unwrap());
        chains.collect::<Vec<usize>>()
    });
    // The last writes may still be on their way, also from those who kept their keys before.
    let keys = 60 + chains.iter().sum::<usize>() as u64;
    until(TIMEOUT, "all keys are counted", || {
        key_count(&cluster[0], "s0") + key_count(&cluster[0], "s1") == keys
    });
    cluster.await_convergence(TIMEOUT);
    expect_shards(&cluster, 2, keys);
}

/// Writes keys of its own in one chain, and reads after each one of those before, at the next node; how many were written until keys were dealt.
fn go_on(cluster: &Cluster, client: usize, before: &Metadata, dealt: &AtomicBool) -> usize {
    let replicas: Vec<&Replica> = cluster.iter().collect();
    let mut v = before.clone();
    let mut written = 0;
    while !dealt.load(Ordering::Relaxed) {
        let at = client + written;
        let put = crate::support::requests::put(&format!("{client}-{written}"), "1", &v);
        let put = replicas[at % replicas.len()].request(&put.header("Prefer", "wait=15"));
        v = put.expect_result(201, "created").metadata();
        let read = get(&format!("key{}", at % 60), &v).header("Prefer", "wait=15");
        let read = replicas[(at + 1) % replicas.len()].request(&read);
        v = read.expect_result(200, "found").metadata();
        written += 1;
    }
    written
}

#[test]
fn old_copies_are_counted_while_they_are_held() {
    // For so long a replica keeps the copies that it has handed to another one.
    let settings = [("shard-count", "2"), ("call-timeout-ms", "60000")];
    let cluster = Cluster::with_settings(6, &settings);
    chain_on(&cluster, 0..60, Metadata::none());
    resharded(&reshard(&cluster[0], 3));
    until(TIMEOUT, "somebody says that it holds some", || {
        let mut statuses = cluster.iter().map(|it| it.fetch("/shard/status").json());
        statuses.any(|it| it["this-node"]["keys-held-for-others"].as_u64() > Some(0))
    });
}

#[test]
fn who_wrote_before_the_reshard_writes_and_deletes_after_it() {
    let cluster = sharded(4, 2);
    let mut v = chain_on(&cluster, 0..20, Metadata::none());
    reshard(&cluster[1], 1).expect_status(200);
    let deleted = cluster[2].delete("key3", &v);
    v = deleted.expect_result(200, "deleted").metadata();
    let put = crate::support::requests::put("key4", "\"new\"", &v);
    let put = cluster[3].request(&put.header("Prefer", "wait=15"));
    v = put.expect_result(200, "replaced").metadata();
    for replica in cluster.iter() {
        let waiting = |key| get(key, &v).header("Prefer", "wait=15");
        replica.request(&waiting("key3")).expect_status(404);
        let read = replica.request(&waiting("key4")).expect_status(200).json();
        assert_eq!(read["value"], "new");
    }
}

#[test]
fn a_cluster_that_was_told_of_no_shards_can_be_given_some() {
    let cluster = Cluster::start(4);
    let v = chain_on(&cluster, 0..20, Metadata::none());
    resharded(&reshard(&cluster[0], 2).expect_status(200));
    expect_shards(&cluster, 2, 20);
    expect_all(&cluster, 20, &v);
}

#[test]
fn what_was_written_before_a_reshard_leaves_metadata_after_it() {
    let cluster = sharded(4, 2);
    let v = chain_on(&cluster, 0..20, Metadata::none());
    reshard(&cluster[0], 1).expect_status(200);
    let v = expect_all(&cluster, 20, &v);
    until(TIMEOUT, "all that it names is of the new shards", || {
        let get = get("key1", &v).header("Prefer", "wait=15");
        let shards: Vec<String> = cluster[1]
            .request(&get)
            .metadata()
            .clocks()
            .into_keys()
            .collect();
        shards.iter().all(|shard| shard == "0/1")
    });
}

#[test]
fn a_node_that_was_down_is_not_waited_for_and_keeps_no_shard_when_it_is_back() {
    let mut cluster = sharded(5, 2);
    let v = chain_on(&cluster, 0..20, Metadata::none());
    cluster.await_convergence(TIMEOUT);
    cluster[4].kill();
    let gone = cluster[4].name();
    until(TIMEOUT, "it is out of the views", || {
        (0..4).all(|n| !cluster[n].view().contains(&gone))
    });
    reshard(&cluster[0], 1).expect_status(200);
    for n in 0..20 {
        let read = cluster[1].get(&format!("key{n}"), &v);
        assert_eq!(read.expect_result(200, "found").json()["value"], n);
    }
    cluster[4].restart();
    cluster[4].await_ready();
    until(TIMEOUT, "it has found the map", || {
        let shard = cluster[4].fetch("/shard/node-shard-id").json();
        shard == json!({"node-shard-id": null})
    });
    let read = cluster[4].get("key1", &v).expect_result(200, "found");
    assert_eq!(read.json()["value"], 1);
}

#[test]
fn a_node_without_shards_that_took_writes_alone_hands_them_over() {
    let cluster = sharded(4, 2);
    let lonely = Replica::start();
    let v = lonely
        .put("alone", "1", &Metadata::none())
        .expect_status(201)
        .metadata();
    lonely
        .change_view("PUT", &cluster[0].name())
        .expect_status(201);
    for replica in cluster.iter() {
        let read = get("alone", &v).header("Prefer", "wait=15");
        let read = replica.request(&read).expect_result(200, "found");
        assert_eq!(read.json()["value"], 1);
    }
}

/// Its `VIEW` and `SHARD_COUNT` are those of the first start, so they describe a map that nobody goes by any more.
#[test]
fn a_member_that_is_restarted_after_a_reshard_goes_by_the_present_shards_and_not_by_its_settings() {
    let mut cluster = sharded(6, 2);
    let v = chain_on(&cluster, 0..20, Metadata::none());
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
    expect_shards(&cluster, 3, 20);
    expect_all(&cluster, 20, &v);
}

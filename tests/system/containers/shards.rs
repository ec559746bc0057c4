//! Sharding on real containers (contract §4).

use std::time::Duration;

use serde_json::json;

use super::cluster::{A, B, C, ContainerCluster, D, PARTITION_BOUND, UNSATISFIED};
use crate::support::requests::{get, put};
use crate::support::waiting::{now, sleep};
use crate::support::{Connection, Metadata, Request, Response};

const REPLICAS: usize = 6;
const KEYS: usize = 600;

/// The time that the contract allows for a change to reach every replica.
const REPLICATION_TIME: Duration = Duration::from_secs(5);

#[test]
fn two_shards_accept_a_seventh_replica_and_reshard_to_three_as_the_contract_describes() {
    let Some(mut cluster) = ContainerCluster::start_with(REPLICAS, Some(2), "shards") else {
        return;
    };
    let mut connections: Vec<Connection> = cluster.all().map(|at| cluster.connect(at)).collect();
    let mut metadata = Metadata::none();
    for n in 0..KEYS {
        let request = put(&format!("key{n}"), &n.to_string(), &metadata);
        let response = connections[n % REPLICAS].request_with_retries(&request);
        assert_eq!(response.status, 201, "key{n}: {response:?}");
        metadata = response.metadata();
    }
    sleep(REPLICATION_TIME);
    read_all(&cluster, &mut connections, &metadata);
    let counts = key_counts(&cluster, A, 2);
    for at in cluster.all() {
        assert_eq!(key_counts(&cluster, at, 2), counts, "at {at}");
    }
    assert_eq!(counts.iter().sum::<u64>(), KEYS as u64);

    let newcomer = cluster.add();
    let started = now();
    cluster.await_full_views(started, PARTITION_BOUND);
    cluster.within(started, PARTITION_BOUND, || {
        let shard = cluster.fetch(newcomer, "/shard/node-shard-id");
        let ids = cluster.fetch(newcomer, "/shard/ids");
        let found = ids.json() == json!({ "shard-ids": ["s0", "s1"] });
        let in_none = shard.json() == json!({ "node-shard-id": null });
        (found && in_none)
            .then_some(())
            .ok_or_else(|| format!("{shard:?}, {ids:?}"))
    });
    let mut at_newcomer = vec![cluster.connect(newcomer)];
    read_all(&cluster, &mut at_newcomer, &metadata);
    assert_eq!(key_counts(&cluster, newcomer, 2), counts);

    let (coordinator, shard) = (rand::random_range(0..=REPLICAS), "s1");
    println!(
        "{} is added at {}",
        cluster.address(newcomer),
        cluster.address(coordinator)
    );
    let before = members(&cluster, coordinator, shard);
    let path = format!("/shard/add-member/{shard}");
    let body = json!({ "socket-address": cluster.address(newcomer) });
    let added = cluster.request(coordinator, &Request::new("PUT", &path).json(&body));
    assert_eq!(added.status, 200, "{added:?}");
    assert_eq!(added.json(), json!({ "result": "node added to shard" }));
    sleep(REPLICATION_TIME);
    // The newcomer has the highest address, so it is listed last.
    let after = [before, vec![cluster.address(newcomer)]].concat();
    for at in cluster.all() {
        assert_eq!(members(&cluster, at, shard), after, "at {at}");
        assert_eq!(key_counts(&cluster, at, 2), counts, "at {at}");
    }
    let own = cluster.fetch(newcomer, "/shard/node-shard-id");
    assert_eq!(own.json(), json!({ "node-shard-id": shard }));
    read_all(&cluster, &mut at_newcomer, &metadata);

    println!(
        "metadata before the reshard: {} bytes",
        metadata.text().len()
    );
    let coordinator = rand::random_range(0..=REPLICAS);
    let refused = reshard(&cluster, coordinator, 10);
    let too_few = "Not enough nodes to provide fault tolerance with requested shard count";
    refused.expect_error(400, too_few);
    let coordinator = rand::random_range(0..=REPLICAS);
    println!("resharded at {}", cluster.address(coordinator));
    let resharded = reshard(&cluster, coordinator, 3);
    assert_eq!(resharded.status, 200, "{resharded:?}");
    assert_eq!(resharded.json(), json!({ "result": "resharded" }));
    let three_shards = expect_shards(&cluster, 3);
    let last = read_everywhere(&cluster, &metadata);
    println!("metadata after it: {} bytes", last.metadata().text().len());
    let resharded = reshard(&cluster, coordinator, 2);
    assert_eq!(resharded.status, 200, "{resharded:?}");
    assert_ne!(expect_shards(&cluster, 2), three_shards);
    let last = read_everywhere(&cluster, &last.metadata());
    println!(
        "metadata after another: {} bytes",
        last.metadata().text().len()
    );
}

/// The reshard succeeds without the partitioned replica B, because every owner in the new shard map
/// is reachable.
#[test]
fn a_replica_that_is_partitioned_during_a_reshard_hands_over_its_writes_when_it_returns() {
    let Some(cluster) = ContainerCluster::start_with(4, Some(2), "late") else {
        return;
    };
    cluster.disconnect(B);
    cluster.await_views(&[A, C, D], now(), PARTITION_BOUND);
    // B accepts only keys of its own shard, because it cannot forward the others.
    let alone = (0..16).map(|n| format!("alone{n}")).find_map(|key| {
        let response = cluster.put(B, &key, "late", &Metadata::none());
        (response.status == 201).then(|| (key, response.metadata()))
    });
    let (key, metadata) = alone.expect("one of 16 keys is in the shard of B");
    let resharded = reshard(&cluster, A, 1);
    assert_eq!(resharded.status, 200, "{resharded:?}");
    let read = cluster.get(C, &key, &metadata);
    read.expect_error(503, UNSATISFIED);

    cluster.reconnect(B);
    for at in cluster.all() {
        let took = cluster.await_value(at, (&key, "late"), &metadata, (now(), PARTITION_BOUND));
        println!("at {} after {took:?} more", cluster.address(at));
    }
    cluster.within(now(), PARTITION_BOUND, || {
        let status = cluster.fetch(A, "/shard/status");
        (status.json()["settled"] == true)
            .then_some(())
            .ok_or_else(|| format!("{status:?}"))
    });
}

fn reshard(cluster: &ContainerCluster, at: usize, shards: usize) -> Response {
    let body = json!({ "shard-count": shards });
    cluster.request(at, &Request::new("PUT", "/shard/reshard").json(&body))
}

/// Asserts that all replicas agree on the shards and their key counts, that every replica is in a
/// shard, and that every shard has at least two members. Returns the key counts.
fn expect_shards(cluster: &ContainerCluster, shards: usize) -> Vec<u64> {
    let ids: Vec<String> = (0..shards).map(|n| format!("s{n}")).collect();
    let expected = key_counts(cluster, 0, shards);
    assert_eq!(expected.iter().sum::<u64>(), KEYS as u64);
    for at in cluster.all() {
        let listed = cluster.fetch(at, "/shard/ids");
        assert_eq!(listed.json(), json!({ "shard-ids": ids }), "at {at}");
        let members =
            || -> Vec<Vec<String>> { ids.iter().map(|id| members(cluster, at, id)).collect() };
        // On a busy machine a replica may briefly be suspected, and then is not listed.
        cluster.within(now(), PARTITION_BOUND, || {
            let named = members().concat().len();
            (named == cluster.all().len())
                .then_some(())
                .ok_or_else(|| format!("replica {at} lists {named} members"))
        });
        let members = members();
        assert!(
            members.iter().all(|members| members.len() >= 2),
            "{members:?}"
        );
        assert_eq!(members.concat().len(), cluster.all().len(), "{members:?}");
        assert_eq!(key_counts(cluster, at, shards), expected, "at {at}");
    }
    expected
}

fn members(cluster: &ContainerCluster, at: usize, shard: &str) -> Vec<String> {
    let response = cluster.fetch(at, &format!("/shard/members/{shard}"));
    serde_json::from_value(response.json()["shard-members"].clone())
        .unwrap_or_else(|_| panic!("{response:?}"))
}

/// Reads each key once, without retries. With one connection per replica, each read goes to the
/// replica after the one that accepted the key's write.
fn read_all(cluster: &ContainerCluster, connections: &mut [Connection], metadata: &Metadata) {
    for n in 0..KEYS {
        let at = (n + 1) % connections.len();
        let request = get(&format!("key{n}"), metadata);
        let response = cluster.served_at_once(|| connections[at].request(&request).unwrap());
        assert_eq!(response.status, 200, "key{n}: {response:?}");
        assert_eq!(response.json()["value"], n, "{response:?}");
    }
}

/// Reads every key at every replica, without retries. Returns the last response.
fn read_everywhere(cluster: &ContainerCluster, metadata: &Metadata) -> Response {
    let mut last = None;
    for at in cluster.all() {
        // Connect only now: a replica closes a connection that is idle for ten seconds.
        let mut connection = cluster.connect(at);
        read_all(cluster, std::slice::from_mut(&mut connection), metadata);
        let request = get("key0", metadata);
        last = Some(cluster.served_at_once(|| connection.request(&request).unwrap()));
    }
    last.expect("the cluster has replicas")
}

/// Returns the key count of each shard, as replica `at` reports it.
fn key_counts(cluster: &ContainerCluster, at: usize, shards: usize) -> Vec<u64> {
    let count = |shard| {
        let path = format!("/shard/key-count/s{shard}");
        let response = cluster.served_at_once(|| cluster.request(at, &Request::new("GET", &path)));
        let count = response.json()["shard-key-count"].as_u64();
        count.unwrap_or_else(|| panic!("{response:?}"))
    };
    (0..shards).map(count).collect()
}

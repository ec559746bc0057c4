//! Sharding on real containers (contract §4).

use serde_json::json;

use super::cluster::{A, B, C, ContainerCluster, D, UNSATISFIED, await_check};
use crate::support::requests::{get, put};
use crate::support::{Connection, Metadata, Request, Response, timeouts};

const REPLICAS: usize = 6;
const KEYS: usize = 600;
const TWO_SHARDS: [(&str, &str); 1] = [("SHARD_COUNT", "2")];

#[test]
fn two_shards_accept_a_seventh_replica_and_reshard_to_three_as_the_contract_describes() {
    let Some(mut cluster) = ContainerCluster::start_with(REPLICAS, &TWO_SHARDS, "shards") else {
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
    cluster.await_convergence();
    read_all(&mut connections, &metadata);
    let counts = key_counts(&cluster, A, 2);
    for at in cluster.all() {
        assert_eq!(key_counts(&cluster, at, 2), counts, "at {at}");
    }
    assert_eq!(counts.iter().sum::<u64>(), KEYS as u64);

    let newcomer = cluster.add();
    cluster.await_full_views();
    cluster.await_links();
    await_check("the newcomer knows the shards", || {
        let shard = cluster.fetch(newcomer, "/shard/node-shard-id");
        let ids = cluster.fetch(newcomer, "/shard/ids");
        let found = ids.json() == json!({ "shard-ids": ["s0", "s1"] });
        let in_none = shard.json() == json!({ "node-shard-id": null });
        (found && in_none).ok_or_else(|| format!("{shard:?}, {ids:?}"))
    });
    await_check("the newcomer is ready", || {
        let ready = cluster.fetch(newcomer, "/ready").check_status(200);
        ready.map(drop).map_err(|response| format!("{response:?}"))
    });
    let mut at_newcomer = vec![cluster.connect(newcomer)];
    read_all(&mut at_newcomer, &metadata);
    assert_eq!(key_counts(&cluster, newcomer, 2), counts);

    let shard = "s1";
    let before = members(&cluster, C, shard);
    let path = format!("/shard/add-member/{shard}");
    let body = json!({ "socket-address": cluster.address(newcomer) });
    let added = cluster.request(C, &Request::new("PUT", &path).json(&body));
    assert_eq!(added.status, 200, "{added:?}");
    assert_eq!(added.json(), json!({ "result": "node added to shard" }));
    await_settled(&cluster);
    // The newcomer has the highest address, so it is listed last.
    let after = [before, vec![cluster.address(newcomer)]].concat();
    for at in cluster.all() {
        assert_eq!(members(&cluster, at, shard), after, "at {at}");
        assert_eq!(key_counts(&cluster, at, 2), counts, "at {at}");
    }
    let own = cluster.fetch(newcomer, "/shard/node-shard-id");
    assert_eq!(own.json(), json!({ "node-shard-id": shard }));
    read_all(&mut at_newcomer, &metadata);

    let too_few = "Not enough nodes to provide fault tolerance with requested shard count";
    reshard(&cluster, B, 10).expect_error(400, too_few);
    reshard(&cluster, newcomer, 3).expect_result(200, "resharded");
    let three_shards = expect_shards(&cluster, 3);
    let last = read_everywhere(&cluster, &metadata);
    reshard(&cluster, D, 2).expect_result(200, "resharded");
    assert_ne!(expect_shards(&cluster, 2), three_shards);
    read_everywhere(&cluster, &last.metadata());
}

/// The reshard succeeds without the partitioned replica B, because every owner in the new shard map
/// is reachable.
#[test]
fn a_replica_that_is_partitioned_during_a_reshard_hands_over_its_writes_when_it_returns() {
    timeouts::detect_silence();
    let Some(cluster) = ContainerCluster::start_with(4, &TWO_SHARDS, "late") else {
        return;
    };
    cluster.disconnect(B);
    cluster.await_views(&[A, C, D]);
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
        cluster.await_value(at, &key, "late", &metadata);
    }
    await_settled(&cluster);
}

/// Waits until every replica has the newest shard map and its keys.
#[track_caller]
fn await_settled(cluster: &ContainerCluster) {
    await_check("the shard map is settled", || {
        let status = cluster.fetch(A, "/shard/status");
        (status.json()["settled"] == true).ok_or_else(|| format!("{status:?}"))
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
        let members: Vec<_> = ids.iter().map(|id| members(cluster, at, id)).collect();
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
fn read_all(connections: &mut [Connection], metadata: &Metadata) {
    for n in 0..KEYS {
        let at = (n + 1) % connections.len();
        let request = get(&format!("key{n}"), metadata);
        let response = connections[at].request(&request).unwrap();
        assert_eq!(response.status, 200, "key{n}: {response:?}");
        assert_eq!(response.json()["value"], n, "{response:?}");
    }
}

/// Reads every key at every replica, without retries. Returns the last response.
fn read_everywhere(cluster: &ContainerCluster, metadata: &Metadata) -> Response {
    let mut last = None;
    for at in cluster.all() {
        let mut connection = cluster.connect(at);
        read_all(std::slice::from_mut(&mut connection), metadata);
        let request = get("key0", metadata);
        last = Some(connection.request(&request).unwrap());
    }
    last.expect("the cluster has replicas")
}

/// Returns the key count of each shard, as replica `at` reports it.
fn key_counts(cluster: &ContainerCluster, at: usize, shards: usize) -> Vec<u64> {
    let count = |shard| {
        let path = format!("/shard/key-count/s{shard}");
        let response = cluster.request(at, &Request::new("GET", &path));
        let count = response.json()["shard-key-count"].as_u64();
        count.unwrap_or_else(|| panic!("{response:?}"))
    };
    (0..shards).map(count).collect()
}

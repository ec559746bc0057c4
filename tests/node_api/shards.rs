//! §4: shards that stay as they are; any node answers for any key.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::support::metadata::timestamp_in;
use crate::support::requests::{get, put};
use crate::support::waiting::now;
use crate::support::{
    Cluster, Connection, Metadata, Replica, Request, Response, TIMEOUT, eventually, until,
};

/// `nodes` of them, told of `shards`, of which each has at least two.
pub(crate) fn sharded(nodes: usize, shards: usize) -> Cluster {
    Cluster::with_settings(nodes, &[("shard-count", &shards.to_string())])
}

pub(crate) fn shard_of_node(replica: &Replica) -> Value {
    replica
        .fetch("/shard/node-shard-id")
        .expect_status(200)
        .json()["node-shard-id"]
        .clone()
}

pub(crate) fn members(replica: &Replica, shard: &str) -> Response {
    replica.fetch(&format!("/shard/members/{shard}"))
}

pub(crate) fn key_count(replica: &Replica, shard: &str) -> u64 {
    let answer = replica.fetch(&format!("/shard/key-count/{shard}"));
    answer.expect_status(200).json()["shard-key-count"]
        .as_u64()
        .unwrap()
}

/// Writes `keys` keys in one chain, each at the next replica; the last metadata.
pub(crate) fn chain(cluster: &Cluster, keys: usize) -> Metadata {
    chain_on(cluster, 0..keys, Metadata::none())
}

/// The same with these keys, on top of what was seen before.
pub(crate) fn chain_on(
    cluster: &Cluster,
    keys: std::ops::Range<usize>,
    mut v: Metadata,
) -> Metadata {
    let replicas: Vec<&Replica> = cluster.iter().collect();
    for n in keys {
        let put = crate::support::requests::put(&format!("key{n}"), &n.to_string(), &v);
        let put = put.header("Prefer", "wait=15");
        let answer = replicas[n % replicas.len()].request(&put);
        v = answer.expect_result(201, "created").metadata();
    }
    v
}

#[test]
fn every_node_names_the_same_shards_and_is_in_one_of_them() {
    let cluster = sharded(5, 2);
    let mut nodes: Vec<&Replica> = cluster.iter().collect();
    nodes.sort_by_key(|replica| replica.address());
    for replica in cluster.iter() {
        let ids = replica.fetch("/shard/ids").expect_status(200).json();
        assert_eq!(ids, json!({"shard-ids": ["s0", "s1"]}));
        for (shard, own) in [("s0", 0), ("s1", 1)] {
            let dealt = nodes.iter().skip(own).step_by(2);
            let dealt: Vec<String> = dealt.map(|replica| replica.name()).collect();
            let told = members(replica, shard).expect_status(200).json();
            assert_eq!(told, json!({"shard-members": dealt}));
        }
    }
    for (place, replica) in nodes.iter().enumerate() {
        assert_eq!(shard_of_node(replica), format!("s{}", place % 2));
    }
}

#[test]
fn a_shard_that_there_is_not_is_not_found() {
    let replica = Replica::start();
    for name in ["s1", "s01", "0", "nothing"] {
        members(&replica, name).expect_error(404, "No such shard");
        let count = replica.fetch(&format!("/shard/key-count/{name}"));
        count.expect_error(404, "No such shard");
    }
}

#[test]
fn without_shards_there_is_one_that_everybody_keeps() {
    let cluster = Cluster::start(2);
    cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201);
    cluster.await_convergence(TIMEOUT);
    for replica in cluster.iter() {
        let ids = replica.fetch("/shard/ids").expect_status(200).json();
        assert_eq!(ids, json!({"shard-ids": ["s0"]}));
        assert_eq!(shard_of_node(replica), "s0");
        let told = members(replica, "s0").expect_status(200).json();
        assert_eq!(told, json!({"shard-members": cluster.names()}));
        assert_eq!(key_count(replica, "s0"), 1);
    }
}

#[test]
fn who_is_starting_does_not_say_that_there_are_no_keys() {
    let patient = [("bootstrap-ms", "4000"), ("startup-grace-ms", "60000")];
    let mut cluster = Cluster::with_settings(2, &patient);
    cluster[0]
        .put("k", "1", &Metadata::none())
        .expect_status(201);
    cluster[1].kill();
    cluster[0].freeze();
    cluster[1].restart();
    let count = Request::new("GET", "/shard/key-count/s0");
    let answer = eventually(TIMEOUT, "it listens", || cluster[1].try_request(&count));
    answer.expect_status(503);
    cluster[0].thaw();
    cluster[1].await_ready();
    assert_eq!(key_count(&cluster[1], "s0"), 1);
}

#[test]
fn any_node_answers_for_any_key_and_says_in_which_shard_it_is() {
    let cluster = sharded(4, 2);
    let v = chain(&cluster, 40);
    let mut shards = BTreeSet::new();
    for n in 0..40 {
        let mut told = BTreeSet::new();
        for replica in cluster.iter() {
            let get = get(&format!("key{n}"), &v).header("Prefer", "wait=15");
            let answer = replica.request(&get).expect_result(200, "found").json();
            assert_eq!(answer["value"], n);
            told.insert(answer["shard-id"].as_str().unwrap().to_owned());
        }
        assert_eq!(told.len(), 1, "all name the same shard");
        shards.append(&mut told);
    }
    assert_eq!(shards.len(), 2);
    let deleted = cluster[3].delete("key0", &v);
    let v = deleted.expect_result(200, "deleted").metadata();
    for replica in cluster.iter() {
        let get = get("key0", &v).header("Prefer", "wait=15");
        let absent = replica
            .request(&get)
            .expect_error(404, "Key does not exist");
        assert!(absent.json()["shard-id"].is_string());
        assert!(absent.metadata().covers(&v));
    }
}

#[test]
fn keys_are_spread_and_counted_the_same_from_every_node() {
    let cluster = sharded(4, 2);
    chain(&cluster, 600);
    eventually(TIMEOUT, "all count the same", || {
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
fn what_a_client_has_seen_in_one_shard_goes_with_it_to_the_others() {
    let cluster = sharded(4, 2);
    let v = chain(&cluster, 20);
    assert_eq!(v.clocks().len(), 2, "one group for each shard: {v:?}");
    // A write in either shard depends on what was seen in both, and whoever reads it does.
    let written = cluster[0].put("key0", "\"again\"", &v);
    let written = written.expect_result(200, "replaced").metadata();
    let get = get("key0", &Metadata::none()).header("Prefer", "wait=15");
    let read = || cluster[1].request(&get).expect_status(200).metadata();
    until(TIMEOUT, "the new value is read", || read().covers(&written));
}

#[test]
fn a_bad_request_gets_the_same_answer_whoever_keeps_the_key() {
    let cluster = sharded(4, 2);
    let bad = |replica: &Replica| {
        let put = crate::support::Request::new("PUT", "/kvs/k").body("{}");
        replica
            .request(&put)
            .expect_error(400, "PUT request does not specify a value");
        let get = crate::support::Request::new("GET", "/kvs/k").body("[1]");
        replica
            .request(&get)
            .expect_error(400, "Request body is not a JSON object");
        let get = crate::support::Request::new("GET", "/kvs/k").body(r#"{"causal-metadata":7}"#);
        replica
            .request(&get)
            .expect_error(400, "causal-metadata is malformed");
        let long = replica.put(&"k".repeat(51), "1", &Metadata::none());
        long.expect_error(400, "Key is too long");
    };
    cluster.iter().for_each(bad);
}

#[test]
fn metadata_in_the_header_is_passed_on_and_answered_in_the_header() {
    let cluster = sharded(4, 2);
    let v = chain(&cluster, 10);
    for replica in cluster.iter() {
        for n in 0..10 {
            let get = crate::support::Request::new("GET", &format!("/kvs/key{n}"));
            let get = get
                .header("Causal-Metadata", v.text())
                .header("Prefer", "wait=15");
            let answer = replica.request(&get).expect_result(200, "found");
            let header = answer.header("causal-metadata").unwrap().to_owned();
            assert!(Metadata::raw(header).covers(&v));
        }
    }
}

/// Two shards of two, and a read for the first replica to pass on, of a write that has not been made yet.
fn read_of_what_nobody_has(settings: &[(&str, &str)]) -> (Cluster, Request) {
    let (cluster, key, v) = what_nobody_has(settings);
    (cluster, get(&key, &v))
}

/// Two shards of two, a key for whose requests the first replica asks others, and the metadata of a write that has not been made yet.
pub(crate) fn what_nobody_has(settings: &[(&str, &str)]) -> (Cluster, String, Metadata) {
    let settings = [settings, &[("shard-count", "2")]].concat();
    let cluster = Cluster::with_settings(4, &settings);
    let own = shard_of_node(&cluster[0]);
    let foreign = (0..20).find_map(|n| {
        let answer = cluster[0]
            .put(&format!("key{n}"), "1", &Metadata::none())
            .expect_status(201);
        (answer.json()["shard-id"] != own).then(|| (n, answer.metadata()))
    });
    let (n, v) = foreign.expect("of twenty keys some are in the other shard");
    let clocks = v.clocks();
    let (shard, clock) = clocks.first_key_value().expect("it was written");
    let (writer, _) = clock.first_key_value().expect("by somebody");
    let later = Metadata::in_shard(shard, &[(writer, timestamp_in(30_000))]);
    (cluster, format!("key{n}"), later)
}

fn refused(replica: &Replica) -> u64 {
    let metrics = replica.fetch("/metrics");
    let name = "causet_forwards_total{outcome=\"refused\"} ";
    let line = metrics
        .text()
        .lines()
        .find_map(|line| line.strip_prefix(name));
    line.map_or(0, |count| count.parse().unwrap())
}

#[test]
fn who_is_willing_to_wait_waits_for_one_member_and_not_for_each_in_turn() {
    let (cluster, read) = read_of_what_nobody_has(&[]);
    let unmet = "Causal dependencies not satisfied; try again later";
    cluster[0].request(&read).expect_error(503, unmet);
    assert_eq!(refused(&cluster[0]), 2, "both were asked");
    let patient = read.header("Prefer", "wait=1");
    cluster[0].request(&patient).expect_error(503, unmet);
    assert_eq!(refused(&cluster[0]), 5, "both at once, then one of them");
}

/// Which replica, of these, holds a client's request until it has what that needs.
pub(crate) fn holder(cluster: &Cluster, among: &[usize]) -> usize {
    let holds = |i: &usize| cluster[*i].gauge("causet_parked_requests") > 0.5;
    eventually(TIMEOUT, "one of them holds the request", || {
        among.iter().copied().find(holds).ok_or("none")
    })
}

/// A client whose request the first replica has passed on, and the replica where that waits.
fn waiting_elsewhere(request: impl Fn(&str, &Metadata) -> Request) -> (Cluster, Connection, usize) {
    let (cluster, key, v) = what_nobody_has(&[]);
    let mut client = cluster[0].connect();
    let patient = request(&key, &v).header("Prefer", "wait=20");
    client.send(&patient.bytes()).unwrap();
    let holder = holder(&cluster, &[1, 2, 3]);
    (cluster, client, holder)
}

#[test]
fn a_client_whose_request_waits_at_another_node_is_answered_before_a_stop() {
    let (mut cluster, mut client, _) = waiting_elsewhere(get);
    cluster[0].terminate();
    let answer = client.read_response().unwrap();
    answer.expect_error(503, "Replica is shutting down");
    assert_eq!(cluster[0].await_exit(TIMEOUT).code(), Some(0));
}

#[test]
fn a_client_whose_write_waits_at_another_node_is_told_before_a_stop_that_it_may_have_been_done() {
    let (cluster, mut client, _) = waiting_elsewhere(|key, v| put(key, "2", v));
    cluster[0].terminate();
    let answer = client.read_response().unwrap();
    let answer = answer.expect_error(503, "Cannot forward request");
    let detail = "a node that was asked has not answered; the write may have been done";
    assert_eq!(answer.json()["detail"], detail);
    assert_eq!(
        answer.header("retry-after"),
        None,
        "nobody may repeat it unseen"
    );
}

#[test]
fn a_request_that_waits_at_a_node_that_stops_goes_on_waiting_at_another_member() {
    let (mut cluster, _client, first) = waiting_elsewhere(get);
    cluster[first].terminate();
    assert_eq!(cluster[first].await_exit(TIMEOUT).code(), Some(0));
    let others: Vec<usize> = (1..4).filter(|i| *i != first).collect();
    holder(&cluster, &others);
}

#[test]
fn a_wait_that_is_the_servers_default_is_waited_for_by_who_passes_the_request_on() {
    let settings = [("wait-default-ms", "1500"), ("call-timeout-ms", "1000")];
    let (cluster, read) = read_of_what_nobody_has(&settings);
    let unmet = "Causal dependencies not satisfied; try again later";
    let asked = now();
    cluster[0].request(&read).expect_error(503, unmet);
    assert!(asked.elapsed().as_millis() >= 1_500);
}

#[test]
fn a_dead_member_is_passed_over_and_a_shard_without_members_cannot_be_asked() {
    let mut cluster = sharded(4, 2);
    let v = chain(&cluster, 20);
    cluster.await_convergence(TIMEOUT);
    let of = |cluster: &Cluster, shard: &str| -> Vec<usize> {
        (0..4)
            .filter(|&i| shard_of_node(&cluster[i]) == shard)
            .collect()
    };
    let (s0, s1) = (of(&cluster, "s0"), of(&cluster, "s1"));
    cluster[s1[0]].kill();
    let asked = now();
    for n in 0..20 {
        let answer = cluster[s0[0]].get(&format!("key{n}"), &v);
        assert_eq!(answer.expect_result(200, "found").json()["value"], n);
    }
    assert!(asked.elapsed() < TIMEOUT);
    let left = json!({"shard-members": [cluster[s1[1]].address().to_string()]});
    eventually(TIMEOUT, "the dead one is no member any more", || {
        let members = cluster[s0[0]].fetch("/shard/members/s1").json();
        if members == left {
            Ok(())
        } else {
            Err(members)
        }
    });
    cluster[s1[1]].kill();
    eventually(TIMEOUT, "nobody keeps s1 any more", || {
        let answers = (0..20).map(|n| cluster[s0[0]].get(&format!("key{n}"), &v));
        let statuses: BTreeSet<u16> = answers.map(|answer| answer.status).collect();
        if statuses == BTreeSet::from([200, 503]) {
            Ok(())
        } else {
            Err(statuses)
        }
    });
    let refused = (0..20).map(|n| cluster[s0[0]].get(&format!("key{n}"), &v));
    for answer in refused.filter(|answer| answer.status == 503) {
        assert!(answer.header("retry-after").is_some());
        answer.expect_error(503, "Cannot forward request");
    }
    let count = cluster[s0[0]].fetch("/shard/key-count/s1");
    count.expect_error(503, "Cannot forward request");
}

#[test]
fn a_restarted_member_finds_its_shard_and_its_data() {
    let mut cluster = sharded(4, 2);
    let v = chain(&cluster, 20);
    cluster.await_convergence(TIMEOUT);
    let shard = shard_of_node(&cluster[2]);
    cluster[2].kill();
    cluster[2].restart();
    cluster[2].await_ready();
    assert_eq!(shard_of_node(&cluster[2]), shard);
    cluster.await_convergence(TIMEOUT);
    for n in 0..20 {
        let get = get(&format!("key{n}"), &v).header("Prefer", "wait=15");
        let answer = cluster[2].request(&get).expect_result(200, "found");
        assert_eq!(answer.json()["value"], n);
    }
}

#[test]
fn a_node_that_was_told_of_no_shards_joins_a_sharded_cluster_in_none_and_answers_all_the_same() {
    let cluster = sharded(4, 2);
    let v = chain(&cluster, 20);
    let newcomer = Replica::builder().view(cluster.names().join(",")).start();
    eventually(TIMEOUT, "it has found the shards", || {
        let ids = newcomer.fetch("/shard/ids").json();
        if ids == json!({"shard-ids": ["s0", "s1"]}) {
            Ok(())
        } else {
            Err(ids)
        }
    });
    assert_eq!(shard_of_node(&newcomer), Value::Null);
    for n in 0..20 {
        let get = get(&format!("key{n}"), &v).header("Prefer", "wait=15");
        let answer = newcomer.request(&get).expect_result(200, "found");
        assert_eq!(answer.json()["value"], n);
    }
    newcomer.put("new", "1", &v).expect_result(201, "created");
    let seen = |replica: &Replica| replica.view().contains(&newcomer.name());
    until(TIMEOUT, "all see it", || cluster.iter().all(seen));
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

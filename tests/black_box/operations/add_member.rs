//! `PUT /shard/add-member` (contract §4).

use serde_json::{Value, json};

use super::membership::bodies_without_an_address;

use crate::support::shards::{key_count, members, shard_of_node, sharded, write_chain};
use crate::support::timeouts::{self, QUICK_RECOVERY};
use crate::support::{
    Cluster, Metadata, Replica, Request, Response, TIMEOUT, eventually, ports, until,
};

const ADDED: &str = "node added to shard";

fn add(target: &Replica, shard: &str, node: &str) -> Response {
    let body = json!({ "socket-address": node }).to_string();
    let path = format!("/shard/add-member/{shard}");
    target.request(&Request::new("PUT", &path).body(body))
}

/// Starts a node without `SHARD_COUNT`, and waits until it is connected, in all views and in no
/// shard.
pub(crate) fn start_newcomer(cluster: &Cluster) -> Replica {
    let newcomer = Replica::builder()
        .view(cluster.names().join(","))
        .joining()
        .start();
    until(TIMEOUT, "the newcomer has a link to every node", || {
        newcomer.steady_links() >= cluster.iter().len()
    });
    let seen = |replica: &Replica| replica.view().contains(&newcomer.name());
    until(TIMEOUT, "all replicas see the newcomer", || {
        cluster.iter().all(seen)
    });
    until(TIMEOUT, "the newcomer has the shard map", || {
        shard_of_node(&newcomer) == Value::Null
    });
    newcomer
}

fn is_member(target: &Replica, shard: &str, node: &Replica) -> bool {
    let reported = members(target, shard).expect_status(200).json();
    let reported = reported["shard-members"].as_array().unwrap().clone();
    reported.contains(&json!(node.name()))
}

fn shard_members(cluster: &Cluster, shard: &str) -> Vec<usize> {
    (0..4)
        .filter(|&i| shard_of_node(&cluster[i]) == shard)
        .collect()
}

/// Waits until these members of one shard hold the same data.
#[track_caller]
fn await_convergence(members: &[&Replica]) {
    eventually(TIMEOUT, "the members of the shard converge", || {
        let states: Vec<_> = members.iter().map(|member| member.data_summary()).collect();
        if states.iter().all(|state| *state == states[0]) {
            Ok(())
        } else {
            Err(states)
        }
    });
}

#[test]
fn any_node_can_add_a_member_and_the_member_gets_all_keys_of_its_shard() {
    let mut cluster = sharded(4, 2);
    let metadata = write_chain(&cluster, 40);
    cluster.await_convergence(TIMEOUT);
    let newcomer = start_newcomer(&cluster);
    let s0 = shard_members(&cluster, "s0");
    let s1 = shard_members(&cluster, "s1");
    let target = &cluster[s0[0]];
    add(target, "s1", &newcomer.name()).expect_result(200, ADDED);
    assert_eq!(
        shard_of_node(&newcomer),
        "s1",
        "the node is a member once the request returns"
    );
    for replica in cluster.iter().chain([&newcomer]) {
        assert!(is_member(replica, "s1", &newcomer));
        assert!(!is_member(replica, "s0", &newcomer));
    }
    await_convergence(&[&cluster[s1[0]], &cluster[s1[1]], &newcomer]);
    let counts = |replica: &Replica| ["s0", "s1"].map(|shard| key_count(replica, shard));
    let expected = counts(&cluster[s0[0]]);
    assert_eq!(expected.iter().sum::<u64>(), 40);
    for replica in cluster.iter().chain([&newcomer]) {
        assert_eq!(counts(replica), expected);
    }
    for gone in s1 {
        cluster[gone].kill();
    }
    for n in 0..40 {
        let response = cluster[s0[1]].get_waiting(&format!("key{n}"), &metadata);
        let response = response.expect_result(200, "found");
        assert_eq!(response.json()["value"], n, "the newcomer serves the key");
    }
}

#[test]
fn an_added_member_receives_and_replicates_writes() {
    let cluster = sharded(4, 2);
    let mut metadata = write_chain(&cluster, 10);
    let newcomer = start_newcomer(&cluster);
    add(&newcomer, "s0", &newcomer.name()).expect_result(200, ADDED);
    for n in 0..20 {
        let at = if n % 2 == 0 { &newcomer } else { &cluster[0] };
        let put = at.put_waiting(&format!("later{n}"), &n.to_string(), &metadata);
        metadata = put.expect_result(201, "created").metadata();
    }
    let s0 = shard_members(&cluster, "s0");
    await_convergence(&[&cluster[s0[0]], &cluster[s0[1]], &newcomer]);
}

#[test]
fn no_request_fails_because_a_node_was_just_added() {
    let cluster = sharded(4, 2);
    write_chain(&cluster, 20);
    cluster.await_convergence(TIMEOUT);
    let newcomer = start_newcomer(&cluster);
    add(&cluster[1], "s0", &newcomer.name()).expect_result(200, ADDED);
    for n in 0..20 {
        let key = format!("key{n}");
        for replica in [&newcomer, &cluster[n % 4]] {
            let found = replica.get(&key, &Metadata::none());
            assert_eq!(found.expect_result(200, "found").json()["value"], n);
        }
        let counted = key_count(&newcomer, "s0") + key_count(&newcomer, "s1");
        assert_eq!(counted, 20);
    }
}

#[test]
fn adding_a_member_to_its_own_shard_changes_nothing() {
    let cluster = sharded(4, 2);
    let shard = shard_of_node(&cluster[0]).as_str().unwrap().to_owned();
    let before = members(&cluster[0], &shard).json();
    for replica in cluster.iter() {
        add(replica, &shard, &cluster[0].name()).expect_result(200, ADDED);
        assert_eq!(members(replica, &shard).json(), before);
    }
}

#[test]
fn a_node_in_another_shard_is_not_added() {
    let cluster = sharded(4, 2);
    let other = shard_members(&cluster, "s1")[0];
    for replica in cluster.iter() {
        let refused = add(replica, "s0", &cluster[other].name());
        refused.expect_error(400, "Node is in another shard");
        assert_eq!(shard_of_node(&cluster[other]), "s1");
    }
}

#[test]
fn adding_to_an_unknown_shard_is_refused() {
    let cluster = sharded(4, 2);
    for name in ["s2", "s01", "0", "nothing"] {
        let refused = add(&cluster[0], name, &cluster[1].name());
        refused.expect_error(404, "No such shard");
    }
}

#[test]
fn a_node_that_is_not_in_the_view_is_not_added() {
    let cluster = sharded(4, 2);
    let unknown = ports::unused_address();
    let refused = add(&cluster[0], "s0", &unknown);
    refused.expect_error(404, "View has no such replica");
    assert!(!members(&cluster[0], "s0").text().contains(&unknown));
}

#[test]
fn a_bad_or_missing_address_is_not_added() {
    let replica = Replica::start();
    for body in bodies_without_an_address() {
        let request = Request::new("PUT", "/shard/add-member/s0").body(body);
        let refused = replica.request(&request);
        refused.expect_error(400, "socket-address is missing or malformed");
    }
}

#[test]
fn in_an_unsharded_cluster_every_node_is_already_a_member_of_s0() {
    let cluster = Cluster::start(2);
    for replica in cluster.iter() {
        add(replica, "s0", &cluster[1].name()).expect_result(200, ADDED);
        let reported = members(replica, "s0").expect_status(200).json();
        assert_eq!(reported, json!({"shard-members": cluster.names()}));
    }
    add(&cluster[0], "s1", &cluster[1].name()).expect_error(404, "No such shard");
}

#[test]
fn concurrent_additions_through_different_nodes_all_take_effect() {
    let cluster = sharded(4, 2);
    let newcomers = [start_newcomer(&cluster), start_newcomer(&cluster)];
    std::thread::scope(|scope| {
        for (newcomer, shard) in newcomers.iter().zip(["s0", "s1"]) {
            for replica in cluster.iter() {
                scope.spawn(|| add(replica, shard, &newcomer.name()).expect_result(200, ADDED));
            }
        }
    });
    for replica in cluster.iter().chain(&newcomers) {
        assert!(is_member(replica, "s0", &newcomers[0]));
        assert!(is_member(replica, "s1", &newcomers[1]));
    }
}

#[test]
fn an_addition_does_not_wait_for_an_unresponsive_node() {
    timeouts::detect_silence();
    let settings = [&[("shard-count", "2")], QUICK_RECOVERY].concat();
    let cluster = Cluster::with_settings(5, &settings);
    let newcomer = start_newcomer(&cluster);
    cluster[4].freeze();
    add(&cluster[0], "s1", &newcomer.name()).expect_result(200, ADDED);
    assert!(!cluster[0].view().contains(&cluster[4].name()));
    cluster[4].thaw();
    until(TIMEOUT, "the thawed node gets the new map", || {
        is_member(&cluster[4], "s1", &newcomer)
    });
}

#[test]
fn add_member_and_reshard_allow_only_put() {
    let replica = Replica::start();
    for path in ["/shard/add-member/s0", "/shard/reshard"] {
        for method in ["GET", "DELETE", "POST"] {
            let response = replica.request(&Request::new(method, path).body("{}"));
            let response = response.expect_error(405, "Method not allowed");
            assert_eq!(response.header("allow"), Some("PUT"));
        }
    }
    for path in ["/shard/add-member", "/shard/reshard/s0"] {
        let response = replica.request(&Request::new("PUT", path).body("{}"));
        response.expect_error(404, "No such route");
    }
}

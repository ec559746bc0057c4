//! The settings of a replica at its start, and the data that it starts with (contract §1).

use std::time::Duration;

use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::requests::get;
use crate::support::waiting::now;
use crate::support::{
    Cluster, Connection, Finished, Metadata, Replica, ReplicaBuilder, Request, TIMEOUT, causet,
    eventually, ports, requests, run,
};

/// Contract §3: how long a starting replica waits for a peer from which to copy the data.
const BOOTSTRAP: Duration = Duration::from_millis(500);

fn output_with(variables: &[(&str, &str)]) -> Finished {
    let mut command = causet(&["replica"]);
    command.envs(variables.iter().copied());
    run(command)
}

/// Asserts that the process exited with code 2 and printed one line that contains all of `words`.
#[track_caller]
fn assert_refused(output: &Finished, words: &[&str]) {
    let text = format!("{}{}", output.stdout, output.stderr);
    assert_eq!(output.code, Some(2), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");
    for word in words {
        assert!(text.contains(word), "{word:?} is not in {text}");
    }
}

#[test]
fn a_bad_socket_address_exits_with_one_line_and_code_2() {
    for bad in ["nonsense", "127.0.0.1", "127.0.0.1:0", "a host:8090", ""] {
        let output = output_with(&[("SOCKET_ADDRESS", bad)]);
        assert_refused(&output, &["SOCKET_ADDRESS", bad, "IP:PORT"]);
    }
}

#[test]
fn a_bad_view_exits_with_one_line_and_code_2() {
    let address = ("SOCKET_ADDRESS", "127.0.0.1:8090");
    for bad in ["127.0.0.1:8090;127.0.0.1:8091", "127.0.0.1:8090,x"] {
        let output = output_with(&[address, ("VIEW", bad)]);
        assert_refused(&output, &["VIEW", "IP:PORT"]);
    }
}

#[test]
fn a_view_without_a_socket_address_exits_with_one_line_and_code_2() {
    let output = output_with(&[("VIEW", "127.0.0.1:8090")]);
    assert_refused(&output, &["SOCKET_ADDRESS"]);
}

#[test]
fn a_replica_without_a_view_setting_is_alone() {
    let replica = Replica::start();
    assert_eq!(replica.view(), [replica.name()]);
}

#[test]
fn a_replica_missing_from_its_view_is_added_to_it() {
    let first = Replica::start();
    let second = Replica::builder().view(first.name()).joining().start();
    eventually(TIMEOUT, "the view has both replicas", || {
        let view = second.view();
        let both = view.contains(&first.name()) && view.contains(&second.name());
        if both && view.len() == 2 {
            Ok(())
        } else {
            Err(view)
        }
    });
}

#[test]
fn a_replica_listens_on_all_interfaces_at_the_port_of_its_address() {
    let builder = Replica::builder().at([127, 0, 0, 5], None);
    let port = builder.address().port();
    let replica = builder.start();
    for interface in ["127.0.0.1", "127.0.0.5", "127.0.0.77"] {
        let mut to = replica.endpoint();
        to.address = format!("{interface}:{port}").parse().unwrap();
        let mut connection = Connection::open(to).unwrap();
        let response = connection.request(&Request::new("GET", "/view")).unwrap();
        assert_eq!(
            response.expect_status(200).json()["view"][0],
            replica.name()
        );
    }
}

#[test]
fn a_newcomer_joins_the_cluster_it_finds_and_takes_over_its_data() {
    let cluster = Cluster::start(2);
    let metadata = cluster[0].create("k", "\"before\"");
    cluster[1].get_waiting("k", &metadata).expect_status(200);
    let newcomer = Replica::builder().view(cluster[1].name()).joining().spawn();
    let first_served = eventually(TIMEOUT, "the newcomer serves", || {
        let response = newcomer.try_request(&get("k", &Metadata::none()));
        response
            .ok()
            .filter(|response| response.status != 503)
            .ok_or(())
    });
    // The first response that is not a 503 must already reflect the cluster's data and clock.
    assert_eq!(
        first_served.expect_status(200).member("value").unwrap(),
        "\"before\""
    );
    newcomer.get("k", &metadata).expect_result(200, "found");
    let all_names = [cluster.names(), vec![newcomer.name()]].concat();
    for replica in cluster.iter().chain([&newcomer]) {
        eventually(TIMEOUT, "the view has all three replicas", || {
            let view = replica.view();
            let all = all_names.iter().all(|name| view.contains(name));
            if all && view.len() == 3 {
                Ok(())
            } else {
                Err(view)
            }
        });
    }
}

#[test]
fn a_restarted_replica_that_is_alone_is_empty() {
    let mut replica = Replica::start();
    replica.create("k", "1");
    replica.kill();
    replica.restart();
    replica.await_ready();
    replica
        .get("k", &Metadata::none())
        .expect_error(404, "Key does not exist");
    replica
        .put("k", "2", &Metadata::none())
        .expect_result(201, "created");
}

#[test]
fn a_restarted_replica_catches_up_from_a_live_peer_before_it_serves() {
    let mut cluster = Cluster::start(2);
    cluster[0].create("k", "1");
    cluster[1].kill();
    let metadata = cluster[0]
        .put("k", "2", &Metadata::none())
        .expect_status(200)
        .metadata();
    cluster[1].rejoin();
    let response = eventually(TIMEOUT, "the restarted replica serves", || {
        let response = cluster[1].try_request(&get("k", &Metadata::none()));
        response
            .ok()
            .filter(|response| response.status != 503)
            .ok_or(())
    });
    assert_eq!(response.expect_status(200).member("value").unwrap(), "2");
    cluster[1].get("k", &metadata).expect_result(200, "found");
}

/// Starts a new cluster whose first node runs alone and restarts, before the others start.
pub(super) fn start_with_early_restart(builders: Vec<ReplicaBuilder>) -> Cluster {
    let view: Vec<String> = builders.iter().map(|it| it.address().to_string()).collect();
    let mut builders = builders.into_iter().map(|it| it.view(view.join(",")));
    let mut first = builders.next().expect("a first node").start();
    first.stop();
    first.restart();
    let others = builders.map(ReplicaBuilder::spawn);
    let cluster = Cluster::from([first].into_iter().chain(others).collect::<Vec<_>>());
    cluster.await_connected();
    cluster
}

#[test]
fn a_new_cluster_whose_node_restarts_before_its_first_write_serves_all_redis_types() {
    let dir = temp_dir();
    let node = |name| redis::site_node("east", &[("data-dir", &path_in(&dir, name))]);
    let cluster = start_with_early_restart(vec![node("0"), node("1")]);
    redis::await_home(&cluster);
    for (count, node) in ["1", "2"].into_iter().zip(cluster.iter()) {
        Client::of(node).expect_all(&[
            ("LPUSH jobs a", count),
            (&format!("ZADD scores 1 m{count}"), "1"),
            ("HINCRBY hits page 1", count),
        ]);
    }
}

#[test]
fn a_replica_without_reachable_peers_reports_that_it_is_starting_and_then_serves() {
    let peer = Replica::builder();
    let replica = Replica::builder()
        .view(peer.address().to_string())
        .joining()
        .spawn();
    let response = eventually(TIMEOUT, "the replica listens", || {
        replica.try_request(&get("k", &Metadata::none()))
    });
    response.expect_error(503, "Replica is starting");
    let put = requests::put("k", "1", &Metadata::none());
    replica
        .request(&put)
        .expect_error(503, "Replica is starting");
    replica.fetch("/ready").expect_status(503);
    replica.fetch("/health").expect_status(200);
    let view = eventually(TIMEOUT, "the replica has a view", || {
        replica.fetch("/view").check_status(200)
    });
    assert!(view.text().contains(&replica.name()), "{view:?}");

    let _peer = peer.start();
    replica.await_ready();
    replica.request(&put).expect_result(201, "created");
}

#[test]
fn a_replica_without_reachable_peers_waits_half_a_second_before_it_serves() {
    let unused = ports::unused_address();
    let start = now();
    let replica = Replica::builder().view(unused).start();
    let waited = start.elapsed();
    replica
        .put("k", "1", &Metadata::none())
        .expect_result(201, "created");
    assert!(waited >= BOOTSTRAP, "served after {waited:?}");
}

/// Two replicas with the same address must not both keep running. Each would repeatedly declare
/// that it has replaced the other, and the cluster would lose acknowledged writes.
#[test]
fn a_replica_whose_address_is_in_use_by_another_exits_and_leaves_it_unharmed() {
    let replica = Replica::start();
    replica.create("k", "1");
    let address = replica.name();
    let duplicate = Replica::builder()
        .at([127, 0, 0, 1], Some([127, 0, 0, 3]))
        .settings(&[("socket-address", &address)]);
    let mut duplicate = duplicate.spawn();
    assert_eq!(duplicate.await_exit(TIMEOUT).code(), Some(1));
    let reason = format!("{address} is held by another replica");
    assert!(duplicate.log().contains(&reason), "{}", duplicate.log());
    replica.get("k", &Metadata::none()).expect_status(200);
}

//! `causet status`: is all well, and if not, what is it?

use std::io::{Read, Write};
use std::net::TcpListener;
use std::thread;

use serde_json::{Value, json};

use super::await_output;
use crate::support::ports::{self, loopback};
use crate::support::{Cluster, Metadata, TIMEOUT, causet, run, until};

#[test]
fn a_healthy_cluster_is_well_and_its_keys_are_counted() {
    let cluster = Cluster::start(3);
    cluster[1]
        .put("soup", "1", &Metadata::none())
        .expect_status(201);
    let well = "well: 3 of 3 replicas are up and agree\n";
    let ended = await_output(&cluster[0], &["status"], 0, well);
    assert!(ended.stdout.starts_with(well), "{ended:?}");
    for place in 0..3 {
        let address = cluster[place].name();
        let mut lines = ended.stdout.lines();
        let line = lines.find(|line| line.starts_with(&address)).unwrap();
        let cells: Vec<&str> = line.split_whitespace().collect();
        assert_eq!(cells[..3], [&address, "up", "1"], "{ended:?}");
    }
    assert!(!ended.stdout.contains('\x1b'), "no colours: {ended:?}");

    let ended = cluster[0].cli(&["status", "--json"]);
    let found: Value = serde_json::from_str(&ended.stdout).unwrap();
    assert_eq!(found["well"], true, "{found}");
    assert_eq!(found["replicas"][2]["keys"], 1, "{found}");
}

#[test]
fn a_frozen_replica_does_not_answer_and_is_missed_until_it_is_woken() {
    let cluster = Cluster::start(3);
    let frozen = cluster[2].name();
    cluster[2].freeze();
    let says = format!("not well: 1 of 3 replicas is down: {frozen}, missed for ");
    let ended = await_output(&cluster[0], &["status"], 1, &says);
    assert!(ended.stdout.starts_with(&says), "{ended:?}");
    cluster[2].thaw();
    await_output(&cluster[0], &["status"], 0, "well: 3 of 3");
}

#[test]
fn a_replica_that_lacks_writes_is_behind_who_has_made_them() {
    // Links take so long to be trusted again that it stays behind.
    let slow = [("settle-ms", "600000"), ("settle-at-most-ms", "600000")];
    let cluster = Cluster::with_settings(3, &slow);
    let (writer, behind) = (cluster[1].name(), cluster[2].name());
    cluster[2].freeze();
    await_output(&cluster[0], &["status"], 1, "is down");
    cluster[1]
        .put("soup", "1", &Metadata::none())
        .expect_status(201);
    cluster[2].thaw();
    let says = format!(" behind {writer}; it catches up by itself");
    let ended = await_output(&cluster[0], &["status"], 1, &says);
    assert!(
        ended.stdout.contains(&format!(" {behind} is ")),
        "{ended:?}"
    );
}

#[test]
fn a_replica_that_is_down_is_waited_for_until_it_is_forgotten() {
    let mut cluster = Cluster::start(3);
    let down = cluster[2].name();
    cluster[2].kill();
    let next = format!("if it is gone for good: causet forget {down}\n");
    await_output(&cluster[0], &["status"], 1, &next);
    let ended = cluster[0].cli(&["forget", &down, "--yes"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    await_output(&cluster[0], &["status"], 0, "well: 2 of 2");
}

#[test]
fn a_forgotten_replica_that_has_missed_writes_is_told_the_way_back_and_not_taken_for_a_bug() {
    let cluster = Cluster::start(3);
    let forgotten = cluster[2].name();
    cluster[0].cli(&["forget", &forgotten, "--yes"]);
    cluster[0]
        .put("soup", "1", &Metadata::none())
        .expect_status(201);
    until(TIMEOUT, "the write has left the clock", || {
        cluster[0].digest()["clock"] == json!({})
    });
    let ended = run(causet(&["status", "--node", &forgotten]));
    let next = format!("causet view add {forgotten} takes it back");
    assert!(ended.stdout.contains(&next), "{ended:?}");
    assert!(!ended.stdout.contains("other values"), "{ended:?}");
}

#[test]
fn where_nobody_answers_it_says_what_to_try() {
    let port = ports::take();
    let node = loopback(port).to_string();
    let ended = run(causet(&["status", "--node", &node]));
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(1), ""));
    let start = format!("causet: no answer from {node}: ");
    assert!(ended.stderr.starts_with(&start), "{ended:?}");
    assert!(ended.stderr.contains("--node or CAUSET_NODE"), "{ended:?}");
}

/// Answers every request as the first of three replicas, of which the others are at `elsewhere`.
fn pretend(listener: &TcpListener, elsewhere: [String; 2]) {
    let own = listener.local_addr().unwrap().to_string();
    let node = |address: &String| json!({"socket-address": address, "up": true, "shard-id": "s0", "ready": true});
    let nodes: Vec<Value> = [&own, &elsewhere[0], &elsewhere[1]].map(node).into();
    let standing = json!({"settled": true, "shard-count": 1, "nodes": nodes, "this-node": {"socket-address": own}});
    let links = elsewhere.map(|peer| format!("causet_link_state{{peer=\"{peer}\"}} 2\n"));
    let metrics = format!(
        "{}causet_stable_age_seconds 3\ncauset_keys 7\n",
        links.concat()
    );
    loop {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = [0; 1_024];
        let length = stream.read(&mut request).unwrap();
        let request = String::from_utf8_lossy(&request[..length]);
        let body = match request.split(' ').nth(1).unwrap() {
            "/shard/status" => standing.to_string(),
            "/metrics" => metrics.clone(),
            _ => "{}".to_owned(),
        };
        let answer = format!("HTTP/1.1 200 OK\r\n\r\n{body}");
        stream.write_all(answer.as_bytes()).unwrap();
    }
}

/// As with containers behind published ports.
#[test]
fn where_only_one_can_be_reached_it_says_so_and_shows_what_that_one_knows() {
    let ports = ports::take_range(3);
    let node = loopback(ports.start);
    let elsewhere = [1, 2].map(|place| loopback(ports.start + place).to_string());
    let listener = TcpListener::bind(node).unwrap();
    // The thread runs until the test process exits.
    thread::spawn(move || pretend(&listener, elsewhere));
    let ended = run(causet(&["status", "--node", &node.to_string()]));
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let well = "well: 3 of 3 replicas are up, and had the same 3 s ago\n";
    assert!(ended.stdout.starts_with(well), "{ended:?}");
    let said = format!("Only {node} can be asked from here");
    assert!(ended.stdout.contains(&said), "{ended:?}");
}

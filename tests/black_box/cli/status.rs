//! `causet status` reports whether a cluster is healthy, and names the problem if it is not.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{await_output, scripted_node};
use crate::support::listener::{Listener, Server};
use crate::support::ports::{self, loopback};
use crate::support::scripted_http::{self, Reply};
use crate::support::{Cluster, Metadata, TIMEOUT, causet, http, run, timeouts, until};

#[test]
fn a_healthy_cluster_is_well_and_its_keys_are_counted() {
    let cluster = Cluster::start(3);
    cluster[1]
        .put("soup", "1", &Metadata::none())
        .expect_status(201);
    let well = "well: 3 of 3 replicas are up and agree\n";
    let output = await_output(&cluster[0], &["status"], 0, well);
    assert!(output.stdout.starts_with(well), "{output:?}");
    for index in 0..3 {
        let address = cluster[index].name();
        let mut lines = output.stdout.lines();
        let line = lines.find(|line| line.starts_with(&address)).unwrap();
        let cells: Vec<&str> = line.split_whitespace().collect();
        assert_eq!(cells[..3], [&address, "up", "1"], "{output:?}");
    }
    assert!(!output.stdout.contains('\x1b'), "no colours: {output:?}");

    let output = cluster[0].cli(&["status", "--json"]);
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(report["well"], true, "{report}");
    assert_eq!(report["replicas"][2]["keys"], 1, "{report}");
}

#[test]
fn a_frozen_replica_is_reported_as_down_until_it_resumes() {
    timeouts::detect_silence();
    let cluster = Cluster::start(3);
    let frozen = cluster[2].name();
    cluster[2].freeze();
    let expected = format!("not well: 1 of 3 replicas is down: {frozen}, missing for ");
    let output = await_output(&cluster[0], &["status"], 1, &expected);
    assert!(output.stdout.starts_with(&expected), "{output:?}");
    cluster[2].thaw();
    await_output(&cluster[0], &["status"], 0, "well: 3 of 3");
}

#[test]
fn a_replica_that_is_missing_writes_is_reported_as_behind_their_writer() {
    timeouts::detect_silence();
    // Links take ten minutes to settle, so the replica stays behind after it resumes.
    let slow = [("settle-ms", "600000"), ("settle-at-most-ms", "600000")];
    let cluster = Cluster::with_settings(3, &slow);
    let writer = cluster[1].name();
    let behind = cluster[2].name();
    cluster[2].freeze();
    await_output(&cluster[0], &["status"], 1, "is down");
    cluster[1]
        .put("soup", "1", &Metadata::none())
        .expect_status(201);
    cluster[2].thaw();
    let expected = format!(" behind {writer}; it catches up by itself");
    let output = await_output(&cluster[0], &["status"], 1, &expected);
    assert!(
        output
            .stdout
            .contains(&format!(" {behind} (0 of 1 keys) is ")),
        "{output:?}"
    );
}

#[test]
fn a_replica_that_is_down_is_waited_for_until_it_is_forgotten() {
    let mut cluster = Cluster::start(3);
    let down = cluster[2].name();
    cluster[2].kill();
    let next = format!("if it is gone for good: causet forget {down}\n");
    await_output(&cluster[0], &["status"], 1, &next);
    let output = cluster[0].cli(&["forget", &down, "--yes"]);
    assert_eq!(output.code, Some(0), "{output:?}");
    await_output(&cluster[0], &["status"], 0, "well: 2 of 2");
}

#[test]
fn a_forgotten_replica_that_missed_writes_gets_advice_and_is_not_reported_as_diverged() {
    let cluster = Cluster::start(3);
    let forgotten = cluster[2].name();
    cluster[0]
        .cli(&["forget", &forgotten, "--yes"])
        .expect_code(0);
    cluster[0]
        .put("soup", "1", &Metadata::none())
        .expect_status(201);
    until(TIMEOUT, "the write has left the clock", || {
        cluster[0].digest()["clock"] == json!({})
    });
    let next = format!("causet view add {forgotten} takes it back");
    let output = await_output(&cluster[2], &["status"], 1, &next);
    assert!(!output.stdout.contains("different values"), "{output:?}");
}

#[test]
fn an_unreachable_node_is_reported_with_advice() {
    let port = ports::take();
    let node = loopback(port).to_string();
    let output = run(causet(&["status", "--node", &node]));
    assert_eq!((output.code, output.stdout.as_str()), (Some(1), ""));
    let start = format!("causet: no response from {node}: ");
    assert!(output.stderr.starts_with(&start), "{output:?}");
    assert!(
        output.stderr.contains("--node or CAUSET_NODE"),
        "{output:?}"
    );
}

/// Starts a mock replica in a cluster of three. It reports healthy links to both `peers`.
fn serve_mock_replica(listener: Listener, peers: [SocketAddr; 2]) -> Server {
    let own = listener.address();
    let status = scripted_node::shard_status(own, &[own, peers[0], peers[1]]);
    let links = peers.map(|peer| format!("causet_link_state{{peer=\"{peer}\"}} 2\n"));
    let metrics = format!(
        "{}causet_stable_age_seconds 3\ncauset_keys 7\n",
        links.concat()
    );
    scripted_http::serve(listener, move |request| match request.target.as_str() {
        "/shard/status" => Reply::new(200, status.to_string()),
        "/metrics" => Reply::new(200, &metrics),
        _ => Reply::new(200, "{}"),
    })
}

/// When replicas run in containers, `causet status` can often reach only one of them.
#[test]
fn all_replicas_are_compared_through_one_published_port() {
    let cluster = Cluster::start(3);
    cluster[1].create("soup", "1");
    let upstream = cluster[0].client_address();
    let peers = cluster.names_of(&[1, 2]);
    let closed = loopback(ports::take()).to_string();
    // The command learns the addresses that it contacts itself from `/shard/status`.
    let node = scripted_http::start(move |request| {
        let response = http::request(upstream, &request.to_request()).unwrap();
        let hidden = peers.iter().filter(|_| request.target == "/shard/status");
        let body = hidden.fold(response.text().to_owned(), |it, peer| {
            it.replace(peer, &closed)
        });
        Reply::new(response.status, body)
    });
    let well = "well: 3 of 3 replicas are up and agree\n";
    await_output(&cluster[0], &["status", "--node", &node.url()], 0, well);
    let output = cluster[0].cli(&["status", "--json", "--node", &node.url()]);
    let report: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(report["replicas"][2]["keys"], 1, "{report}");
}

/// The selected node cannot tell a partition from a crash, but the command reaches both sides.
#[test]
fn a_replica_that_only_the_command_reaches_is_not_reported_as_down() {
    let cluster = Cluster::start(2);
    let node = scripted_node::editing(&cluster[0], "/status?reports", |_, body| {
        let mut responses: Value = serde_json::from_str(body).unwrap();
        responses["members"] = json!({});
        *body = responses.to_string();
    });
    let well = "well: 2 of 2 replicas are up and agree\n";
    await_output(&cluster[0], &["status", "--node", &node.url()], 0, well);
}

/// The node fails to gather the reports, so the figures of its unreachable peers are missing.
#[test]
fn unreachable_peers_without_a_report_are_shown_as_the_node_sees_them() {
    let ports = ports::take_range(3);
    let node = loopback(ports.start);
    let peers = [1, 2].map(|index| loopback(ports.start + index));
    let _replica = serve_mock_replica(Listener::at(node), peers);
    let output = run(causet(&["status", "--node", &node.to_string()]));
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(
        output.stdout.starts_with("not well: no report from "),
        "{output:?}"
    );
    let expected = format!("Only {node} is reachable from here");
    assert!(output.stdout.contains(&expected), "{output:?}");
}

#[test]
fn every_link_is_listed_on_request_and_in_json() {
    let cluster = Cluster::start(2);
    let one = cluster[0].name();
    let other = cluster[1].name();
    let row = format!("\n{one}  {other}  steady");
    await_output(&cluster[0], &["status", "--links"], 0, &row);
    let link = format!("\"peer\":\"{other}\"");
    await_output(&cluster[0], &["status", "--json"], 0, &link);
}

#[test]
fn a_replica_with_a_large_digest_is_compared_like_any_other() {
    let cluster = Cluster::start(2);
    let node = scripted_node::editing(&cluster[0], "/internal/v1/digest", |_, body| {
        *body = body.replace(r#""hash":""#, r#""hash":"other "#) + &" ".repeat(5 << 20);
    });
    let arguments = ["status", "--node", &node.url()];
    await_output(&cluster[0], &arguments, 1, "but different values");
}

#[test]
fn a_cluster_is_not_well_if_a_digest_cannot_be_read() {
    let cluster = Cluster::start(2);
    let node = scripted_node::editing(&cluster[0], "/internal/v1/digest", |status, _| {
        *status = 500;
    });
    let output = cluster[0]
        .cli(&["status", "--node", &node.url()])
        .expect_code(1);
    let problem = format!("{} sends no readable digest", cluster[0].name());
    assert!(output.stdout.contains(&problem), "{output:?}");
}

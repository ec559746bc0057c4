//! The JSON reports of release 0.7.0, against the files in `tests/fixtures/protocol-13/`.

use std::mem::discriminant;

use causet::core::wire::envelope::EnvelopeIdentity;
use serde_json::{Value, json};

use crate::support::listener::{Listener, Server};
use crate::support::scripted_http::{self, Reply};
use crate::support::{Cluster, Replica, Request, TIMEOUT, causet, http, run, secured_mode};

const READY: &str = include_str!("../../fixtures/protocol-13/inspect-ready.json");
const NOT_READY: &str = include_str!("../../fixtures/protocol-13/inspect-not-ready.json");
const REPORTS: &str = include_str!("../../fixtures/protocol-13/status-reports.json");

/// A flag that nodes do not send. A released node takes its absence for false.
const RETIRED: &str = "has-keyspace-subscription";

/// Parses a fixture, with `names` in place of the addresses of the two nodes that sent it.
fn load(fixture: &str, names: &[String]) -> Value {
    let parts = fixture.split("127.0.0.1:18591");
    let parts: Vec<_> = parts
        .map(|it| it.replace("127.0.0.1:18592", &names[1]))
        .collect();
    serde_json::from_str(&parts.join(&names[0])).unwrap()
}

/// Asserts that `sent` has every member of `released`, with the same type.
fn assert_extends(sent: &Value, released: &Value, path: &str) {
    assert!(
        discriminant(sent) == discriminant(released),
        "{path}: {sent}"
    );
    for (index, item) in released.as_array().into_iter().flatten().enumerate() {
        assert_extends(&sent[index], item, path);
    }
    for (name, member) in released.as_object().into_iter().flatten() {
        let path = format!("{path}/{name}");
        if name.contains('@') {
            // The names of writers differ from run to run.
            let mut entries = sent.as_object().unwrap().values();
            assert!(entries.all(Value::is_u64), "{path}: {sent}");
        } else if name != RETIRED {
            assert_extends(sent.get(name).expect(&path), member, &path);
        }
    }
}

fn inspect(node: &Replica, sender: &Replica) -> Value {
    let sender = EnvelopeIdentity::new(None, sender.name().parse().unwrap());
    let packet = sender.seal(node.name().parse().unwrap(), &[7]);
    let call = Request::new("POST", "/internal/v1/inspect").body(packet);
    node.request(&call).expect_status(200).json()
}

#[test]
fn a_node_sends_every_member_that_a_released_node_reads() {
    secured_mode::without_security();
    let cluster = Cluster::with_settings(2, &[("shard-count", "1"), ("zone", "eu")]);
    let names = cluster.names();
    let node = &cluster[0];
    let peer = &cluster[1];
    node.create("k", "1");
    cluster.await_convergence(TIMEOUT);
    cluster.await_watermarks();
    let reports = node.fetch("/status?reports").expect_status(200).json();
    assert_extends(&reports, &load(REPORTS, &names), "");

    let assert_reports_like = |fixture| {
        let sent = inspect(node, peer);
        let released = load(fixture, &names);
        assert_extends(&sent, &released, "");
        assert_eq!(sent["readiness"], released["readiness"]);
    };
    assert_reports_like(READY);
    peer.change_view("DELETE", &node.name()).expect_status(200);
    http::await_status(node.endpoint(), "/ready", 503);
    assert_reports_like(NOT_READY);
}

/// Plays a node that has gathered `reports`.
fn serve(listener: Listener, reports: Value) -> Server {
    scripted_http::serve(listener, move |request| match request.target.as_str() {
        "/shard/status" => Reply::new(200, reports["status"].to_string()),
        "/status?reports" => Reply::new(200, reports.to_string()),
        _ => Reply::new(404, ""),
    })
}

/// `causet status` decodes a member's report with the same code as a node does.
#[test]
fn the_reports_of_released_nodes_are_understood() {
    for (fixture, state) in [(READY, "up"), (NOT_READY, "not-ready")] {
        let mut listeners = [(); 2].map(|()| Listener::on_any_port());
        listeners.sort_by_key(Listener::address);
        let names = listeners.each_ref().map(|it| it.address().to_string());
        let mut reports = load(REPORTS, &names);
        reports["members"][&names[1]]["report"] = load(fixture, &names);
        let _servers = listeners.map(|listener| serve(listener, reports.clone()));

        let output = run(causet(&["status", "--json", "--node", &names[0]]));
        let status: Value = serde_json::from_str(&output.stdout).expect(&output.stderr);
        let found = ["state", "zone", "shard-id", "keys"].map(|it| &status["replicas"][1][it]);
        assert_eq!(json!(found), json!([state, "us", "s0", 1]), "{status}");
        assert_eq!(status["well"], state == "up", "{status}");
    }
}

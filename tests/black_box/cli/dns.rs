//! Commands keep their deadlines when the name server is silent, and try every address of a name.
//!
//! The key commands stand for the crate `causet-client`, which they use.

use std::process::Command;

use crate::support::name_server::{BlackHole, Mode, NameServer};
use crate::support::workloads::{VERIFY_FLAGS, finish_verify, key_requests};
use crate::support::{Process, Replica, causet, run};

const HOST: &str = "node.test";

fn named(replica: &Replica) -> String {
    format!("{HOST}:{}", replica.address().port())
}

fn command(server: &NameServer, nodes: &str, arguments: &[&str]) -> Command {
    let mut command = server.attach_command(causet(arguments));
    command.env("CAUSET_NODE", nodes);
    command
}

#[test]
fn commands_fail_and_exit_although_their_lookup_never_returns() {
    let Some(server) = NameServer::new(Mode::Silent) else {
        return;
    };
    let commands: [&[&str]; 7] = [
        &["status"],
        &["view"],
        &["reshard", "2"],
        &["forget", "127.0.0.1:1", "--yes"],
        &["export"],
        &["verify"],
        &["get", "k"],
    ];
    let spawn = |arguments| Process::spawn(command(&server, "node.test:1", arguments));
    for process in commands.map(spawn) {
        let output = process.finish().expect_code(1);
        assert!(output.stderr.contains("node.test:1"), "{output:?}");
    }
    assert_eq!(
        server.lookups(HOST),
        commands.len(),
        "retries share a lookup"
    );
}

#[test]
fn commands_go_on_to_the_next_node_and_exit_although_a_lookup_never_returns() {
    let Some(server) = NameServer::new(Mode::Silent) else {
        return;
    };
    let replica = Replica::start();
    let nodes = format!("{},{}", named(&replica), replica.url());
    run(command(&server, &nodes, &["put", "k", "1"])).expect_code(0);
    run(command(&server, &nodes, &["view"])).expect_code(0);
}

#[test]
fn the_health_check_needs_no_lookup() {
    let Some(server) = NameServer::new(Mode::Silent) else {
        return;
    };
    let replica = Replica::start();
    let health = causet(&["health", "--socket-address", &named(&replica)]);
    run(server.attach_command(health)).expect_code(0);
    assert_eq!(server.lookups(HOST), 0);
}

#[test]
fn commands_try_every_address_of_a_name() {
    let Some(server) = NameServer::with_ipv6(Mode::Healthy) else {
        return;
    };
    let replica = Replica::start();
    let port = replica.address().port();
    let _black_holes = ["::1", "127.0.0.4"].map(|ip| BlackHole::at(ip, port));
    server.set_addresses(HOST, &["::1", "127.0.0.4", "127.0.0.5", "127.0.0.1"]);
    let command = |arguments: &[&str]| command(&server, &named(&replica), arguments);
    run(command(&["put", "k", "1"])).expect_code(0);
    run(command(&["status"])).expect_code(0);
    let mut verify = command(&["verify", "--keys=2"]);
    verify.args(VERIFY_FLAGS);
    finish_verify(Process::spawn(verify), 100, || key_requests([&replica])).expect_code(0);
}

#[test]
fn a_failed_lookup_is_reported_with_its_reason() {
    let Some(server) = NameServer::new(Mode::Healthy) else {
        return;
    };
    let output = run(command(&server, "node.test:1", &["view"])).expect_code(1);
    assert!(output.stderr.contains("failed to lookup"), "{output:?}");
}

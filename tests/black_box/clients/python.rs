//! The Python client: its own tests, its example, and the guarantees of contract §2 while replicas
//! fail.

use std::process::Command;
use std::time::Duration;

use crate::support::name_server::{BlackHole, Mode, NameServer};
use crate::support::python::{RUN_TIMEOUT, RoamingClients, assert_passes, python};
use crate::support::{Cluster, Process, Replica, run, slots, timeouts};

/// The deadline for clients to make progress after a replica fails.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn addresses(cluster: &Cluster) -> Vec<String> {
    let addresses = cluster.iter().map(Replica::client_address);
    addresses.map(|address| address.to_string()).collect()
}

/// Returns a command that writes one key at `nodes`, within `deadline` seconds. The client soon
/// gives up on a silent address, and waits longer in each round.
fn put(mut python: Command, server: &NameServer, deadline: u32, nodes: &[String]) -> Command {
    let call = format!("causet.Session({nodes:?}, {deadline}).put('k', 1)");
    let program = format!("import causet; causet.cluster.SILENCE = 0.25; {call}");
    python.args(["-c", &program]);
    server.attach_command(python)
}

#[test]
fn a_call_fails_and_the_program_exits_although_the_lookup_never_returns() {
    let Some((python, server)) = python().zip(NameServer::new(Mode::Silent)) else {
        return;
    };
    let output = run(put(python, &server, 3, &["node.test:1".to_owned()])).expect_code(1);
    let error = output.last_stderr_line();
    assert!(error.contains("Unavailable"), "{output:?}");
    assert!(error.contains("the name lookup timed out"), "{output:?}");
    assert_eq!(server.lookups("node.test"), 1, "retries share a lookup");
}

#[test]
fn a_call_goes_on_to_the_next_node_if_a_lookup_never_returns() {
    let Some((python, server)) = python().zip(NameServer::new(Mode::Silent)) else {
        return;
    };
    let replica = Replica::start();
    let nodes = ["node.test:1".to_owned(), replica.url()];
    run(put(python, &server, 60, &nodes)).expect_code(0);
}

#[test]
fn a_call_tries_every_address_of_a_name() {
    let Some((python, server)) = python().zip(NameServer::with_ipv6(Mode::Slow)) else {
        return;
    };
    let replica = Replica::start();
    let port = replica.address().port();
    let _black_holes = ["::1", "127.0.0.4"].map(|ip| BlackHole::at(ip, port));
    server.set_addresses("node.test", &["::1", "127.0.0.4", "127.0.0.5", "127.0.0.1"]);
    run(put(python, &server, 60, &[format!("node.test:{port}")])).expect_code(0);
}

#[test]
fn the_unit_tests_pass() {
    let Some(mut python) = python() else {
        return;
    };
    python.args(["-m", "unittest", "discover", "--start-directory", "tests"]);
    assert_passes(python);
}

#[test]
fn the_tests_against_real_nodes_pass() {
    let Some(mut python) = python() else {
        return;
    };
    let cluster = Cluster::start(3);
    python.env("NODES", addresses(&cluster).join(","));
    python.args(["-m", "unittest", "tests.real_nodes", "tests.real_patches"]);
    assert_passes(python);
}

#[test]
fn the_example_reads_question_and_answer_while_a_node_is_frozen() {
    let Some(mut python) = python() else {
        return;
    };
    let cluster = Cluster::start(3);
    cluster[2].freeze();
    python.arg("examples/dinner.py").args(addresses(&cluster));
    let output = Process::spawn(python).finish_within(RUN_TIMEOUT);
    let expected = "question: Where do we eat?\nanswer: Where do we eat? At the harbour.\n";
    assert_eq!(output.stdout, expected, "{}", output.stderr);
}

#[test]
fn no_call_fails_or_reads_an_older_value_while_one_node_is_killed_and_another_frozen() {
    let Some(python) = python() else {
        return;
    };
    slots::HEAVY.take_slot();
    timeouts::detect_silence();
    // Node 0 will be killed and node 1 frozen. Each acknowledges a write only once the nodes that
    // outlast it have the write too.
    let builder = |replicas| Replica::builder().settings(&[("replicas", replicas)]);
    let mut cluster = Cluster::spawn(["3", "2", "1"].map(builder).into());
    cluster.await_ready();
    let mut clients = RoamingClients::start(python, &addresses(&cluster));
    // More than three rounds take each client to each node.
    let mut await_progress = || clients.await_rounds(3, PROGRESS_TIMEOUT);
    await_progress();
    cluster[0].kill();
    await_progress();
    cluster[1].freeze();
    await_progress();
    cluster[1].thaw();
    await_progress();
    cluster[0].restart();
    cluster[0].await_ready();
    await_progress();
    clients.finish();
}

//! `causet forget`: its explanation, its confirmation prompt, and its effect.

use crate::support::http::status;
use crate::support::listener::Listener;
use crate::support::ports::{self, loopback};
use crate::support::{Cluster, Finished, Replica, TIMEOUT, causet, run, until};

/// Starts two replicas, and returns them with their ports.
fn pair() -> (Cluster, [u16; 2]) {
    let cluster = Cluster::start(2);
    let ports = [0, 1].map(|index| cluster[index].address().port());
    (cluster, ports)
}

fn forget(address: u16, node: u16) -> Finished {
    let address = loopback(address).to_string();
    let node = format!("http://127.0.0.1:{node}");
    run(causet(&["forget", &address, "--node", &node, "--yes"]))
}

#[test]
fn a_replica_that_is_down_is_forgotten_after_an_explanation() {
    let (mut cluster, [live, dead]) = pair();
    cluster[1].kill();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    let output = forget(dead, live).expect_code(0);
    let address = loopback(dead);
    assert_eq!(output.stdout, format!("{address} is forgotten\n"));
    for words in [
        "is not in the view of",
        "No member waits for it",
        "not called again until it calls",
        "reported as \"lost\", until it returns",
        "keeps its data and merges",
        "undo a later delete or expiry",
        "start it empty",
    ] {
        assert!(output.stderr.contains(words), "{words}: {}", output.stderr);
    }
}

#[test]
fn forgetting_a_running_replica_warns_that_it_is_up() {
    let (_cluster, [selected, other]) = pair();
    let output = forget(other, selected);
    assert_eq!(output.code, Some(0), "{output:?}");
    let start = format!("127.0.0.1:{other} is up, as 127.0.0.1:{selected} sees it.");
    assert!(output.stderr.starts_with(&start), "{output:?}");
    until(TIMEOUT, "the forgotten replica refuses clients", || {
        status(loopback(other), "/ready") == Some(503)
    });
}

#[test]
fn a_member_that_never_started_is_not_called_up() {
    let absent = ports::take();
    let builder = Replica::builder().view(loopback(absent).to_string());
    let node = builder.settings(&[("startup-grace-ms", "3600000")]).start();
    let output = forget(absent, node.address().port()).expect_code(0);
    assert!(
        output.stderr.contains("does not respond") && !output.stderr.contains("is up"),
        "{output:?}"
    );
}

#[test]
fn without_a_terminal_and_without_yes_nothing_is_done() {
    let (_cluster, [selected, other]) = pair();
    let node = format!("http://127.0.0.1:{selected}");
    let output = run(causet(&[
        "forget",
        &loopback(other).to_string(),
        "--node",
        &node,
    ]));
    assert_eq!(output.code, Some(2));
    assert_eq!(
        output.stderr,
        "causet: cannot ask for confirmation without a terminal; pass --yes to proceed\n"
    );
    // If the first command had forgotten the replica, it would not be in the view.
    let output = forget(other, selected);
    assert!(output.stderr.contains("is up"), "{output:?}");
}

#[test]
fn an_unknown_address_cannot_be_forgotten() {
    let cluster = Cluster::start(1);
    let port = cluster[0].address().port();
    let unknown = ports::take();
    let output = forget(unknown, port);
    assert_eq!((output.code, output.stdout.as_str()), (Some(1), ""));
    let expected = format!("causet: 127.0.0.1:{port} knows no replica 127.0.0.1:{unknown}");
    assert_eq!(output.last_stderr_line(), expected);
}

#[test]
fn a_node_that_does_not_respond_is_reported_in_one_line() {
    let port = ports::take();
    let output = forget(9, port);
    assert_eq!(output.code, Some(1));
    let start = format!("causet: no response from 127.0.0.1:{port}: ");
    assert!(output.stderr.starts_with(&start), "{output:?}");
    assert_eq!(output.stderr.lines().count(), 1);

    let silent = Listener::at(loopback(port));
    let output = forget(9, port);
    assert_eq!(output.code, Some(1));
    assert!(output.stderr.ends_with("within 5s\n"), "{output:?}");
    drop(silent);
}

#[test]
fn bad_arguments_give_one_line_and_exit_code_2() {
    for arguments in [
        &["forget"][..],
        &["forget", "nowhere", "--yes"],
        &["forget", "127.0.0.1:9", "--node", "nowhere", "--yes"],
    ] {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", ports::unused_address());
        let output = run(command);
        assert_eq!(output.code, Some(2), "{output:?}");
        assert!(output.stderr.starts_with("causet: "), "{output:?}");
        assert_eq!(output.stderr.lines().count(), 1, "{output:?}");
    }
}

#[test]
fn the_help_has_an_example_and_the_exit_codes() {
    let help = run(causet(&["forget", "--help"]));
    assert_eq!(help.code, Some(0));
    for expected in [
        "<IP:PORT>",
        "--node <http[s]://HOST:PORT>",
        "[default: http://127.0.0.1:8090]",
        "--yes",
        "causet forget 10.10.0.4:8090 --node http://127.0.0.1:8082",
        "Forgetting destroys no data",
        "Exit codes: 0",
    ] {
        assert!(
            help.stdout.contains(expected),
            "{expected}: {}",
            help.stdout
        );
    }
}

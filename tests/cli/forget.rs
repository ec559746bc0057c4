//! `causet forget`: what it says, what it asks, and what it does.

use std::net::TcpListener;

use crate::support::http::status;
use crate::support::ports::{self, loopback};
use crate::support::{Cluster, Finished, TIMEOUT, causet, run, until};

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
fn a_replica_that_is_down_is_forgotten_after_it_was_said_what_that_means() {
    let (mut cluster, [live, dead]) = pair();
    cluster[1].kill();
    let mut said = None;
    until(TIMEOUT, "it is missed", || {
        let ended = forget(dead, live);
        assert_eq!(ended.code, Some(0), "{ended:?}");
        let first = said.is_none();
        said.get_or_insert(ended.clone());
        first || ended.stderr.contains("is not in the view of")
    });
    let ended = said.unwrap();
    let address = loopback(dead);
    assert_eq!(ended.stdout, format!("{address} is forgotten\n"));
    for words in [
        "No member waits for it",
        "not called again until it calls",
        "reported as \"lost\", until it returns",
        "keeps its data and merges",
        "undo a later delete or expiry",
        "start it empty",
    ] {
        assert!(ended.stderr.contains(words), "{words}: {}", ended.stderr);
    }
}

#[test]
fn a_replica_that_is_up_is_said_to_be_so() {
    let (_cluster, [asked, other]) = pair();
    let ended = forget(other, asked);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let start = format!("127.0.0.1:{other} is up, as 127.0.0.1:{asked} sees it.");
    assert!(ended.stderr.starts_with(&start), "{ended:?}");
    until(TIMEOUT, "it knows that it is out", || {
        status(loopback(other), "/ready") == Some(503)
    });
}

#[test]
fn without_a_terminal_and_without_yes_nothing_is_done() {
    let (_cluster, [asked, other]) = pair();
    let node = format!("http://127.0.0.1:{asked}");
    let ended = run(causet(&[
        "forget",
        &loopback(other).to_string(),
        "--node",
        &node,
    ]));
    assert_eq!(ended.code, Some(2));
    assert_eq!(
        ended.stderr,
        "causet: standard input is no terminal to ask at: say --yes if it is meant\n"
    );
    // Had it been forgotten, it would be removed, and not in this view any more.
    let ended = forget(other, asked);
    assert!(ended.stderr.contains("is up"), "{ended:?}");
}

#[test]
fn what_the_node_does_not_know_cannot_be_forgotten() {
    let cluster = Cluster::start(1);
    let (port, unknown) = (cluster[0].address().port(), ports::take());
    let ended = forget(unknown, port);
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(1), ""));
    let expected = format!("causet: 127.0.0.1:{port} knows no replica 127.0.0.1:{unknown}");
    assert_eq!(ended.last_stderr_line(), expected);
}

#[test]
fn where_no_replica_answers_one_line_says_so() {
    let port = ports::take();
    let ended = forget(9, port);
    assert_eq!(ended.code, Some(1));
    let start = format!("causet: no answer from 127.0.0.1:{port}: ");
    assert!(ended.stderr.starts_with(&start), "{ended:?}");
    assert_eq!(ended.stderr.lines().count(), 1);

    let silent = TcpListener::bind(loopback(port)).unwrap();
    let ended = forget(9, port);
    assert_eq!(ended.code, Some(1));
    assert!(ended.stderr.ends_with("within 5s\n"), "{ended:?}");
    drop(silent);
}

#[test]
fn bad_arguments_are_one_line_and_exit_code_2() {
    for arguments in [
        &["forget"][..],
        &["forget", "nowhere", "--yes"],
        &["forget", "127.0.0.1:9", "--node", "nowhere", "--yes"],
    ] {
        let ended = run(causet(arguments));
        assert_eq!(ended.code, Some(2), "{ended:?}");
        assert!(ended.stderr.starts_with("causet: "), "{ended:?}");
        assert_eq!(ended.stderr.lines().count(), 1, "{ended:?}");
    }
}

#[test]
fn its_help_has_an_example_and_the_exit_codes() {
    let help = run(causet(&["forget", "--help"]));
    assert_eq!(help.code, Some(0));
    for said in [
        "<IP:PORT>",
        "--node <http://HOST:PORT>",
        "[default: http://127.0.0.1:8090]",
        "--yes",
        "causet forget 10.10.0.4:8090 --node http://127.0.0.1:8082",
        "Forgetting destroys no data",
        "Exit codes: 0",
    ] {
        assert!(help.stdout.contains(said), "{said}: {}", help.stdout);
    }
}

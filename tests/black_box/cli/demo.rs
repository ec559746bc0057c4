//! Tests that `causet demo` prints the expected requests and responses. No replica may outlive the
//! command, no matter how the command ends.

use std::ops::Range;

use crate::support::ports::{self, are_free};
use crate::support::{Process, Signal, causet};

fn demo(ports: &Range<u16>) -> Process {
    let port = ports.start.to_string();
    let mut command = causet(&["demo", "--base-port", &port]);
    // The demo must ignore these settings, which are meant for other clusters.
    command
        .env("SHARD_COUNT", "7")
        .env("CAUSET_LEVEL", "5")
        .env("CAUSET_SYNC", "nonsense");
    Process::spawn(command)
}

#[test]
fn a_client_that_has_read_the_reply_never_gets_404_for_the_question() {
    let ports = ports::take_range(3);
    let output = demo(&ports).finish();
    assert_eq!((output.code, output.stderr.as_str()), (Some(0), ""));
    let mut rest = output.stdout.as_str();
    for expected in [
        "PUT http://",
        r#"/kvs/question  {"value":"Where do we eat?","causal-metadata":null}"#,
        r#"201 {"result":"created","causal-metadata":V1}"#,
        r#"/kvs/reply  {"value":"At the harbour!","causal-metadata":V2}"#,
        "201 ",
        r#"200 {"result":"found","value":"At the harbour!""#,
        r#"/kvs/question  {"causal-metadata":V4}"#,
        r#"503 {"error":"Causal dependencies not satisfied"#,
        r#"/kvs/question  {"causal-metadata":null}"#,
        "404 ",
        r#"/kvs/question  Prefer: wait=10  {"causal-metadata":V4}"#,
        r#"200 {"result":"found","value":"Where do we eat?""#,
        r#"/kvs/likes  {"increment":3,"causal-metadata":null}"#,
        r#"201 {"result":"created","value":3,"#,
        r#"/kvs/likes  {"increment":2,"causal-metadata":null}"#,
        r#"201 {"result":"created","value":2,"#,
        r#"200 {"result":"found","value":5,"#,
        "GET http://",
        r#"200 {"result":"found","value":5,"#,
        "All three agree again",
    ] {
        let at = rest.find(expected);
        rest = &rest[at.unwrap_or_else(|| panic!("{expected} is missing in {rest}"))..];
    }
    assert!(are_free(ports));
}

#[test]
fn no_replica_is_left_if_the_demo_ends_while_one_is_paused() {
    for (signal, code) in [(Signal::INT, Some(0)), (Signal::KILL, None)] {
        let ports = ports::take_range(3);
        let demo = demo(&ports);
        // Replica C is paused before this line is printed.
        demo.await_stdout_line("Ann asks a question");
        demo.signal(signal);
        assert_eq!(demo.finish().code, code);
        ports::await_free(&ports);
    }
}

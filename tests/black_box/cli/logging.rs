//! A replica's log: its formats, and outputs or signals that must not harm the replica.

use std::fs;
use std::io::{self, BufRead, BufReader};
use std::process::Command;

use serde_json::{Value, json};

use crate::support::files::{path_in, temp_dir};
use crate::support::ports::{self, loopback};
use crate::support::process::{launched_by, send_signal};
use crate::support::{Process, Replica, Request, Signal, TIMEOUT, causet, http, run, until};

fn replica(port: u16, arguments: &[&str]) -> Command {
    let mut command = causet(&["replica", "--listen", "127.0.0.1"]);
    command.env("SOCKET_ADDRESS", loopback(port).to_string());
    command.args(arguments);
    command
}

/// Parses a JSON log, and asserts that every line has all members.
#[track_caller]
fn events(log: &str) -> Vec<Value> {
    let parse = |line| {
        let event: Value = serde_json::from_str(line).expect(line);
        let members = ["time", "level", "target", "message"];
        assert!(members.iter().all(|it| event[it].is_string()), "{line}");
        event
    };
    log.lines().map(parse).collect()
}

#[test]
fn every_line_of_a_json_log_is_an_object() {
    let settings = [("log-format", "json"), ("log", "debug")];
    let mut replica = Replica::builder().settings(&settings).start();
    let misspelled = Request::new("GET", "/kvs/k").json(&json!({"causal-metadata\n": null}));
    replica.request(&misspelled).expect_status(404);
    replica.stop();
    let events = events(&replica.log());
    let logged = |level: &str, message: &str| {
        let mut events = events.iter().filter(|event| event["level"] == level);
        events.any(|event| event["message"].as_str().unwrap().contains(message))
    };
    assert!(logged("WARN", "instead of") && logged("INFO", "SIGTERM: stopping"));
}

#[test]
fn the_final_error_is_one_line_of_the_format_even_without_a_log() {
    let dir = temp_dir();
    let file = path_in(&dir, "not a\u{2028}directory");
    fs::write(&file, "").unwrap();
    for (flag, value, code) in [("--data-dir", &*file, 1), ("--sync", "a\u{2028}b", 2)] {
        let fail = |format| {
            let arguments = ["--log", "off", "--log-format", format, flag, value];
            let log = run(replica(ports::take(), &arguments))
                .expect_code(code)
                .stderr;
            assert_eq!(log.matches(['\n', '\u{2028}']).count(), 1, "{log}");
            log
        };
        assert!(fail("text").starts_with("causet: "));
        assert_eq!(events(&fail("json"))[0]["level"], "ERROR");
    }
}

#[test]
fn an_unknown_log_format_is_refused() {
    let refused = run(replica(ports::take(), &["--log-format", "xml"])).expect_code(2);
    assert!(refused.stderr.ends_with("expected text or json\n"));
}

#[test]
fn a_replica_survives_sighup() {
    let mut replica = Replica::start();
    let metadata = replica.create("k", "1");
    send_signal(replica.pid(), Signal::HUP);
    until(TIMEOUT, "the signal is logged", || {
        replica.log().contains("SIGHUP: ignored")
    });
    replica.get("k", &metadata).expect_status(200);
    replica.stop();
}

/// Runs `command` through a shell script, which receives it as its arguments.
fn through_shell(script: &str, command: Command) -> Command {
    launched_by(&["/bin/sh", "-c", script].map(str::to_owned), command)
}

/// Starts a replica whose standard error is the returned pipe.
fn start_with_piped_log(port: u16) -> (Process, io::PipeReader) {
    let command = through_shell(r#"exec "$0" "$@" 2>&1"#, replica(port, &[]));
    let started = Process::spawn_piped(command);
    http::await_status(loopback(port), "/ready", 200);
    started
}

/// Makes the replica log more than the 64 KiB that a pipe holds, and checks that it still responds.
fn log_much(port: u16) {
    let mut connection = http::Connection::open(loopback(port)).unwrap();
    let address = json!({"socket-address": loopback(ports::take()).to_string()});
    for _ in 0..1_000 {
        for (method, status) in [("PUT", 201), ("DELETE", 200)] {
            let request = Request::new(method, "/view").json(&address);
            connection.request(&request).unwrap().expect_status(status);
        }
    }
}

#[test]
fn a_log_reader_that_stalls_neither_blocks_a_replica_nor_its_stop() {
    let port = ports::take();
    let (process, log) = start_with_piped_log(port);
    log_much(port);
    process.signal(Signal::TERM);
    process.finish().expect_code(0);
    let mut lines = BufReader::new(log).lines().map(Result::unwrap);
    let is_last = |line: String| line.contains("left the cluster");
    assert!(!lines.any(is_last), "the pipe was never full");
}

#[test]
fn a_replica_survives_the_end_of_its_log_reader() {
    let port = ports::take();
    let (process, log) = start_with_piped_log(port);
    drop(log);
    process.signal(Signal::HUP);
    http::await_status(loopback(port), "/ready", 200);
    process.signal(Signal::TERM);
    process.finish().expect_code(0);
}

#[test]
fn a_replica_runs_with_a_log_that_is_closed_or_cannot_grow() {
    for script in [r#"exec "$0" "$@" 2>&-"#, r#"ulimit -f 0; exec "$0" "$@""#] {
        let port = ports::take();
        let process = Process::spawn(through_shell(script, replica(port, &[])));
        http::await_status(loopback(port), "/ready", 200);
        process.signal(Signal::TERM);
        process.finish().expect_code(0);
    }
}

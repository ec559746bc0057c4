//! Tests the output of all commands: its loss is a failure, a closed pipe is none,
//! and no text from a server or a user controls the terminal.

use std::io;
use std::path::Path;
use std::process::Command;

use super::redirect::redirected;
use super::scripted_node;
use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::workloads::{VERIFY_FLAGS, finish_verify, key_requests};
use crate::support::{Cluster, Finished, Process, Replica, causet, ports, run, tools};

/// Commands that print and then exit. They work on a cluster of two replicas that has the key `a`.
const PRINTING: [&str; 17] = [
    "--help",
    "--version",
    "get --help",
    "completions bash",
    "man",
    "get a",
    "get a --json",
    "put a 1 --json",
    "list",
    "list --values --json",
    "status",
    "status --json",
    "view",
    "view add PEER",
    "shards",
    "add-member s0 PEER",
    "reshard 1",
];

struct Fixture {
    cluster: Cluster,
    home: TempDir,
}

impl Fixture {
    fn new() -> Self {
        let cluster = Cluster::start(2);
        let home = temp_dir();
        cluster[0].create("a", "1");
        Self { cluster, home }
    }

    fn command(&self, line: &str) -> Command {
        let line = line.replace("PEER", &self.cluster[1].name());
        let mut command = causet(&line.split(' ').collect::<Vec<_>>());
        command.env("CAUSET_NODE", self.cluster[0].url());
        command.env("HOME", self.home.path());
        command
    }
}

#[test]
fn every_command_fails_if_standard_output_is_full() {
    let Some(()) = tools::require("/dev/full", Path::new("/dev/full").exists().then_some(()))
    else {
        return;
    };
    let fixture = Fixture::new();
    let base = ports::take_range(4).start;
    let cluster = format!("cluster --nodes 1 --log off --base-port {base}");
    let demo = format!("demo --base-port {}", base + 1);
    let others = [
        "put a 2 --json --if-unchanged null",
        "export",
        "verify --seconds 1 --clients 2 --keys 2",
        "status --watch",
        "forget PEER --yes",
        &demo,
        &cluster,
    ];
    for line in PRINTING.into_iter().chain(others) {
        let output = run(redirected(fixture.command(line), "> /dev/full"));
        assert_eq!(output.code, Some(1), "{line}: {output:?}");
        let names_cause = output.stderr.contains("No space left on device");
        assert!(names_cause, "{line}: {output:?}");
    }
}

#[test]
fn a_closed_pipe_changes_neither_the_exit_code_nor_standard_error() {
    let fixture = Fixture::new();
    for line in PRINTING {
        let (_, writer) = io::pipe().unwrap();
        let output = fixture.command(line).stdout(writer).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(!stderr.contains("causet:"), "{line}: {stderr}");
        assert_eq!(output.status.code(), Some(0), "{line}: {stderr}");
    }
    let mut verify = fixture.command("verify --keys 2");
    verify.args(VERIFY_FLAGS);
    let (verify, _) = Process::spawn_piped(verify);
    let output = finish_verify(verify, 100, || key_requests(fixture.cluster.iter()));
    assert!(!output.expect_code(0).stderr.contains("causet:"));
}

/// Asserts that the command printed `escaped`, and no control character but line breaks.
#[track_caller]
fn assert_escaped(output: &Finished, escaped: &str) {
    let text = format!("{}{}", output.stdout, output.stderr);
    let is_raw = |it: char| it.is_control() && it != '\n';
    assert!(text.contains(escaped) && !text.contains(is_raw), "{text:?}");
}

#[test]
fn the_error_text_of_a_server_is_escaped() {
    let node = scripted_node::responding(400, r#"{"error":"no\u001b[2J\u009b\nwell"}"#);
    for line in [
        "get a",
        "put a 1",
        "delete a",
        "list",
        "status",
        "view",
        "view add 127.0.0.1:1",
        "shards",
        "reshard 1",
        "forget 127.0.0.1:1 --yes",
        "export",
    ] {
        let mut command = causet(&line.split(' ').collect::<Vec<_>>());
        command.env("CAUSET_NODE", node.url());
        let output = run(command).expect_code(1);
        assert_escaped(&output, r"no\u001b[2J\u009b");
        assert_eq!(output.stderr.lines().count(), 1, "{output:?}");
    }
}

#[test]
fn status_escapes_the_text_that_a_node_reports() {
    let replica = Replica::start();
    let not_ready = scripted_node::editing(&replica, "/ready", |status, body| {
        *status = 503;
        *body = "a\x1b[2J\u{9b}".to_owned();
    });
    let odd_zone = scripted_node::editing(&replica, "/metrics", |_, body| {
        body.insert_str(0, "causet_zone{zone=\"a\x1b[2J\u{9b}\"} 1\n");
    });
    let gathered = scripted_node::editing(&replica, "/status?reports", |_, body| {
        let reason = r#""readiness":{"not-ready":"a\u001b[2J\u009b"}"#;
        *body = body.replace(r#""readiness":"ready""#, reason);
    });
    for node in [not_ready, odd_zone, gathered] {
        for format in ["--links", "--json"] {
            let output = run(causet(&["status", format, "--node", &node.url()]));
            assert_escaped(&output, r"a\u001b[2J\u009b");
        }
    }
}

#[test]
fn arguments_and_file_names_in_errors_are_escaped() {
    let directory = temp_dir();
    let name = "a\x1b[2J";
    let missing = path_in(&directory, name);
    let node = scripted_node::responding(500, "");
    for arguments in [
        &["man", name][..],
        &["import", &missing],
        &["list", "--session", &missing, "--limit", "a\r\x07"],
    ] {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", node.url());
        assert_escaped(&run(command), r"a\");
    }
}

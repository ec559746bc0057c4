//! `causet watch`: its output, its notices, and the ways in which it ends.

use std::io::{BufRead, BufReader};

use serde_json::Value;

use super::scripted_node;
use crate::support::files::{path_in, temp_dir};
use crate::support::{
    Cluster, Metadata, Process, Replica, Signal, TIMEOUT, causet, eventually, run,
};

fn watch(replica: &Replica, arguments: &[&str]) -> Process {
    Process::spawn(replica.cli_command(&[&["watch"], arguments].concat()))
}

#[test]
fn each_change_is_one_escaped_line_and_ctrl_c_ends_the_command_quietly() {
    let replica = Replica::start();
    let home = temp_dir();
    replica.create("u%2F1", "[1, 2]");
    let session = path_in(&home, "session");
    let watch = watch(&replica, &["u/", "--values", "--session", &session]);
    watch.await_stdout_line("u/1");
    assert!(std::fs::read_to_string(&session).unwrap().contains("stamp"));
    replica.create("other", "1");
    replica.create("u%2F%0A%1B", "\"\u{2028}\"");
    watch.await_stdout_line("u001b");
    replica
        .delete("u%2F1", &Metadata::none())
        .expect_status(200);
    watch.await_stdout_line("delete");
    watch.signal(Signal::INT);
    let output = watch.finish().expect_code(0);
    let expected = "put\tu/1\t[1, 2]\nput\t\"u/\\n\\u001b\"\t\"\\u2028\"\ndelete\tu/1\n";
    assert_eq!((&*output.stdout, &*output.stderr), (expected, ""));
}

#[test]
fn json_has_exact_values_and_cursors_from_which_a_later_command_resumes() {
    let replica = Replica::start();
    let number = "123456789012345678901234567890.10";
    replica.create("a", number);
    let first = watch(&replica, &["--json", "--values"]);
    // A new replica's cursors lead to a reset until they begin to advance.
    let synced: Value = eventually(TIMEOUT, "the cursor advances", || {
        let output = first.stdout();
        let lines = output.split_inclusive('\n');
        let mut synced = lines.filter(|it| it.contains("synced") && it.ends_with('\n'));
        let earliest = synced.next();
        let later = synced.find(|it| Some(*it) != earliest);
        later
            .map(|it| serde_json::from_str(it).unwrap())
            .ok_or(output)
    });
    assert_eq!(synced["unreachable"], 0);
    assert!(first.stdout().starts_with(r#"{"event":"reset","cursor":""#));
    let start = format!(r#"{{"event":"put","key":"a","value":{number},"version":{{"#);
    assert!(first.await_stdout_line(r#""put""#).starts_with(&start));

    replica.create("b", "2");
    let cursor = synced["cursor"].as_str().unwrap();
    let resumed = watch(&replica, &["--values", "--cursor", cursor]);
    assert_eq!(resumed.await_stdout_line("b"), "put\tb\t2");
    assert_eq!(resumed.stderr(), "");

    let keys_only = watch(&replica, &["--cursor", cursor]);
    assert_eq!(keys_only.await_stdout_line("a"), "put\ta");
    keys_only.await_stderr_line("causet: reset: ");

    let malformed = replica.cli(&["watch", "--cursor", "-?"]).expect_code(1);
    assert!(malformed.stderr.contains("400 Cursor is malformed"));
}

#[cfg(target_os = "linux")]
#[test]
fn a_closed_pipe_ends_the_command_without_a_further_change() {
    let replica = Replica::start();
    replica.create("a", "1");
    let (watch, output) = Process::spawn_piped(replica.cli_command(&["watch"]));
    let first = BufReader::new(output).lines().next();
    assert_eq!(first.unwrap().unwrap(), "put\ta");
    assert_eq!(watch.finish().expect_code(0).stderr, "");
}

#[test]
fn a_signal_ends_a_command_whose_output_is_not_read() {
    let replica = Replica::start();
    replica.create("a", &format!("\"{}\"", "x".repeat(1 << 20)));
    let (watch, output) = Process::spawn_piped(replica.cli_command(&["watch", "--values"]));
    let mut output = BufReader::new(output);
    output.fill_buf().unwrap();
    watch.signal(Signal::TERM);
    watch.finish().expect_code(0);
}

#[test]
fn an_outage_and_the_recovery_are_reported() {
    let mut cluster = Cluster::start(2);
    cluster[0].create("a", "1");
    let watch = watch(&cluster[0], &[]);
    watch.await_stdout_line("a");
    cluster[1].kill();
    watch.await_stderr_line("causet: stale: 1 replica cannot be reached");
    cluster[0].freeze();
    watch.await_stderr_line("causet: reconnecting: ");
    cluster[0].thaw();
    cluster[1].restart();
    watch.await_stderr_line("causet: current again");
}

#[test]
fn a_server_without_the_route_is_named() {
    let node = scripted_node::responding(404, r#"{"error":"No such route"}"#);
    let output = run(causet(&["watch", "--node", &node.url()])).expect_code(1);
    let line = output.last_stderr_line();
    assert!(
        line.contains(&node.url()) && line.contains("No such route"),
        "{line}"
    );
}

//! An export survives a slow reader and a terminal, and says in its output when it has failed.

use std::fs;
use std::io::{self, PipeReader, Read};
use std::process::Command;

use super::{failure, import, lines, many};
use crate::cli::{redirect, scripted_node};
use crate::support::files::{path_in, read_files, temp_dir};
use crate::support::listener::Listener;
use crate::support::tools::require_program;
use crate::support::{
    Cluster, Finished, Process, Replica, Request, Signal, TIMEOUT, causet, run, until,
};

/// The number of values of 1 MB that exceed the buffers between a replica and a paused reader.
const LARGE_KEYS: usize = 16;

fn with_large_values(settings: &[(&str, &str)]) -> Replica {
    let replica = Replica::builder().settings(settings).start();
    let value = format!("\"{}\"", "x".repeat(1_000_000));
    for n in 0..LARGE_KEYS {
        replica.create(&format!("key{n}"), &value);
    }
    replica
}

/// An export whose reader has stopped after the first byte.
struct Paused {
    export: Process,
    output: PipeReader,
}

impl Paused {
    fn start(replica: &Replica) -> Self {
        let command = causet(&["export", "--node", &replica.url()]);
        let (export, mut output) = Process::spawn_piped(command);
        output.read_exact(&mut [0]).unwrap();
        Self { export, output }
    }

    /// Reads the rest of the output.
    fn resume(mut self) -> Finished {
        let mut stdout = "{".to_owned();
        self.output.read_to_string(&mut stdout).unwrap();
        Finished {
            stdout,
            ..self.export.finish()
        }
    }
}

/// Returns an export whose output has these shell redirections.
fn redirected(replica: &Replica, redirections: &str) -> Command {
    redirect::redirected(causet(&["export", "--node", &replica.url()]), redirections)
}

#[test]
fn an_export_whose_replica_dies_ends_with_a_line_that_import_refuses() {
    let mut replica = with_large_values(&[]);
    let paused = Paused::start(&replica);
    replica.kill();
    let export = paused.resume();
    assert_eq!(export.code, Some(1), "{}", export.stderr);
    assert!(failure(&export.stdout).contains("was interrupted"));

    let dir = temp_dir();
    let target = Replica::start();
    let file = path_in(&dir, "backup.jsonl");
    fs::write(&file, export.stdout).unwrap();
    target.cli(&["import", &file]).expect_code(1);
}

#[test]
fn a_signal_ends_an_export_with_a_failure_line() {
    let replica = with_large_values(&[]);
    for (signal, name, code) in [(Signal::INT, "SIGINT", 130), (Signal::TERM, "SIGTERM", 143)] {
        let paused = Paused::start(&replica);
        paused.export.signal(signal);
        let export = paused.resume();
        assert_eq!(export.code, Some(code), "{}", export.stderr);
        assert!(failure(&export.stdout).ends_with(name));
    }
}

#[test]
fn a_kill_ends_an_export_with_half_a_line() {
    const LINE: &str = "{\"key\":\"k\",\"value\":1}\n";
    // The node stalls in its second line, so the export has written all that it can when it is
    // killed.
    let replica = Replica::start();
    let node = scripted_node::stalling_export(&replica, format!("{LINE}{{"));
    let (mut export, mut output) = Process::spawn_piped(causet(&["export", "--node", &node.url()]));
    output.read_exact(&mut [0]).unwrap();
    export.kill();
    let written = "{".to_owned() + &io::read_to_string(output).unwrap();
    assert_eq!(written, LINE.strip_suffix("}\n").unwrap());
}

#[test]
fn a_signal_ends_an_export_whose_reader_never_resumes() {
    let replica = with_large_values(&[]);
    let paused = Paused::start(&replica);
    paused.export.signal(Signal::TERM);
    let export = paused.export.finish().expect_code(143);
    assert_eq!(export.stderr, "causet: the export was stopped by SIGTERM\n");
}

#[test]
fn a_signal_leaves_the_old_file_and_no_temporary_one() {
    let dir = temp_dir();
    let file = path_in(&dir, "backup.jsonl");
    let silent = Listener::on_any_port();
    let node = silent.address().to_string();
    fs::write(&file, "old").unwrap();
    let before = read_files(dir.path());
    let export = Process::spawn(causet(&["export", "--node", &node, "-o", &file]));
    let _request = silent.accept();
    assert_eq!(read_files(dir.path()).len(), 2, "a temporary file");
    export.signal(Signal::TERM);
    export.finish().expect_code(143);
    assert_eq!(read_files(dir.path()), before);
}

#[test]
#[cfg(target_os = "linux")]
fn four_readers_may_pause_for_longer_than_the_client_timeout_and_a_fifth_is_cut_off() {
    let replica = with_large_values(&[("client-timeout-ms", "3000")]);
    let [readers @ .., fifth] = [(); 5].map(|()| {
        let mut connection = replica.connect();
        let export = Request::new("GET", "/internal/v1/export");
        connection.send_request(&export).unwrap();
        let head = connection.read_head().unwrap().expect_status(200);
        (connection, head)
    });
    until(TIMEOUT, "a reader is cut off", || {
        let connections = replica
            .metrics()
            .value(r#"causet_connections{kind="client"}"#);
        // The request for the metrics has a connection too.
        connections.unwrap() < 5.0 + 1.0
    });
    for (mut connection, head) in readers {
        let export = connection.read_body(head).unwrap();
        assert!(
            export
                .text()
                .ends_with(&format!("{{\"end\":{LARGE_KEYS}}}\n"))
        );
    }
    let (mut connection, head) = fifth;
    let error = connection.read_body(head).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
}

#[test]
fn an_export_fails_if_its_output_is_closed_full_or_read_only() {
    let replica = with_large_values(&[]);
    let Paused { export, output } = Paused::start(&replica);
    drop(output);
    let mut exports = vec![export.finish(), run(redirected(&replica, "1</dev/null"))];
    if cfg!(target_os = "linux") {
        exports.push(run(redirected(&replica, ">/dev/full")));
    }
    for export in exports {
        let stderr = export.expect_code(1).stderr;
        assert!(stderr.contains("write to standard output"), "{stderr}");
    }
}

#[test]
fn under_a_terminal_the_output_has_only_key_lines() {
    let Some(mut terminal) = require_program("script", &["--version"]) else {
        return;
    };
    let replica = Replica::start();
    import(replica.address().port(), &lines(many())).expect_code(0);
    let program = causet(&[]).get_program().display().to_string();
    let export = format!("'{program}' export --node {}", replica.url());
    terminal.args(["--quiet", "--return", "--command", &export, "/dev/null"]);
    terminal.stdin(std::process::Stdio::piped());
    let output = run(terminal).expect_code(0).stdout;
    let mut found = output.lines().collect::<Vec<_>>();
    let expected = lines(many());
    found.sort_unstable();
    assert_eq!(found, expected.lines().collect::<Vec<_>>());
}

#[test]
fn messages_that_share_the_output_keep_it_fit_for_import() {
    let mut cluster = Cluster::start(2);
    cluster[0].create("k", "1");
    cluster[1].kill();
    let output = run(redirected(&cluster[0], "2>&1")).expect_code(0).stdout;
    let down = cluster[1].name();
    let warning = format!("{down} is down: writes that only it has are not in this export");
    let line = format!(r#"{{"key":"k","value":1,"export-warnings":["{warning}"]}}"#);
    let expected = format!("# {warning}\n{line}\n");
    assert_eq!(output, expected);
    import(cluster[0].address().port(), &output).expect_code(0);

    let output = run(redirected(&cluster[1], "2>&1")).expect_code(1).stdout;
    assert!(failure(&output).starts_with("no response from"));
}

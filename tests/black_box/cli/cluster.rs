//! Tests that `causet cluster` starts replicas and prints example commands. No replica may outlive
//! the command, no matter how the command ends.

use std::ops::Range;
use std::process::Command;

use causet::config::SETTINGS;
use tokio::signal::unix::{SignalKind, signal};

use crate::support::http::status;
use crate::support::listener::Listener;
use crate::support::ports::{self, are_free, loopback};
use crate::support::process::{is_running, send_signal};
use crate::support::{Process, Signal, TIMEOUT, causet, http, run, tools, until, walkthrough};

fn cluster(ports: &Range<u16>) -> Command {
    let mut command = causet(&["cluster", "--nodes", &ports.len().to_string()]);
    command.env("CAUSET_BASE_PORT", ports.start.to_string());
    command
}

/// A running `causet cluster` that has printed its walkthrough (example commands to try).
struct LocalCluster {
    process: Process,
    /// The standard output up to the end of the example commands.
    stdout: String,
    /// The process IDs of the replicas, as printed.
    pids: Vec<u32>,
}

impl LocalCluster {
    fn start(ports: &Range<u16>) -> Self {
        Self::start_with(ports, cluster(ports))
    }

    fn start_with(ports: &Range<u16>, command: Command) -> Self {
        let process = Process::spawn(command);
        process.await_stdout_line("Ctrl-C ends");
        let stdout = process.stdout();
        let pids = stdout.split("(process ").skip(1);
        let pids: Vec<u32> = pids
            .map(|rest| rest.split([')', ',']).next().unwrap().parse().unwrap())
            .collect();
        assert_eq!(pids.len(), ports.len(), "{stdout}");
        assert!(pids.iter().all(|pid| is_running(*pid)), "{stdout}");
        Self {
            process,
            stdout,
            pids,
        }
    }
}

fn await_nothing_left(pids: &[u32], ports: &Range<u16>) {
    until(TIMEOUT, "all replicas have exited", || {
        !pids.iter().any(|pid| is_running(*pid))
    });
    ports::await_free(ports);
}

#[test]
fn ctrl_c_ends_every_replica_and_frees_every_port() {
    for signal in [Signal::INT, Signal::TERM] {
        let ports = ports::take_range(3);
        let cluster = LocalCluster::start(&ports);
        for port in ports.clone() {
            assert!(
                cluster
                    .stdout
                    .contains(&format!("  http://127.0.0.1:{port} ")),
                "{}",
                cluster.stdout
            );
            assert_eq!(status(loopback(port), "/ready"), Some(200));
        }
        cluster.process.signal(signal);
        cluster.process.finish().expect_code(0);
        assert!(!cluster.pids.iter().any(|pid| is_running(*pid)));
        assert!(are_free(ports));
    }
}

#[test]
fn the_cluster_has_the_requested_number_of_shards() {
    let ports = ports::take_range(4);
    let mut command = cluster(&ports);
    command.args(["--shards", "2"]);
    let mut cluster = LocalCluster::start_with(&ports, command);
    let shard = |id| status(loopback(ports.start), &format!("/shard/members/{id}"));
    assert_eq!((shard("s1"), shard("s2")), (Some(200), Some(404)));
    cluster.process.kill();
    await_nothing_left(&cluster.pids, &ports);
}

#[test]
fn a_new_cluster_is_well_in_memory_and_on_disk() {
    let directory = tempfile::TempDir::new().unwrap();
    let on_disk = ("CAUSET_DATA_DIR", directory.path().to_str().unwrap());
    for variable in [None, Some(on_disk)] {
        let ports = ports::take_range(2);
        let mut command = cluster(&ports);
        command.envs(variable);
        let mut cluster = LocalCluster::start_with(&ports, command);
        let node = format!("--node=127.0.0.1:{}", ports.start);
        until(TIMEOUT, "the cluster is well", || {
            let status = run(causet(&["status", "--json", &node]));
            let status: serde_json::Value = serde_json::from_str(&status.stdout).unwrap();
            status["well"] == true
        });
        cluster.process.kill();
        await_nothing_left(&cluster.pids, &ports);
    }
}

#[test]
fn killing_the_command_stops_its_replicas() {
    let ports = ports::take_range(3);
    let mut cluster = LocalCluster::start(&ports);
    cluster.process.kill();
    await_nothing_left(&cluster.pids, &ports);
}

#[test]
fn a_hangup_spares_a_replica_but_ends_the_command_with_all_replicas() {
    let ports = ports::take_range(2);
    // Under `nohup` the command would inherit an ignored SIGHUP, and rightly keep running. With a
    // handler in this process, it starts with the default effect.
    let runtime = actix_rt::Runtime::new().unwrap();
    let _handler = runtime.block_on(async { signal(SignalKind::hangup()).unwrap() });
    let cluster = LocalCluster::start(&ports);
    send_signal(cluster.pids[0], Signal::HUP);
    cluster.process.await_stderr_line("SIGHUP: ignored");
    assert_eq!(status(loopback(ports.start), "/ready"), Some(200));
    cluster.process.signal(Signal::HUP);
    await_nothing_left(&cluster.pids, &ports);
}

#[test]
fn the_merged_log_can_be_json_that_names_each_node() {
    let ports = ports::take_range(2);
    let mut command = cluster(&ports);
    command.args(["--log-format", "json"]);
    let cluster = LocalCluster::start_with(&ports, command);
    cluster.process.signal(Signal::TERM);
    let log = cluster.process.finish().expect_code(0).stderr;
    let events = log
        .lines()
        .map(|line| serde_json::from_str(line).expect(line));
    let events: Vec<serde_json::Value> = events.collect();
    for port in ports {
        let node = loopback(port).to_string();
        let mut events = events.iter().filter(|event| event["node"] == node);
        assert!(
            events.any(|it| it["message"] == "left the cluster"),
            "{log}"
        );
    }
}

#[test]
fn a_second_ctrl_c_kills_replicas_that_do_not_stop() {
    let ports = ports::take_range(2);
    let mut command = cluster(&ports);
    // The running replica must not use up the command's time limit by waiting for the frozen one.
    command.env("CAUSET_FLUSH_MS", "10");
    let cluster = LocalCluster::start_with(&ports, command);
    let frozen = cluster.pids[1];
    let other = cluster.pids[0];
    send_signal(frozen, Signal::STOP);
    cluster.process.signal(Signal::INT);
    until(TIMEOUT, "the running replica has stopped", || {
        !is_running(other)
    });
    cluster.process.signal(Signal::INT);
    cluster.process.finish().expect_code(1);
    await_nothing_left(&cluster.pids, &ports);
}

#[test]
fn a_replica_that_exits_is_reported_and_the_others_keep_running() {
    let ports = ports::take_range(3);
    let cluster = LocalCluster::start(&ports);
    send_signal(cluster.pids[1], Signal::KILL);
    let line = cluster.process.await_stderr_line("ended unexpectedly");
    assert!(
        line.contains(&loopback(ports.start + 1).to_string()),
        "{line}"
    );
    assert_eq!(status(loopback(ports.start), "/ready"), Some(200));
    assert_eq!(status(loopback(ports.start + 2), "/ready"), Some(200));
    let (_, restart) = line
        .split_once("to restart it: causet ")
        .expect("a command");
    let restart = restart.split_whitespace().collect::<Vec<_>>();
    let mut restart = Process::spawn(causet(&restart));
    http::await_status(loopback(ports.start + 1), "/ready", 200);
    restart.kill();
    cluster.process.signal(Signal::TERM);
    await_nothing_left(&cluster.pids, &ports);
}

#[test]
fn the_logs_of_replicas_carry_their_addresses() {
    let ports = ports::take_range(2);
    let cluster = LocalCluster::start(&ports);
    cluster.process.signal(Signal::TERM);
    for port in ports {
        let line = cluster
            .process
            .await_stderr_line(&format!("127.0.0.1:{port} | "));
        assert!(line.contains("INFO"), "{line}");
    }
}

#[test]
fn no_replica_is_started_if_a_port_is_in_use() {
    let ports = ports::take_range(3);
    let last = ports.end - 1;
    let _tcp = Listener::at(loopback(last));
    let output = run(cluster(&ports));
    assert_eq!(
        (output.code, output.stdout.as_str()),
        (Some(1), ""),
        "{output:?}"
    );
    assert!(
        output.stderr.starts_with(&format!(
            "causet: TCP port {last} of 127.0.0.1 cannot be used: "
        )),
        "{output:?}"
    );
    assert_eq!(
        output.stderr.lines().count(),
        1,
        "a replica was started: {output:?}"
    );
}

/// The other test of the walkthrough stretches this pause.
#[test]
fn the_pause_in_the_walkthrough_is_a_long_outage_under_the_default_settings() {
    let cluster = LocalCluster::start(&ports::take_range(2));
    let (_, rest) = cluster.stdout.split_once("; sleep ").unwrap();
    let seconds: f64 = rest.lines().next().unwrap().parse().unwrap();
    for flag in ["link-break-ms", "outage-long-ms"] {
        let setting = SETTINGS.iter().find(|it| it.flag == flag).unwrap();
        let default_ms: f64 = setting.default_text().parse().unwrap();
        assert!(seconds * 1_000.0 > default_ms, "{flag}");
    }
}

#[test]
fn the_walkthrough_produces_the_responses_that_it_describes() {
    if tools::require_program("curl", &["--version"]).is_none() {
        return;
    }
    for nodes in [1, 3] {
        let ports = ports::take_range(nodes);
        let mut command = cluster(&ports);
        walkthrough::stretch_timeouts(&mut command);
        let cluster = LocalCluster::start_with(&ports, command);
        // A user may paste the commands twice.
        for _ in 0..2 {
            let mut shell = Command::new("sh");
            let script = walkthrough::script(&cluster.stdout);
            shell.args(["-eu", "-c", &script]);
            let output = run(shell);
            let expected: &[&str] = match nodes {
                1 => &[r#""value":"where?""#],
                _ => &[
                    r#""value":"where?""#,
                    r#""error":"Causal dependencies not satisfied; try again later""#,
                    r#""value":"where?""#,
                    r#""value":"noodles""#,
                ],
            };
            let responses: Vec<&str> = output.stdout.lines().collect();
            assert_eq!(responses.len(), expected.len(), "{script}\n{output:?}");
            for (response, expected) in responses.iter().zip(expected) {
                assert!(response.contains(expected), "{script}\n{output:?}");
            }
        }
    }
}

#[test]
fn the_data_directory_may_hold_the_entries_of_a_new_volume() {
    let ports = ports::take_range(2);
    let volume = tempfile::tempdir().unwrap();
    std::fs::write(volume.path().join(".gitkeep"), "").unwrap();
    std::fs::create_dir(volume.path().join(".zfs")).unwrap();
    let mut command = cluster(&ports);
    command.arg("--data-dir").arg(volume.path());
    let _cluster = LocalCluster::start_with(&ports, command);
    assert!(volume.path().join("replica-1/causet-format").exists());
}

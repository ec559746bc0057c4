//! `causet cluster`: it starts, tells how to talk to it, and leaves nothing behind however it ends.

use std::net::{TcpListener, UdpSocket};
use std::ops::Range;

use std::process::Command;

use crate::support::http::status;
use crate::support::ports::{self, are_free, loopback};
use crate::support::process::{is_running, send_signal};
use crate::support::{Process, Signal, TIMEOUT, causet, http, run, tools, until};

fn cluster(ports: &Range<u16>) -> Command {
    let mut command = causet(&["cluster", "--nodes", &ports.len().to_string()]);
    command.env("CAUSET_BASE_PORT", ports.start.to_string());
    command
}

/// A running `causet cluster` that has printed its instructions.
struct LocalCluster {
    process: Process,
    /// The standard output up to the end of the instructions.
    said: String,
    /// The process IDs of the replicas, as printed.
    pids: Vec<u32>,
}

impl LocalCluster {
    fn ready(ports: &Range<u16>) -> Self {
        Self::of(ports, cluster(ports))
    }

    fn of(ports: &Range<u16>, command: Command) -> Self {
        let process = Process::spawn(command);
        process.await_stdout_line("Ctrl-C ends");
        let said = process.stdout();
        let pids = said.split("(process ").skip(1);
        let pids: Vec<u32> = pids
            .map(|rest| rest.split([')', ',']).next().unwrap().parse().unwrap())
            .collect();
        assert_eq!(pids.len(), ports.len(), "{said}");
        assert!(pids.iter().all(|pid| is_running(*pid)), "{said}");
        Self {
            process,
            said,
            pids,
        }
    }
}

fn nothing_is_left(pids: &[u32], ports: &Range<u16>) {
    until(TIMEOUT, "all replicas have exited", || {
        !pids.iter().any(|pid| is_running(*pid))
    });
    ports::await_free(ports);
}

#[test]
fn ctrl_c_ends_every_replica_and_frees_every_port() {
    for signal in [Signal::INT, Signal::TERM] {
        let ports = ports::take_range(3);
        let cluster = LocalCluster::ready(&ports);
        for port in ports.clone() {
            assert!(
                cluster
                    .said
                    .contains(&format!("  http://127.0.0.1:{port} ")),
                "{}",
                cluster.said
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
fn keys_are_dealt_to_as_many_shards_as_it_was_told() {
    let ports = ports::take_range(4);
    let mut command = cluster(&ports);
    command.args(["--shards", "2"]);
    let mut cluster = LocalCluster::of(&ports, command);
    let shard = |id| status(loopback(ports.start), &format!("/shard/members/{id}"));
    assert_eq!((shard("s1"), shard("s2")), (Some(200), Some(404)));
    cluster.process.kill();
    nothing_is_left(&cluster.pids, &ports);
}

#[test]
fn a_cluster_that_is_killed_takes_its_replicas_along() {
    let ports = ports::take_range(3);
    let mut cluster = LocalCluster::ready(&ports);
    cluster.process.kill();
    nothing_is_left(&cluster.pids, &ports);
}

#[test]
fn a_second_ctrl_c_kills_what_does_not_stop() {
    let ports = ports::take_range(2);
    let cluster = LocalCluster::ready(&ports);
    let (frozen, other) = (cluster.pids[1], cluster.pids[0]);
    send_signal(frozen, Signal::STOP);
    cluster.process.signal(Signal::INT);
    until(TIMEOUT, "the other has stopped", || !is_running(other));
    cluster.process.signal(Signal::INT);
    cluster.process.finish().expect_code(1);
    nothing_is_left(&cluster.pids, &ports);
}

#[test]
fn a_replica_that_ends_is_told_and_the_others_go_on() {
    let ports = ports::take_range(3);
    let cluster = LocalCluster::ready(&ports);
    send_signal(cluster.pids[1], Signal::KILL);
    let line = cluster.process.await_stderr_line("ended unexpectedly");
    assert!(
        line.contains(&loopback(ports.start + 1).to_string()),
        "{line}"
    );
    assert_eq!(status(loopback(ports.start), "/ready"), Some(200));
    assert_eq!(status(loopback(ports.start + 2), "/ready"), Some(200));
    let (_, again) = line
        .split_once("to have it back: causet ")
        .expect("a command");
    let again = again.split_whitespace().collect::<Vec<_>>();
    let mut again = Process::spawn(causet(&again));
    http::await_status(loopback(ports.start + 1), "/ready", 200);
    again.kill();
    cluster.process.signal(Signal::TERM);
    nothing_is_left(&cluster.pids, &ports);
}

#[test]
fn the_logs_of_replicas_carry_their_addresses() {
    let ports = ports::take_range(2);
    let cluster = LocalCluster::ready(&ports);
    cluster.process.signal(Signal::TERM);
    for port in ports {
        let line = cluster
            .process
            .await_stderr_line(&format!("127.0.0.1:{port} | "));
        assert!(line.contains("INFO"), "{line}");
    }
}

#[test]
fn a_port_in_use_ends_the_start_before_it_begins() {
    let ports = ports::take_range(3);
    let last = ports.end - 1;
    let tcp = TcpListener::bind(loopback(last)).unwrap();
    let ended = run(cluster(&ports));
    assert_eq!(
        (ended.code, ended.stdout.as_str()),
        (Some(1), ""),
        "{ended:?}"
    );
    assert!(
        ended.stderr.starts_with(&format!(
            "causet: TCP port {last} of 127.0.0.1 cannot be used: "
        )),
        "{ended:?}"
    );
    assert_eq!(
        ended.stderr.lines().count(),
        1,
        "a replica was started: {ended:?}"
    );

    drop(tcp);
    ports::await_free(&ports);
    let _udp = UdpSocket::bind(loopback(last)).unwrap();
    let ended = run(cluster(&ports));
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(
        ended.stderr.starts_with(&format!(
            "causet: UDP port {last} of 127.0.0.1 cannot be used: "
        )),
        "{ended:?}"
    );
    assert_eq!(
        ended.stderr.lines().count(),
        1,
        "a replica was started: {ended:?}"
    );
}

/// The commands to paste are the lines that are indented, but for the list of addresses.
fn conversation(said: &str) -> String {
    let indented = said.lines().filter_map(|line| line.strip_prefix("  "));
    let commands: Vec<&str> = indented.filter(|line| !line.starts_with("http")).collect();
    commands.join("\n")
}

#[test]
fn the_conversation_goes_as_it_is_told() {
    if tools::require_program("curl", &["--version"]).is_none() {
        return;
    }
    for nodes in [1, 3] {
        let ports = ports::take_range(nodes);
        let cluster = LocalCluster::ready(&ports);
        // Twice, as it may be pasted twice.
        for _ in 0..2 {
            let mut shell = Command::new("sh");
            let script = conversation(&cluster.said);
            shell.args(["-eu", "-c", &script]);
            let ended = run(shell);
            let expected: &[&str] = match nodes {
                1 => &[r#""value":"where?""#],
                _ => &[
                    r#""value":"where?""#,
                    r#""error":"Causal dependencies not satisfied; try again later""#,
                    r#""value":"where?""#,
                    r#""value":"noodles""#,
                ],
            };
            let answers: Vec<&str> = ended.stdout.lines().collect();
            assert_eq!(answers.len(), expected.len(), "{script}\n{ended:?}");
            for (answer, expected) in answers.iter().zip(expected) {
                assert!(answer.contains(expected), "{script}\n{ended:?}");
            }
        }
    }
}

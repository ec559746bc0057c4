//! A replica as a process: how it starts, how it cannot, how it stops.

use std::net::{TcpListener, UdpSocket};
use std::process::{Command, Stdio};

use causet::config::SETTINGS;

use crate::support::ports::{self, are_free, loopback};
use crate::support::{Process, Signal, causet, http, run};

/// A replica alone at `port`, configured as in a container: by its environment, without a command.
fn replica(port: u16) -> Command {
    let mut command = causet(&["--listen", "127.0.0.1"]);
    command.env("SOCKET_ADDRESS", loopback(port).to_string());
    command
}

fn ready(command: Command, port: u16) -> Process {
    let child = Process::spawn(command);
    http::await_status(loopback(port), "/ready", 200);
    child
}

#[test]
fn either_signal_stops_it_gracefully_and_frees_its_port() {
    for (signal, name) in [(Signal::TERM, "SIGTERM"), (Signal::INT, "SIGINT")] {
        let ports = ports::take_range(1);
        let child = ready(replica(ports.start), ports.start);
        child.signal(signal);
        let ended = child.finish();
        assert_eq!(ended.code, Some(0), "{ended:?}");
        assert!(
            ended.stderr.contains(&format!("{name}: stopping")),
            "{ended:?}"
        );
        assert!(are_free(ports));
    }
}

#[test]
fn the_end_of_standard_input_stops_it_where_that_is_asked_for() {
    let port = ports::take();
    let mut command = replica(port);
    command.arg("--stop-on-stdin-eof").stdin(Stdio::piped());
    let mut child = ready(command, port);
    child.close_stdin();
    assert_eq!(child.finish().code, Some(0));
}

#[test]
fn a_flag_wins_over_its_variable() {
    let port = ports::take();
    let mut command = causet(&[
        "--listen",
        "127.0.0.1",
        "--socket-address",
        &loopback(port).to_string(),
    ]);
    command.env("SOCKET_ADDRESS", "not an address");
    ready(command, port);
}

#[test]
fn the_log_is_as_loud_as_asked_for() {
    let port = ports::take();
    let mut command = replica(port);
    command.env("RUST_LOG", "trace").env("CAUSET_LOG", "off");
    let child = ready(command, port);
    child.signal(Signal::TERM);
    assert_eq!(child.finish().stderr, "");
}

#[test]
fn variables_that_are_empty_are_not_set() {
    let port = ports::take();
    let address = loopback(port).to_string();
    let mut command = causet(&["replica", "--socket-address", &address]);
    let variables = SETTINGS.iter().map(|setting| setting.variable);
    command.envs(variables.chain(["RUST_LOG"]).map(|name| (name, "")));
    let child = ready(command, port);
    child.signal(Signal::TERM);
    let log = child.finish().stderr;
    assert!(
        log.contains(&format!("{address} listens on 0.0.0.0:{port}")),
        "{log}"
    );
}

#[test]
fn alone_it_needs_no_address_of_its_own_and_says_how_to_make_a_cluster() {
    let port = ports::take();
    let alone = loopback(port).to_string();
    let arguments = ["replica", "--alone-at", &alone, "--listen", "127.0.0.1"];
    let child = ready(causet(&arguments), port);
    child.signal(Signal::TERM);
    let log = child.finish().stderr;
    assert!(
        log.contains("alone: for a cluster, set SOCKET_ADDRESS and VIEW"),
        "{log}"
    );

    let other = ports::take();
    let mut named = causet(&arguments);
    named.env("SOCKET_ADDRESS", loopback(other).to_string());
    named.env("VIEW", &alone);
    let child = ready(named, other);
    child.signal(Signal::TERM);
    assert!(!child.finish().stderr.contains("alone"));

    let mut among_others = causet(&arguments);
    among_others.env("VIEW", "10.10.0.3:8090");
    let refused = run(among_others);
    assert_eq!(refused.code, Some(2), "{refused:?}");
}

#[test]
fn limits_beyond_the_memory_are_told_at_the_start() {
    let port = ports::take();
    let mut command = replica(port);
    command.env("CAUSET_STORE_MAX_BYTES", (1_u64 << 50).to_string());
    let child = ready(command, port);
    child.signal(Signal::TERM);
    let log = child.finish().stderr;
    let warning = log.lines().find(|line| line.contains("WARN"));
    assert!(
        warning.is_some_and(|line| line.contains("CAUSET_STORE_MAX_BYTES = 1125899906842624")),
        "{log}"
    );
}

#[test]
fn a_port_in_use_is_told_in_one_line() {
    let port = ports::take();
    let tcp = TcpListener::bind(loopback(port)).unwrap();
    let ended = run(replica(port));
    assert_eq!(ended.code, Some(1), "{ended:?}");
    let line = ended.last_stderr_line();
    assert!(
        line.starts_with("causet: ") && line.contains(&port.to_string()),
        "{ended:?}"
    );

    drop(tcp);
    ports::await_free(&(port..port + 1));
    let _udp = UdpSocket::bind(loopback(port)).unwrap();
    let ended = run(replica(port));
    assert_eq!(ended.code, Some(1), "{ended:?}");
    let line = ended.last_stderr_line();
    assert!(
        line.starts_with("causet: ") && line.contains(&port.to_string()),
        "{ended:?}"
    );
}

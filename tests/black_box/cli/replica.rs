//! The replica process: starting, failing to start, and stopping.

use std::net::Ipv6Addr;
use std::process::{Command, Stdio};

use causet::config::SETTINGS;

use crate::support::listener::Listener;
use crate::support::ports::{self, are_free, loopback};
use crate::support::{Process, Signal, causet, http, run};

/// Returns the command for a single replica at `port`, configured as in a container: through the
/// environment, with no subcommand.
fn replica(port: u16) -> Command {
    let mut command = causet(&["--listen", "127.0.0.1"]);
    command.env("SOCKET_ADDRESS", loopback(port).to_string());
    command
}

fn start_ready(command: Command, port: u16) -> Process {
    let child = Process::spawn(command);
    http::await_status(loopback(port), "/ready", 200);
    child
}

#[test]
fn sigterm_and_sigint_stop_the_replica_gracefully_and_free_its_port() {
    for (signal, name) in [(Signal::TERM, "SIGTERM"), (Signal::INT, "SIGINT")] {
        let ports = ports::take_range(1);
        let child = start_ready(replica(ports.start), ports.start);
        child.signal(signal);
        let output = child.finish();
        assert_eq!(output.code, Some(0), "{output:?}");
        assert!(
            output.stderr.contains(&format!("{name}: stopping")),
            "{output:?}"
        );
        assert!(are_free(ports));
    }
}

#[test]
fn the_end_of_standard_input_stops_the_replica_if_requested() {
    let port = ports::take();
    let mut command = replica(port);
    command.arg("--stop-on-stdin-eof").stdin(Stdio::piped());
    let mut child = start_ready(command, port);
    child.close_stdin();
    assert_eq!(child.finish().code, Some(0));
}

#[test]
fn a_flag_takes_precedence_over_its_variable() {
    let port = ports::take();
    let mut command = causet(&[
        "--listen",
        "127.0.0.1",
        "--socket-address",
        &loopback(port).to_string(),
    ]);
    command.env("SOCKET_ADDRESS", "not an address");
    start_ready(command, port);
}

#[test]
fn causet_log_takes_precedence_over_rust_log() {
    let port = ports::take();
    let mut command = replica(port);
    command.env("RUST_LOG", "trace").env("CAUSET_LOG", "off");
    let child = start_ready(command, port);
    child.signal(Signal::TERM);
    assert_eq!(child.finish().stderr, "");
}

#[test]
fn empty_variables_count_as_unset() {
    let port = ports::take();
    let address = loopback(port).to_string();
    let mut command = causet(&["replica", "--socket-address", &address]);
    let variables = SETTINGS.iter().map(|setting| setting.variable);
    command.envs(variables.chain(["RUST_LOG"]).map(|name| (name, "")));
    let child = start_ready(command, port);
    child.signal(Signal::TERM);
    let log = child.finish().stderr;
    let has_ipv6 = Listener::try_at((Ipv6Addr::UNSPECIFIED, 0)).is_ok();
    let all = if has_ipv6 { "[::]" } else { "0.0.0.0" };
    assert!(
        log.contains(&format!("{address} listens on {all}:{port}")),
        "{log}"
    );
}

#[test]
fn alone_at_applies_only_without_an_address_or_a_view() {
    let port = ports::take();
    let alone = loopback(port).to_string();
    let arguments = ["replica", "--alone-at", &alone, "--listen", "127.0.0.1"];
    let child = start_ready(causet(&arguments), port);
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
    let child = start_ready(named, other);
    child.signal(Signal::TERM);
    assert!(!child.finish().stderr.contains("alone"));

    let mut among_others = causet(&arguments);
    among_others.env("VIEW", ports::unused_address());
    let refused = run(among_others);
    assert_eq!(refused.code, Some(2), "{refused:?}");
}

#[test]
fn a_limit_that_exceeds_the_memory_is_warned_about_at_startup() {
    let port = ports::take();
    let mut command = replica(port);
    command.env("CAUSET_STORE_MAX_BYTES", (1_u64 << 50).to_string());
    let child = start_ready(command, port);
    child.signal(Signal::TERM);
    let log = child.finish().stderr;
    let warning = log.lines().find(|line| line.contains("WARN"));
    assert!(
        warning.is_some_and(|line| line.contains("CAUSET_STORE_MAX_BYTES = 1125899906842624")),
        "{log}"
    );
}

#[test]
fn a_port_in_use_is_reported_in_one_line() {
    let port = ports::take();
    let _tcp = Listener::at(loopback(port));
    let output = run(replica(port));
    assert_eq!(output.code, Some(1), "{output:?}");
    let line = output.last_stderr_line();
    assert!(
        line.starts_with("causet: ") && line.contains(&port.to_string()),
        "{output:?}"
    );
}

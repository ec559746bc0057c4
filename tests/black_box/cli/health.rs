//! `causet health` exits with 0 or 1, and never with 2, which Docker reserves.

use crate::support::listener::Listener;
use crate::support::ports::{self, loopback};
use crate::support::{Process, causet, http, run};

#[test]
fn a_running_replica_is_healthy() {
    let port = ports::take();
    let address = loopback(port).to_string();
    let _replica = Process::spawn(causet(&[
        "replica",
        "--listen=127.0.0.1",
        "--socket-address",
        &address,
    ]));
    http::await_status(loopback(port), "/health", 200);

    let mut by_address = causet(&["health"]);
    // Nothing listens at this IP address, so the command must use only the port.
    by_address.env("SOCKET_ADDRESS", format!("127.0.0.9:{port}"));
    for command in [causet(&["health", "--port", &port.to_string()]), by_address] {
        let output = run(command);
        assert_eq!((output.code, output.stderr.as_str()), (Some(0), ""));
    }
}

#[test]
fn the_port_is_taken_from_the_flags_of_the_running_replica() {
    let ports = ports::take_range(2);
    let variable = loopback(ports.start).to_string();
    let port = ports.start + 1;
    let mut command = causet(&["replica", "--socket-address", &loopback(port).to_string()]);
    command.env("SOCKET_ADDRESS", &variable);
    let _replica = Process::spawn(command);
    http::await_status(loopback(port), "/health", 200);

    let mut health = causet(&["health"]);
    // Both processes have the same variables, as in a container. An empty variable counts as unset.
    health
        .env("SOCKET_ADDRESS", &variable)
        .env("CAUSET_HEALTH_PORT", "");
    let output = run(health);
    assert_eq!((output.code, output.stderr.as_str()), (Some(0), ""));
}

#[test]
fn a_closed_port_is_reported_in_one_line() {
    let port = ports::take();
    let output = run(causet(&["health", "--port", &port.to_string()]));
    assert_eq!(output.code, Some(1));
    let start = format!("causet: 127.0.0.1:{port} is not healthy: ");
    assert!(
        output.stderr.starts_with(&start) && output.stderr.lines().count() == 1,
        "{output:?}"
    );
}

#[test]
fn a_server_that_accepts_but_never_responds_is_not_healthy() {
    let port = ports::take();
    let _silent = Listener::at(loopback(port));
    let output = run(causet(&["health", "--port", &port.to_string()]));
    assert_eq!(output.code, Some(1));
    assert!(
        output.stderr.ends_with("no response within 2s\n"),
        "{output:?}"
    );
}

#[test]
fn invalid_settings_give_exit_code_1() {
    let mut command = causet(&["health"]);
    command.env("SOCKET_ADDRESS", "nowhere");
    let output = run(command);
    assert_eq!(output.code, Some(1));
    assert!(
        output
            .stderr
            .starts_with("causet: SOCKET_ADDRESS: \"nowhere\""),
        "{output:?}"
    );
}

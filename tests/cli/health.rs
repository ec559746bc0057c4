//! `causet health`: 0 or 1, never 2, which Docker reserves.

use std::net::TcpListener;

use crate::support::ports::{self, loopback};
use crate::support::{Process, causet, http, run};

#[test]
fn a_living_replica_is_healthy() {
    let port = ports::take();
    let address = loopback(port).to_string();
    let _replica = Process::spawn(causet(&["replica", "--socket-address", &address]));
    http::await_status(loopback(port), "/health", 200);

    let mut by_address = causet(&["health"]);
    by_address.env("SOCKET_ADDRESS", format!("10.10.0.2:{port}"));
    for command in [causet(&["health", "--port", &port.to_string()]), by_address] {
        let ended = run(command);
        assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
    }
}

#[test]
fn a_replica_is_found_at_the_port_that_its_flag_gives_it() {
    let ports = ports::take_range(2);
    let variable = loopback(ports.start).to_string();
    let port = ports.start + 1;
    let mut command = causet(&["replica", "--socket-address", &loopback(port).to_string()]);
    command.env("SOCKET_ADDRESS", &variable);
    let _replica = Process::spawn(command);
    http::await_status(loopback(port), "/health", 200);

    let mut health = causet(&["health"]);
    // As in one container: both have the same variables. An empty one says nothing.
    health
        .env("SOCKET_ADDRESS", &variable)
        .env("CAUSET_HEALTH_PORT", "");
    let ended = run(health);
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
}

#[test]
fn where_nobody_answers_one_line_says_so() {
    let port = ports::take();
    let ended = run(causet(&["health", "--port", &port.to_string()]));
    assert_eq!(ended.code, Some(1));
    let start = format!("causet: 127.0.0.1:{port} is not healthy: ");
    assert!(
        ended.stderr.starts_with(&start) && ended.stderr.lines().count() == 1,
        "{ended:?}"
    );
}

#[test]
fn one_that_takes_a_connection_and_says_nothing_is_not_healthy() {
    let port = ports::take();
    let _silent = TcpListener::bind(loopback(port)).unwrap();
    let ended = run(causet(&["health", "--port", &port.to_string()]));
    assert_eq!(ended.code, Some(1));
    assert!(ended.stderr.ends_with("no answer within 2s\n"), "{ended:?}");
}

#[test]
fn settings_that_cannot_be_used_are_no_health() {
    let mut command = causet(&["health"]);
    command.env("SOCKET_ADDRESS", "nowhere");
    let ended = run(command);
    assert_eq!(ended.code, Some(1));
    assert!(
        ended
            .stderr
            .starts_with("causet: SOCKET_ADDRESS: \"nowhere\""),
        "{ended:?}"
    );
}

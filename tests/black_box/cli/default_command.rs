//! Flags without a command, with the environment of the container image.

use std::process::Command;

use crate::support::files::{path_in, temp_dir};
use crate::support::ports::{self, loopback};
use crate::support::{Process, Signal, causet, http, run};

/// Returns a command with the image's variables, but with `port` in place of 8090.
fn in_image(port: u16, arguments: &[&str]) -> Command {
    let mut command = causet(arguments);
    let dockerfile = include_str!("../../../Dockerfile").replace("8090", &port.to_string());
    let variables = dockerfile.lines().filter_map(|it| it.strip_prefix("ENV "));
    command.envs(variables.filter_map(|variable| variable.split_once('=')));
    command.env("CAUSET_BASE_PORT", port.to_string());
    command.env("CAUSET_LISTEN", "127.0.0.1");
    command
}

/// Runs `command` until `port` serves, and returns the size of the view there.
fn view_size(command: Command, port: u16) -> usize {
    let process = Process::spawn(command);
    http::await_status(loopback(port), "/ready", 200);
    let view = run(causet(&["view", "--node", &loopback(port).to_string()]));
    process.signal(Signal::TERM);
    process.finish().expect_code(0);
    view.stdout.lines().count()
}

#[test]
fn flags_start_one_replica() {
    let directory = temp_dir();
    let port = ports::take_range(3).start;
    let data = path_in(&directory, "data");
    for arguments in [
        &["--data-dir", &data][..],
        &["replica", "--data-dir", &data],
    ] {
        assert_eq!(view_size(in_image(port, arguments), port), 1);
        assert!(directory.path().join("data/causet-format").exists());
    }
}

#[test]
fn the_flags_and_the_data_of_a_cluster_still_start_a_cluster() {
    let directory = temp_dir();
    let port = ports::take_range(2).start;
    let data = path_in(&directory, "data");
    let first = ["--nodes", "2", "--data-dir", &data];
    for arguments in [&first, &first[2..]] {
        let cluster = Process::spawn(in_image(port, arguments));
        cluster.await_stdout_line("Ctrl-C");
        http::await_status(loopback(port + 1), "/ready", 200);
        cluster.signal(Signal::TERM);
        cluster.finish().expect_code(0);
    }
}

#[test]
fn an_address_takes_precedence_over_the_image_s_default() {
    let unused = ports::take();
    let port = ports::take();
    let mut command = in_image(unused, &["--log", "warn"]);
    command.env("SOCKET_ADDRESS", loopback(port).to_string());
    assert_eq!(view_size(command, port), 1);
}

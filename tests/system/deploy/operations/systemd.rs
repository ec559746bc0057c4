//! The systemd unit. No test runs it under systemd, which would need root and a booted system.

use std::fs;
use std::process::Command;

use super::substitute;
use crate::support::files::{path_in, temp_dir};
use crate::support::timeouts::detect_silence;
use crate::support::{
    Cluster, Credentials, Endpoint, Metadata, Process, Signal, TIMEOUT, causet, http, ports,
    requests, run, tools,
};

const UNIT: &str = include_str!("../../../../deploy/systemd/causet.service");
const ENVIRONMENT: &str = include_str!("../../../../deploy/systemd/causet.env");
const BACKUP: &str = include_str!("../../../../deploy/systemd/causet-backup.service");
const TIMER: &str = include_str!("../../../../deploy/systemd/causet-backup.timer");
const PROGRAM: &str = "/usr/local/bin/causet";

fn directive(name: &str) -> &'static str {
    let value = |line: &'static str| line.strip_prefix(name)?.strip_prefix('=');
    UNIT.lines().find_map(value).expect(name)
}

/// Returns the unit's command, with its variables and those in the text of an environment file.
/// Its configuration file has the name of `state_directory`, with the extension `toml`.
fn exec_start(environment_file: &str, state_directory: &str) -> Command {
    let words: Vec<&str> = directive("ExecStart").split(' ').collect();
    assert_eq!(words[0], PROGRAM);
    let writable = format!("/var/lib/{}", directive("StateDirectory"));
    let own = substitute(directive("Environment"), &writable, state_directory);
    let own = substitute(&own, "/etc/causet/causet", state_directory);
    let lines = own.split(' ').chain(environment_file.lines());
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut command = causet(&words[1..]);
    command.envs(lines.map(|line| line.split_once('=').expect("NAME=VALUE")));
    command.env("CAUSET_LISTEN", "127.0.0.1");
    command
}

/// Returns the example with all optional settings, and with loopback addresses.
fn environment_file(address: &str, credentials: &Credentials) -> String {
    fs::copy(&credentials.secret_file, credentials.path("cluster-secret")).unwrap();
    let text = substitute(ENVIRONMENT, "#CAUSET_", "CAUSET_");
    let text = substitute(&text, "/etc/causet/", &credentials.path(""));
    let text = substitute(&text, "192.0.2.1:8090", address);
    let text = substitute(&text, "192.0.2.2:8090", &ports::unused_address());
    substitute(&text, "192.0.2.3:8090", &ports::unused_address())
}

#[test]
fn systemd_accepts_every_line_of_the_unit() {
    let Some(mut analyze) = tools::require_program("systemd-analyze", &["--version"]) else {
        return;
    };
    let dir = temp_dir();
    analyze.arg("verify");
    for (name, text) in [
        ("causet.service", UNIT),
        ("causet-backup.service", BACKUP),
        ("causet-backup.timer", TIMER),
    ] {
        let unit = path_in(&dir, name);
        fs::write(&unit, text.replace(PROGRAM, env!("CARGO_BIN_EXE_causet"))).unwrap();
        analyze.arg(unit);
    }
    // An unknown directive or value is only a warning.
    let warnings = run(analyze).expect_code(0).stderr;
    assert!(!warnings.contains("causet"), "{warnings}");
}

#[test]
fn the_command_and_environment_of_the_unit_start_a_secured_node_that_keeps_its_data() {
    let state = temp_dir();
    let credentials = Credentials::new();
    let address = ports::loopback(ports::take());
    let endpoint = Endpoint::from(address).trusting(&credentials.authority.pem());
    let endpoint = endpoint.with_token(credentials.token());
    let environment = environment_file(&address.to_string(), &credentials);
    for status in [201, 200] {
        let node = Process::spawn(exec_start(&environment, &path_in(&state, "")));
        http::await_status(&endpoint, "/ready", 200);
        let put = requests::put("key", "1", &Metadata::none());
        endpoint.request(&put).expect_status(status);
        let anonymous = endpoint.clone().without_token();
        anonymous.request(&put).expect_status(401);
        node.signal(Signal::TERM);
        node.finish().expect_code(0);
    }
}

#[test]
fn the_unit_reads_the_configuration_file_without_an_environment_file() {
    assert!(directive("EnvironmentFile").starts_with('-'));
    let state = temp_dir();
    let address = ports::loopback(ports::take());
    let config = format!("[regions]\neast = [\"{address}\"]");
    fs::write(state.path().join("causet.toml"), config).unwrap();
    let _node = Process::spawn(exec_start("", &path_in(&state, "causet")));
    let endpoint = Endpoint::from(address);
    http::await_status(&endpoint, "/ready", 200);
    assert_eq!(
        endpoint.fetch("/status").json()["replicas"][0]["zone"],
        "east"
    );
}

#[test]
fn an_invalid_setting_ends_the_node_with_the_code_that_prevents_a_restart() {
    let state = temp_dir();
    let command = exec_start("SOCKET_ADDRESS=no-port", &path_in(&state, ""));
    run(command).expect_code(directive("RestartPreventExitStatus").parse().unwrap());
}

#[test]
fn the_command_of_the_backup_unit_works_in_a_cut() {
    detect_silence();
    let (cluster, proxy) = Cluster::with_proxy(2);
    proxy.partition();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    cluster[0].create("login", "1");
    let state = temp_dir();
    let value = |name| BACKUP.lines().find_map(|it| it.strip_prefix(name)).unwrap();
    let writable = format!("/var/lib/{}", value("StateDirectory="));
    let command = substitute(value("ExecStart="), &writable, &path_in(&state, ""));
    let output = cluster[0].cli(&command.split(' ').skip(1).collect::<Vec<_>>());
    let backup = fs::read_to_string(output.expect_code(0).stdout.trim()).unwrap();
    assert!(backup.contains(r#""key":"login""#), "{backup}");
}

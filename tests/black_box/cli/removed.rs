//! A setting or command that an earlier release had gets one line that says to remove it. The
//! commands of 0.7.0 still get the fields that they need.

use std::fs;
use std::process::Command;

use serde_json::json;

use crate::support::files::{path_in, temp_dir};
use crate::support::{Replica, Request, causet, ports, run};

/// The flag and the variable of each removed setting.
const REMOVED: [(&str, &str); 6] = [
    ("level", "CAUSET_LEVEL"),
    ("join-sessions-max", "CAUSET_JOIN_SESSIONS_MAX"),
    ("join-session-ms", "CAUSET_JOIN_SESSION_MS"),
    ("probe-period-ms", "CAUSET_PROBE_PERIOD_MS"),
    ("probe-rtt-ms", "CAUSET_PROBE_RTT_MS"),
    ("redis-local", "CAUSET_REDIS_LOCAL"),
];

/// Returns `causet` with an address, so that it would run a node by default.
fn node(arguments: &[&str]) -> Command {
    let mut command = causet(arguments);
    command.env("SOCKET_ADDRESS", ports::unused_address());
    command
}

#[track_caller]
fn error_of(command: Command) -> String {
    let output = run(command).expect_code(2);
    assert_eq!(output.stdout, "");
    output.stderr
}

fn advice(name: &str) -> String {
    format!("{name} is no longer a setting; remove it\n")
}

#[test]
fn a_removed_flag_is_named() {
    for (name, _) in REMOVED {
        let flag = &format!("--{name}");
        let joined = &format!("{flag}=5");
        let expected = format!("causet: {}", advice(flag));
        for arguments in [&["replica", flag, "5"][..], &[joined], &["--check", flag]] {
            assert_eq!(error_of(node(arguments)), expected);
        }
    }
}

#[test]
fn a_removed_variable_is_named_unless_it_is_empty() {
    for (_, variable) in REMOVED {
        for mut command in [node(&[]), node(&["--check"]), causet(&["cluster"])] {
            command.env(variable, "5");
            assert_eq!(error_of(command), format!("causet: {}", advice(variable)));
        }
        let mut command = node(&["--check"]);
        command.env(variable, "");
        run(command).expect_code(0);
    }
}

#[test]
fn a_removed_key_of_the_file_is_named_with_its_line() {
    let dir = temp_dir();
    let file = path_in(&dir, "causet.toml");
    for (key, _) in REMOVED {
        fs::write(&file, format!("zone = \"a\"\n{key} = 5\n")).unwrap();
        let error = error_of(node(&["--config", &file]));
        assert_eq!(error.lines().count(), 1, "{error}");
        assert!(error.contains(&file) && error.contains("line 2"), "{error}");
        assert!(error.ends_with(&advice(key)), "{error}");
    }
}

#[test]
fn the_command_level_is_named() {
    for arguments in [&["level"][..], &["level", "5", "--json"]] {
        assert_eq!(
            error_of(causet(arguments)),
            "causet: level is no longer a command, as every cluster has all features; remove it\n"
        );
    }
}

#[test]
fn no_help_manual_page_or_completion_offers_them() {
    for arguments in [
        ["replica", "--help"],
        ["man", "replica"],
        ["completions", "bash"],
    ] {
        let output = run(causet(&arguments)).expect_code(0);
        // A manual page escapes its dashes.
        let text = output.stdout.replace('\\', "");
        assert!(text.contains("--heartbeat-ms"), "{text}");
        for (flag, variable) in REMOVED {
            let is_offered = text.contains(&format!("--{flag}")) || text.contains(variable);
            assert!(!is_offered, "{arguments:?} has {flag}");
        }
    }
}

#[test]
fn a_dismissal_keeps_the_field_without_which_the_command_of_0_7_fails() {
    let replica = Replica::start();
    let response = replica.request(&Request::new("DELETE", "/losses"));
    let expected = json!({"dismissed": [replica.name()], "unreached": [], "outdated": []});
    assert_eq!(response.expect_status(200).json(), expected);
}

//! The errors of the client commands for missing, wrong and misplaced credentials.

use std::process::Command;

use rcgen::CertificateParams;

use crate::support::{Credentials, Replica, causet, run};

/// Every client command, with the part of its error that names the grant that it needs.
const COMMANDS: &[(&str, &str)] = &[
    ("get k", "read grant"),
    ("put k 1", "write grant"),
    ("delete k", "write grant"),
    ("list", "read grant"),
    ("watch", "read grant"),
    ("status", "monitor grant"),
    ("view", "monitor grant"),
    ("view remove 127.0.0.1:1", "admin grant"),
    ("shards", "monitor grant"),
    ("reshard 1", "grant"),
    ("add-member s0 127.0.0.1:1", "grant"),
    ("forget 127.0.0.1:1 --yes", "grant"),
    ("export", "grant"),
    ("verify", "--read verify- --write verify-"),
    ("bench", "--read bench- --write bench-"),
];

/// An import lists the entries that lack a grant, and otherwise fails like the other commands.
const IMPORTS: [&str; 2] = ["import", "import --dry-run"];

/// One command for each way of reading the settings.
const KINDS: [&str; 4] = ["get k", "status", "verify", "bench"];

fn all_commands() -> impl Iterator<Item = &'static str> {
    COMMANDS.iter().map(|(line, _)| *line).chain(IMPORTS)
}

fn command(replica: &Replica, line: &str) -> Command {
    replica.cli_command(&line.split(' ').collect::<Vec<_>>())
}

/// Asserts that `command` fails with `code` and an error that has `text`, and shows no token.
#[track_caller]
fn assert_fails(command: Command, code: i32, text: &str) {
    let description = format!("{command:?}");
    let output = run(command).expect_code(code);
    let line = output.last_stderr_line();
    assert!(line.contains(text), "{description}: {output:?}");
    for wrong in [
        "no response",
        "no answer",
        "causet replica",
        "causet cluster",
    ] {
        assert!(!line.contains(wrong), "{description}: {output:?}");
    }
    let all = output.stdout + &output.stderr;
    let mut runs = all.split(|c: char| !c.is_ascii_hexdigit());
    assert!(runs.all(|digits| digits.len() < 32), "{all}");
}

#[test]
fn every_command_names_the_cause_of_a_denial() {
    let credentials = Credentials::new();
    let stranger = credentials.add_token("stranger", &["--read", "x", "--write", "x"]);
    let monitor = credentials.add_token("monitor", &["--monitor", "--read", "verify-"]);
    let replica = Replica::builder().settings(&credentials.settings()).start();
    let unknown = format!("causet_{}", "0".repeat(64));
    let plain = replica.client_address().to_string();
    let with = |line: &str, variable: &str, value: &str| {
        let mut command = command(&replica, line);
        command.env(variable, value);
        command
    };
    for line in all_commands() {
        for (variable, value, text) in [
            ("CAUSET_TOKEN", "", "a token is required; set CAUSET_TOKEN"),
            (
                "CAUSET_TOKEN",
                &unknown,
                "the token in CAUSET_TOKEN is unknown",
            ),
            ("CAUSET_NODE", &plain, "start its address with https://"),
            ("CAUSET_CA_FILE", "", "as the CA file (--ca-file"),
        ] {
            assert_fails(with(line, variable, value), 1, text);
        }
    }
    for (line, grant) in COMMANDS {
        assert_fails(with(line, "CAUSET_TOKEN", &stranger), 1, grant);
    }
    for (line, _) in COMMANDS.iter().filter(|(_, grant)| *grant == "grant") {
        assert_fails(with(line, "CAUSET_TOKEN", &monitor), 1, "admin grant");
    }
    assert_fails(
        with("verify", "CAUSET_TOKEN", &monitor),
        1,
        "--write verify-",
    );
}

#[test]
fn a_failed_handshake_is_explained() {
    let credentials = Credentials::new();
    let names = CertificateParams::new(["db.test".to_owned()]).unwrap();
    credentials.set_certificate(&credentials.authority.issue_with(names));
    let misnamed = Replica::builder()
        .settings(&credentials.tls_settings())
        .spawn();
    let with_secret = Replica::builder()
        .settings(&credentials.secret_settings())
        .start();
    let plain = Replica::start();
    let health = misnamed.client_address();
    crate::support::http::await_status(health, "/ready", 200);
    for line in KINDS {
        assert_fails(command(&misnamed, line), 1, "is not valid for 127.0.0.1");
        for replica in [&plain, &with_secret] {
            let mut command = command(replica, line);
            command.env("CAUSET_NODE", format!("https://{}", replica.name()));
            assert_fails(command, 1, "use http:// instead of https://");
        }
    }
}

/// Guards against the mistake that tokens appear in error messages.
#[test]
fn misplaced_and_unreadable_credentials_are_usage_errors_that_quote_no_token() {
    let credentials = Credentials::new();
    let replica = Replica::builder().settings(&credentials.settings()).start();
    let token = credentials.token();
    let absent = credentials.path("absent");
    let url = format!("https://ann:{token}@{}", replica.name());
    let mixed = format!("{},{}", replica.url(), replica.name());
    let unreadable = format!("{absent} cannot be read: No such file");
    for line in KINDS {
        let node_flag = if line == "verify" {
            "--nodes"
        } else {
            "--node"
        };
        for (flag, value, text) in [
            ("--token", token, "there is no --token"),
            ("--token-file", token, "takes the path of a file"),
            ("--token-file", &absent, &unreadable),
            (
                "--token-file",
                credentials.tokens_file(),
                "expected only the token",
            ),
            ("--ca-file", &absent, &unreadable),
            ("--ca-file", &credentials.key_file, &credentials.key_file),
            (node_flag, &url, "token"),
            (node_flag, &mixed, "would get the token without it"),
        ] {
            let mut command = command(&replica, line);
            command.arg(format!("{flag}={value}"));
            assert_fails(command, 2, text);
        }
        for (variable, value, text) in [
            ("CAUSET_NODE", url.as_str(), "token"),
            (
                "CAUSET_TOKEN",
                &credentials.token_file(),
                "set CAUSET_TOKEN_FILE",
            ),
            ("CAUSET_TOKEN_FILE", &credentials.token_file(), "unset one"),
        ] {
            let mut command = command(&replica, line);
            command.env(variable, value);
            assert_fails(command, 2, text);
        }
    }
    assert_fails(
        replica.cli_command(&["status", token]),
        2,
        "unexpected argument",
    );
    assert_fails(command(&replica, &format!("import {token}")), 2, "***");
}

#[test]
fn files_work_as_flags_and_a_token_on_plain_http_gets_one_warning_beyond_loopback() {
    let credentials = Credentials::new();
    let settings = [credentials.settings(), vec![("plain-http", "allow")]].concat();
    let replica = Replica::builder().settings(&settings).start();
    let token_file = credentials.token_file();
    let port = replica.address().port();
    for line in [&["list"][..], &["status"], &["view"], &["export"]] {
        // The unspecified address leads to this machine too, but is no loopback address.
        for (node, warnings) in [
            ("https://localhost", 0),
            ("127.0.0.1", 0),
            ("http://0.0.0.0", 1),
        ] {
            let mut command = causet(line);
            command.args([
                "--node",
                &format!("{node}:{port}"),
                "--token-file",
                &token_file,
            ]);
            if node.starts_with("https") {
                command.args(["--ca-file", &credentials.ca_file]);
            }
            let output = run(command).expect_code(0);
            let count = output.stderr.matches("without encryption").count();
            assert_eq!(count, warnings, "{output:?}");
        }
    }
}

#[test]
fn a_token_goes_to_an_address_without_a_scheme_only_over_tls_beyond_loopback() {
    let plain = Replica::start();
    for line in KINDS {
        let mut command = command(&plain, line);
        command.env("CAUSET_NODE", format!("0.0.0.0:{}", plain.address().port()));
        command.env("CAUSET_TOKEN", format!("causet_{}", "0".repeat(64)));
        assert_fails(command, 1, "use http:// instead of https://");
    }
}

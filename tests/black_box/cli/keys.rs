//! `causet get`, `put`, `delete` and `list`: their output, their exit codes and the session file.

mod escaping;
mod many;
mod notices;
mod patches;
mod session;
mod values;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use serde_json::{Value, json};

use crate::support::files::{TempDir, temp_dir};
use crate::support::ports::{self, loopback};
use crate::support::process::run_with_input;
use crate::support::waiting::now;
use crate::support::{Finished, Replica, TIMEOUT, causet, run, until};

/// A replica, and a home directory for the commands that use it.
struct Fixture {
    replica: Replica,
    home: TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self {
            replica: Replica::start(),
            home: temp_dir(),
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", self.replica.url());
        command.env("HOME", self.home.path());
        command
    }

    fn run(&self, arguments: &[&str]) -> Finished {
        run(self.command(arguments))
    }

    /// Runs a command and returns its standard output. Asserts exit code 0 and no standard error.
    fn stdout_of(&self, arguments: &[&str]) -> String {
        let output = self.run(arguments);
        let result = (output.code, output.stderr.as_str());
        assert_eq!(result, (Some(0), ""), "{arguments:?}");
        output.stdout
    }

    fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.stdout_of(arguments)).unwrap()
    }

    fn session(&self) -> PathBuf {
        self.home.path().join(".local/state/causet/session.json")
    }
}

#[test]
fn a_value_is_stored_as_json_if_it_parses_and_is_read_back_unchanged() {
    let fixture = Fixture::new();
    for (arguments, printed, value) in [
        (&["soup"][..], "soup", json!("soup")),
        (
            &["{\"dish\": \"soup\"}"],
            "{\"dish\": \"soup\"}",
            json!({"dish": "soup"}),
        ),
        (&["-7"], "-7", json!(-7)),
        (&["null"], "null", Value::Null),
        (&["7", "--text"], "7", json!("7")),
        (&["a\nb"], "a\nb", json!("a\nb")),
    ] {
        let put = [&["put", "dinner/1"], arguments].concat();
        assert_eq!(fixture.stdout_of(&put), "");
        let got = fixture.stdout_of(&["get", "dinner/1"]);
        assert_eq!(got, format!("{printed}\n"));
        let entry = fixture.json(&["get", "dinner/1", "--json"]);
        assert_eq!(
            (&entry["key"], &entry["value"]),
            (&json!("dinner/1"), &value)
        );
    }
}

#[test]
fn malformed_json_is_stored_as_a_string_with_a_warning() {
    let fixture = Fixture::new();
    let output = fixture.run(&["put", "a", "{'dish': 'soup'}"]);
    assert_eq!(output.code, Some(0));
    assert!(
        output.stderr.starts_with("written as a string"),
        "{output:?}"
    );
    let output = fixture.run(&["put", "a", "{soup}", "--text"]);
    assert_eq!((output.code, output.stderr.as_str()), (Some(0), ""));
}

#[test]
fn a_value_can_be_read_from_standard_input() {
    let fixture = Fixture::new();
    for (arguments, text) in [
        (&["put", "motd"][..], "Hello\n\nall\n"),
        (&["put", "motd", "-"], "\u{feff}Hello\n\nall\r\n"),
    ] {
        run_with_input(fixture.command(arguments), text).expect_code(0);
        assert_eq!(fixture.stdout_of(&["get", "motd"]), "Hello\n\nall\n");
        fixture.stdout_of(&["delete", "motd"]);
    }
}

#[test]
fn an_absent_key_gives_exit_code_3() {
    let fixture = Fixture::new();
    for command in ["get", "delete"] {
        let output = fixture.run(&[command, "dinner"]);
        assert_eq!((output.code, output.stdout.as_str()), (Some(3), ""));
        assert_eq!(output.stderr, "causet: \"dinner\" does not exist\n");
    }
}

#[test]
fn a_conditional_write_does_not_overwrite_a_newer_version() {
    let fixture = Fixture::new();
    fixture.stdout_of(&["put", "n", "1", "--if-unchanged", "null"]);
    let entry = fixture.json(&["get", "n", "--json"]);
    let version = entry["version"].to_string();
    fixture.stdout_of(&["put", "n", "2", "--if-unchanged", &version]);

    for write in [&["put", "n", "3"][..], &["delete", "n"]] {
        let write = [write, &["--json", "--if-unchanged", &version]].concat();
        let output = fixture.run(&write);
        assert_eq!(output.code, Some(4));
        assert_eq!(output.stderr, "causet: \"n\" has changed\n");
        let now: Value = serde_json::from_str(&output.stdout).unwrap();
        assert_eq!(now["value"], 2);
    }
    let put = fixture.json(&["put", "n", "4", "--json"]);
    let version = put["version"].to_string();
    fixture.stdout_of(&["delete", "n", "--if-unchanged", &version]);
}

#[test]
fn a_key_with_a_ttl_reports_its_remaining_time_and_expires() {
    let fixture = Fixture::new();
    let start = now();
    fixture.stdout_of(&["put", "code", "7", "--ttl", "1000"]);
    let ttl = fixture.json(&["get", "code", "--json"])["ttl"]
        .as_f64()
        .unwrap();
    let least = 999.0 - start.elapsed().as_secs_f64();
    assert!((least..=1000.0).contains(&ttl), "{ttl}");
    fixture.stdout_of(&["put", "code", "7", "--ttl", "0.01"]);
    until(TIMEOUT, "the key has expired", || {
        fixture.run(&["get", "code"]).code == Some(3)
    });
}

#[test]
fn keys_are_listed_in_order() {
    let fixture = Fixture::new();
    assert_eq!(fixture.stdout_of(&["list"]), "");
    for (key, value) in [("u/2", "[1, 2]"), ("u/1", "Ada"), ("v", "7")] {
        fixture.stdout_of(&["put", key, value]);
    }
    assert_eq!(fixture.stdout_of(&["list"]), "u/1\nu/2\nv\n");
    assert_eq!(fixture.stdout_of(&["list", "--limit", "2"]), "u/1\nu/2\n");
    assert_eq!(fixture.stdout_of(&["list", "--limit", "0"]), "");
    let values = fixture.stdout_of(&["list", "u/", "--values"]);
    assert_eq!(values, "u/1\t\"Ada\"\nu/2\t[1, 2]\n");
    let lines = fixture.stdout_of(&["list", "v", "--values", "--json"]);
    assert_eq!(lines, "{\"key\":\"v\",\"value\":7}\n");
    assert_eq!(
        fixture.stdout_of(&["list", "v", "--json"]),
        "{\"key\":\"v\"}\n"
    );
}

#[test]
fn the_session_is_kept_between_commands_in_a_private_file() {
    let fixture = Fixture::new();
    let written = fixture.json(&["put", "a", "1", "--json"]);
    let seen = |file: &Path| -> Value {
        let text = fs::read_to_string(file).unwrap();
        serde_json::from_str(&text).unwrap()
    };
    assert_eq!(seen(&fixture.session()), json!([written["version"]]));
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&fixture.session()), 0o600);
    assert_eq!(mode(fixture.session().parent().unwrap()), 0o700);

    // The second write depends on the first. A write in another session does not.
    let second = fixture.json(&["put", "b", "1", "--json"]);
    let other = fixture.home.path().join("other");
    let third = [
        "put",
        "c",
        "1",
        "--json",
        "--session",
        other.to_str().unwrap(),
    ];
    let third = fixture.json(&third);
    assert_eq!(seen(&fixture.session()), json!([second["version"]]));
    assert_eq!(seen(&other), json!([third["version"]]));
}

#[test]
fn concurrent_commands_merge_their_sessions() {
    let fixture = Fixture::new();
    let keys: Vec<String> = (0..8).map(|key| key.to_string()).collect();
    let put = |key: &str| {
        let put = fixture.json(&["put", key, "1", "--json"]);
        put["version"]["stamp"].as_u64().unwrap()
    };
    let latest = thread::scope(|scope| {
        let puts: Vec<_> = keys.iter().map(|key| scope.spawn(|| put(key))).collect();
        puts.into_iter().map(|it| it.join().unwrap()).max().unwrap()
    });
    fixture.stdout_of(&["get", "0"]);
    let seen = fs::read_to_string(fixture.session()).unwrap();
    let seen: Value = serde_json::from_str(&seen).unwrap();
    assert_eq!(seen[0]["stamp"], latest);
    assert_eq!(seen.as_array().unwrap().len(), 1);
}

#[test]
fn a_damaged_session_file_is_reported_and_fresh_replaces_it() {
    let fixture = Fixture::new();
    let file = fixture.home.path().join("mine");
    let name = file.to_str().unwrap();
    for damaged in [&b"{\"stamp\":"[..], b"\xff"] {
        fs::write(&file, damaged).unwrap();
        let put = ["put", "a", "1", "--session", name];
        let output = fixture.run(&put);
        assert_eq!(output.code, Some(1));
        let start = format!("causet: cannot load the session from {name}: ");
        assert!(output.stderr.starts_with(&start), "{output:?}");
        assert!(output.stderr.ends_with("Use --fresh to replace it\n"));
        assert_eq!(fixture.run(&["get", "a"]).code, Some(3));
        fixture.stdout_of(&[&put[..], &["--fresh"]].concat());
        fixture.stdout_of(&["get", "a", "--session", name]);
        fixture.stdout_of(&["delete", "a"]);
    }
}

#[test]
fn keys_can_be_read_even_if_the_session_file_cannot_be_written() {
    let fixture = Fixture::new();
    fixture.stdout_of(&["put", "a", "1", "--session", "/dev/null"]);
    assert!(!fs::metadata("/dev/null").unwrap().is_file());
    let mut get = fixture.command(&["get", "a"]);
    get.env("HOME", "/dev/null");
    let output = run(get);
    assert_eq!((output.code, output.stdout.as_str()), (Some(0), "1\n"));
    let start = "causet: the next command may see older data: cannot write /dev/null/";
    assert!(output.stderr.starts_with(start), "{output:?}");
}

#[test]
fn a_command_fails_over_to_the_next_node_and_reports_in_one_line_if_all_are_down() {
    let fixture = Fixture::new();
    let closed = loopback(ports::take());
    let both = format!("http://{closed},{}/", fixture.replica.url());
    fixture.stdout_of(&["put", "a", "1", "--node", &both]);
    let output = fixture.run(&["put", "a", "2", "--node", &closed.to_string()]);
    assert_eq!(output.code, Some(1));
    let start = format!("causet: no answer, and the write did not happen: http://{closed}: ");
    assert!(output.stderr.starts_with(&start), "{output:?}");
    assert_eq!(output.stderr.lines().count(), 1, "{output:?}");
}

#[test]
fn bad_arguments_give_one_line_and_exit_code_2() {
    for arguments in [
        &["get"][..],
        &["get", ""],
        &["get", "a", "--node", "ftp://a:1"],
        &["put", "a", "1", "--ttl", "soon"],
        &["put", "a", "1", "--if-unchanged", "7"],
        &["list", "--limit", "-1"],
    ] {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", ports::unused_address());
        let output = run(command);
        assert_eq!(output.code, Some(2), "{arguments:?}: {output:?}");
        assert!(output.stderr.starts_with("causet: "), "{output:?}");
        assert_eq!(output.stderr.lines().count(), 1, "{output:?}");
    }
}

#[test]
fn help_has_variables_defaults_and_exit_codes() {
    for command in ["get", "put", "delete", "list"] {
        let help = run(causet(&[command, "--help"])).stdout;
        for expected in [
            "[env: CAUSET_NODE] [default: http://127.0.0.1:8090]",
            "[env: CAUSET_SESSION]",
            "Exit codes: 0",
        ] {
            let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(help.contains(expected), "{expected}: {help}");
        }
    }
}

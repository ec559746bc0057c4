//! `causet get`, `put`, `delete` and `list`: what they print, their exit codes, and what they
//! remember.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use serde_json::{Value, json};

use crate::support::files::{TempDir, temp_dir};
use crate::support::ports::{self, loopback};
use crate::support::process::run_with_input;
use crate::support::{Finished, Replica, TIMEOUT, causet, run, until};

/// A replica, and a home directory for the commands that use it.
struct Place {
    replica: Replica,
    home: TempDir,
}

impl Place {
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

    /// What it prints; it must succeed and complain about nothing.
    fn prints(&self, arguments: &[&str]) -> String {
        let ended = self.run(arguments);
        let silent = (ended.code, ended.stderr.as_str());
        assert_eq!(silent, (Some(0), ""), "{arguments:?}");
        ended.stdout
    }

    fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.prints(arguments)).unwrap()
    }

    fn session(&self) -> PathBuf {
        self.home.path().join(".local/state/causet/session.json")
    }
}

#[test]
fn a_value_is_json_if_it_can_be_and_comes_back_as_it_was() {
    let place = Place::new();
    for (given, printed, is) in [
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
        let put = [&["put", "dinner/1"], given].concat();
        assert_eq!(place.prints(&put), "");
        let got = place.prints(&["get", "dinner/1"]);
        assert_eq!(got, format!("{printed}\n"));
        let entry = place.json(&["get", "dinner/1", "--json"]);
        assert_eq!((&entry["key"], &entry["value"]), (&json!("dinner/1"), &is));
    }
}

#[test]
fn who_writes_what_is_nearly_json_is_told_that_it_is_a_text() {
    let place = Place::new();
    let ended = place.run(&["put", "a", "{'dish': 'soup'}"]);
    assert_eq!(ended.code, Some(0));
    assert!(ended.stderr.starts_with("written as a text"), "{ended:?}");
    let ended = place.run(&["put", "a", "{soup}", "--text"]);
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
}

#[test]
fn a_value_comes_from_standard_input() {
    let place = Place::new();
    for (arguments, text) in [
        (&["put", "motd"][..], "Hello\n\nall\n"),
        (&["put", "motd", "-"], "\u{feff}Hello\n\nall\r\n"),
    ] {
        run_with_input(place.command(arguments), text).expect_code(0);
        assert_eq!(place.prints(&["get", "motd"]), "Hello\n\nall\n");
        place.prints(&["delete", "motd"]);
    }
}

#[test]
fn a_key_that_does_not_exist_is_told_by_the_exit_code() {
    let place = Place::new();
    for command in ["get", "delete"] {
        let ended = place.run(&[command, "dinner"]);
        assert_eq!((ended.code, ended.stdout.as_str()), (Some(3), ""));
        assert_eq!(ended.stderr, "causet: \"dinner\" does not exist\n");
    }
}

#[test]
fn a_write_that_compares_undoes_nothing() {
    let place = Place::new();
    place.prints(&["put", "n", "1", "--if-unchanged", "null"]);
    let entry = place.json(&["get", "n", "--json"]);
    let version = entry["version"].to_string();
    place.prints(&["put", "n", "2", "--if-unchanged", &version]);

    for write in [&["put", "n", "3"][..], &["delete", "n"]] {
        let write = [write, &["--json", "--if-unchanged", &version]].concat();
        let ended = place.run(&write);
        assert_eq!(ended.code, Some(4));
        assert_eq!(ended.stderr, "causet: \"n\" has changed\n");
        let now: Value = serde_json::from_str(&ended.stdout).unwrap();
        assert_eq!(now["value"], 2);
    }
    let put = place.json(&["put", "n", "4", "--json"]);
    let version = put["version"].to_string();
    place.prints(&["delete", "n", "--if-unchanged", &version]);
}

#[test]
fn a_key_with_a_time_to_live_says_what_is_left_and_goes() {
    let place = Place::new();
    place.prints(&["put", "code", "7", "--ttl", "1000"]);
    let left = place.json(&["get", "code", "--json"])["ttl"]
        .as_f64()
        .unwrap();
    assert!(left > 0.0 && left <= 1000.0, "{left}");
    place.prints(&["put", "code", "7", "--ttl", "0.01"]);
    until(TIMEOUT, "it is gone", || {
        place.run(&["get", "code"]).code == Some(3)
    });
}

#[test]
fn keys_are_listed_in_order() {
    let place = Place::new();
    assert_eq!(place.prints(&["list"]), "");
    for (key, value) in [("u/2", "[1, 2]"), ("u/1", "Ada"), ("v", "7")] {
        place.prints(&["put", key, value]);
    }
    assert_eq!(place.prints(&["list"]), "u/1\nu/2\nv\n");
    assert_eq!(place.prints(&["list", "--limit", "2"]), "u/1\nu/2\n");
    assert_eq!(place.prints(&["list", "--limit", "0"]), "");
    let values = place.prints(&["list", "u/", "--values"]);
    assert_eq!(values, "u/1\t\"Ada\"\nu/2\t[1, 2]\n");
    let lines = place.prints(&["list", "v", "--values", "--json"]);
    assert_eq!(lines, "{\"key\":\"v\",\"value\":7}\n");
    assert_eq!(place.prints(&["list", "v", "--json"]), "{\"key\":\"v\"}\n");
}

#[test]
fn what_was_seen_goes_from_call_to_call_in_a_file_for_the_user_alone() {
    let place = Place::new();
    let written = place.json(&["put", "a", "1", "--json"]);
    let seen = |file: &Path| -> Value {
        let text = fs::read_to_string(file).unwrap();
        serde_json::from_str(&text).unwrap()
    };
    assert_eq!(seen(&place.session()), json!([written["version"]]));
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&place.session()), 0o600);
    assert_eq!(mode(place.session().parent().unwrap()), 0o700);

    // The second write has seen the first one; another session has not.
    let second = place.json(&["put", "b", "1", "--json"]);
    let other = place.home.path().join("other");
    let third = [
        "put",
        "c",
        "1",
        "--json",
        "--session",
        other.to_str().unwrap(),
    ];
    let third = place.json(&third);
    assert_eq!(seen(&place.session()), json!([second["version"]]));
    assert_eq!(seen(&other), json!([third["version"]]));
}

#[test]
fn calls_at_the_same_time_forget_nothing_of_each_other() {
    let place = Place::new();
    let keys: Vec<String> = (0..8).map(|key| key.to_string()).collect();
    let put = |key: &str| {
        let put = place.json(&["put", key, "1", "--json"]);
        put["version"]["stamp"].as_u64().unwrap()
    };
    let latest = thread::scope(|scope| {
        let puts: Vec<_> = keys.iter().map(|key| scope.spawn(|| put(key))).collect();
        puts.into_iter().map(|it| it.join().unwrap()).max().unwrap()
    });
    place.prints(&["get", "0"]);
    let seen = fs::read_to_string(place.session()).unwrap();
    let seen: Value = serde_json::from_str(&seen).unwrap();
    assert_eq!(seen[0]["stamp"], latest);
    assert_eq!(seen.as_array().unwrap().len(), 1);
}

#[test]
fn a_damaged_file_is_named_and_begun_anew_on_request() {
    let place = Place::new();
    let file = place.home.path().join("mine");
    let name = file.to_str().unwrap();
    for damaged in [&b"{\"stamp\":"[..], b"\xff"] {
        fs::write(&file, damaged).unwrap();
        let put = ["put", "a", "1", "--session", name];
        let ended = place.run(&put);
        assert_eq!(ended.code, Some(1));
        let start = format!("causet: cannot go on from {name}: ");
        assert!(ended.stderr.starts_with(&start), "{ended:?}");
        assert!(ended.stderr.ends_with("With --fresh it is written anew\n"));
        assert_eq!(place.run(&["get", "a"]).code, Some(3));
        place.prints(&[&put[..], &["--fresh"]].concat());
        place.prints(&["get", "a", "--session", name]);
        place.prints(&["delete", "a"]);
    }
}

#[test]
fn where_no_file_can_be_written_keys_can_be_read_all_the_same() {
    let place = Place::new();
    place.prints(&["put", "a", "1", "--session", "/dev/null"]);
    assert!(!fs::metadata("/dev/null").unwrap().is_file());
    let mut get = place.command(&["get", "a"]);
    get.env("HOME", "/dev/null");
    let ended = run(get);
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(0), "1\n"));
    let start = "causet: the next call may be shown something older: cannot write /dev/null/";
    assert!(ended.stderr.starts_with(start), "{ended:?}");
}

#[test]
fn the_next_node_is_asked_where_one_is_down_and_if_all_are_one_line_says_so() {
    let place = Place::new();
    let nobody = loopback(ports::take());
    let both = format!("http://{nobody},{}/", place.replica.url());
    place.prints(&["put", "a", "1", "--node", &both]);
    let ended = place.run(&["put", "a", "2", "--node", &nobody.to_string()]);
    assert_eq!(ended.code, Some(1));
    let start = format!("causet: no answer, and the write did not happen: http://{nobody}: ");
    assert!(ended.stderr.starts_with(&start), "{ended:?}");
    assert_eq!(ended.stderr.lines().count(), 1, "{ended:?}");
}

#[test]
fn bad_arguments_are_one_line_and_exit_code_2() {
    for arguments in [
        &["get"][..],
        &["get", ""],
        &["get", "a", "--node", "https://a:1"],
        &["put", "a", "1", "--ttl", "soon"],
        &["put", "a", "1", "--if-unchanged", "7"],
        &["list", "--limit", "-1"],
    ] {
        let ended = run(causet(arguments));
        assert_eq!(ended.code, Some(2), "{arguments:?}: {ended:?}");
        assert!(ended.stderr.starts_with("causet: "), "{ended:?}");
        assert_eq!(ended.stderr.lines().count(), 1, "{ended:?}");
    }
}

#[test]
fn help_has_variables_defaults_and_exit_codes() {
    for command in ["get", "put", "delete", "list"] {
        let help = run(causet(&[command, "--help"])).stdout;
        for said in [
            "[env: CAUSET_NODE] [default: http://127.0.0.1:8090]",
            "[env: CAUSET_SESSION]",
            "Exit codes: 0",
        ] {
            let help = help.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(help.contains(said), "{said}: {help}");
        }
    }
}

//! `causet get`, `put`, `delete` and `list`: what they print, their exit codes, and what they remember.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use futures::future::join_all;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use crate::support::{Ended, causet, end_of, free_ports, loopback, run, status, until};

/// A replica, and a home for whoever asks it.
struct Place {
    node: String,
    home: PathBuf,
    _replica: Child,
}

impl Place {
    async fn new() -> Self {
        let port = free_ports(1).start;
        let address = loopback(port).to_string();
        let replica = causet(&["replica", "--socket-address", &address])
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        until("the replica serves", async || {
            status(port, "/ready").await == Some(200)
        })
        .await;
        let home = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("home-{port}"));
        let _ = fs::remove_dir_all(&home);
        fs::create_dir_all(&home).unwrap();
        Self {
            node: format!("http://{address}"),
            home,
            _replica: replica,
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", &self.node);
        command.env("HOME", &self.home);
        command
    }

    async fn run(&self, arguments: &[&str]) -> Ended {
        run(self.command(arguments)).await
    }

    /// What it prints; it must succeed and complain about nothing.
    async fn prints(&self, arguments: &[&str]) -> String {
        let ended = self.run(arguments).await;
        let silent = (ended.code, ended.stderr.as_str());
        assert_eq!(silent, (Some(0), ""), "{arguments:?}");
        ended.stdout
    }

    async fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.prints(arguments).await).unwrap()
    }

    fn session(&self) -> PathBuf {
        self.home.join(".local/state/causet/session.json")
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.home);
    }
}

#[actix_rt::test]
async fn a_value_is_json_if_it_can_be_and_comes_back_as_it_was() {
    let place = Place::new().await;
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
        assert_eq!(place.prints(&put).await, "");
        let got = place.prints(&["get", "dinner/1"]).await;
        assert_eq!(got, format!("{printed}\n"));
        let entry = place.json(&["get", "dinner/1", "--json"]).await;
        assert_eq!((&entry["key"], &entry["value"]), (&json!("dinner/1"), &is));
    }
}

#[actix_rt::test]
async fn who_writes_what_is_nearly_json_is_told_that_it_is_a_text() {
    let place = Place::new().await;
    let ended = place.run(&["put", "a", "{'dish': 'soup'}"]).await;
    assert_eq!(ended.code, Some(0));
    assert!(ended.stderr.starts_with("written as a text"), "{ended:?}");
    let ended = place.run(&["put", "a", "{soup}", "--text"]).await;
    assert_eq!((ended.code, ended.stderr.as_str()), (Some(0), ""));
}

#[actix_rt::test]
async fn a_value_comes_from_standard_input() {
    let place = Place::new().await;
    for (arguments, text) in [
        (&["put", "motd"][..], "Hello\n\nall\n"),
        (&["put", "motd", "-"], "\u{feff}Hello\n\nall\r\n"),
    ] {
        let mut put = place
            .command(arguments)
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let mut input = put.stdin.take().unwrap();
        input.write_all(text.as_bytes()).await.unwrap();
        drop(input);
        assert_eq!(end_of(put).await.code, Some(0));
        assert_eq!(place.prints(&["get", "motd"]).await, "Hello\n\nall\n");
        place.prints(&["delete", "motd"]).await;
    }
}

#[actix_rt::test]
async fn a_key_that_does_not_exist_is_told_by_the_exit_code() {
    let place = Place::new().await;
    for command in ["get", "delete"] {
        let ended = place.run(&[command, "dinner"]).await;
        assert_eq!((ended.code, ended.stdout.as_str()), (Some(3), ""));
        assert_eq!(ended.stderr, "causet: \"dinner\" does not exist\n");
    }
}

#[actix_rt::test]
async fn a_write_that_compares_undoes_nothing() {
    let place = Place::new().await;
    place
        .prints(&["put", "n", "1", "--if-unchanged", "null"])
        .await;
    let entry = place.json(&["get", "n", "--json"]).await;
    let version = entry["version"].to_string();
    place
        .prints(&["put", "n", "2", "--if-unchanged", &version])
        .await;

    for write in [&["put", "n", "3"][..], &["delete", "n"]] {
        let write = [write, &["--json", "--if-unchanged", &version]].concat();
        let ended = place.run(&write).await;
        assert_eq!(ended.code, Some(4));
        assert_eq!(ended.stderr, "causet: \"n\" has changed\n");
        let now: Value = serde_json::from_str(&ended.stdout).unwrap();
        assert_eq!(now["value"], 2);
    }
    let put = place.json(&["put", "n", "4", "--json"]).await;
    let version = put["version"].to_string();
    place
        .prints(&["delete", "n", "--if-unchanged", &version])
        .await;
}

#[actix_rt::test]
async fn a_key_with_a_time_to_live_says_what_is_left_and_goes() {
    let place = Place::new().await;
    place.prints(&["put", "code", "7", "--ttl", "1000"]).await;
    let left = place.json(&["get", "code", "--json"]).await["ttl"]
        .as_f64()
        .unwrap();
    assert!(left > 0.0 && left <= 1000.0, "{left}");
    place.prints(&["put", "code", "7", "--ttl", "0.01"]).await;
    until("it is gone", async || {
        place.run(&["get", "code"]).await.code == Some(3)
    })
    .await;
}

#[actix_rt::test]
async fn keys_are_listed_in_order() {
    let place = Place::new().await;
    assert_eq!(place.prints(&["list"]).await, "");
    for (key, value) in [("u/2", "[1, 2]"), ("u/1", "Ada"), ("v", "7")] {
        place.prints(&["put", key, value]).await;
    }
    assert_eq!(place.prints(&["list"]).await, "u/1\nu/2\nv\n");
    assert_eq!(place.prints(&["list", "--limit", "2"]).await, "u/1\nu/2\n");
    assert_eq!(place.prints(&["list", "--limit", "0"]).await, "");
    let values = place.prints(&["list", "u/", "--values"]).await;
    assert_eq!(values, "u/1\t\"Ada\"\nu/2\t[1, 2]\n");
    let lines = place.prints(&["list", "v", "--values", "--json"]).await;
    assert_eq!(lines, "{\"key\":\"v\",\"value\":7}\n");
    assert_eq!(
        place.prints(&["list", "v", "--json"]).await,
        "{\"key\":\"v\"}\n"
    );
}

#[actix_rt::test]
async fn what_was_seen_goes_from_call_to_call_in_a_file_for_the_user_alone() {
    let place = Place::new().await;
    let written = place.json(&["put", "a", "1", "--json"]).await;
    let seen = |file: &Path| -> Value {
        let text = fs::read_to_string(file).unwrap();
        serde_json::from_str(&text).unwrap()
    };
    assert_eq!(seen(&place.session()), json!([written["version"]]));
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&place.session()), 0o600);
    assert_eq!(mode(place.session().parent().unwrap()), 0o700);

    // The second write has seen the first one; another session has not.
    let second = place.json(&["put", "b", "1", "--json"]).await;
    let other = place.home.join("other");
    let third = [
        "put",
        "c",
        "1",
        "--json",
        "--session",
        other.to_str().unwrap(),
    ];
    let third = place.json(&third).await;
    assert_eq!(seen(&place.session()), json!([second["version"]]));
    assert_eq!(seen(&other), json!([third["version"]]));
}

#[actix_rt::test]
async fn calls_at_the_same_time_forget_nothing_of_each_other() {
    let place = Place::new().await;
    let keys: Vec<String> = (0..8).map(|key| key.to_string()).collect();
    let puts = keys.iter().map(|key| async {
        let put = place.json(&["put", key, "1", "--json"]).await;
        put["version"]["stamp"].as_u64().unwrap()
    });
    let latest = join_all(puts).await.into_iter().max().unwrap();
    place.prints(&["get", "0"]).await;
    let seen = fs::read_to_string(place.session()).unwrap();
    let seen: Value = serde_json::from_str(&seen).unwrap();
    assert_eq!(seen[0]["stamp"], latest);
    assert_eq!(seen.as_array().unwrap().len(), 1);
}

#[actix_rt::test]
async fn a_damaged_file_is_named_and_begun_anew_on_request() {
    let place = Place::new().await;
    let file = place.home.join("mine");
    let name = file.to_str().unwrap();
    for damaged in [&b"{\"stamp\":"[..], b"\xff"] {
        fs::write(&file, damaged).unwrap();
        let put = ["put", "a", "1", "--session", name];
        let ended = place.run(&put).await;
        assert_eq!(ended.code, Some(1));
        let start = format!("causet: cannot go on from {name}: ");
        assert!(ended.stderr.starts_with(&start), "{ended:?}");
        assert!(ended.stderr.ends_with("With --fresh it is written anew\n"));
        assert_eq!(place.run(&["get", "a"]).await.code, Some(3));
        place.prints(&[&put[..], &["--fresh"]].concat()).await;
        place.prints(&["get", "a", "--session", name]).await;
        place.prints(&["delete", "a"]).await;
    }
}

#[actix_rt::test]
async fn where_no_file_can_be_written_keys_can_be_read_all_the_same() {
    let place = Place::new().await;
    place
        .prints(&["put", "a", "1", "--session", "/dev/null"])
        .await;
    assert!(!fs::metadata("/dev/null").unwrap().is_file());
    let mut get = place.command(&["get", "a"]);
    get.env("HOME", "/dev/null");
    let ended = run(get).await;
    assert_eq!((ended.code, ended.stdout.as_str()), (Some(0), "1\n"));
    let start = "causet: the next call may be shown something older: cannot write /dev/null/";
    assert!(ended.stderr.starts_with(start), "{ended:?}");
}

#[actix_rt::test]
async fn the_next_node_is_asked_where_one_is_down_and_if_all_are_one_line_says_so() {
    let place = Place::new().await;
    let nobody = loopback(free_ports(1).start);
    let both = format!("http://{nobody},{}/", place.node);
    place.prints(&["put", "a", "1", "--node", &both]).await;
    let ended = place
        .run(&["put", "a", "2", "--node", &nobody.to_string()])
        .await;
    assert_eq!(ended.code, Some(1));
    let start = format!("causet: no answer, and the write did not happen: http://{nobody}: ");
    assert!(ended.stderr.starts_with(&start), "{ended:?}");
    assert_eq!(ended.stderr.lines().count(), 1, "{ended:?}");
}

#[actix_rt::test]
async fn bad_arguments_are_one_line_and_exit_code_2() {
    for arguments in [
        &["get"][..],
        &["get", ""],
        &["get", "a", "--node", "https://a:1"],
        &["put", "a", "1", "--ttl", "soon"],
        &["put", "a", "1", "--if-unchanged", "7"],
        &["list", "--limit", "-1"],
    ] {
        let ended = run(causet(arguments)).await;
        assert_eq!(ended.code, Some(2), "{arguments:?}: {ended:?}");
        assert!(ended.stderr.starts_with("causet: "), "{ended:?}");
        assert_eq!(ended.stderr.lines().count(), 1, "{ended:?}");
    }
}

#[actix_rt::test]
async fn help_has_variables_defaults_and_exit_codes() {
    for command in ["get", "put", "delete", "list"] {
        let help = run(causet(&[command, "--help"])).await.stdout;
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

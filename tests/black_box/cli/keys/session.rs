//! The session file, while several commands use it at once.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::symlink;

use serde_json::{Value, json};

use super::Fixture;
use crate::support::files::{path_in, temp_dir};
use crate::support::scripted_http::{self, Reply};
use crate::support::{Cluster, Metadata, Process, causet, http, run};

/// More than a pipe holds, so that the command is still running when its first byte is read.
fn large_value() -> String {
    json!("x".repeat(2 << 20)).to_string()
}

#[test]
fn a_key_that_a_running_command_has_printed_exists_for_the_next_command() {
    let (cluster, proxy) = Cluster::with_proxy(2);
    proxy.partition();
    cluster[0].create("a", &large_value());
    let current = cluster[0].url();
    let lagging = cluster[1].url();
    for first in [["list", "--values"], ["get", "a"]] {
        let directory = temp_dir();
        let session = path_in(&directory, "session");
        let command = |arguments: &[&str], nodes: &str| {
            causet(&[arguments, &["--session", &session, "--node", nodes]].concat())
        };
        let (_running, mut output) = Process::spawn_piped(command(&first, &current));
        output.read_exact(&mut [0]).unwrap();
        run(command(&["get", "a"], &format!("{lagging},{current}"))).expect_code(0);
    }
}

#[test]
fn each_page_of_a_list_is_saved_before_it_is_printed() {
    let fixture = Fixture::new();
    fixture.replica.create("a", &large_value());
    for number in 0..100 {
        fixture.replica.create(&format!("b{number}"), "1");
    }
    let (_running, output) = Process::spawn_piped(fixture.command(&["list", "--values"]));
    let mut output = BufReader::new(output);
    output.fill_buf().unwrap();
    let late = fixture.replica.create("c", &large_value());
    let mut keys = output.by_ref().split(b'\t').map(Result::unwrap);
    assert!(keys.any(|key| key.ends_with(b"\nc")));

    let saved = fs::read_to_string(fixture.session()).unwrap();
    let saved = Metadata::raw(saved.trim_matches(['[', ']']));
    assert!(saved.timestamp() >= late.timestamp(), "{saved:?}");
}

/// If each command kept the tokens that it has replaced, a session that is never idle would grow
/// with every command.
#[test]
fn a_command_replaces_the_tokens_that_it_read_and_keeps_those_added_meanwhile() {
    let fixture = Fixture::new();
    let version = |arguments: &[&str]| fixture.json(arguments)["version"].clone();
    version(&["put", "a", "1", "--json"]);
    // A session merges tokens of the known shape, but not one with an empty shard range.
    let added = json!({"stamp": 1, "clocks": {"0/2": {}}});

    let file = fixture.session();
    let both = fs::read_to_string(&file)
        .unwrap()
        .replace(']', &format!(",{added}]"));
    let upstream = fixture.replica.client_address();
    let relay = scripted_http::start(move |request| {
        // The command has loaded the file by the time it sends a request.
        fs::write(&file, &both).unwrap();
        let response = http::request(upstream, &request.to_request()).unwrap();
        Reply::new(response.status, response.body)
    });
    let written = version(&["put", "c", "1", "--json", "--node", &relay.url()]);

    let saved = fs::read_to_string(fixture.session()).unwrap();
    let saved: Vec<Value> = serde_json::from_str(&saved).unwrap();
    assert!(
        saved.contains(&written) && saved.contains(&added),
        "{saved:?}"
    );
    assert_eq!(saved.len(), 2, "{saved:?}");
}

#[test]
fn nothing_is_printed_if_the_chosen_session_file_cannot_be_written() {
    let fixture = Fixture::new();
    fixture.replica.create("a", "1");
    for command in ["get", "list"] {
        let output = fixture.run(&[command, "a", "--session", "/dev/null/session"]);
        assert_eq!((output.code, &*output.stdout), (Some(1), ""));
        assert!(output.stderr.contains("cannot write"), "{output:?}");
    }
}

#[test]
fn a_session_file_stays_shared_through_a_symbolic_link() {
    let fixture = Fixture::new();
    fixture.stdout_of(&["put", "a", "1"]);
    let link = path_in(&fixture.home, "link");
    symlink(fixture.session(), &link).unwrap();
    let put = fixture.json(&["put", "a", "2", "--json", "--session", &link]);
    let saved = fs::read_to_string(fixture.session()).unwrap();
    assert_eq!(saved.parse::<Value>().unwrap(), json!([put["version"]]));
}

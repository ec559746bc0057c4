//! `causet export` and `causet import`, and restarts of `causet cluster --data-dir`.

mod completeness;
mod failures;
mod files;
mod regular;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;
use std::process::Command;

use causet::time::{SystemClock, WallClock};
use serde_json::{Value, json};

use crate::support::files::{path_in, temp_dir};
use crate::support::ports::{self, loopback};
use crate::support::process::run_with_input;
use crate::support::waiting::now;
use crate::support::{
    Finished, Process, Replica, ReplicaBuilder, Request, Signal, TIMEOUT, causet, run, slots, until,
};

/// Keys that need escaping in a URL path, a line of text or a JSON string.
const AWKWARD_KEYS: [&str; 12] = [
    "two words",
    " ",
    "say \"hello\"",
    "it's",
    "a/b/../c",
    "back\\slash",
    "Grüße",
    "100%25",
    "?a=b&c#d",
    "line\nbreak",
    "{\"end\":0}",
    "🦀",
];

/// Returns values that an export or import could easily corrupt. They are assigned to
/// `AWKWARD_KEYS` in rotation.
fn awkward_values() -> Vec<Value> {
    vec![
        json!(null),
        json!({"nested": [{"deep": [[], {}]}, null, true], "": "empty"}),
        json!("first line\nsecond line\r\n\ttab \u{0} \u{2028}"),
        json!(1.5e-7),
    ]
}

/// Formats entries as the lines of an export.
fn lines(entries: impl IntoIterator<Item = (String, Value)>) -> String {
    let line = |(key, value)| json!({"key": key, "value": value}).to_string() + "\n";
    entries.into_iter().map(line).collect()
}

fn awkward() -> BTreeMap<String, Value> {
    let keys = AWKWARD_KEYS.map(str::to_owned).into_iter();
    keys.zip(awkward_values().into_iter().cycle()).collect()
}

/// Returns enough entries that every shard gets some.
fn many() -> BTreeMap<String, Value> {
    (0..60).map(|n| (format!("key{n}"), json!(n))).collect()
}

/// Runs `causet cluster` and waits until its replicas are ready.
fn start(command: Command) -> Process {
    let process = Process::spawn(command);
    process.await_stdout_line("Ctrl-C ends");
    process
}

/// Starts a replica without peers at this port.
fn replica(port: u16) -> Replica {
    ReplicaBuilder::fixed(loopback(port)).start()
}

fn import(port: u16, lines: &str) -> Finished {
    let command = causet(&["import", "--node", &format!("http://127.0.0.1:{port}")]);
    run_with_input(command, lines)
}

fn export(port: u16) -> Finished {
    let node = format!("http://127.0.0.1:{port}");
    run(causet(&["export", "--node", &node]))
}

/// Asserts that an export succeeded and reported the right count, and returns its entries.
#[track_caller]
fn entries(export: &Finished) -> BTreeMap<String, Value> {
    assert_eq!(export.code, Some(0), "{}", export.stderr);
    let entry = |line: &str| {
        let mut line: BTreeMap<String, Value> = serde_json::from_str(line).unwrap();
        if let Some(warnings) = line.remove("export-warnings") {
            assert!(export.stderr.contains(warnings[0].as_str().unwrap()));
        }
        assert!(line.keys().eq(["key", "value"]), "{line:?}");
        (
            line["key"].as_str().unwrap().to_owned(),
            line["value"].clone(),
        )
    };
    let entries: BTreeMap<_, _> = export.stdout.lines().map(entry).collect();
    assert_eq!(
        export.stdout.lines().count(),
        entries.len(),
        "a key was exported twice"
    );
    let expected = format!("{} keys written", entries.len());
    assert_eq!(export.last_stderr_line(), expected);
    entries
}

/// Asserts that every line of `output` is whole and that the last one marks a failed export.
/// Returns the error text.
#[track_caller]
fn failure(output: &str) -> String {
    let parse = |line| serde_json::from_str::<Value>(line).expect("a whole line");
    let last = output.lines().map(parse).collect::<Vec<_>>().pop();
    let last = last.expect("a line");
    assert!(last["causet-export"] == "failed", "no failure marker");
    last["error"].as_str().unwrap().to_owned()
}

/// Like `assert_eq!`, but does not print the values, which may be several MiB long.
#[track_caller]
fn assert_same(found: &BTreeMap<String, Value>, expected: &BTreeMap<String, Value>) {
    for (key, value) in expected {
        assert!(
            found.get(key) == Some(value),
            "{key:?} is missing or has a different value"
        );
    }
    assert_eq!(found.len(), expected.len(), "{:?}", found.keys());
}

#[test]
fn awkward_keys_and_values_survive_an_export_and_an_import() {
    let ports = ports::take_range(2);
    let from = ports.start;
    let to = ports.start + 1;
    let _source = replica(from);
    let target = replica(to);
    let written = import(from, &lines(awkward()));
    assert_eq!(written.code, Some(0), "{written:?}");
    let exported = export(from);
    assert_same(&entries(&exported), &awkward());
    let imported = import(to, &exported.stdout);
    assert_eq!(imported.code, Some(0), "{imported:?}");
    assert_eq!(
        imported.last_stderr_line(),
        "12 keys created, 0 replaced, 0 lines refused"
    );
    assert_same(&entries(&export(to)), &awkward());
    // An ordinary GET finds the key too.
    let found = target.fetch("/kvs/Gr%C3%BC%C3%9Fe").member("value");
    assert_eq!(found, Some(awkward()["Grüße"].to_string()));
}

#[test]
fn expiry_times_survive_an_export_and_an_import() {
    let ports = ports::take_range(2);
    let from = ports.start;
    let to = ports.start + 1;
    let _source = replica(from);
    let target = replica(to);
    let start = now();
    let year: u32 = 365 * 86_400;
    let later = SystemClock.now_ms() / 1_000 + u64::from(year);
    let lines = format!(
        "{{\"key\":\"later\",\"value\":1,\"expires\":{later}.5}}\n{{\"key\":\"over\",\"value\":1,\"expires\":7}}\n"
    );
    let written = import(from, &lines);
    assert_eq!(
        written.last_stderr_line(),
        "1 keys created, 0 replaced, 0 lines refused, 1 had expired"
    );
    let exported = export(from);
    assert_eq!(import(to, &exported.stdout).code, Some(0));
    let found = target.fetch("/kvs/later").json();
    let ttl = found["ttl"].as_f64().unwrap();
    // Each transfer converts the expiry time to a TTL and back, which adds its own duration.
    let tolerance = start.elapsed().as_secs_f64() + 1.0;
    assert!((ttl - f64::from(year)).abs() <= tolerance, "{ttl}");
}

#[test]
fn large_values_are_exported_intact() {
    slots::HEAVY.take_slot();
    let port = ports::take();
    let _replica = replica(port);
    let large = |n: usize| (format!("key{n}"), json!("x".repeat(n << 17)));
    let large: BTreeMap<String, Value> = (1..=8).map(large).collect();
    let written = import(port, &lines(large.clone()));
    assert_eq!(written.code, Some(0), "{written:?}");
    assert_same(&entries(&export(port)), &large);
}

#[test]
fn a_value_that_was_written_in_several_lines_is_exported_in_one() {
    let port = ports::take();
    let replica = replica(port);
    let put = Request::new("PUT", "/kvs/k").body("{\"value\":{\r\n\"a\": \"b\\nc\"\n}}");
    replica.request(&put).expect_status(201);
    assert_eq!(entries(&export(port))["k"], json!({"a": "b\nc"}));
}

#[test]
fn an_export_of_a_replica_without_keys_has_no_lines() {
    let port = ports::take();
    let _replica = replica(port);
    assert_same(&entries(&export(port)), &BTreeMap::new());
}

#[test]
fn a_repeated_import_changes_nothing_and_counts_the_keys_as_replaced() {
    let port = ports::take();
    let _replica = replica(port);
    for expected in ["60 keys created, 0 replaced", "0 keys created, 60 replaced"] {
        let output = import(port, &lines(many()));
        assert_eq!(output.code, Some(0), "{output:?}");
        assert_eq!(
            output.last_stderr_line(),
            format!("{expected}, 0 lines refused")
        );
        assert_same(&entries(&export(port)), &many());
    }
}

#[test]
fn bad_lines_are_reported_by_number_and_the_others_are_written() {
    let port = ports::take();
    let _replica = replica(port);
    let too_long = format!(r#"{{"key":"{}","value":1}}"#, "x".repeat(51));
    let input = [
        r#"{"key":"first","value":1}"#,
        "no JSON",
        r#"{"key":"without a value"}"#,
        "",
        &too_long,
        r#"{"value":"without a key"}"#,
        r#"{"key":"more","value":2,"comment":"is fine"}"#,
        r#"{"key":"cut","val"#,
    ];
    let output = import(port, &input.join("\n"));
    assert_eq!(output.code, Some(1), "{output:?}");
    for number in 1..=input.len() {
        let is_reported = output.stderr.contains(&format!("line {number}: "));
        assert_eq!(
            is_reported,
            [2, 3, 5, 6, 8].contains(&number),
            "{number}: {output:?}"
        );
    }
    let all = "2 keys created, 0 replaced, 5 lines refused";
    assert!(output.stderr.contains(all), "{output:?}");
    assert_eq!(
        output.last_stderr_line(),
        "causet: not all lines were written"
    );
    let written = [("first", json!(1)), ("more", json!(2))];
    let written = written.map(|(key, value)| (key.to_owned(), value));
    assert_same(&entries(&export(port)), &written.into());
}

#[test]
fn an_export_from_an_unreachable_node_fails_and_writes_only_its_failure() {
    let port = ports::take();
    let output = export(port);
    assert_eq!((output.code, output.stdout.lines().count()), (Some(1), 1));
    assert!(failure(&output.stdout).starts_with("no response from"));
    let start = format!("causet: no response from 127.0.0.1:{port}: ");
    assert!(output.stderr.starts_with(&start), "{output:?}");
    assert_eq!(output.stderr.lines().count(), 1, "{output:?}");
}

fn cluster(ports: &Range<u16>, arguments: &[&str]) -> Command {
    let mut command = causet(&["cluster", "--nodes", &ports.len().to_string()]);
    command.args(["--base-port", &ports.start.to_string()]);
    command.args(arguments);
    command
}

#[test]
fn an_export_from_any_node_has_the_keys_of_all_shards() {
    let ports = ports::take_range(4);
    let _cluster = start(cluster(&ports, &["--shards", "2"]));
    let written = import(ports.start, &lines(many()));
    assert_eq!(written.code, Some(0), "{written:?}");
    for port in ports {
        assert_same(&entries(&export(port)), &many());
    }
}

#[test]
fn an_export_fails_if_a_reshard_happens_during_it() {
    let ports = ports::take_range(6);
    let _cluster = start(cluster(&ports, &["--shards", "2"]));
    let large = many()
        .into_keys()
        .map(|key| (key, json!("x".repeat(20_000))));
    assert_eq!(import(ports.start, &lines(large)).code, Some(0));
    let node = format!("http://127.0.0.1:{}", ports.start);
    let (export, mut output) = Process::spawn_piped(causet(&["export", "--node", &node]));
    // The first shard is larger than the pipe's buffer, so the export blocks in the middle of it.
    output.read_exact(&mut [0]).unwrap();
    let resharded = run(causet(&["reshard", "3", "--node", &node]));
    assert_eq!(resharded.code, Some(0), "{resharded:?}");
    io::copy(&mut output, &mut io::sink()).unwrap();
    let finished = export.finish();
    assert_eq!(finished.code, Some(1), "{}", finished.stderr);
    assert!(
        finished.stderr.contains("export again"),
        "{}",
        finished.stderr
    );
}

#[test]
fn an_export_after_a_reshard_has_no_handoff_copies() {
    let ports = ports::take_range(6);
    // Replicas keep their handoff copies for the call timeout, which outlasts this test.
    let _cluster = start(cluster(&ports, &["--shards", "2"]));
    assert_eq!(import(ports.start, &lines(many())).code, Some(0));
    let node = format!("http://127.0.0.1:{}", ports.start);
    let resharded = run(causet(&["reshard", "3", "--node", &node]));
    assert_eq!(resharded.code, Some(0), "{resharded:?}");
    for port in ports {
        assert_same(&entries(&export(port)), &many());
    }
}

#[test]
fn a_local_cluster_with_a_data_directory_keeps_its_keys_across_restarts() {
    let dir = temp_dir();
    let ports = ports::take_range(3);
    let arguments = ["--data-dir", &path_in(&dir, "data")];
    for signal in [Signal::TERM, Signal::KILL, Signal::INT] {
        let running = start(cluster(&ports, &arguments));
        if signal == Signal::TERM {
            let written = import(ports.start, &lines(many()));
            assert_eq!(written.code, Some(0), "{written:?}");
        } else {
            for port in ports.clone() {
                // The signal may have come before a write had reached the others.
                until(TIMEOUT, "the replica has all keys", || {
                    entries(&export(port)) == many()
                });
            }
        }
        running.signal(signal);
        let code = running.finish().code;
        assert_eq!(code, (signal != Signal::KILL).then_some(0), "{signal:?}");
        ports::await_free(&ports);
        // A replica outlives a killed cluster, and closes its port before its last sync.
        until(TIMEOUT, "the replicas release their directories", || {
            let open = |n| File::open(path_in(&dir, &format!("data/replica-{n}"))).unwrap();
            (1..=ports.len()).all(|n| open(n).try_lock().is_ok())
        });
    }
}

#[test]
fn a_restarted_local_cluster_keeps_its_replica_count_and_shards() {
    let dir = temp_dir();
    let ports = ports::take_range(4);
    let data = path_in(&dir, "data");
    let base = ports.start.to_string();
    let first = cluster(&ports, &["--data-dir", &data, "--shards", "2"]);
    let running = start(first);
    assert_eq!(import(ports.start, &lines(many())).code, Some(0));
    running.signal(Signal::INT);
    running.finish().expect_code(0);
    let again = causet(&["cluster", "--data-dir", &data, "--base-port", &base]);
    let running = start(again);
    running.signal(Signal::INT);
    let stdout = running.finish().stdout;
    assert_eq!(stdout.matches("shard s1").count(), 2, "{stdout}");
}

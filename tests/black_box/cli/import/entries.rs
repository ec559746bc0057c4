//! Repeated keys, expiry, limits, and `--dry-run`.

use causet::time::{SystemClock, WallClock};
use serde_json::json;

use super::{Contents, assert_says, contents, import, pairs, run_piped};
use crate::support::ports::{self, loopback};
use crate::support::{Cluster, Replica, Request, causet};

/// Returns 40 lines for each of 25 keys, and the contents that their last lines give.
fn repeated_keys() -> (String, Contents) {
    let entries = (0..1_000).map(|n| (format!("k{}", n / 40), n.to_string()));
    let line = |(key, value)| format!("{{\"key\":\"{key}\",\"value\":{value}}}\n");
    (entries.clone().map(line).collect(), entries.collect())
}

#[test]
fn the_later_line_wins() {
    let replica = Replica::start();
    let (lines, expected) = repeated_keys();
    // The large value takes longer to send than the small one after it.
    let large = json!({"key": "k0", "value": "x".repeat(1 << 20)});
    let output = import(&replica, &[], format!("{large}\n{lines}")).expect_code(0);
    assert!(contents(&replica) == expected, "an earlier line won");
    assert_eq!(
        output.last_stderr_line(),
        "25 keys created, 976 replaced, 0 lines refused"
    );
}

#[test]
fn the_later_line_wins_in_every_shard() {
    let cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    let (lines, expected) = repeated_keys();
    import(&cluster[0], &[], lines).expect_code(0);
    for replica in cluster.iter() {
        assert_eq!(contents(replica), expected);
    }
}

#[test]
fn a_later_line_that_has_expired_wins_too() {
    let replica = Replica::start();
    let lines = "{\"key\":\"k\",\"value\":1}\n{\"key\":\"\\u006b\",\"value\":2,\"expires\":7}\n";
    import(&replica, &[], lines).expect_code(0);
    assert_eq!(contents(&replica), Contents::new());
}

#[test]
fn a_ttl_is_honoured_and_the_earlier_deadline_applies() {
    let replica = Replica::start();
    let in_a_day = SystemClock.now_ms() / 1_000 + 86_400;
    let lines = json!([
        {"key": "ttl", "value": 1, "ttl": 3_600},
        {"key": "ttl-first", "value": 1, "ttl": 3_600, "expires": in_a_day},
        {"key": "expires-first", "value": 1, "ttl": 1e6, "expires": in_a_day},
        {"key": "never", "value": 1, "ttl": null},
    ]);
    let lines = lines.as_array().unwrap().iter().map(ToString::to_string);
    import(&replica, &[], lines.collect::<Vec<_>>().join("\n")).expect_code(0);
    let hours = |key| {
        let seconds = replica.fetch(&format!("/kvs/{key}")).json()["ttl"].as_f64();
        seconds.map(|seconds| (seconds / 3_600.0).round())
    };
    let found = ["ttl", "ttl-first", "expires-first", "never"].map(hours);
    assert_eq!(found, [Some(1.0), Some(1.0), Some(24.0), None]);
}

#[test]
fn a_deadline_that_makes_no_sense_is_refused_with_its_cause() {
    let replica = Replica::start();
    for (member, cause) in [
        (r#""ttl":-1"#, "\"ttl\" must be above 0"),
        (r#""ttl":"1h""#, "expected a number of seconds"),
        (r#""expires":"2030-01-01""#, "seconds since 1970"),
        (r#""expires":1900000000000"#, "milliseconds"),
    ] {
        let line = format!(r#"{{"key":"k","value":1,{member}}}"#);
        assert_says(&import(&replica, &[], line).expect_code(1), cause);
    }
    assert_eq!(contents(&replica), Contents::new());
}

#[test]
fn keys_and_values_at_the_limits_survive_an_export_and_an_import() {
    const BODY_BYTES: usize = 100_000;
    let settings = [
        ("key-max-chars", "1024"),
        ("body-max-bytes", &BODY_BYTES.to_string()),
    ];
    let [source, target] = [(); 2].map(|()| Replica::builder().settings(&settings).start());
    let largest = |rest: &str| {
        let filler = "x".repeat(BODY_BYTES - r#"{"value":""}"#.len() - rest.len());
        format!(r#""{filler}"{rest}"#)
    };
    let entries = [
        ("%F0%9F%A6%80".repeat(1_024), "1".to_owned()),
        ("%2E".to_owned(), "[".repeat(128) + &"]".repeat(128)),
        (
            "%2E%2E".to_owned(),
            "[1.50e+3,-0,1e999,123456789012345678901234567890]".to_owned(),
        ),
        (
            "%E2%80%A8%00%0D".to_owned(),
            "\"\u{2028}\u{85}\u{feff} \\ud800\"".to_owned(),
        ),
        (
            "%EF%BB%BF%23".to_owned(),
            r#"{"b":1,"a":2,"b":3}"#.to_owned(),
        ),
        (
            "causet-export".to_owned(),
            r#"{"causet-export":"failed","error":""}"#.to_owned(),
        ),
        (
            "kvs".to_owned(),
            r#"{"header":{},"kvs":[{"key":"YQ=="}]}"#.to_owned(),
        ),
        ("largest".to_owned(), largest("")),
        ("expiring".to_owned(), largest(r#","ttl":900"#)),
        ("century".to_owned(), r#"1,"ttl":3155760000"#.to_owned()),
    ];
    for (key, rest) in &entries {
        let put =
            Request::new("PUT", &format!("/kvs/{key}")).body(format!(r#"{{"value":{rest}}}"#));
        source.request(&put).expect_status(201);
    }
    let export = source.cli(&["export"]).expect_code(0).stdout;
    import(&target, &[], export).expect_code(0);
    assert_eq!(contents(&target).len(), entries.len());
    assert!(contents(&target) == contents(&source), "a value differs");
}

/// Returns lines of which the second and third exceed the limits of [`strict_replica`]. The third has
/// a value of `large_bytes`.
fn lines_beyond_the_limits(large_bytes: usize) -> String {
    let entries = [
        json!({"key": "k".repeat(60), "value": 1}),
        json!({"key": "k".repeat(61), "value": 2}),
        json!({"key": "large", "value": "x".repeat(large_bytes)}),
        json!({"key": "over", "value": 4, "expires": 7}),
    ];
    entries.map(|entry| entry.to_string()).join("\n")
}

fn strict_replica() -> Replica {
    let settings = [("key-max-chars", "60"), ("body-max-bytes", "1000")];
    Replica::builder().settings(&settings).start()
}

#[test]
fn a_dry_run_lists_the_same_refusals_as_the_import_and_writes_nothing() {
    let replica = strict_replica();
    // The value is too large for the sockets' buffers, so the replica breaks off its PUT.
    let lines = lines_beyond_the_limits(24 << 20);
    let dry = import(&replica, &["--dry-run"], lines.clone()).expect_code(1);
    assert_says(
        &dry,
        "dry run: 1 keys would be written, 2 lines refused, 1 had expired",
    );
    assert_eq!(contents(&replica), Contents::new());

    let real = import(&replica, &[], lines).expect_code(1);
    assert_says(&real, "it has 61 characters; raise --key-max-chars");
    assert_says(&real, "line 3: key \"large\": Value is too large");
    for refusal in real.stderr.lines().filter(|line| line.starts_with("line ")) {
        assert_says(&dry, refusal);
    }
    assert_eq!(contents(&replica), pairs(&[(&"k".repeat(60), "1")]));
}

#[test]
fn a_dry_run_without_a_cluster_assumes_the_default_limits() {
    let node = format!("http://{}", loopback(ports::take()));
    let dry_run = |input: &str| run_piped(causet(&["import", "--dry-run", "--node", &node]), input);
    dry_run(r#"{"key":"k","value":1}"#).expect_code(0);
    let output = dry_run(&lines_beyond_the_limits(3 << 20)).expect_code(1);
    assert_says(&output, "assuming the default limits");
    assert_says(&output, "line 1: key");
    assert_says(&output, "1 keys would be written, 2 lines refused");
}

#[test]
fn an_entry_with_a_misspelled_lifetime_fails_the_import() {
    let replica = Replica::start();
    let input =
        ["TTL", "Expires", "expire"].map(|it| format!(r#"{{"key":"k","value":1,"{it}":9}}"#));
    let command = replica.cli_command(&["import"]);
    let output = run_piped(command, input.join("\n"));
    assert_eq!(
        output.expect_code(1).stderr.matches("did you mean").count(),
        3
    );
    replica.fetch("/kvs/k").expect_status(404);
}

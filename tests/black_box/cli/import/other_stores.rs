//! The exports of etcd and Consul. etcdctl 3.4.23 wrote the fixtures.

use serde_json::{Value, json};

use super::{assert_refused_whole, assert_says, contents, import, pairs};
use crate::support::Replica;

/// The output of `etcdctl get '' --prefix -w json`, alone and with `--limit 2` and `--keys-only`.
const ETCD: &str = include_str!("../../../fixtures/import/etcd-get.json");
const ETCD_LIMIT: &str = include_str!("../../../fixtures/import/etcd-limit.json");
const ETCD_KEYS_ONLY: &str = include_str!("../../../fixtures/import/etcd-keys-only.json");

/// Returns a document compact and pretty-printed, and its `entries` one on each line.
fn layouts(document: &str, entries: &Value) -> [String; 3] {
    let parsed: Value = serde_json::from_str(document).unwrap();
    let lines = entries.as_array().unwrap().iter().map(Value::to_string);
    let lines = lines.collect::<Vec<_>>().join("\n");
    [document.to_owned(), format!("{parsed:#}"), lines]
}

#[test]
fn etcd_values_become_strings_and_keys_that_do_not_fit_are_listed() {
    let response: Value = serde_json::from_str(ETCD).unwrap();
    for input in layouts(ETCD, &response["kvs"]) {
        let replica = Replica::start();
        let output = import(&replica, &[], input).expect_code(1);
        let expected = [
            ("/app/empty", r#""""#),
            ("/app/json", r#""{\"a\": 1}""#),
            ("/app/name", r#""Grüße""#),
            ("/app/port", r#""8080""#),
            ("/app/text", r#""two\nlines""#),
        ];
        assert_eq!(contents(&replica), pairs(&expected));
        assert_says(&output, "key \"/bin\": the value is binary data");
        assert_says(&output, "key \"/lock\": the key has a lease");
        assert_says(&output, "5 keys created, 0 replaced, 2 lines refused");
    }
}

#[test]
fn a_partial_etcd_response_is_refused() {
    let replica = Replica::start();
    assert_refused_whole(&replica, ETCD_LIMIT, "--limit");
    assert_refused_whole(&replica, ETCD_KEYS_ONLY, "--keys-only");
    assert_refused_whole(
        &replica,
        r#"{"header":{"revision":8},"count":7}"#,
        "--count-only",
    );
    assert_refused_whole(&replica, &ETCD[..ETCD.len() / 2], "cut off");
    import(&replica, &[], r#"{"header":{"revision":1}}"#).expect_code(0);
    import(&replica, &["--allow-incomplete"], ETCD_LIMIT).expect_code(0);
    assert_eq!(contents(&replica).len(), 2);
}

#[test]
fn consul_values_become_strings() {
    let export = json!([
        {"key": "app/", "flags": 0, "value": ""},
        {"key": "app/name", "flags": "0", "value": "R3LDvMOfZQ=="},
        {"key": "app/port", "flags": 0.0, "value": "ODA4MA==", "namespace": "default"},
    ]);
    for input in layouts(&export.to_string(), &export) {
        let replica = Replica::start();
        import(&replica, &[], input).expect_code(0);
        let expected = [
            ("app/", r#""""#),
            ("app/name", r#""Grüße""#),
            ("app/port", r#""8080""#),
        ];
        assert_eq!(contents(&replica), pairs(&expected));
    }
}

#[test]
fn consul_flags_are_listed_as_dropped() {
    let replica = Replica::start();
    let output = import(&replica, &[], r#"{"key":"k","flags":42,"value":"MQ=="}"#);
    assert_says(
        &output.expect_code(1),
        "key \"k\": only the value is imported, without \"flags\": 42",
    );
    assert_eq!(contents(&replica), pairs(&[("k", "\"1\"")]));
}

#[test]
fn every_key_that_does_not_fit_is_listed() {
    let replica = Replica::start();
    let keys = (0..30).map(|n| format!("{n:060}"));
    let entries = keys
        .clone()
        .map(|key| json!({"key": key, "flags": 0, "value": ""}));
    let output = import(&replica, &[], entries.collect::<Value>().to_string()).expect_code(1);
    for (number, key) in (1..).zip(keys) {
        assert_says(
            &output,
            &format!("line 1, entry {number}: key \"{key}\": Key is too long"),
        );
    }
}

#[test]
fn the_format_flag_overrides_the_members() {
    let replica = Replica::start();
    for (format, line) in [
        ("etcd", r#"{"key":"YQ==","value":"MQ=="}"#),
        ("consul", r#"{"key":"b","value":"Mg=="}"#),
        ("causet", r#"{"key":"c","flags":0,"value":"Mw=="}"#),
    ] {
        import(&replica, &["--format", format], line).expect_code(0);
    }
    assert_says(
        &import(&replica, &["--format", "consul"], ETCD).expect_code(1),
        "etcd's format",
    );
    let not_base64 = import(
        &replica,
        &[],
        r#"{"key":"d","flags":0,"value":"plain text"}"#,
    );
    assert_says(&not_base64.expect_code(1), "--format causet");
    let expected = [("a", "\"1\""), ("b", "\"2\""), ("c", "\"Mw==\"")];
    assert_eq!(contents(&replica), pairs(&expected));
}

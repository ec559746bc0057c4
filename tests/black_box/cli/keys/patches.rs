//! `causet increment`, `update`, `add` and `remove`, and patches in `causet batch`.

use serde_json::json;

use super::Fixture;
use crate::cli::scripted_node;
use crate::support::process::run_with_input;
use crate::support::{Credentials, Replica, run, secured_mode};

#[test]
fn increments_add_up_as_typed_and_count_once_for_each_id() {
    let fixture = Fixture::new();
    for (arguments, counter) in [
        (&[][..], "1"),
        (&["+4"], "5"),
        (&["-7"], "-2"),
        (&["--id", "a", "-3"], "-5"),
        (&["-3", "--id", "a"], "-5"),
        (
            &["9223372036854775807", "--replicas=1"],
            "9223372036854775802",
        ),
    ] {
        let output = fixture.stdout_of(&[&["increment", "n"], arguments].concat());
        assert_eq!(output, format!("{counter}\n"), "{arguments:?}");
    }
    assert_eq!(fixture.stdout_of(&["get", "n"]), "9223372036854775802\n");
}

#[test]
fn an_update_changes_only_its_fields_and_keeps_their_text() {
    let fixture = Fixture::new();
    fixture.stdout_of(&["put", "k", r#"{"a": 1, "b": 2}"#]);
    assert_eq!(
        fixture.stdout_of(&["update", "k", r#" {"c": 1.10, "a": null}"#]),
        ""
    );
    let input = "\u{feff}{\r\n  \"é\": [null]\r\n}\r\n";
    run_with_input(fixture.command(&["update", "k"]), input).expect_code(0);
    assert_eq!(
        fixture.json(&["get", "k"]),
        json!({"b": 2, "c": 1.1, "é": [null]})
    );
    assert!(fixture.stdout_of(&["get", "k"]).contains("1.10"));
}

#[test]
fn members_are_strings_as_typed_and_a_set_disappears_with_the_last() {
    let fixture = Fixture::new();
    fixture.stdout_of(&["add", "s", "b", "-1", "b", "\"q\"", "--", "--json"]);
    assert_eq!(
        fixture.json(&["get", "s"]),
        json!(["\"q\"", "--json", "-1", "b"])
    );
    fixture.stdout_of(&["remove", "s", "-1", "absent", "--", "--json"]);
    assert_eq!(fixture.json(&["get", "s"]), json!(["\"q\"", "b"]));
    for _ in 0..2 {
        fixture.stdout_of(&["remove", "s", "b", "\"q\""]);
        fixture.run(&["get", "s"]).expect_code(3);
    }
}

#[test]
fn every_patch_takes_a_ttl_and_a_condition() {
    let fixture = Fixture::new();
    for patch in [
        ["increment", "n", "1"],
        ["update", "o", r#"{"a":1}"#],
        ["add", "s", "x"],
    ] {
        let with = |flags: &[&str]| fixture.run(&[&patch, flags].concat());
        let created = with(&["--ttl=3600", "--if-unchanged=null", "--json"]).expect_code(0);
        let created: serde_json::Value = serde_json::from_str(&created.stdout).unwrap();
        assert_eq!(created["value"] == 1, patch[0] == "increment", "{created}");
        assert!(fixture.json(&["get", patch[1], "--json"])["ttl"].is_number());
        with(&["--if-unchanged=null"]).expect_code(4);
        let condition = format!("--if-unchanged={}", created["version"]);
        with(&[&condition]).expect_code(0);
        with(&[&condition]).expect_code(4);
    }
}

#[test]
fn a_patch_that_does_not_fit_the_key_exits_with_5_and_changes_nothing() {
    let fixture = Fixture::new();
    let max = i64::MAX.to_string();
    fixture.stdout_of(&["put", "n", &max]);
    for (patch, cause) in [
        (["increment", "n", "1"], "Counter would overflow"),
        (["update", "n", r#"{"a":1}"#], "Key has another type"),
        (["add", "n", "x"], "Key has another type"),
        (["remove", "n", "x"], "Key has another type"),
    ] {
        let output = fixture.run(&patch).expect_code(5);
        assert!(output.stderr.contains(cause), "{output:?}");
    }
    assert_eq!(fixture.stdout_of(&["get", "n"]), max + "\n");
}

#[test]
fn a_mistake_in_the_arguments_is_named_and_nothing_is_written() {
    let fixture = Fixture::new();
    for (arguments, cause) in [
        (&["increment", "k", "1.5"][..], "expected an integer"),
        (
            &["increment", "k", "-9223372036854775809"],
            "from -9223372036854775808",
        ),
        (&["increment", "k", "--id="], "1 to 256 bytes"),
        (&["update", "k", "[1]"], "expected a JSON object"),
        (&["update", "k", "a=1"], "expected a JSON object"),
        (&["update", "k", "{'a': 1}"], "double quotes"),
        (&["update", "k", ""], "expected a JSON object"),
        (&["add", "k"], "<MEMBER>"),
        (&["remove", "k"], "<MEMBER>"),
    ] {
        let output = fixture.run(arguments).expect_code(2);
        assert!(output.stderr.contains(cause), "{output:?}");
    }
    assert_eq!(fixture.stdout_of(&["list"]), "");
}

#[test]
fn a_token_that_may_only_write_counts_but_sees_no_counter() {
    secured_mode::without_security();
    let credentials = Credentials::new();
    let token = credentials.add_token("writer", &["--write-all"]);
    let replica = Replica::builder().settings(&credentials.settings()).start();
    let mut command = replica.cli_command(&["increment", "n", "3"]);
    command.env("CAUSET_TOKEN", token);
    assert_eq!(run(command).expect_code(0).stdout, "");
    assert_eq!(replica.fetch("/kvs/n").json()["value"], 3);
}

#[test]
fn a_server_that_refuses_the_method_is_named() {
    let node = scripted_node::responding(405, r#"{"error":"Method not allowed"}"#);
    let output = Fixture::new().run(&["increment", "n", "--node", &node.url()]);
    let stderr = output.expect_code(1).stderr;
    assert!(
        stderr.contains("Method not allowed") && stderr.contains(&node.url()),
        "{stderr}"
    );
}

#[test]
fn a_batch_takes_patches_and_stops_at_one_that_does_not_fit() {
    let fixture = Fixture::new();
    let batch = |flags: &[&str], input: &str| {
        run_with_input(fixture.command(&[&["batch"], flags].concat()), input)
    };
    let writes = r#"{"key": "n", "increment": -2, "id": "a"} {"key": "o", "fields": {"a": 1}}
        {"key": "s", "add": ["x", "y"]} {"key": "s", "remove": ["x"]}"#;
    let written = batch(&[], writes).expect_code(0);
    assert_eq!(written.stdout, "n\t201 -2\no\t201\ns\t201\ns\t200\n");
    let counted = batch(&["--json"], r#"{"key": "n", "increment": 5}"#).expect_code(0);
    assert!(counted.stdout.contains(r#""value":3"#), "{counted:?}");

    let writes = r#"{"key": "s", "increment": 1} {"key": "n", "increment": 1}"#;
    let stopped = batch(&[], writes).expect_code(5);
    assert_eq!(stopped.stdout, "s\t409 Key has another type\n");
    for mistake in [
        r#"{"key": "n", "increment": 1, "value": 1}"#,
        r#"{"key": "n", "increment": 1.5}"#,
        r#"{"key": "n", "value": 1, "id": "a"}"#,
        r#"{"key": "o", "fields": [1]}"#,
        r#"{"key": "s", "add": ["z"], "remove": ["y"]}"#,
    ] {
        batch(&[], mistake).expect_code(2);
    }
    assert_eq!(
        fixture.stdout_of(&["get", "n", "o", "s"]),
        "n\t3\no\t{\"a\":1}\ns\t[\"y\"]\n"
    );
}

#[test]
fn a_ttl_that_has_no_effect_gets_a_warning_with_the_remaining_time() {
    let fixture = Fixture::new();
    let created = fixture.run(&["update", "o", r#"{"a":1}"#, "--ttl=600"]);
    assert_eq!(created.expect_code(0).stderr, "");
    let updated = fixture.run(&["update", "o", r#"{"a":2}"#, "--ttl=3600", "--json"]);
    let updated = updated.expect_code(0);
    let words = ["warning", "--ttl had no effect", "expires in", "--expire"];
    assert!(
        words.iter().all(|it| updated.stderr.contains(it)),
        "{}",
        updated.stderr
    );
    let line: serde_json::Value = serde_json::from_str(&updated.stdout).unwrap();
    assert!(line["ttl"].as_f64().is_some_and(|it| it <= 600.0), "{line}");
}

#[test]
fn touch_expire_if_exists_and_force_work_alone_and_in_a_batch() {
    let fixture = Fixture::new();
    let ttl_of = |key| fixture.json(&["get", key, "--json"])["ttl"].as_f64();
    for arguments in [
        &["touch", "k", "60"][..],
        &["add", "k", "a", "--if-exists"],
        &["delete", "k"],
    ] {
        fixture.run(arguments).expect_code(3);
    }
    fixture.run(&["delete", "k", "--force"]).expect_code(0);
    fixture.stdout_of(&["increment", "k", "--expire=600"]);
    assert!(fixture.json(&["touch", "k", "3600", "--json"])["ttl"].as_f64() > Some(600.0));
    fixture.stdout_of(&["touch", "k", "never"]);
    assert_eq!(ttl_of("k"), None);
    fixture.run(&["touch", "k", "soon"]).expect_code(2);

    let writes = r#"{"key":"k","expire":600} {"key":"none","increment":1,"if-exists":true}
        {"key":"other","delete":true,"force":true} {"key":"s","add":["a"],"expire":null}"#;
    run_with_input(fixture.command(&["batch"]), writes).expect_code(0);
    assert!(ttl_of("k").is_some() && ttl_of("s").is_none());
    fixture.run(&["get", "none"]).expect_code(3);
}

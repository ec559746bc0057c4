//! Restores after clients have written the keys of a lost shard.

use serde_json::{Value, json};

use super::{assert_says, import};
use crate::support::requests::batch_write;
use crate::support::{Cluster, Metadata, Replica, TIMEOUT};

const MERGE: [&str; 3] = ["--shard", "s0", "--merge"];

/// A key, its write before the backup, and its write after the loss.
type Case = (&'static str, &'static str, &'static str);

const MERGED: &[Case] = &[
    (
        "field",
        r#""fields":{"a":1,"b":2}"#,
        r#""fields":{"b":3,"c":4}"#,
    ),
    ("put-object", r#""value":{"a":[1]}"#, r#""fields":{"b":3}"#),
    ("member", r#""add":["a","b"]"#, r#""add":["b","c"]"#),
    ("count", r#""increment":40"#, r#""increment":2"#),
    ("put-count", r#""value":40"#, r#""increment":-2"#),
    (
        "replay",
        r#""increment":5,"id":"a""#,
        r#""increment":5,"id":"a""#,
    ),
    (
        "initial",
        r#""increment":40"#,
        r#""increment":1,"id":"$initial","if-unchanged":null"#,
    ),
    ("expiring", r#""add":["a"],"ttl":9000"#, r#""add":["b"]"#),
    ("lasting", r#""increment":1"#, r#""increment":1,"ttl":9000"#),
    (
        "sliding",
        r#""add":["a"],"expire":900"#,
        r#""add":["b"],"expire":9000"#,
    ),
    (
        "only-deadline",
        r#""add":["a"],"ttl":9000"#,
        r#""add":["a"]"#,
    ),
];

const REPLACED: &[Case] = &[
    ("object", r#""fields":{"a":1}"#, r#""value":{"b":2}"#),
    ("list", r#""add":["a"]"#, r#""value":["b"]"#),
    ("reset", r#""increment":40"#, r#""value":0"#),
];

fn write(node: &Replica, key: &str, members: &str) {
    let writes = serde_json::from_str(&format!(r#"[{{"key":"{key}",{members}}}]"#)).unwrap();
    node.request(&batch_write(&writes, &Metadata::none()))
        .expect_status(200);
}

/// Returns a node with all writes, one with only the later ones, and the backup.
fn lose(cases: &[Case]) -> (Replica, Replica, String) {
    let intact = Replica::start();
    for (key, before, _) in cases {
        write(&intact, key, before);
    }
    let backup = intact.cli(&["export", "-o", "-"]).expect_code(0).stdout;
    let emptied = Replica::start();
    for (key, _, after) in cases {
        write(&intact, key, after);
        write(&emptied, key, after);
    }
    (intact, emptied, backup)
}

/// Returns each key with its value, and its rough lifetime.
fn state(node: &Replica, cases: &[Case]) -> Vec<Value> {
    let read = |(key, ..): &Case| {
        let found = node.get(key, &Metadata::none()).json();
        json!([
            key,
            found["value"],
            found["ttl"].as_f64().map(|it| (it / 1_000.0).ceil())
        ])
    };
    cases.iter().map(read).collect()
}

#[test]
fn a_merge_gives_the_values_of_a_shard_that_was_never_lost_however_often_it_runs() {
    let cases = [MERGED, REPLACED].concat();
    let (intact, emptied, backup) = lose(&cases);
    let expected = state(&intact, &cases);
    for node in [&emptied, &emptied, &intact] {
        import(node, &MERGE, &backup).expect_code(0);
        assert_eq!(state(node, &cases), expected);
    }
}

#[test]
fn missing_and_a_dry_run_name_the_keys_that_lack_parts_and_change_nothing() {
    let cases = [MERGED, REPLACED].concat();
    let (_, emptied, backup) = lose(&cases);
    let before = state(&emptied, &cases);
    let output = import(&emptied, &["--missing"], &backup).expect_code(0);
    for case in &cases {
        let is_named = output
            .stderr
            .contains(&format!("{:?}: kept, but it lacks", case.0));
        assert_eq!(is_named, MERGED.contains(case), "{case:?} in {output:?}");
    }
    let output = import(&emptied, &[&MERGE[..], &["--dry-run"]].concat(), &backup).expect_code(0);
    assert_says(&output, &format!("{} would be merged", MERGED.len()));
    assert_eq!(state(&emptied, &cases), before);
}

#[test]
fn parts_that_no_patch_can_restore_fail_the_merge() {
    let (_, emptied, backup) = lose(&[
        ("type", r#""value":"text""#, r#""increment":1"#),
        ("null", r#""value":{"a":null}"#, r#""fields":{"b":1}"#),
    ]);
    let output = import(&emptied, &MERGE, &backup).expect_code(1);
    assert_says(&output, "has another type");
    assert_says(&output, "whose value is null");
    import(&emptied, &["--merge"], &backup).expect_code(2);
}

#[test]
fn a_counter_takes_no_second_export_and_none_without_a_time() {
    let cases = [("count", r#""increment":40"#, r#""increment":2"#)];
    let (_, _, other) = lose(&[("count", r#""increment":30"#, r#""increment":2"#)]);
    let (intact, emptied, backup) = lose(&cases);
    let plain = emptied.cli(&["export"]).expect_code(0).stdout;
    assert_says(
        &import(&emptied, &MERGE, plain).expect_code(1),
        "needs the time",
    );
    import(&emptied, &MERGE, backup).expect_code(0);
    assert_says(
        &import(&emptied, &MERGE, other).expect_code(1),
        "that of another",
    );
    assert_eq!(state(&emptied, &cases), state(&intact, &cases));
}

#[test]
fn a_merge_is_refused_while_an_owner_may_hide_newer_keys() {
    let (_, _, backup) = lose(REPLACED);
    let mut cluster = Cluster::start(2);
    cluster[1].kill();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    assert_says(
        &import(&cluster[0], &MERGE, &backup).expect_code(1),
        "is down",
    );
    assert_eq!(cluster[0].fetch("/kvs").json()["keys"], json!([]));
    assert_says(
        &import(&cluster[0], &["--missing"], &backup).expect_code(0),
        "is down",
    );
}

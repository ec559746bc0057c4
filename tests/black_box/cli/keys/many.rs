//! The commands for many keys: `batch`, `get` with several keys, counts, and `delete --prefix`.

use super::Fixture;
use crate::support::process::run_with_input;
use crate::support::shards::{shard_of_node, sharded};
use crate::support::{Finished, Replica, TIMEOUT, timeouts};

fn batch(fixture: &Fixture, flags: &[&str], input: &str) -> Finished {
    run_with_input(fixture.command(&[&["batch"], flags].concat()), input)
}

#[test]
fn a_batch_reports_each_write_and_get_prints_the_keys_that_exist() {
    let fixture = Fixture::new();
    let writes =
        r#"{"key": "a", "value": 1.10} {"key": "b\n", "value": null} {"key": "c", "delete": true}"#;
    let written = batch(&fixture, &[], writes).expect_code(0);
    assert_eq!(written.stdout, "a\t201\n\"b\\n\"\t201\nc\t404\n");
    assert_eq!(
        fixture.stdout_of(&["get", "b\n", "a"]),
        "\"b\\n\"\tnull\na\t1.10\n"
    );
    assert_eq!(
        fixture.run(&["get", "c", "a"]).expect_code(3).stdout,
        "a\t1.10\n"
    );

    let writes = r#"[{"key": "a", "value": 2, "if-unchanged": null}, {"key": "d", "value": 3}]"#;
    let stopped = batch(&fixture, &[], writes).expect_code(4);
    assert_eq!(stopped.stdout, "a\t409 Key has changed\n");
    let unordered = batch(&fixture, &["--unordered"], writes).expect_code(4);
    assert_eq!(unordered.stdout, "a\t409 Key has changed\nd\t201\n");
}

#[test]
fn a_mistake_in_a_batch_is_named_and_nothing_is_written() {
    let fixture = Fixture::new();
    for (second, cause) in [
        (r#"{"key": "b", "value": 1, "tll": 5}"#, "tll"),
        (r#"{"key": "b"}"#, "needs either"),
        (r#"{"key": "b", "#, "EOF"),
    ] {
        let output = batch(
            &fixture,
            &[],
            &format!(r#"{{"key": "a", "value": 1}} {second}"#),
        );
        assert!(output.expect_code(2).stderr.contains(cause), "{second}");
    }
    assert_eq!(fixture.stdout_of(&["list", "--count"]), "0\n");
}

#[test]
fn a_prefix_is_counted_listed_in_reverse_and_deleted_only_with_consent() {
    let fixture = Fixture::new();
    let lines = (0..1_200).map(|number| format!("{{\"key\": \"t/{number:04}\", \"value\": 1}}\n"));
    run_with_input(fixture.command(&["import"]), &lines.collect::<String>()).expect_code(0);
    fixture.stdout_of(&["put", "t0", "1"]);
    assert_eq!(
        fixture.stdout_of(&["list", "t/", "--reverse", "--limit=2"]),
        "t/1199\nt/1198\n"
    );

    let unasked = fixture.run(&["delete", "--prefix", "t/"]).expect_code(2);
    assert!(unasked.stderr.contains("--yes"), "{unasked:?}");
    fixture
        .run(&["delete", "--prefix", "", "--yes"])
        .expect_code(2);
    assert_eq!(fixture.stdout_of(&["list", "t/", "--count"]), "1200\n");

    let deleted = fixture
        .run(&["delete", "--prefix", "t/", "--yes"])
        .expect_code(0);
    assert!(deleted.stderr.contains("deleted 1200 keys"), "{deleted:?}");
    assert_eq!(fixture.stdout_of(&["list"]), "t0\n");
}

#[test]
fn a_batch_goes_on_at_another_owner_if_one_hangs() {
    timeouts::use_defaults();
    let cluster = sharded(4, 2);
    let entry = &cluster[0];
    let others = cluster
        .iter()
        .filter(|it| shard_of_node(it) != shard_of_node(entry));
    // The node prefers one of the two owners.
    for owner in others.collect::<Vec<_>>() {
        let writes = (0..50).map(|key| format!("{{\"key\": \"{key}\", \"value\": 1}}"));
        let command = entry.cli_command(&["batch", "--unordered", "--fresh"]);
        owner.freeze();
        let output = run_with_input(command, &writes.collect::<String>());
        owner.thaw();
        assert_eq!(output.expect_code(0).stdout.lines().count(), 50);
        cluster.await_links(TIMEOUT);
    }
}

#[test]
fn get_names_every_absent_key() {
    let replica = Replica::start();
    replica.create("b", "1");
    let output = replica.cli(&["get", "a", "b", "c", "a"]).expect_code(3);
    assert_eq!(output.stdout, "b\t1\n");
    assert_eq!(
        output.last_stderr_line(),
        r#"causet: "a" and "c" do not exist"#
    );
}

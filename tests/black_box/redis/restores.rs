//! An import into a cluster whose Redis clients have gone on working, and an export for Redis.

use tempfile::TempDir;

use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, TIMEOUT};

/// Returns an empty node, and an export of another one that has run `commands`.
fn empty_node_and_backup(dir: &TempDir, commands: &[&str]) -> (Cluster, String) {
    let old = redis::site(1, &[]);
    Client::of(&old[0]).run_all(commands);
    let file = path_in(dir, "backup.jsonl");
    old[0].cli(&["export", "--output", &file]).expect_code(0);
    (redis::site(1, &[]), file)
}

#[test]
fn a_restore_spares_the_jobs_that_the_empty_nodes_have_taken() {
    let dir = temp_dir();
    let jobs = [
        "RPUSH jobs old",
        "ZADD delayed 1 old",
        "XADD log 1 f old",
        "HSET unacked job old",
        "SADD waiting old",
    ];
    let (new, file) = empty_node_and_backup(&dir, &[&jobs[..], &["RPUSH idle a b"]].concat());
    let mut client = Client::of(&new[0]);
    client.run_all(jobs.map(|it| it.replace("old", "new")));
    for flags in [&["import", "--dry-run", &file][..], &["import", &file]] {
        let messages = new[0].cli(flags).expect_code(1).stderr;
        for key in ["jobs", "delayed", "log", "unacked", "waiting"] {
            let refusal = format!(r#""redis/0/{key}": clients have created it"#);
            assert!(messages.contains(&refusal), "{messages}");
        }
    }
    client.expect_all(&[
        ("LRANGE jobs 0 -1", "[new]"),
        ("ZRANGE delayed 0 -1", "[new]"),
        ("HGET unacked job", "new"),
        ("LRANGE idle 0 -1", "[a b]"),
    ]);
    new[0].cli(&["import", "--overwrite", &file]).expect_code(0);
    new[0].cli(&["import", &file]).expect_code(0);
    client.expect("LRANGE jobs 0 -1", "[old]");
}

#[test]
fn a_merge_adds_the_counts_of_hashes_and_sorted_sets_once_and_fails_for_lost_jobs() {
    let dir = temp_dir();
    let counts = [
        "HINCRBY h n 5",
        "HINCRBYFLOAT h f 0.25",
        "ZINCRBY z 1.5 a",
        "HSET h set 7",
    ];
    let (new, file) = empty_node_and_backup(&dir, &[&counts[..], &["RPUSH jobs old"]].concat());
    let mut client = Client::of(&new[0]);
    client.run_all(counts);
    let merge = || new[0].cli(&["import", "--shard", "s0", "--merge", &file]);
    merge().expect_code(0);
    client.run_all(["HINCRBY h n 1", "DEL jobs", "RPUSH jobs new"]);
    let messages = merge().expect_code(1).stderr;
    assert!(messages.contains(r#""redis/0/jobs": kept"#), "{messages}");
    client.expect_all(&[("HMGET h n f set", "[11 0.5 7]"), ("ZSCORE z a", "3")]);
}

#[test]
fn a_merge_fails_for_a_count_that_a_client_has_begun_at_zero() {
    let dir = temp_dir();
    let counts = ["HSETNX h n 0", "HINCRBY h n 5"];
    let (new, file) = empty_node_and_backup(&dir, &counts);
    Client::of(&new[0]).run_all(counts);
    let output = new[0].cli(&["import", "--shard", "s0", "--merge", &file]);
    let messages = output.expect_code(1).stderr;
    assert!(messages.contains(r#""redis/0/h": it lacks"#), "{messages}");
}

#[test]
fn an_export_for_redis_fails_on_a_shortened_name_or_a_silent_node_unless_allowed() {
    let mut cluster = super::queues::two_sites(&[]);
    let check = |cluster: &Cluster, cause: &str| {
        let export = ["export", "--format", "redis", "--allow-incomplete"];
        for (flags, code) in [(&export[..3], 1), (&export, 0)] {
            let messages = cluster[0].cli(flags).expect_code(code).stderr;
            assert!(messages.contains(cause), "{messages}");
        }
    };
    let name = "k".repeat(2_000);
    Client::of(&cluster[0]).run_all([format!("SET {name} 1")]);
    check(&cluster, "will not find 1 key");
    Client::of(&cluster[0]).run_all([format!("DEL {name}")]);
    cluster[1].kill();
    cluster.await_views(TIMEOUT, &[0], &[0]);
    check(&cluster, "is down");
}

//! The commands of each release work against the nodes of the other one. `scripts/upgrade-check`
//! runs these tests.

use std::ffi::OsStr;

use serde_json::{Value, json};

use super::earlier_release::{await_level, await_well, cli, current, earlier};
use super::stored::QUEUES;
use crate::redis::reference::RedisServer;
use crate::support::files::{path_in, temp_dir};
use crate::support::redis::{self, Client};
use crate::support::{Cluster, Metadata, TIMEOUT};

/// Writes a key of each Redis type, to database 2.
const WRITES: [&str; 7] = [
    "SELECT 2",
    "SETEX session 9000 ada",
    "HINCRBYFLOAT hash f 1.5",
    "SADD set a",
    "ZADD scores 2 m",
    "RPUSH jobs a b",
    "XADD log 1-1 f v",
];

fn assert_has_writes(cluster: &Cluster) {
    cluster.await_convergence(TIMEOUT);
    let mut client = Client::of(&cluster[1]).select(2);
    client.expect_all(&[
        ("GET session", "ada"),
        ("HGETALL hash", "[f 1.5]"),
        ("SMEMBERS set", "[a]"),
        ("ZRANGE scores 0 -1 WITHSCORES", "[m 2]"),
        ("LRANGE jobs 0 -1", "[a b]"),
        ("XRANGE log - +", "[[1-1 [f v]]]"),
    ]);
    client.expect_ttl("session", 9_000);
}

fn site_running(program: &OsStr) -> Cluster {
    let cluster = redis::site_of((0..2).map(|_| redis::node(QUEUES).program(program)));
    await_level(&cluster, 5);
    cluster
}

/// Runs `check` with the commands of each release, and the program of the other one's nodes.
fn in_both_directions(check: fn(commands: &OsStr, nodes: &OsStr)) {
    for [commands, nodes] in [[earlier(), current()], [current(), earlier()]] {
        println!("the commands of {}", commands.display());
        check(&commands, &nodes);
    }
}

#[track_caller]
fn json_of(commands: &OsStr, cluster: &Cluster, command: &str) -> Value {
    let output = cli(commands, &cluster[0], &[command, "--json"]).expect_code(0);
    serde_json::from_str(&output.stdout).unwrap()
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn the_status_is_well_until_a_node_is_down() {
    in_both_directions(|commands, nodes| {
        let mut cluster = site_running(nodes);
        cluster[0].create("k", "1");
        cluster.await_convergence(TIMEOUT);
        await_well(commands, &cluster[0]);
        let status = json_of(commands, &cluster, "status");
        assert_eq!(status["warnings"], json!([]), "{status}");
        assert_eq!(
            status["notes"].as_array().map_or(0, Vec::len),
            0,
            "{status}"
        );
        for node in 0..2 {
            let shown = ["state", "keys"].map(|it| &status["replicas"][node][it]);
            assert_eq!(json!(shown), json!(["up", 1]), "{status}");
        }

        cluster[1].kill();
        let text = cli(commands, &cluster[0], &["status"])
            .expect_code(1)
            .stdout;
        let verdict = text.lines().next().unwrap();
        assert!(verdict.contains(&cluster[1].name()), "{text}");
    });
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_dismissal_reaches_all_nodes() {
    in_both_directions(|commands, nodes| {
        let cluster = site_running(nodes);
        let outcome = json_of(commands, &cluster, "dismiss");
        assert_eq!(outcome["dismissed"], json!(cluster.names()));
    });
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn the_import_of_an_export_restores_every_type() {
    in_both_directions(|commands, nodes| {
        let dir = temp_dir();
        let file = path_in(&dir, "backup.jsonl");
        let source = site_running(nodes);
        let increment = r#""increment":5,"id":"order-1""#;
        source[0]
            .patch("n", increment, &Metadata::none())
            .expect_status(201);
        Client::of(&source[0]).run_all(WRITES);
        cli(
            commands,
            &source[0],
            &["export", "--require-all", "--output", &file],
        )
        .expect_code(0);

        let restored = site_running(nodes);
        cli(commands, &restored[0], &["import", &file]).expect_code(0);
        assert_has_writes(&restored);
        let repeated = restored[0].patch("n", increment, &Metadata::none());
        assert_eq!(repeated.json()["value"], 5);
    });
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn the_import_of_a_running_redis_copies_every_type() {
    in_both_directions(|commands, nodes| {
        let Some(server) = RedisServer::start(&[]) else {
            return;
        };
        server.client().run_all(WRITES);
        let cluster = site_running(nodes);
        cli(commands, &cluster[0], &["import", &server.url()]).expect_code(0);
        assert_has_writes(&cluster);
    });
}

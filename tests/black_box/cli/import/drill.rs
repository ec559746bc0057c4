//! The procedures of `docs/guides/backup.md`, by its own commands, with all kinds of values.

use std::collections::BTreeMap;
use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::directories::cluster_in;
use crate::support::files::{path_in, temp_dir};
use crate::support::timeouts::{QUICK_RECOVERY, detect_silence};
use crate::support::{Cluster, Metadata, Replica, TIMEOUT, eventually, run, until};

const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/guides/backup.md");
/// Enough keys of each kind that both shards get some.
const COPIES: u32 = 8;

/// The shard, the value, and whether the key expires.
type State = BTreeMap<String, (Value, Value, bool)>;

/// Runs the commands of the first `sh` block below this heading, in `dir`.
#[track_caller]
fn follow(heading: &str, node: &Replica, dir: &TempDir) {
    let guide = fs::read_to_string(GUIDE).unwrap();
    let (_, section) = guide.split_once(&format!("# {heading}\n")).unwrap();
    let (_, block) = section.split_once("```sh\n").unwrap();
    for line in block.lines().take_while(|it| *it != "```") {
        let words = line.split_whitespace().take_while(|it| *it != "#");
        let mut command = node.cli_command(&words.skip(1).collect::<Vec<_>>());
        command.current_dir(dir.path());
        run(command).expect_code(0);
    }
}

fn patch(node: &Replica, key: &str, members: &str) {
    let response = node.patch(key, members, &Metadata::none());
    assert!(response.status < 300, "{response:?}");
}

fn order(node: &Replica, copy: u32, id: u32) {
    let members = format!(r#""increment":100,"id":"order-{id}""#);
    patch(node, &format!("sales-{copy}"), &members);
}

/// Changes every kind of value, and makes a key of the round's own.
fn write_round(node: &Replica, round: u32) {
    for copy in 0..COPIES {
        let fresh = Metadata::none();
        let value = json!({"round": round, "text": "two\nlines", "none": null}).to_string();
        node.put(&format!("plain-{copy}"), &value, &fresh);
        node.put(&format!("round-{round}-{copy}"), "1.50", &fresh);
        node.put(&format!("login-{copy}"), &round.to_string(), &fresh);
        patch(node, &format!("login-{copy}"), r#""expire":100000"#);
        patch(node, &format!("views-{copy}"), r#""increment":7"#);
        patch(
            node,
            &format!("tags-{copy}"),
            &format!(r#""add":["{round}"],"ttl":100000"#),
        );
        patch(
            node,
            &format!("profile-{copy}"),
            &format!(r#""fields":{{"{round}":[1]}}"#),
        );
        order(node, copy, round);
    }
}

fn await_well(node: &Replica) {
    eventually(TIMEOUT, "the cluster is well", || {
        let status = node.fetch("/status").json();
        (status["well"] == true).ok_or(status)
    });
}

fn state(node: &Replica) -> State {
    await_well(node);
    let keys = node.fetch("/kvs?limit=1000").json()["keys"].clone();
    let read = |key: String| {
        let found = node.get(&key, &Metadata::none()).json();
        let expires = found["ttl"].is_number();
        (
            key,
            (found["shard-id"].clone(), found["value"].clone(), expires),
        )
    };
    let keys: Vec<String> = serde_json::from_value(keys).unwrap();
    keys.into_iter().map(read).collect()
}

fn start_empty(cluster: &mut Cluster, dir: &TempDir, nodes: &[usize]) {
    for &node in nodes {
        cluster[node].kill();
        fs::remove_dir_all(path_in(dir, &node.to_string())).unwrap();
    }
    for &node in nodes {
        cluster[node].restart();
    }
    cluster.await_connected();
    await_well(&cluster[0]);
}

/// Replays the orders that the backup has, which must change nothing.
fn assert_restored(node: &Replica, expected: &State) {
    assert_eq!(&state(node), expected);
    (0..COPIES).for_each(|copy| order(node, copy, 1));
    assert_eq!(&state(node), expected);
}

#[test]
fn a_lost_shard_and_then_the_whole_cluster_are_restored_by_the_guide() {
    detect_silence();
    let [dir, backups] = [(); 2].map(|()| temp_dir());
    let mut cluster = cluster_in(&dir, 4, QUICK_RECOVERY);
    cluster[0].cli(&["reshard", "2"]).expect_code(0);
    write_round(&cluster[0], 1);
    let saved = state(&cluster[0]);
    follow("Back up", &cluster[0], &backups);
    write_round(&cluster[0], 2);
    let mut expected = state(&cluster[0]);

    let shard_of =
        |node: &Replica| node.fetch("/shard/node-shard-id").json()["node-shard-id"].clone();
    let lost: Vec<usize> = (0..4)
        .filter(|it| shard_of(&cluster[*it]) == "s1")
        .collect();
    start_empty(&mut cluster, &dir, &lost);
    expected.retain(|_, (shard, ..)| shard == "s0");
    expected.extend(saved.clone().into_iter().filter(|(_, it)| it.0 == "s1"));
    let is_lost = |key: &&String| key.starts_with("plain") && saved[*key].0 == "s1";
    let rewritten = saved.keys().find(is_lost).unwrap();
    until(TIMEOUT, "the shard takes writes", || {
        cluster[0].put(rewritten, "3", &Metadata::none()).status < 300
    });
    expected.get_mut(rewritten).unwrap().1 = json!(3);
    for (key, (_, value, _)) in expected.iter_mut().filter(|(_, it)| it.0 == "s1") {
        let (members, merged) = match key.split('-').next().unwrap() {
            "views" => (r#""increment":1"#, json!(8)),
            "tags" => (r#""add":["3"]"#, json!(["1", "3"])),
            "profile" => (r#""fields":{"3":0}"#, json!({"1": [1], "3": 0})),
            _ => continue,
        };
        patch(&cluster[0], key, members);
        *value = merged;
    }
    await_well(&cluster[0]);
    follow("Restore a shard", &cluster[0], &backups);
    assert_restored(&cluster[0], &expected);

    start_empty(&mut cluster, &dir, &[0, 1, 2, 3]);
    follow("Restore a cluster", &cluster[0], &backups);
    assert_restored(&cluster[0], &saved);
}

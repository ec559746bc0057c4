//! The view and the shards by commands, and which replica is asked.

use super::await_output;
use crate::support::ports::{self, loopback};
use crate::support::{Cluster, Metadata, causet, run};

#[test]
fn the_first_node_that_answers_is_asked_of_those_that_the_variable_names() {
    let cluster = Cluster::start(1);
    let (nobody, node) = (loopback(ports::take()), cluster[0].name());
    let mut command = causet(&["view"]);
    command.env("CAUSET_NODE", format!("{nobody}, http://{node}/"));
    let ended = run(command);
    assert_eq!(
        (ended.code, ended.stdout),
        (Some(0), format!("{node}\n")),
        "{}",
        ended.stderr
    );
    // The flag wins.
    let ended = cluster[0].cli(&["view", "--node", &nobody.to_string()]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
}

#[test]
fn a_variable_that_names_no_node_is_refused_by_name() {
    for arguments in [&["status"][..], &["export"], &["forget", "a:1", "--yes"]] {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", "http://a:1/path");
        let ended = run(command);
        assert_eq!(ended.code, Some(2), "{ended:?}");
        let said =
            "causet: CAUSET_NODE: \"http://a:1/path\" is no node; expected http://HOST:PORT\n";
        assert_eq!(ended.stderr, said);
    }
}

#[test]
fn a_replica_is_removed_from_the_view_and_taken_back() {
    let cluster = Cluster::start(2);
    let other = cluster[1].name();
    let ended = cluster[0].cli(&["view", "remove", &other]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let ended = cluster[0].cli(&["view"]);
    assert_eq!(ended.stdout, format!("{}\n", cluster[0].name()));
    let next = format!("causet view add {other} takes it back");
    await_output(&cluster[0], &["status"], 1, &next);

    let ended = cluster[0].cli(&["view", "add", &other]);
    assert!(ended.stdout.starts_with(&format!("{other} is added")));
    await_output(&cluster[0], &["view"], 0, &other);
    let ended = cluster[0].cli(&["view", "remove", "127.0.0.1:9"]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stderr.contains("127.0.0.1:9 is not in the view"));
}

#[test]
fn keys_are_dealt_to_as_many_shards_as_are_asked_for() {
    let cluster = Cluster::start(4);
    for key in 0..20 {
        cluster[0]
            .put(&format!("key{key}"), "1", &Metadata::none())
            .expect_status(201);
    }
    let ended = cluster[0].cli(&["reshard", "2"]);
    let said = "resharded: 2 shards, and all replicas have what they keep\n";
    assert_eq!(
        (ended.code, ended.stdout.as_str()),
        (Some(0), said),
        "{ended:?}"
    );

    let ended = cluster[0].cli(&["shards"]);
    let rows: Vec<Vec<&str>> = ended
        .stdout
        .lines()
        .skip(1)
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!((rows[0][0], rows[1][0]), ("s0", "s1"), "{ended:?}");
    let keys: u32 = rows.iter().map(|row| row[1].parse::<u32>().unwrap()).sum();
    assert_eq!(keys, 20, "{ended:?}");
    let mut members: Vec<&str> = rows.iter().flat_map(|row| &row[2..]).copied().collect();
    members.sort_unstable();
    let all: Vec<String> = (0..4).map(|place| cluster[place].name()).collect();
    assert_eq!(members, all);

    let member = rows[1][2];
    let ended = cluster[0].cli(&["add-member", "s1", member]);
    assert_eq!(ended.stdout, format!("{member} keeps s1\n"), "{ended:?}");
    let ended = cluster[0].cli(&["add-member", "s0", member]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stderr.contains("Node is in another shard; "));
    let ended = cluster[0].cli(&["reshard", "3"]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stderr.contains("each shard needs two"), "{ended:?}");
}

#[test]
fn a_shard_that_loses_its_replicas_is_told_and_not_dealt_away() {
    let mut cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    cluster[1].kill();
    await_output(&cluster[0], &["status"], 1, "is down");
    let ended = cluster[0].cli(&["export"]);
    assert!(
        ended
            .stderr
            .contains("what only it has is not in this export"),
        "{ended:?}"
    );
    let ended = cluster[0].cli(&["forget", &cluster[1].name(), "--yes"]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    await_output(
        &cluster[0],
        &["status"],
        1,
        "s1 has fewer than two replicas",
    );
    cluster[3].kill();
    await_output(&cluster[0], &["status"], 1, "is down");
    let ended = cluster[0].cli(&["reshard", "1"]);
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stderr.contains("no replica of s1 is up"), "{ended:?}");
}

/// Those that `causet --help` names.
fn commands() -> Vec<String> {
    let help = run(causet(&["--help"])).stdout;
    let list = help.split("Commands:\n").nth(1).unwrap();
    let lines = list.lines().take_while(|line| !line.is_empty());
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names
        .filter(|name| !name.is_empty())
        .map(ToOwned::to_owned)
        .collect()
}

#[test]
fn shells_and_man_learn_of_every_command() {
    let commands = commands();
    assert!(commands.len() > 10, "{commands:?}");
    for asked in [
        &["completions", "bash"][..],
        &["completions", "zsh"],
        &["completions", "fish"],
        &["man"],
    ] {
        let ended = run(causet(asked));
        assert_eq!(ended.code, Some(0), "{ended:?}");
        let text = ended.stdout.replace("\\-", "-");
        for command in &commands {
            assert!(text.contains(command.as_str()), "{asked:?}: {command}");
        }
    }
    let page = run(causet(&["man", "status"]));
    assert!(page.stdout.contains("--watch") || page.stdout.contains("\\-\\-watch"));
    let none = run(causet(&["man", "nothing"]));
    assert_eq!(none.code, Some(2), "{none:?}");
}

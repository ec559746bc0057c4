//! `causet view`, `shards`, `reshard` and `add-member`, the selection of a node, and the generated
//! completions and manual pages.

use super::await_output;
use crate::support::ports::{self, loopback};
use crate::support::{Cluster, Metadata, causet, run};

#[test]
fn the_first_responding_node_in_causet_node_is_used() {
    let cluster = Cluster::start(1);
    let closed = loopback(ports::take());
    let node = cluster[0].name();
    let mut command = causet(&["view"]);
    command.env("CAUSET_NODE", format!("{closed}, http://{node}/"));
    let output = run(command);
    assert_eq!(
        (output.code, output.stdout),
        (Some(0), format!("{node}\n")),
        "{}",
        output.stderr
    );
    // The flag takes precedence over the variable.
    let output = cluster[0].cli(&["view", "--node", &closed.to_string()]);
    assert_eq!(output.code, Some(1), "{output:?}");
}

#[test]
fn an_invalid_causet_node_is_reported_by_name() {
    for arguments in [&["status"][..], &["export"], &["forget", "a:1", "--yes"]] {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", "http://a:1/path");
        let output = run(command);
        assert_eq!(output.code, Some(2), "{output:?}");
        let expected = "causet: CAUSET_NODE: \"http://a:1/path\" is not a node; expected http://HOST:PORT or https://HOST:PORT\n";
        assert_eq!(output.stderr, expected);
    }
}

#[test]
fn a_replica_can_be_removed_from_the_view_and_added_again() {
    let cluster = Cluster::start(2);
    let other = cluster[1].name();
    let output = cluster[0].cli(&["view", "remove", &other]);
    assert_eq!(output.code, Some(0), "{output:?}");
    let output = cluster[0].cli(&["view"]);
    assert_eq!(output.stdout, format!("{}\n", cluster[0].name()));
    let next = format!("causet view add {other} takes it back");
    await_output(&cluster[0], &["status"], 1, &next);

    let output = cluster[0].cli(&["view", "add", &other]);
    assert!(output.stdout.starts_with(&format!("{other} is added")));
    await_output(&cluster[0], &["view"], 0, &other);
    let output = cluster[0].cli(&["view", "remove", "127.0.0.1:9"]);
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(output.stderr.contains("127.0.0.1:9 is not in the view"));
}

#[test]
fn a_reshard_spreads_keys_and_replicas_over_the_requested_shards() {
    let cluster = Cluster::start(4);
    for key in 0..20 {
        cluster[0]
            .put(&format!("key{key}"), "1", &Metadata::none())
            .expect_status(201);
    }
    let output = cluster[0].cli(&["reshard", "2"]);
    let expected = "resharded: 2 shards, and all replicas have their keys\n";
    assert_eq!(
        (output.code, output.stdout.as_str()),
        (Some(0), expected),
        "{output:?}"
    );

    let output = cluster[0].cli(&["shards"]);
    let rows: Vec<Vec<&str>> = output
        .stdout
        .lines()
        .skip(1)
        .map(|line| line.split_whitespace().collect())
        .collect();
    assert_eq!((rows[0][0], rows[1][0]), ("s0", "s1"), "{output:?}");
    let keys: u32 = rows.iter().map(|row| row[1].parse::<u32>().unwrap()).sum();
    assert_eq!(keys, 20, "{output:?}");
    let mut members: Vec<&str> = rows.iter().flat_map(|row| &row[2..]).copied().collect();
    members.sort_unstable();
    assert_eq!(members, cluster.names());

    let member = rows[1][2];
    let output = cluster[0].cli(&["add-member", "s1", member]);
    assert_eq!(
        output.stdout,
        format!("{member} is a replica of s1\n"),
        "{output:?}"
    );
    let output = cluster[0].cli(&["add-member", "s0", member]);
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(output.stderr.contains("Node is in another shard; "));
    let output = cluster[0].cli(&["reshard", "3"]);
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(output.stderr.contains("each shard needs two"), "{output:?}");
}

#[test]
fn a_shard_that_loses_its_replicas_is_reported_and_blocks_a_reshard() {
    let mut cluster = Cluster::with_settings(4, &[("shard-count", "2")]);
    cluster[1].kill();
    await_output(&cluster[0], &["status"], 1, "is down");
    let output = cluster[0].cli(&["export"]);
    assert!(
        output
            .stderr
            .contains("writes that only it has are not in this export"),
        "{output:?}"
    );
    let output = cluster[0].cli(&["forget", &cluster[1].name(), "--yes"]);
    assert_eq!(output.code, Some(0), "{output:?}");
    await_output(
        &cluster[0],
        &["status"],
        1,
        "s1 has fewer than two replicas",
    );
    cluster[3].kill();
    await_output(&cluster[0], &["status"], 1, "is down");
    let output = cluster[0].cli(&["reshard", "1"]);
    assert_eq!(output.code, Some(1), "{output:?}");
    assert!(
        output.stderr.contains("no replica of s1 is up"),
        "{output:?}"
    );
}

/// Returns the commands that `causet --help` lists.
fn commands() -> Vec<String> {
    let help = run(causet(&["--help"])).stdout;
    let lines = help.lines().take_while(|line| *line != "Options:");
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names
        .filter(|name| !name.is_empty())
        .map(ToOwned::to_owned)
        .collect()
}

#[test]
fn completions_and_manual_pages_cover_every_command() {
    let commands = commands();
    assert!(commands.len() > 10, "{commands:?}");
    for (arguments, entry) in [
        (&["completions", "bash"][..], "causet,NAME)"),
        (&["completions", "zsh"], "\n'NAME:"),
        (&["completions", "fish"], "-a \"NAME\""),
        (&["man"], "causet-NAME(1)"),
    ] {
        let output = run(causet(arguments)).expect_code(0);
        let text = output.stdout.replace("\\-", "-");
        for command in &commands {
            let entry = entry.replace("NAME", command);
            assert!(text.contains(&entry), "{arguments:?}: {entry}");
        }
    }
    let page = run(causet(&["man", "status"])).expect_code(0);
    assert!(page.stdout.contains(r"\-\-watch"), "{page:?}");
    let unknown = run(causet(&["man", "nothing"]));
    assert_eq!(unknown.code, Some(2), "{unknown:?}");
}

//! The view and the shards by commands, and which replica is asked.

use crate::replicas::Replicas;
use crate::support::{causet, free_ports, loopback, run};

#[actix_rt::test]
async fn the_first_node_that_answers_is_asked_of_those_that_the_variable_names() {
    let cluster = Replicas::start(1, &[]).await;
    let (nobody, node) = (loopback(free_ports(1).start), cluster.address(0));
    let mut command = causet(&["view"]);
    command.env("CAUSET_NODE", format!("{nobody}, http://{node}/"));
    let ended = run(command).await;
    assert_eq!(
        (ended.code, ended.stdout),
        (Some(0), format!("{node}\n")),
        "{}",
        ended.stderr
    );
    // The flag wins.
    let ended = cluster.ask(&["view", "--node", &nobody.to_string()]).await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
}

#[actix_rt::test]
async fn a_variable_that_names_no_node_is_refused_by_name() {
    for arguments in [&["status"][..], &["export"], &["forget", "a:1", "--yes"]] {
        let mut command = causet(arguments);
        command.env("CAUSET_NODE", "http://a:1/path");
        let ended = run(command).await;
        assert_eq!(ended.code, Some(2), "{ended:?}");
        let said =
            "causet: CAUSET_NODE: \"http://a:1/path\" is no node; expected http://HOST:PORT\n";
        assert_eq!(ended.stderr, said);
    }
}

#[actix_rt::test]
async fn a_replica_is_removed_from_the_view_and_taken_back() {
    let cluster = Replicas::start(2, &[]).await;
    let other = cluster.address(1);
    let ended = cluster.ask(&["view", "remove", &other]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let ended = cluster.ask(&["view"]).await;
    assert_eq!(ended.stdout, format!("{}\n", cluster.address(0)));
    let next = format!("causet view add {other} takes it back");
    cluster.ask_until(&["status"], 1, &next).await;

    let ended = cluster.ask(&["view", "add", &other]).await;
    assert!(ended.stdout.starts_with(&format!("{other} is added")));
    cluster.ask_until(&["view"], 0, &other).await;
    let ended = cluster.ask(&["view", "remove", "127.0.0.1:9"]).await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stderr.contains("127.0.0.1:9 is not in the view"));
}

#[actix_rt::test]
async fn keys_are_dealt_to_as_many_shards_as_are_asked_for() {
    let cluster = Replicas::start(4, &[]).await;
    for key in 0..20 {
        cluster.write(0, &format!("key{key}")).await;
    }
    let ended = cluster.ask(&["reshard", "2"]).await;
    let said = "resharded: 2 shards, and all replicas have what they keep\n";
    assert_eq!(
        (ended.code, ended.stdout.as_str()),
        (Some(0), said),
        "{ended:?}"
    );

    let ended = cluster.ask(&["shards"]).await;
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
    let all: Vec<String> = (0..4).map(|place| cluster.address(place)).collect();
    assert_eq!(members, all);

    let member = rows[1][2];
    let ended = cluster.ask(&["add-member", "s1", member]).await;
    assert_eq!(ended.stdout, format!("{member} keeps s1\n"), "{ended:?}");
    let ended = cluster.ask(&["add-member", "s0", member]).await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stderr.contains("Node is in another shard; "));
    let ended = cluster.ask(&["reshard", "3"]).await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stderr.contains("each shard needs two"), "{ended:?}");
}

#[actix_rt::test]
async fn a_shard_that_loses_its_replicas_is_told_and_not_dealt_away() {
    let cluster = Replicas::start(4, &[("SHARD_COUNT", "2")]).await;
    cluster.send("KILL", 1);
    cluster.ask_until(&["status"], 1, "is down").await;
    let ended = cluster.ask(&["export"]).await;
    assert!(
        ended
            .stderr
            .contains("what only it has is not in this export"),
        "{ended:?}"
    );
    let ended = cluster.ask(&["forget", &cluster.address(1), "--yes"]).await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    cluster
        .ask_until(&["status"], 1, "s1 has fewer than two replicas")
        .await;
    cluster.send("KILL", 3);
    cluster.ask_until(&["status"], 1, "is down").await;
    let ended = cluster.ask(&["reshard", "1"]).await;
    assert_eq!(ended.code, Some(1), "{ended:?}");
    assert!(ended.stderr.contains("no replica of s1 is up"), "{ended:?}");
}

/// Those that `causet --help` names.
async fn commands() -> Vec<String> {
    let help = run(causet(&["--help"])).await.stdout;
    let list = help.split("Commands:\n").nth(1).unwrap();
    let lines = list.lines().take_while(|line| !line.is_empty());
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names
        .filter(|name| !name.is_empty())
        .map(ToOwned::to_owned)
        .collect()
}

#[actix_rt::test]
async fn shells_and_man_learn_of_every_command() {
    let commands = commands().await;
    assert!(commands.len() > 10, "{commands:?}");
    for asked in [
        &["completions", "bash"][..],
        &["completions", "zsh"],
        &["completions", "fish"],
        &["man"],
    ] {
        let ended = run(causet(asked)).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
        let text = ended.stdout.replace("\\-", "-");
        for command in &commands {
            assert!(text.contains(command.as_str()), "{asked:?}: {command}");
        }
    }
    let page = run(causet(&["man", "status"])).await;
    assert!(page.stdout.contains("--watch") || page.stdout.contains("\\-\\-watch"));
    let none = run(causet(&["man", "nothing"])).await;
    assert_eq!(none.code, Some(2), "{none:?}");
}

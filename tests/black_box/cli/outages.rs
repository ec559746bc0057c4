//! The commands in a cluster whose members are away, replaced or incomplete.

use causet::core::id::writer::Member;
use causet::core::sharding::map::ShardMap;

use super::await_output;
use crate::support::{Cluster, Metadata, Replica, ReplicaBuilder, Request, TIMEOUT};

/// Prepares the nodes of two shards, in address order.
fn builders(count: usize) -> Vec<ReplicaBuilder> {
    let builder = |_| Replica::builder().settings(&[("shard-count", "2")]);
    let mut builders: Vec<_> = (0..count).map(builder).collect();
    builders.sort_by_key(ReplicaBuilder::address);
    builders
}

fn start(builders: Vec<ReplicaBuilder>) -> Cluster {
    let cluster = Cluster::spawn(builders);
    cluster.await_ready();
    cluster.await_watermarks();
    cluster
}

/// Asserts the exit code of a command, and that its standard error contains `text`.
#[track_caller]
fn assert_says(replica: &Replica, arguments: &[&str], code: i32, text: &str) {
    let output = replica.cli(arguments).expect_code(code);
    assert!(output.stderr.contains(text), "{output:?}");
}

#[test]
fn members_that_are_away_count_as_down_until_an_operator_forgets_them() {
    let zoned = builders(5).into_iter().zip(["a", "b", "a", "b", "a"]);
    let zoned = zoned.map(|(it, zone)| it.settings(&[("zone", zone), ("forget-after-ms", "1000")]));
    let mut cluster = start(zoned.collect());
    let away = cluster.names_of(&[1, 3]);
    cluster[1].kill();
    await_output(
        &cluster[0],
        &["status"],
        1,
        &format!("is down: {} (away)", away[0]),
    );
    assert_says(
        &cluster[0],
        &["export"],
        0,
        &format!("{} is down: writes that only", away[0]),
    );

    cluster[3].kill();
    let node = &cluster[0];
    node.await_gauge("causet_member_away", 2);
    await_output(
        node,
        &["status"],
        1,
        "zone b is down and away (2 of 5 replicas",
    );
    assert_says(node, &["export"], 1, "no replica of shard s1 is up");
    assert_says(node, &["shards"], 1, "no replica of s1 responds");
    assert_says(node, &["reshard", "1"], 1, "no replica of s1 is up");
    assert_says(
        node,
        &["add-member", "s1", &away[0]],
        1,
        "no replica of s1 is up",
    );
    assert_says(node, &["view", "remove", &away[0]], 1, "causet forget");
    assert_eq!(node.view(), cluster.names_of(&[0, 2, 4]));
    node.fetch("/shard/key-count/s1").expect_status(503);

    let reshard = Request::new("PUT", "/shard/reshard").body(r#"{"shard-count":1}"#);
    for member in &away {
        let refused = node
            .request(&reshard)
            .expect_error(503, "A shard has no replica up");
        assert_eq!(refused.json()["shard-id"], "s1");
        assert!(refused.member("detail").is_none() && refused.header("retry-after").is_some());
        assert_says(node, &["forget", member, "--yes"], 0, "it is away");
    }
    let resharded = node.cli(&["reshard", "1"]).expect_code(0);
    assert!(resharded.stdout.starts_with("resharded"), "{resharded:?}");
    await_output(node, &["status"], 0, "well: 3 of 3");
}

#[test]
fn a_replacement_with_the_current_view_changes_no_shard_and_status_says_how_to_add_it() {
    let mut members = builders(12);
    let spares = members.split_off(4);
    let mut cluster = start(members);
    let keys = || (0..20).map(|number| format!("key{number}"));
    keys().for_each(|key| drop(cluster[0].create(&key, "1")));
    cluster.await_convergence(TIMEOUT);
    cluster[1].kill();
    cluster.await_views(TIMEOUT, &[0, 2, 3], &[0, 2, 3]);

    // Any spare derives a map in which nodes 2 and 3 swap. The highest ID is the likeliest to win.
    let view = cluster.names_of(&[0, 2, 3]);
    let derived_id = |spare: &ReplicaBuilder| {
        let names = view.iter().cloned().chain([spare.address().to_string()]);
        ShardMap::initial(names.map(|it| Member::new(it.parse().unwrap())), 2)
            .unwrap()
            .id()
    };
    let spare = spares.into_iter().max_by_key(derived_id).unwrap();
    let replacement = spare.view(view.join(",")).start();
    let name = replacement.name();
    await_output(
        &cluster[0],
        &["status"],
        1,
        &format!("run causet add-member s1 {name}"),
    );
    for (node, shard) in [(0, "s0"), (2, "s0"), (3, "s1")] {
        assert_eq!(
            cluster[node].fetch("/shard/node-shard-id").json()["node-shard-id"],
            shard
        );
        for key in keys() {
            cluster[node]
                .get(&key, &Metadata::none())
                .expect_status(200);
        }
    }

    cluster[0].cli(&["add-member", "s1", &name]).expect_code(0);
    cluster[0]
        .cli(&["forget", &cluster[1].name(), "--yes"])
        .expect_code(0);
    await_output(&replacement, &["status"], 0, "well: 4 of 4");
}

#[test]
fn an_incomplete_copy_is_not_exported_until_its_source_is_forgotten() {
    let mut cluster = start(builders(4));
    cluster[0].create("soup", "1");
    cluster[1].kill();
    cluster[3].kill();
    cluster.await_views(TIMEOUT, &[0, 2], &[0, 2]);
    cluster[1].restart();
    cluster[1].await_ready();
    let node = &cluster[0];
    let source = cluster[3].name();
    await_output(
        node,
        &["status"],
        1,
        &format!("slots; it waits for {source}"),
    );
    assert_says(
        node,
        &["export"],
        1,
        &format!("has not copied all keys from {source}"),
    );

    node.cli(&["forget", &source, "--yes"]).expect_code(0);
    await_output(node, &["export"], 0, "");
}

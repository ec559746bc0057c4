//! The network fails while nodes copy their slots.

use std::fs;
use std::time::Duration;

use serde_json::json;

use crate::rigs::wan::{Path, Wan};
use crate::support::contents::{Contents, assert_lists};
use crate::support::files::{path_in, temp_dir};
use crate::support::outages::{
    CAUGHT_UP, LONG_TIMEOUT, await_caught_up, await_problem, await_well, start, stored,
};
use crate::support::waiting::now;
use crate::support::{
    Cluster, Metadata, Process, Replica, Request, TIMEOUT, always, eventually, http, requests,
    until,
};

/// Makes a copy take many pages, so that a test can interrupt it after the first.
const SMALL_PAGES: (&str, &str) = ("batch-max-bytes", "131072");

/// Returns a path over which the copy of a shard takes about three seconds.
fn slow_path() -> Path {
    Path::round_trip_ms(2).megabits_per_second(3)
}

/// Writes about 1 MB to each shard, and waits until all owners have it.
fn fill(cluster: &Cluster) -> Contents {
    let entry = |n| (format!("key{n}"), json!(format!("{n:>10000}")));
    let contents: Contents = (0..200).map(entry).collect();
    for (key, value) in &contents {
        let put = requests::put(key, &value.to_string(), &Metadata::none());
        eventually(TIMEOUT, "the key is written", || {
            let response = cluster[0].request(&put);
            (response.status < 300).ok_or(response)
        });
    }
    cluster.await_convergence(LONG_TIMEOUT);
    contents
}

/// Returns the number of keys that the node has copied from its peers since its start.
fn copied_keys(node: &Replica) -> f64 {
    node.metrics().sum(&["causet_repaired_keys_total"])
}

#[test]
fn the_checks_pass_only_after_a_whole_copy_so_replacing_both_disks_of_a_shard_loses_nothing() {
    let Some(wan) = Wan::two_regions(slow_path()) else {
        return;
    };
    let dir = temp_dir();
    let nodes = [0, 0, 0, 1].map(|region| {
        let node = wan.replica(region);
        let data = path_in(&dir, &node.address().to_string());
        node.settings(&[("data-dir", &data), SMALL_PAGES])
    });
    let replace_disk = |node: &mut Replica| {
        node.kill();
        fs::remove_dir_all(path_in(&dir, &node.name())).unwrap();
        node.restart();
        http::await_status(node.endpoint(), "/metrics", 200);
    };
    let mut cluster = start(nodes, &[""; 4]);
    let contents = fill(&cluster);
    let share = stored(&cluster[1], "keys");

    replace_disk(&mut cluster[3]);
    let node = &cluster[3];
    until(TIMEOUT, "the copy has begun", || copied_keys(node) > 0.0);
    wan.partition(1);
    // This outlasts the start-up grace, during which a node waits for any member.
    always(now(), Duration::from_secs(13), || {
        let status = node.fetch(CAUGHT_UP).status;
        assert_eq!(status, 503, "with {} of {share} keys", copied_keys(node));
    });
    await_problem(&cluster[0], &[&node.name()]);

    wan.heal();
    await_caught_up(node);
    assert_eq!(stored(node, "keys"), share);
    await_well(&cluster[0]);

    // This time the operator relies on the other check.
    replace_disk(&mut cluster[1]);
    await_well(&cluster[0]);
    assert_eq!(stored(&cluster[1], "keys"), share);
    assert_lists(&cluster[1], &contents, &Metadata::none());
}

/// Asserts that `node` neither reports `key` as absent nor lets a client create it.
fn assert_never_absent(node: &Replica, key: &str) {
    let read = node.get(key, &Metadata::none());
    assert!(matches!(read.status, 200 | 503), "{key}: {read:?}");
    let create = json!({"value": "overwritten", "if-unchanged": null});
    let write = node.request(&Request::new("PUT", &format!("/kvs/{key}")).json(&create));
    assert!(matches!(write.status, 409 | 503), "{key}: {write:?}");
}

#[test]
fn a_reshard_stays_pending_while_the_link_between_the_zones_is_cut() {
    // Each node has a region of its own. Each zone has both owners of one shard.
    let within = [(0, 2), (1, 3)].map(|(a, b)| (a, b, Path::round_trip_ms(0)));
    let between = [(0, 1), (0, 3), (1, 2), (2, 3)].map(|(a, b)| (a, b, slow_path()));
    let Some(wan) = Wan::new(&[&within[..], &between].concat()) else {
        return;
    };
    let nodes = (0..4).map(|region| wan.replica(region).settings(&[SMALL_PAGES]));
    let cluster = start(nodes, &["east", "west", "east", "west"]);
    let contents = fill(&cluster);

    let before = copied_keys(&cluster[0]);
    let mut reshard = Process::spawn(cluster[0].cli_command(&["reshard", "1"]));
    until(TIMEOUT, "the copy has begun", || {
        copied_keys(&cluster[0]) > before
    });
    wan.partition_group(&[1, 3]);
    // The copy has lengthened the round trips, and with them the failure detection.
    cluster.await_views(LONG_TIMEOUT, &[0, 2], &[0, 2]);
    let mut probes = contents.keys().cycle().zip(cluster.iter().cycle());
    always(now(), Duration::from_secs(5), || {
        let (key, node) = probes.next().unwrap();
        assert_never_absent(node, key);
        assert_eq!(reshard.exit_status(), None, "{}", reshard.stdout());
    });
    await_problem(&cluster[0], &["reshard", "wait", &cluster[1].name()]);
    let progress = reshard.await_stderr_line("cannot be reached");
    assert!(
        [1, 3]
            .iter()
            .any(|&it| progress.contains(&cluster[it].name())),
        "{progress}"
    );

    wan.heal();
    reshard.finish_within(LONG_TIMEOUT).expect_code(0);
    await_well(&cluster[0]);
    for node in cluster.iter() {
        assert_eq!(stored(node, "keys"), 200);
        assert_lists(node, &contents, &Metadata::none());
    }
}

//! The level, with real nodes of an earlier release. `scripts/upgrade-check` runs these tests. Some
//! need 0.1.0, which has no PATCH, and others 0.2.0. They pass without checks beside the other one.

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::Path;

use serde_json::json;

use crate::api::patches::LEVEL_BLOCKED;
use crate::support::directories::{assert_found, format_of, persistent};
use crate::support::files::{TempDir, path_in, read_files, temp_dir};
use crate::support::outages::await_problem;
use crate::support::requests::{batch_write, forced_delete, raise_level, raise_level_to};
use crate::support::{
    Cluster, Metadata, Replica, ReplicaBuilder, TIMEOUT, causet, eventually, http, timeouts, until,
};

const INCREMENT: &str = r#""increment":1"#;

/// Returns the path of the earlier release, unless that release has levels.
fn release_without_levels() -> Option<OsString> {
    let earlier = env::var_os("CAUSET_TEST_EARLIER_BINARY").expect("an earlier release");
    let replica = Replica::builder().program(&earlier).start();
    (replica.fetch("/level").status == 404).then_some(earlier)
}

/// Returns the path of the earlier release, if its highest level is 2.
fn release_without_touches() -> Option<OsString> {
    let earlier = env::var_os("CAUSET_TEST_EARLIER_BINARY").expect("an earlier release");
    let replica = Replica::builder().program(&earlier).start();
    (replica.request(&raise_level_to(3)).status == 400).then_some(earlier)
}

fn current() -> OsString {
    causet(&[]).get_program().to_owned()
}

/// Starts one node for each program, at level 1. Its data directory is named after its index.
fn start(dir: &TempDir, programs: [&OsStr; 3]) -> Cluster {
    // The two builds must work together with the timeouts that operators have.
    timeouts::use_defaults();
    let node = |n: usize| persistent(&path_in(dir, &n.to_string())).program(programs[n]);
    Cluster::upgraded((0..programs.len()).map(node).collect())
}

fn formats(dir: &TempDir) -> [u32; 3] {
    ["0", "1", "2"].map(|node| format_of(&path_in(dir, node)))
}

fn replace_program(cluster: &mut Cluster, node: usize, program: &OsStr) {
    cluster[node].stop();
    cluster[node].restart_as(program);
    http::await_status(cluster[node].endpoint(), "/ready?caught-up", 200);
    cluster.await_links(TIMEOUT);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_patch_names_the_old_node_and_works_after_its_upgrade() {
    let Some(earlier) = release_without_levels() else {
        return;
    };
    let dir = temp_dir();
    let current = current();
    let mut cluster = start(&dir, [&current, &current, &earlier]);
    let metadata = cluster[2].create("n", "41");
    let patch = cluster[0].patch("n", INCREMENT, &metadata);
    for refusal in [patch, cluster[1].request(&raise_level())] {
        let body = refusal.expect_error(503, LEVEL_BLOCKED).json();
        assert_eq!(body["nodes"], json!([cluster[2].name()]));
    }
    cluster[2]
        .patch("n", INCREMENT, &metadata)
        .expect_status(405);
    assert_eq!(formats(&dir), [2; 3]);

    replace_program(&mut cluster, 2, &current);
    let patched = cluster[0].patch("n", INCREMENT, &metadata);
    let metadata = patched.expect_result(200, "updated").metadata();
    for replica in cluster.iter() {
        assert_found(replica, "n", "42", &metadata);
    }
    assert_eq!(formats(&dir), [3; 3]);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_cluster_that_never_patched_goes_back_with_its_directories() {
    let Some(earlier) = release_without_levels() else {
        return;
    };
    let dir = temp_dir();
    let current = current();
    let mut cluster = start(&dir, [&current; 3].map(OsString::as_os_str));
    let metadata = cluster[0].create("k", "1");
    cluster[1]
        .patch("k", r#""increment":"1""#, &metadata)
        .expect_status(400);
    cluster[2]
        .cli(&["verify", "--seconds=1", "--keys=2"])
        .expect_code(0);
    cluster.await_convergence(TIMEOUT);

    // No node stays up, so the key can only come from the directories.
    cluster.stop_all();
    assert_eq!(formats(&dir), [2; 3]);
    (0..3).for_each(|node| cluster[node].restart_as(&earlier));
    cluster.await_ready();
    for replica in cluster.iter() {
        assert_found(replica, "k", "1", &metadata);
    }
    let report = cluster[0].cli(&["verify", "--seconds=1", "--keys=2"]);
    let report = report.expect_code(0).stdout;
    assert!(
        report.contains("skipped: the cluster is at level 1"),
        "{report}"
    );
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn at_level_2_the_old_release_neither_opens_a_directory_nor_joins() {
    let Some(earlier) = release_without_levels() else {
        return;
    };
    let dir = temp_dir();
    let current = current();
    let mut cluster = start(&dir, [&current; 3].map(OsString::as_os_str));
    let created = cluster[2].patch("n", INCREMENT, &Metadata::none());
    let metadata = created.expect_status(201).metadata();
    cluster.await_convergence(TIMEOUT);

    cluster[2].stop();
    let directory = path_in(&dir, "2");
    let before = read_files(Path::new(&directory));
    cluster[2].restart_as(&earlier);
    assert_eq!(cluster[2].await_exit(TIMEOUT).code(), Some(1));
    let log = cluster[2].log();
    assert!(
        log.contains("later version") && log.contains("format 3"),
        "{log}"
    );
    assert_eq!(before, read_files(Path::new(&directory)));

    cluster[2].restart_with(&[("data-dir", &path_in(&dir, "empty"))]);
    let series = format!(
        r#"causet_peer_incompatible{{peer="{}"}}"#,
        cluster[2].name()
    );
    for node in [0, 1] {
        until(TIMEOUT, "the old node is incompatible", || {
            cluster[node].metrics().value(&series) > Some(0.5)
        });
    }
    eventually(TIMEOUT, "the old node finds its peers incompatible", || {
        let log = cluster[2].log();
        let complaint = format!("{} is incompatible", cluster[0].name());
        log.contains(&complaint).ok_or(log)
    });
    // It must not serve an empty store beside the cluster.
    cluster[2].get("n", &Metadata::none()).expect_status(503);
    let metadata = cluster[0]
        .patch("n", INCREMENT, &metadata)
        .expect_status(200)
        .metadata();

    cluster[2].kill();
    cluster[2].restart_as(&current);
    cluster[2].await_ready();
    assert_found(&cluster[2], "n", "2", &metadata);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn a_touch_names_the_node_of_0_2_0_and_level_3_refuses_it() {
    let Some(earlier) = release_without_touches() else {
        return;
    };
    let dir = temp_dir();
    let current = current();
    let mut cluster = start(&dir, [&current, &current, &earlier]);
    cluster.await_links(TIMEOUT);
    let created = cluster[2].patch("n", r#""increment":1,"ttl":600"#, &Metadata::none());
    let metadata = created.expect_status(201).metadata();
    let touch = r#""expire":null"#;
    cluster[0].get_waiting("n", &metadata).expect_status(200);
    for refusal in [
        cluster[0].patch("n", touch, &metadata),
        cluster[1].request(&raise_level_to(3)),
    ] {
        let body = refusal.expect_error(503, LEVEL_BLOCKED).json();
        assert_eq!(body["nodes"], json!([cluster[2].name()]));
    }

    replace_program(&mut cluster, 2, &current);
    let metadata = cluster[0]
        .patch("n", touch, &metadata)
        .expect_status(200)
        .metadata();
    assert_eq!(cluster[2].get_waiting("n", &metadata).member("ttl"), None);
    until(TIMEOUT, "all directories have format 4", || {
        formats(&dir) == [4; 3]
    });

    cluster[2].stop();
    cluster[2].restart_as(&earlier);
    assert_eq!(cluster[2].await_exit(TIMEOUT).code(), Some(1));
    assert!(
        cluster[2].log().contains("format 4"),
        "{}",
        cluster[2].log()
    );
    cluster[2].restart_with(&[("data-dir", &path_in(&dir, "empty"))]);
    await_problem(&cluster[0], &[&cluster[2].name(), "no protocol version"]);
    cluster[2].get("n", &Metadata::none()).expect_status(503);
}

#[test]
#[ignore = "needs the path of an earlier release in CAUSET_TEST_EARLIER_BINARY"]
fn an_owner_of_0_2_0_performs_a_forced_delete_as_a_plain_one_and_forwards_patches() {
    let Some(earlier) = release_without_touches() else {
        return;
    };
    timeouts::use_defaults();
    // The first shard map deals the nodes to the shards in turn, in the order of their addresses.
    let mut nodes: Vec<_> = (0..4)
        .map(|_| Replica::builder().settings(&[("shard-count", "2")]))
        .collect();
    nodes.sort_by_key(ReplicaBuilder::address);
    let nodes = (0..)
        .zip(nodes)
        .map(|(n, it)| if n % 2 == 0 { it.program(&earlier) } else { it });
    let cluster = Cluster::spawn(nodes.collect());
    cluster.await_connected();
    cluster.await_links(TIMEOUT);
    let none = Metadata::none();
    for key in ["a", "b", "c", "d", "e", "f"] {
        let is_old_shard = cluster[1].get(key, &none).json()["shard-id"] == "s0";
        let single = cluster[1].request(&forced_delete(key, &none));
        let batch = json!([{"key": key, "delete": true, "force": true}]);
        let batch = cluster[1].request(&batch_write(&batch, &none)).json();
        let status = if is_old_shard { 404 } else { 200 };
        assert_eq!(
            json!([single.status, batch["results"][0]["status"]]),
            json!([status, status])
        );
        let patched = cluster[0].patch(key, r#""add":["x"],"ttl":600"#, &none);
        assert_eq!(patched.expect_status(201).member("value"), None);
    }
    assert!(cluster.iter().all(|it| it.level() <= 2));
}

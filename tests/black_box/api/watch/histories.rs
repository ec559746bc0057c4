//! A cursor whose history the cluster does not continue gives a reset, and never silence.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::{QUERY, contents, resets};
use crate::faults::accidents::{on_volume, start, volume};
use crate::support::contents::await_settled;
use crate::support::events::{Position, Watcher};
use crate::support::files::{path_in, read_files, temp_dir};
use crate::support::{Cluster, Replica};

/// Creates `key`, and returns two positions that have seen it. The cursor of the first names that
/// write. The second is idle: the write is below the GC horizon, so its cursor names none.
fn positions_after(cluster: &Cluster, key: &str) -> [Position; 2] {
    let node = cluster[0].endpoint();
    cluster.await_gc_horizon();
    let mut watcher = Watcher::synced(&node, QUERY);
    cluster[0].create(key, "1");
    watcher.expect(&format!("put {key}"));
    cluster.await_gc_horizon();
    [watcher, Watcher::synced(&node, QUERY)].map(|it| it.position())
}

/// Asserts that `replica` resets both watches because of their history, and then lists `expected`.
#[track_caller]
fn assert_resets(replica: &Replica, positions: &[Position; 2], expected: &Value) {
    for position in positions {
        let mut watcher = position.resume(&replica.endpoint());
        assert_eq!(watcher.until_synced()[0].name, "reset");
        assert_eq!(watcher.position().copy, contents(expected.clone()));
    }
    assert_eq!(resets(replica, "other_history"), Some(2.0));
}

#[test]
fn a_cursor_from_before_the_cluster_was_emptied_gives_a_reset() {
    let mut cluster = Cluster::start(2);
    let positions = positions_after(&cluster, "k-before");
    cluster.stop_all();
    for node in 0..2 {
        cluster[node].restart();
    }
    cluster.await_ready();
    cluster[0].create("k-after", "2");
    cluster.await_gc_horizon();
    for replica in cluster.iter() {
        assert_resets(replica, &positions, &json!({"k-after": 2}));
    }
}

/// The older cluster's history spans the cursor's time, and its key is older than the cursor.
#[test]
fn a_cursor_from_another_cluster_gives_a_reset() {
    let older = Cluster::start(1);
    let from_older = positions_after(&older, "k-older");
    let younger = Cluster::start(1);
    let from_younger = positions_after(&younger, "k-younger");
    assert_resets(&older[0], &from_younger, &json!({"k-older": 1}));
    assert_resets(&younger[0], &from_older, &json!({"k-younger": 1}));
}

/// The returning write is older than the cursors, so a scan for later changes would not find it.
#[test]
fn the_returning_data_of_a_forgotten_node_reaches_open_and_resumed_watches() {
    let dir = temp_dir();
    let mut cluster = start((0..2).map(|node| on_volume(&dir, node)));
    cluster[0].create("k-shared", "1");
    cluster.await_gc_horizon();
    cluster[0].stop();
    cluster[1].create("k-returning", "2");
    cluster[1].stop();
    cluster[0].restart();
    cluster[0].await_ready();
    cluster[0]
        .forget(&cluster[1].name())
        .expect_result(200, "forgotten");
    cluster.await_gc_horizon_of(&[0]);
    let mut open = Watcher::synced(&cluster[0].endpoint(), QUERY);
    let position = open.position();
    assert_eq!(position.copy, contents(json!({"k-shared": 1})));

    cluster[1].restart();
    let expected = contents(json!({"k-shared": 1, "k-returning": 2}));
    await_settled(&cluster, &expected);
    open.until_copy_is(&expected);
    for replica in cluster.iter() {
        let mut resumed = position.resume(&replica.endpoint());
        resumed.until_synced();
        assert_eq!(resumed.position().copy, expected);
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn a_cursor_from_before_a_restore_of_older_directories_gives_a_reset() {
        let dir = temp_dir();
        let backup = |node: usize| path_in(&dir, &format!("backup-{node}"));
        let mut cluster = start((0..2).map(|node| on_volume(&dir, node)));
        cluster[0].create("k-saved", "1");
        cluster.await_gc_horizon();
        cluster.stop_all();
        for node in 0..2 {
            fs::create_dir(backup(node)).unwrap();
            for (name, bytes) in read_files(Path::new(&volume(&dir, node))) {
                fs::write(Path::new(&backup(node)).join(name), bytes).unwrap();
            }
            cluster[node].restart();
        }
        cluster.await_ready();
        let positions = positions_after(&cluster, "k-unsaved");

        cluster.stop_all();
        for node in 0..2 {
            cluster[node].restart_with(&[("data-dir", &backup(node))]);
        }
        cluster.await_ready();
        cluster.await_gc_horizon();
        for replica in cluster.iter() {
            assert_resets(replica, &positions, &json!({"k-saved": 1}));
        }
    }
}

//! Starts replicas with data directories, and inspects those directories.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::files::{TempDir, path_in};
use super::{Cluster, Metadata, Replica, ReplicaBuilder, Response};

/// Prepares a replica with this data directory.
pub(crate) fn persistent(directory: &str) -> ReplicaBuilder {
    Replica::builder().settings(&[("data-dir", directory)])
}

/// Starts a cluster. Each replica's data directory is named after its index.
pub(crate) fn cluster_in(dir: &TempDir, count: usize, settings: &[(&str, &str)]) -> Cluster {
    let builder = |n: usize| persistent(&path_in(dir, &n.to_string())).settings(settings);
    let cluster = Cluster::spawn((0..count).map(builder).collect());
    cluster.await_connected();
    cluster
}

/// Like [`cluster_in`], for a cluster that is [at level 1](Cluster::upgraded).
pub(crate) fn upgraded_cluster_in(dir: &TempDir, count: usize) -> Cluster {
    Cluster::upgraded(
        (0..count)
            .map(|n| persistent(&path_in(dir, &n.to_string())))
            .collect(),
    )
}

/// Returns the storage format of a data directory.
pub(crate) fn format_of(directory: &str) -> u32 {
    let text = fs::read_to_string(Path::new(directory).join("causet-format")).unwrap();
    text.lines().next().unwrap().parse().unwrap()
}

/// Returns the paths of the segments in a data directory, oldest first.
pub(crate) fn segments(directory: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|it| it == "log"));
    paths.sort();
    paths
}

/// Returns the response's `lost` field, or null if the response reports no lost writes.
pub(crate) fn lost(response: &Response) -> Value {
    response.json()["lost"].clone()
}

/// Asserts that the key has this value and that no write is reported lost.
#[track_caller]
pub(crate) fn assert_found(replica: &Replica, key: &str, value: &str, metadata: &Metadata) {
    let found = replica
        .get_waiting(key, metadata)
        .expect_result(200, "found");
    assert_eq!(found.member("value").unwrap(), value, "{key}");
    assert_eq!(lost(&found), Value::Null, "{found:?}");
}

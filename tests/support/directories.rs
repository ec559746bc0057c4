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

/// Copies the data directory `name` of a fixture into `dir`, and returns the path of the copy.
pub(crate) fn copy_of(fixture: &str, name: &str, dir: &TempDir) -> String {
    let copy = path_in(dir, name);
    fs::create_dir(&copy).unwrap();
    for entry in fs::read_dir(fixture_path(fixture).join(name)).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), Path::new(&copy).join(entry.file_name())).unwrap();
    }
    copy
}

/// Returns the path of a folder in `tests/fixtures/`.
pub(crate) fn fixture_path(fixture: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "tests/fixtures", fixture]
        .iter()
        .collect()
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

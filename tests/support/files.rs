//! Temporary directories, and the files in them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) use tempfile::TempDir;

/// Creates a temporary directory under `target/`. Declare its variable before the replicas that
/// write to it, so that Rust drops the replicas first.
pub(crate) fn temp_dir() -> TempDir {
    TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).expect("a temporary directory")
}

/// Returns the path of `name` in `dir` as a string, for use in a setting.
pub(crate) fn path_in(dir: &TempDir, name: &str) -> String {
    let path = dir.path().join(name).into_os_string().into_string();
    path.expect("the path of the target directory is UTF-8")
}

/// Returns the contents of every file in `directory`, by file name.
#[track_caller]
pub(crate) fn read_files(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(directory).expect("a readable directory");
    let paths = entries.map(|entry| entry.expect("a directory entry").path());
    let read = |path: PathBuf| {
        let name = path.file_name().expect("a file name").to_string_lossy();
        let bytes = fs::read(&path).expect("a readable file");
        (name.into_owned(), bytes)
    };
    paths.map(read).collect()
}

/// Replaces a file in one step, so that a reader sees either the old or the new contents.
#[track_caller]
pub(crate) fn replace(path: &str, contents: impl AsRef<[u8]>) {
    let next = format!("{path}.next");
    fs::write(&next, contents).expect("a writable directory");
    fs::rename(next, path).expect("a replaceable file");
}

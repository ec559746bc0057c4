//! A disk whose writes and syncs a test can make fail or hang.
//!
//! `faulty_disk.c` replaces those calls in a child process through `LD_PRELOAD`. The files stay on
//! the real disk, which plays the part of the page cache: it still returns the bytes whose sync has
//! failed, until the test [remounts](FaultyDisk::remount) it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::files::{TempDir, path_in, temp_dir};
use super::process::run;
use super::replica::{Replica, ReplicaBuilder};
use super::tools;

const SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/faulty_disk.c");

/// A fault of the log's segments. `faulty_disk.c` matches the names of the variants.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Fault {
    SyncFails,
    /// A sync returns only when the fault ends.
    SyncHangs,
    /// Each sync takes 120 ms.
    SyncIsSlow,
    /// Only the first sync of a segment fails.
    SyncOfNewSegmentFails,
    /// Writes fail, although the file system reports free space.
    QuotaExceeded,
}

/// Declare its variable before the processes that use it, so that Rust drops them first.
#[derive(Debug)]
pub(crate) struct FaultyDisk {
    dir: TempDir,
}

impl FaultyDisk {
    /// Returns a healthy disk. Returns `None` if this machine cannot run it, and the test must then
    /// be skipped.
    #[track_caller]
    pub(crate) fn new() -> Option<Self> {
        let has_glibc = cfg!(all(target_os = "linux", target_env = "gnu"));
        tools::require("Linux with glibc", has_glibc.then_some(()))?;
        let mut compiler = tools::require_program("cc", &["--version"])?;
        let disk = Self { dir: temp_dir() };
        compiler.args(["-shared", "-fPIC", "-o", &disk.library(), SOURCE, "-ldl"]);
        run(compiler).expect_code(0);
        Some(disk)
    }

    /// Prepares a replica whose data directory is on this disk.
    pub(crate) fn replica(&self) -> ReplicaBuilder {
        self.holding(Replica::builder())
    }

    /// Like [`FaultyDisk::replica`], for a prepared one.
    pub(crate) fn holding(&self, builder: ReplicaBuilder) -> ReplicaBuilder {
        let builder = builder.settings(&[("data-dir", &self.data_dir())]);
        builder.variables(&[
            ("LD_PRELOAD", &self.library()),
            ("TEST_FAULTY_DISK", &self.control_dir()),
        ])
    }

    pub(crate) fn data_dir(&self) -> String {
        path_in(&self.dir, "data")
    }

    /// Returns the directory with the library and the present faults.
    pub(crate) fn control_dir(&self) -> String {
        path_in(&self.dir, "")
    }

    pub(crate) fn begin(&self, fault: Fault) {
        fs::write(path_in(&self.dir, &format!("{fault:?}")), "").unwrap();
    }

    pub(crate) fn end(&self, fault: Fault) {
        fs::remove_file(path_in(&self.dir, &format!("{fault:?}"))).unwrap();
    }

    /// Empties the page cache: zeroes each byte whose sync failed and that was not written again.
    pub(crate) fn remount(&self) {
        let events = fs::read_to_string(path_in(&self.dir, "events")).unwrap();
        let mut segments = BTreeMap::<&str, (Vec<_>, BTreeSet<usize>)>::new();
        for line in events.lines() {
            let fields: Vec<&str> = line.splitn(4, ' ').collect();
            let [offset, length] = [1, 2].map(|n| fields[n].parse::<usize>().unwrap());
            let (dirty, lost) = segments.entry(fields[3]).or_default();
            match fields[0] {
                "write" => {
                    lost.retain(|at| !(offset..offset + length).contains(at));
                    dirty.push(offset..offset + length);
                }
                "failed-sync" => lost.extend(dirty.drain(..).flatten()),
                _ => dirty.clear(),
            }
        }
        for (path, (_, lost)) in segments.iter().filter(|(_, it)| !it.1.is_empty()) {
            let mut bytes = fs::read(path).unwrap();
            lost.range(..bytes.len()).for_each(|at| bytes[*at] = 0);
            fs::write(path, bytes).unwrap();
        }
    }

    fn library(&self) -> String {
        path_in(&self.dir, "faulty_disk.so")
    }
}

//! A wall clock that a test can change while a node is running. It uses libfaketime.
//!
//! The monotonic clock stays real, as it does when NTP or an operator steps a machine's clock.

use std::env::consts::ARCH;
use std::fs;
use std::path::PathBuf;

use super::files::{TempDir, path_in, temp_dir};
use super::replica::ReplicaBuilder;
use super::tools;

/// A shifted wall clock. Its offset from real time is in a file that libfaketime reads whenever the
/// node asks for the time.
#[derive(Debug)]
pub(crate) struct FakeClock {
    library: String,
    dir: TempDir,
}

impl FakeClock {
    /// Returns a clock that starts at the real time. Returns `None` if libfaketime is missing, and
    /// the test must then be skipped.
    pub(crate) fn new() -> Option<Self> {
        let directories = [
            &format!("/usr/lib/{ARCH}-linux-gnu"),
            "/usr/lib64",
            "/usr/lib",
        ];
        let paths = directories.map(|it| format!("{it}/faketime/libfaketimeMT.so.1"));
        let library = paths.into_iter().find(|it| PathBuf::from(it).exists());
        let clock = Self {
            library: tools::require("libfaketime (Debian package `faketime`)", library)?,
            dir: temp_dir(),
        };
        clock.set_offset(0);
        Some(clock)
    }

    /// Makes the replica follow this clock.
    pub(crate) fn attach(&self, builder: ReplicaBuilder) -> ReplicaBuilder {
        builder.variables(&[
            ("LD_PRELOAD", &self.library),
            ("FAKETIME_TIMESTAMP_FILE", &path_in(&self.dir, "offset")),
            ("FAKETIME_NO_CACHE", "1"),
            ("DONT_FAKE_MONOTONIC", "1"),
        ])
    }

    /// Steps the clock to `seconds` ahead of real time.
    pub(crate) fn set_offset(&self, seconds: i64) {
        // The rename keeps the node from reading a partly written file.
        let draft = self.dir.path().join("draft");
        fs::write(&draft, format!("{seconds:+}\n")).expect("the offset file");
        fs::rename(draft, self.dir.path().join("offset")).expect("the offset file");
    }
}

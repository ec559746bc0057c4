//! A wall clock that a test can shift under a running node, by means of libfaketime.
//!
//! The monotonic clock stays real, as it does when NTP or an operator steps a machine's clock.

use std::env::consts::ARCH;
use std::fs;
use std::path::PathBuf;

use super::folder::Folder;
use super::replica::Launch;

/// The offset from real time, in a file that libfaketime reads at every call.
#[derive(Debug)]
pub(crate) struct FakeClock {
    library: String,
    folder: Folder,
}

impl FakeClock {
    /// A clock that shows the real time, or `None` if libfaketime is not installed.
    /// Panics instead if the variable `CI` is set, so that CI skips no test.
    pub(crate) fn new() -> Option<Self> {
        let directories = [
            &format!("/usr/lib/{ARCH}-linux-gnu"),
            "/usr/lib64",
            "/usr/lib",
        ];
        let paths = directories.map(|it| format!("{it}/faketime/libfaketimeMT.so.1"));
        let Some(library) = paths.into_iter().find(|it| PathBuf::from(it).exists()) else {
            let reason = "libfaketime is not installed (Debian package `faketime`)";
            assert!(std::env::var_os("CI").is_none(), "{reason}");
            eprintln!("skipped: {reason}");
            return None;
        };
        let folder = Folder::new();
        let clock = Self { library, folder };
        clock.set_offset(0);
        Some(clock)
    }

    /// Makes the node of `launch` follow this clock.
    pub(crate) fn attach(&self, launch: Launch) -> Launch {
        launch.variables(&[
            ("LD_PRELOAD", &self.library),
            ("FAKETIME_TIMESTAMP_FILE", &self.folder.text("offset")),
            ("FAKETIME_NO_CACHE", "1"),
            ("DONT_FAKE_MONOTONIC", "1"),
        ])
    }

    /// Steps the clock to `seconds` ahead of real time.
    pub(crate) fn set_offset(&self, seconds: i64) {
        // The rename keeps the node from reading a partly written file.
        let draft = self.folder.path("draft");
        fs::write(&draft, format!("{seconds:+}\n")).expect("the offset file");
        fs::rename(draft, self.folder.path("offset")).expect("the offset file");
    }
}

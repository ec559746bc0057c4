//! A small file system in memory, which a test can fill up.
//!
//! A helper process mounts it in a mount namespace of its own, which needs no privileges. Other
//! processes reach it through the helper's root directory in `/proc`. It vanishes with the helper.

use std::fs::File;
use std::io::{self, Read};
use std::process::{Command, Stdio};

use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::process::Process;
use crate::support::tools;

/// Declare its variable before the processes that use it, so that Rust drops them first.
#[derive(Debug)]
pub(crate) struct Volume {
    helper: Process,
    mount_point: TempDir,
}

impl Volume {
    /// Mounts a file system of this `kind`, such as `tmpfs`, with these mount options. Returns
    /// `None` if this machine cannot, and the test must then be skipped.
    #[track_caller]
    pub(crate) fn mount(kind: &str, options: &str) -> Option<Self> {
        let mount_point = temp_dir();
        let path = path_in(&mount_point, "");
        let probe = ["-Urm", "mount", "-t", kind, "none", &path];
        let is_supported = tools::succeeds("unshare", &probe);
        tools::require("mounts in a user namespace", is_supported.then_some(()))?;
        let script = r#"mount -t "$0" -o "$1" none "$2" && echo mounted && exec cat"#;
        let mut command = Command::new("unshare");
        command.args(["-Urm", "sh", "-c", script, kind, options, &path]);
        command.stdin(Stdio::piped());
        let helper = Process::spawn(command);
        helper.await_stdout_line("mounted");
        Some(Self {
            helper,
            mount_point,
        })
    }

    /// Returns the path of `name` on the volume.
    pub(crate) fn path(&self, name: &str) -> String {
        let path = path_in(&self.mount_point, name);
        format!("/proc/{}/root{path}", self.helper.pid())
    }

    /// Takes all free space with the file `name`, as another program would.
    pub(crate) fn fill(&self, name: &str) {
        let mut file = File::create(self.path(name)).expect("a file on the volume");
        let copied = io::copy(&mut io::repeat(1).take(1 << 30), &mut file);
        assert_eq!(copied.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}

//! Skips tests that need a tool which this machine lacks.

use std::io::{self, Write};
use std::process::{Command, Stdio};
use std::{env, thread};

/// Returns `found`. If it is `None`, prints that the calling test is skipped for lack of `tool`.
///
/// # Panics
/// If the tool is missing and the variable `CI` is set: CI must run every test.
#[track_caller]
pub(crate) fn require<T>(tool: &str, found: Option<T>) -> Option<T> {
    if found.is_none() {
        assert!(env::var_os("CI").is_none(), "CI lacks {tool}");
        let test = thread::current();
        let line = format!("SKIPPED, needs {tool}: {}\n", test.name().unwrap_or("?"));
        // The harness would capture `eprintln!` and hide it, because the test passes.
        let _ = io::stderr().write_all(line.as_bytes());
    }
    found
}

/// Checks that `program` runs successfully with `arguments`, and returns a new command for it. If
/// the check fails, [`require`] reports the test as skipped and the result is `None`.
#[track_caller]
pub(crate) fn require_program(program: &str, arguments: &[&str]) -> Option<Command> {
    let found = succeeds(program, arguments).then(|| Command::new(program));
    require(&format!("`{program} {}`", arguments.join(" ")), found)
}

/// True if `program` is installed and exits with code 0.
pub(crate) fn succeeds(program: &str, arguments: &[&str]) -> bool {
    let mut command = Command::new(program);
    let output = command.args(arguments).stdin(Stdio::null()).output();
    output.is_ok_and(|output| output.status.success())
}

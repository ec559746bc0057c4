//! Connects the standard streams of a command to files, as a shell does.

use std::process::Command;

use crate::support::process::launched_by;

/// Returns `command` with a redirection such as `> /dev/full` applied to it.
pub(super) fn redirected(command: Command, redirection: &str) -> Command {
    let script = format!("exec \"$@\" {redirection}");
    launched_by(
        &["/bin/sh", "-c", &script, "sh"].map(str::to_owned),
        command,
    )
}

//! Runs the example commands that `causet cluster` prints.
//!
//! The commands pause a replica until its links break, and then read from it before the links have
//! settled. Their margins suit an idle machine, so the tests stretch both the pause and the
//! cluster's timeouts.

use std::process::Command;

/// The duration of every `sleep` in a [`script`]. It is twice the time after which a link breaks.
const PAUSE_SECONDS: u32 = 4;

/// Gives `causet cluster` the timeouts that a [`script`] needs.
pub(crate) fn stretch_timeouts(cluster: &mut Command) {
    cluster.envs([
        ("CAUSET_LINK_BREAK_MS", "2000"),
        ("CAUSET_WAIT_DEFAULT_MS", "2500"),
        // The first read must give up before this time, and the last one waits for 10 s.
        ("CAUSET_SETTLE_MS", "6000"),
        ("CAUSET_SETTLE_AT_MOST_MS", "6000"),
    ]);
}

/// Returns the commands in the output of `causet cluster`, which are all indented lines except the
/// list of addresses.
pub(crate) fn script(stdout: &str) -> String {
    let indented = stdout.lines().filter_map(|line| line.strip_prefix("  "));
    let commands: Vec<&str> = indented.filter(|line| !line.starts_with("http")).collect();
    let commands = commands.join("\n");
    format!("sleep() {{ command sleep {PAUSE_SECONDS}; }}\n{commands}")
}

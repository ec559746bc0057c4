//! Progress messages for commands that move many keys.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use tokio::time::Instant;

use super::output::{and_list, eprint_line};
use crate::admin_client::ClusterStatus;

const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// Shows how many keys a command has processed so far. Prints to standard error, and only if that
/// is a terminal.
#[derive(Debug, Default)]
pub(super) struct KeyCounter {
    /// When the count was last shown, or `None` if it has not been shown yet.
    shown_at: Option<Instant>,
}

impl KeyCounter {
    /// Replaces the count on the terminal with `keys`. Updates the display at most once a second.
    pub(super) fn update(&mut self, keys: u64) {
        let is_due = self
            .shown_at
            .is_none_or(|at| at.elapsed() >= UPDATE_INTERVAL);
        if is_due && io::stderr().is_terminal() {
            self.shown_at = Some(Instant::now());
            let _ = write!(io::stderr(), "\r{keys} keys ");
        }
    }

    /// Prints a line to standard error. On a terminal, the line overwrites the running count of
    /// keys.
    pub(super) fn overwrite(line: &str) {
        let carriage_return = if io::stderr().is_terminal() { "\r" } else { "" };
        eprint_line(&format!("{carriage_return}{line}"));
    }
}

/// Returns a progress message for a reshard. It says which replicas are still copying their new
/// keys.
pub(super) fn copy_progress(status: &ClusterStatus) -> String {
    let up = || status.members.iter().filter(|member| member.up);
    let copying: Vec<_> = up().filter(|it| !it.ready).map(|it| it.address).collect();
    let (all, ready) = (up().count(), up().count() - copying.len());
    if copying.is_empty() {
        return format!("all {all} replicas have their keys, and are switching to the new shards");
    }
    let copying = and_list(copying);
    format!("{ready} of {all} replicas have their keys; still copying: {copying}")
}

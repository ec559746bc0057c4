//! `causet verify`, run against clusters of real replicas and against mock stores with known
//! faults.

mod clusters;
mod errors;
mod faulty_stores;
mod mock_patches;
mod mock_store;
mod patches;

use crate::support::{Finished, Process, causet};

/// Runs `causet verify` until it exits.
#[track_caller]
fn verify(arguments: &[&str]) -> Finished {
    spawn_verify(arguments).finish()
}

fn spawn_verify(arguments: &[&str]) -> Process {
    Process::spawn(causet(&[&["verify"], arguments].concat()))
}

/// Returns the verdict that the report of `causet verify` gives for one checked property.
#[track_caller]
fn verdict<'a>(report: &'a Finished, claim: &str) -> &'a str {
    let mut lines = report.stdout.lines();
    let line = lines.find_map(|line| line.trim_start().strip_prefix(claim));
    line.unwrap_or_else(|| panic!("no {claim} in\n{}", report.stdout))
        .trim_start()
}

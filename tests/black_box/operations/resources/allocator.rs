//! The program configures its allocator, however it is started.

use crate::support::Replica;
use crate::support::process::{causet, run};

#[test]
fn a_node_gets_no_transparent_huge_pages() {
    let replica = Replica::start();
    let status = std::fs::read_to_string(format!("/proc/{}/status", replica.pid())).unwrap();
    assert!(status.contains("THP_enabled:\t0"), "{status}");
}

/// `main.rs` names the option by its position, which a new mimalloc could change.
#[test]
fn the_purge_delay_is_option_15_of_the_allocator() {
    let mut command = causet(&["--version"]);
    command.env("MIMALLOC_VERBOSE", "1");
    let log = run(command).stderr;
    let mut options = log.lines().filter(|line| line.contains("option '"));
    assert!(options.nth(15).unwrap().contains("'purge_delay'"), "{log}");
}

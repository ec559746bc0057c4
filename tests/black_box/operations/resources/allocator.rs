//! The program configures its allocator, however it is started.

use crate::support::process::{causet, run};
use crate::support::{Replica, TIMEOUT, redis, until};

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

/// A delay of an hour stands for a timer that the allocator has lost.
#[test]
fn freed_memory_returns_to_the_system_without_the_allocators_timer() {
    let node = redis::node(&[])
        .variables(&[("MIMALLOC_PURGE_DELAY", "3600000")])
        .start();
    let mut client = redis::Client::of(&node);
    client.fill("large", 64, 1 << 20);
    let full = node.memory();
    client.run_all(["FLUSHDB"]);
    until(TIMEOUT, "the node has shrunk", || {
        node.memory() + (24 << 20) < full
    });
}

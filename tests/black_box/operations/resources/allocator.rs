//! The program configures its allocator, however it is started.

use crate::support::{Replica, TIMEOUT, redis, until};

#[test]
fn a_node_gets_no_transparent_huge_pages() {
    let replica = Replica::start();
    let status = std::fs::read_to_string(format!("/proc/{}/status", replica.pid())).unwrap();
    assert!(status.contains("THP_enabled:\t0"), "{status}");
}

#[test]
fn freed_memory_returns_to_the_system_while_the_node_is_idle() {
    let node = redis::node(&[]).start();
    let mut client = redis::Client::of(&node);
    client.fill("large", 64, 1 << 20);
    let full = node.memory();
    client.run_all(["FLUSHDB"]);
    until(TIMEOUT, "the node has shrunk", || {
        node.memory() + (24 << 20) < full
    });
}

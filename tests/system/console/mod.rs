//! The web console in headless Chromium, against the files that are embedded in the binary.
//!
//! A browser takes seconds to start, so each test is one visit with several steps. Every test ends
//! by checking the browser's log; see `Browser::expect_no_errors`.

mod access;
mod cluster;
mod keys;
mod partition;
mod proxy;
mod redis;
mod usage;

use crate::support::{Cluster, secured_mode};

/// Starts six nodes in two shards, with plain HTTP: the browser does not trust the tests' CA.
fn six_nodes(settings: &[(&str, &str)]) -> Cluster {
    secured_mode::without_security();
    Cluster::with_settings(6, &[&[("shard-count", "2")], settings].concat())
}

/// Returns the selector of the card or the row of the node with this address.
fn node(address: &str) -> String {
    format!("[data-node='{address}']")
}

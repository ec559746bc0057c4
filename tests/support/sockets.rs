//! Finds the process behind a loopback TCP connection, with `ss` and Linux's `/proc`.
//!
//! All replicas connect from 127.0.0.1, so the source address does not identify them. This module
//! avoids `/proc/net/tcp`, which lists thousands of closed connections. Reading it would delay the
//! proxy until heartbeats time out.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

/// Returns whether process `pid` owns the local socket of the connection from `from` to `to`.
/// Returns `None` if that socket has been closed.
pub(crate) fn is_owner(pid: u32, from: SocketAddr, to: SocketAddr) -> Option<bool> {
    // The descriptors are read first: a socket that is closed in between then counts as closed,
    // not as another process's.
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten();
    let open: Vec<PathBuf> = descriptors
        .filter_map(|entry| fs::read_link(entry.path()).ok())
        .collect();
    let socket = PathBuf::from(format!("socket:[{}]", inode(from, to)?));
    Some(open.contains(&socket))
}

fn inode(from: SocketAddr, to: SocketAddr) -> Option<u64> {
    let output = Command::new("ss")
        .args(["-4Htne", "state", "established"])
        .args(["src", &from.to_string(), "dst", &to.to_string()])
        .output()
        .expect("`ss` runs (Debian package `iproute2`)");
    assert!(output.status.success(), "`ss` failed: {output:?}");
    let row = String::from_utf8_lossy(&output.stdout);
    let mut fields = row.split_whitespace();
    fields.find_map(|field| field.strip_prefix("ino:")?.parse().ok())
}

//! Runs programs that use the JavaScript client.

use std::process::{Command, Stdio};

use super::tools;

pub(crate) const PACKAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/js");

/// Returns a Node.js command that runs in `clients/js`, or `None` if the test must be skipped.
#[track_caller]
pub(crate) fn node_js() -> Option<Command> {
    let is_recent = "process.exitCode = process.getBuiltinModule ? 0 : 1";
    let found = tools::succeeds("node", &["--eval", is_recent]);
    let mut node = tools::require("Node.js 20.18", found.then(|| Command::new("node")))?;
    node.current_dir(PACKAGE).stdin(Stdio::null());
    Some(node)
}

//! A load balancer before the Redis ports of two nodes.

use std::process::Command;
use std::{env, fs};

use crate::support::files::{TempDir, path_in, temp_dir};
use crate::support::{Process, Replica, TIMEOUT, redis, tools, until};

const GUIDE: &str = include_str!("../../../docs/guides/redis.md");

/// Returns `None` if the test must be skipped.
pub(crate) fn require() -> Option<()> {
    tools::require_program("haproxy", &["-v"]).map(drop)
}

/// Returns the guide's configuration that contains `directive`, for two `nodes`.
/// Waits until they pass its health check.
pub(crate) fn recipe<'a>(directive: &str, nodes: impl IntoIterator<Item = &'a Replica>) -> String {
    let mut blocks = GUIDE
        .split("```")
        .filter_map(|it| it.strip_prefix("text\n"));
    let mut recipe = blocks.find(|it| it.contains(directive)).unwrap().to_owned();
    for (name, node) in ["east-1:6379", "east-2:6379"].iter().zip(nodes) {
        assert!(recipe.contains(name), "{recipe}");
        let server = format!(
            "{} port {}",
            redis::endpoint(node).address,
            node.address().port()
        );
        recipe = recipe.replace(name, &server);
        until(TIMEOUT, "the node has caught up", || {
            node.fetch("/ready?caught-up").status == 200
        });
    }
    recipe
}

pub(crate) struct Haproxy {
    pub(crate) process: Process,
    _dir: TempDir,
}

impl Haproxy {
    /// Starts the proxy without waiting. `launch` can move its command to another namespace.
    pub(crate) fn spawn(configuration: &str, launch: impl FnOnce(Command) -> Command) -> Self {
        let dir = temp_dir();
        let file = path_in(&dir, "haproxy.cfg");
        fs::write(&file, configuration).unwrap();
        let mut command = Command::new("haproxy");
        command.args(["-db", "-f", &file]);
        command.env("PATH", env::var_os("PATH").unwrap_or_default());
        Self {
            process: Process::spawn(launch(command)),
            _dir: dir,
        }
    }
}

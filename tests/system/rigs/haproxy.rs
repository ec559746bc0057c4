//! A load balancer before the Redis ports of two nodes.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::{env, fs};

use crate::support::files::{TempDir, path_in};
use crate::support::{Process, Replica, TIMEOUT, redis, tools, until};

const MANUAL: &str = include_str!("../../../docs/reference/redis.md");

/// Returns `None` if the test must be skipped.
pub(crate) fn require() -> Option<()> {
    tools::require_program("haproxy", &["-v"]).map(drop)
}

/// Returns the manual's configuration that contains `directive`.
pub(crate) fn template(directive: &str) -> &'static str {
    let mut blocks = MANUAL
        .split("```")
        .filter_map(|it| it.strip_prefix("text\n"));
    blocks.find(|it| it.contains(directive)).unwrap()
}

/// Fills a [`template`] in for two `nodes`, and waits until they pass its health check.
pub(crate) fn recipe<'a>(directive: &str, nodes: impl IntoIterator<Item = &'a Replica>) -> String {
    let mut recipe = template(directive).to_owned();
    for (name, node) in ["east-1:6379", "east-2:6379"].iter().zip(nodes) {
        assert!(recipe.contains(name), "{recipe}");
        let server = format!(
            "{} port {}",
            redis::endpoint(node).address,
            node.address().port()
        );
        recipe = recipe.replace(name, &server);
        until(TIMEOUT, "the node has a home", || {
            node.fetch("/ready?linked").status == 200
        });
    }
    recipe
}

pub(crate) struct Haproxy {
    pub(crate) process: Process,
    _dir: TempDir,
}

impl Haproxy {
    /// False while the health check has taken this server of the recipe out.
    pub(crate) fn is_up(&self, server: &str) -> bool {
        let log = self.process.stderr();
        let latest = log.rsplit_once(&format!("causet/{server} is "));
        latest.is_none_or(|(_, state)| state.starts_with("UP"))
    }

    /// Starts the proxy without waiting. `launch` can move its command to another namespace.
    pub(crate) fn spawn(configuration: &str, launch: impl FnOnce(Command) -> Command) -> Self {
        // The proxy may run as another user.
        let dir = TempDir::new().unwrap();
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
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

//! The kinds of *home*: the node that runs the Redis commands for a set of keys (protocol §27).

use serde::{Deserialize, Serialize};

/// The area of responsibility of a *home*, the node that runs Redis commands on behalf of other
/// nodes. A scope determines which keys the home serves, and for which nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// The home serves all keys, for the nodes of one site (normally a region).
    Site,
    /// The home serves the keys under a `--redis-global` prefix, for all nodes that have such a
    /// prefix.
    Global,
    /// The home serves the keys that are assigned to its site, such as the keys of a job queue.
    /// Other sites may have served these keys during an outage, so the home must first get their
    /// writes.
    Assigned,
}

impl Scope {
    /// All scopes. A command that needs several homes passes through them in this order.
    pub const ALL: [Self; 3] = [Self::Site, Self::Global, Self::Assigned];

    /// The scopes in which each node chooses a home and reports its own role to its peers.
    pub const CHOSEN: [Self; 2] = [Self::Site, Self::Global];

    /// Returns the scope's name in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Site => "site",
            Self::Global => "global",
            Self::Assigned => "assigned",
        }
    }
}

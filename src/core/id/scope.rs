//! The kinds of *home*: the node that runs the Redis commands for a set of keys (protocol §27).

use serde::{Deserialize, Serialize};

/// Says for which keys, and for which nodes' clients, a home runs the Redis commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// All keys, for the nodes of one site.
    Site,
    /// The keys under a global prefix, for all nodes that have such a prefix.
    Global,
    /// The keys that are assigned to one site, such as those of a queue. That site's home runs
    /// their commands, once it has the writes that other homes made while they stood in for it.
    /// Only from protocol 12 on.
    Assigned,
}

impl Scope {
    /// The scopes in the order in which a command passes their homes.
    pub const ALL: [Self; 3] = [Self::Site, Self::Global, Self::Assigned];

    /// The scopes for which nodes choose a home, and report their role.
    pub const CHOSEN: [Self; 2] = [Self::Site, Self::Global];

    /// Returns the name in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Site => "site",
            Self::Global => "global",
            Self::Assigned => "assigned",
        }
    }
}

//! The two kinds of home that Redis commands have (protocol §27).

use serde::{Deserialize, Serialize};

/// The keys and nodes that share a home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// All keys, for the nodes of one site.
    Site,
    /// The keys under a global prefix, for all nodes that have such a prefix.
    Global,
}

impl Scope {
    /// The scopes in the order in which a command passes their homes.
    pub const ALL: [Self; 2] = [Self::Site, Self::Global];

    /// Returns the name in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Site => "site",
            Self::Global => "global",
        }
    }
}

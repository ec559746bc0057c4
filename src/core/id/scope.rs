//! The kinds of home that Redis commands have (protocol §27).

use serde::{Deserialize, Serialize};

/// The keys and nodes that share a home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    /// All keys, for the nodes of one site.
    Site,
    /// The keys under a global prefix, for all nodes that have such a prefix.
    Global,
    /// The keys that are assigned to a site. Their home is that of the site, once it has the
    /// decisions of the homes that have stood in. Only from protocol 12 on.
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

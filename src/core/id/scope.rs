//! The homes that a node reports: the nodes that run its Redis commands (protocol §27).

/// The keys for which a node names a *home*, the node that runs their Redis commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// The ordinary keys, which the home of the node's own site serves.
    Site,
    /// The keys under a `--redis-global` prefix, which the home of one site serves for all sites.
    Global,
}

impl Scope {
    /// All scopes.
    pub const ALL: [Self; 2] = [Self::Site, Self::Global];

    /// Returns the scope's name in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Site => "site",
            Self::Global => "global",
        }
    }
}

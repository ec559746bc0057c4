//! Determines from a Redis command's keys which node (the *home*) must run it.

/// The home (the node that runs Redis commands) that some keys require. A command may combine keys
/// of the caller's own site with those of any other home, and then runs at that other home.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyHome {
    /// The home of the caller's site.
    Site,
    /// The home of the site that serves the global keys.
    Global,
    /// The home of the site to which the keys are assigned. The number is an index into the node's
    /// `Assignments`.
    Assigned(usize),
    /// The keys have different homes, so no node may run a command with all these keys.
    Several,
}

impl KeyHome {
    /// Returns the home of a command that has both the keys of `self` and those of `other`.
    #[must_use]
    pub fn join(self, other: Self) -> Self {
        match (self, other) {
            (Self::Site, home) | (home, Self::Site) => home,
            _ if self == other => self,
            _ => Self::Several,
        }
    }
}

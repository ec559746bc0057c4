//! The home that the keys of a command have.

use crate::core::id::Scope;

/// The home of some keys. Keys with the caller's own home go along with any others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyHome {
    /// That of the caller's site.
    Site,
    /// That of all sites.
    Global,
    /// That of the site with this index in the node's assignments.
    Assigned(usize),
    /// The keys have different homes, so no node may run their command.
    Several,
}

impl KeyHome {
    /// Returns the home of the keys of both.
    #[must_use]
    pub fn join(self, other: Self) -> Self {
        match (self, other) {
            (Self::Site, home) | (home, Self::Site) => home,
            _ if self == other => self,
            _ => Self::Several,
        }
    }

    /// Returns the scope in which the home is chosen.
    pub fn scope(self) -> Scope {
        match self {
            Self::Site | Self::Several => Scope::Site,
            Self::Global => Scope::Global,
            Self::Assigned(_) => Scope::Assigned,
        }
    }
}

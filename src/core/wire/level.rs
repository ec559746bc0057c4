//! The level: the set of write kinds that a cluster uses (protocol §23).

use serde::{Deserialize, Serialize};

use super::PROTOCOL;

/// The first protocol version that has patches.
pub const PATCH_VERSION: u8 = 8;
/// The first protocol version with incarnations (the parts of a key that share one expiry time),
/// and with the [options](crate::core::request::WriteOptions) of a write.
pub const INCARNATIONS_VERSION: u8 = 9;
/// The first protocol version that can carry the string values of the Redis port.
pub const STRINGS_VERSION: u8 = 11;
/// The first protocol version that has the writes of [`Level::Shares`].
const SHARES_VERSION: u8 = 12;

/// The feature level of a cluster: the set of write kinds that the cluster uses. The level never
/// decreases, and all nodes adopt the highest level of any node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Level {
    /// Allows PUT and DELETE.
    #[default]
    Plain,
    /// Adds PATCH.
    Mergeable,
    /// Adds `if-exists` and touches. A touch changes only a key's expiry time. Every new cell (part
    /// of a patched key) records which incarnation of the key the cell belongs to.
    Incarnations,
    /// Adds the string values of the Redis port, and cells (parts of a key) whose names identify
    /// the key's incarnation.
    Strings,
    /// Adds shares (each writer's running total for a field, as in a PN-counter), and the merge
    /// rules for tags and for evictable sessions.
    Shares,
}

impl Level {
    /// The level of a new cluster.
    pub const HIGHEST: Self = Self::Shares;

    /// Returns the number by which operators know the level.
    pub fn number(self) -> u8 {
        match self {
            Self::Plain => 1,
            Self::Mergeable => 2,
            Self::Incarnations => 3,
            Self::Strings => 4,
            Self::Shares => 5,
        }
    }

    /// Returns the level with this number, if there is one.
    pub fn from_number(number: u64) -> Option<Self> {
        let mut levels = [
            Self::Plain,
            Self::Mergeable,
            Self::Incarnations,
            Self::Strings,
            Self::Shares,
        ]
        .into_iter();
        levels.find(|level| u64::from(level.number()) == number)
    }

    /// Returns the first release that has this level.
    pub fn oldest_release(self) -> &'static str {
        match self {
            Self::Plain => "0.1.0",
            Self::Mergeable => "0.2.0",
            Self::Incarnations => "0.3.0",
            Self::Strings => "0.5.0",
            Self::Shares => "0.6.0",
        }
    }

    /// Returns the oldest protocol version that has all writes of this level.
    pub fn oldest_version(self) -> u8 {
        match self {
            Self::Plain => PROTOCOL,
            Self::Mergeable => PATCH_VERSION,
            Self::Incarnations => INCARNATIONS_VERSION,
            Self::Strings => STRINGS_VERSION,
            Self::Shares => SHARES_VERSION,
        }
    }
}

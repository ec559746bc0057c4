//! The level: the set of write kinds that a cluster uses (protocol §23).

use serde::{Deserialize, Serialize};

use super::PROTOCOL;

/// The first protocol version that has patches.
pub const PATCH_VERSION: u8 = 8;

/// The kinds of write in use. It only rises, and the highest level of any node wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Level {
    /// PUT and DELETE. Every node can go back to the previous release.
    #[default]
    Plain,
    /// Also PATCH.
    Mergeable,
}

impl Level {
    /// Returns the number by which operators know the level.
    pub fn number(self) -> u8 {
        match self {
            Self::Plain => 1,
            Self::Mergeable => 2,
        }
    }

    /// Returns the level with this number, if there is one.
    pub fn from_number(number: u64) -> Option<Self> {
        let mut levels = [Self::Plain, Self::Mergeable].into_iter();
        levels.find(|level| u64::from(level.number()) == number)
    }

    /// Returns the oldest protocol version that has all writes of this level.
    pub fn oldest_version(self) -> u8 {
        match self {
            Self::Plain => PROTOCOL,
            Self::Mergeable => PATCH_VERSION,
        }
    }
}

//! The versions of the peer protocol, and their negotiation.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Level, PROTOCOL, WireError};

/// The latest version of the peer protocol that this release speaks.
const LATEST: u8 = 13;

/// The protocol versions that a node can speak. A link uses the latest version that both of its
/// nodes speak.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRange {
    /// The oldest version.
    pub oldest: u8,
    /// The latest version.
    pub latest: u8,
}

impl VersionRange {
    /// The versions of this release.
    pub const SUPPORTED: Self = Self {
        oldest: PROTOCOL,
        latest: LATEST,
    };

    /// A range with only the oldest supported version, which is the one that release 0.1.0 speaks.
    pub const OLDEST: Self = Self {
        oldest: PROTOCOL,
        latest: PROTOCOL,
    };

    /// Returns the version with which a message or an envelope begins.
    ///
    /// # Errors
    /// [`WireError::Version`] if `bytes` is empty, or the version is outside this range.
    pub fn check(self, bytes: &[u8]) -> Result<u8, WireError> {
        let version = bytes.first().copied();
        let known = version.filter(|it| (self.oldest..=self.latest).contains(it));
        known.ok_or(WireError::Version(version))
    }

    /// Restricts the range to the versions that can carry every kind of write that `level` allows.
    /// A node at that level offers only these versions to its peers.
    #[must_use]
    pub fn at(self, level: Level) -> Self {
        Self {
            oldest: self.oldest.max(level.oldest_version()),
            ..self
        }
    }

    /// Returns the latest version in both ranges, if there is one.
    pub fn negotiate(self, other: Self) -> Option<u8> {
        let latest = self.latest.min(other.latest);
        (latest >= self.oldest.max(other.oldest)).then_some(latest)
    }
}

impl fmt::Display for VersionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.oldest == self.latest {
            write!(f, "version {}", self.latest)
        } else {
            write!(f, "versions {} to {}", self.oldest, self.latest)
        }
    }
}

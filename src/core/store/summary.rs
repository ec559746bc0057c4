//! The counts and hashes that describe a store.

use crate::core::id::Key;
use crate::core::write::{Content, Version, fingerprint, weight};

/// Counts and hashes of the contents of a store, or of some of its slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoreSummary {
    /// The number of keys that have a value, including expired values that are not removed yet.
    pub keys: u64,
    /// The number of tombstones: of versions, and of cells that hide no part of a version.
    pub tombstones: u64,
    /// The number of cells, including tombstones.
    pub cells: u64,
    /// The total [`weight`] of values, cells and tombstones.
    pub bytes: u64,
    /// A checksum of the values that never expire: the wrapping sum of a hash of each one's key and
    /// write ID. Replicas with the same values have the same checksum. It excludes tombstones and
    /// expiring values, because replicas remove those at different times.
    pub hash: u64,
    /// A checksum of the values that have an expiry deadline: the wrapping sum of a hash of each
    /// one's key and write ID.
    pub expiring_hash: u64,
}

impl StoreSummary {
    pub(super) fn of(key: &Key, version: &Version) -> Self {
        let is_live = version.content.value().is_some();
        let hash = || fingerprint(key, Some(version.id));
        let (hash, expiring_hash) = match version.content {
            Content::Value(_) => (hash(), 0),
            Content::Expiring(..) => (0, hash()),
            _ => (0, 0),
        };
        Self {
            keys: u64::from(is_live),
            tombstones: u64::from(!is_live),
            cells: 0,
            bytes: weight(key, version) as u64,
            hash,
            expiring_hash,
        }
    }

    /// Adds the counts and hashes of `other` to this summary.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.tombstones += other.tombstones;
        self.cells += other.cells;
        self.bytes += other.bytes;
        self.hash = self.hash.wrapping_add(other.hash);
        self.expiring_hash = self.expiring_hash.wrapping_add(other.expiring_hash);
    }

    pub(super) fn subtract(&mut self, other: Self) {
        self.keys -= other.keys;
        self.tombstones -= other.tombstones;
        self.cells -= other.cells;
        self.bytes -= other.bytes;
        self.hash = self.hash.wrapping_sub(other.hash);
        self.expiring_hash = self.expiring_hash.wrapping_sub(other.expiring_hash);
    }
}

//! The counts and hashes that describe a store.

/// Counts and hashes of the contents of a store, or of some of its slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoreSummary {
    /// The number of keys that have a value, including expired values that are not removed yet.
    pub keys: u64,
    /// The number of tombstones of keys and of cells. A cell's tombstone does not count while it
    /// hides a field or member of the key's last PUT.
    pub tombstones: u64,
    /// How many of the `tombstones` come from a DELETE or a removal, as opposed to an expiry.
    /// Tombstones in evictable keys are not counted.
    pub deletes: u64,
    /// The number of cells, including tombstones.
    pub cells: u64,
    /// The memory of values, cells and tombstones, in bytes.
    pub bytes: u64,
    /// The part of `bytes` that tombstones take.
    pub tombstone_bytes: u64,
    /// The number of `keys` that are evictable.
    pub evictable_keys: u64,
    /// The part of `bytes` that evictable keys take, including their tombstones.
    pub evictable_bytes: u64,
    /// The part of `evictable_bytes` that tombstones take.
    pub evictable_tombstone_bytes: u64,
    /// A checksum of the values that never expire: the wrapping sum of a hash of each one's key and
    /// write ID. Replicas with the same values have the same checksum. It excludes tombstones and
    /// expiring values, because replicas remove those at different times.
    pub hash: u64,
    /// A checksum like `hash`, over the values that have a deadline. It includes only deadlines at
    /// or after a cutoff time, which the latest digest (a comparison of replicas) has set.
    pub expiring_hash: u64,
}

impl StoreSummary {
    /// Returns the number of keys, tombstones and cells.
    pub fn entries(&self) -> u64 {
        self.keys + self.tombstones + self.cells
    }

    /// Returns a copy of this summary in which all keys and bytes count as evictable.
    pub(crate) fn as_evictable(&self) -> Self {
        Self {
            evictable_keys: self.keys,
            evictable_bytes: self.bytes,
            evictable_tombstone_bytes: self.tombstone_bytes,
            deletes: 0,
            ..*self
        }
    }

    /// Adds the counts and hashes of `other` to this summary.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.tombstones += other.tombstones;
        self.deletes += other.deletes;
        self.cells += other.cells;
        self.bytes += other.bytes;
        self.tombstone_bytes += other.tombstone_bytes;
        self.evictable_keys += other.evictable_keys;
        self.evictable_bytes += other.evictable_bytes;
        self.evictable_tombstone_bytes += other.evictable_tombstone_bytes;
        self.hash = self.hash.wrapping_add(other.hash);
        self.expiring_hash = self.expiring_hash.wrapping_add(other.expiring_hash);
    }

    pub(crate) fn subtract(&mut self, other: Self) {
        self.keys -= other.keys;
        self.tombstones -= other.tombstones;
        self.deletes -= other.deletes;
        self.cells -= other.cells;
        self.bytes -= other.bytes;
        self.tombstone_bytes -= other.tombstone_bytes;
        self.evictable_keys -= other.evictable_keys;
        self.evictable_bytes -= other.evictable_bytes;
        self.evictable_tombstone_bytes -= other.evictable_tombstone_bytes;
        self.hash = self.hash.wrapping_sub(other.hash);
        self.expiring_hash = self.expiring_hash.wrapping_sub(other.expiring_hash);
    }
}

//! The store's limit on bytes, and its budget for tombstones (protocol §8).
//!
//! Only the slots of the active shard map count against the limit. The copies that a reshard makes
//! are temporary, and the memory estimate of the settings leaves room for them.
//!
//! The budget lies below the limit, so that the cluster can forget a member that is down, and
//! collect tombstones, before they leave no room for values.
//!
//! Evictable keys yield to all others: their bytes do not count when another key needs room. Their
//! tombstones count only while they cannot be collected. A heal, which unites two full caches,
//! therefore refuses no other write.

use super::{Store, StoreSummary};
use crate::core::sharding::slots::SlotSet;

/// The settings that bound a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreLimits {
    /// The store is full when its owned slots hold this many bytes.
    pub bytes: u64,
    /// The largest possible budget, as a number of tombstones.
    pub tombstones: u64,
}

/// The room that a store has left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FreeBytes {
    /// The room for the keys that are not evictable.
    pub lasting: u64,
    /// The room for evictable keys; unlimited if the store has no such prefixes.
    pub evictable: u64,
}

impl FreeBytes {
    /// Returns this room for a store without evictable prefixes.
    pub const fn of(lasting: u64) -> Self {
        Self {
            lasting,
            evictable: u64::MAX,
        }
    }
}

impl Store {
    /// Sets whether a member that is down keeps the store from collecting tombstones.
    pub fn set_collection_held_back(&mut self, is_held_back: bool) {
        self.is_collection_held_back = is_held_back;
    }

    /// Sets the slots that count against the limit. Until the first call, all do.
    pub fn set_owned_slots(&mut self, owned: &SlotSet) {
        let exempt = SlotSet::all().difference(owned);
        if exempt != self.ledger.exempt {
            self.ledger.exempt_summary = self.summary_of(&exempt);
            self.ledger.exempt = exempt;
        }
    }

    /// Returns the bytes of the values and tombstones that count against the limit.
    pub fn owned_bytes(&self) -> u64 {
        self.ledger.summary.bytes - self.ledger.exempt_summary.bytes
    }

    /// Returns the summary of the slots that count against the limit.
    pub fn owned_summary(&self) -> StoreSummary {
        let mut summary = self.ledger.summary;
        summary.subtract(self.ledger.exempt_summary);
        summary
    }

    /// Returns the bytes of all tombstones.
    pub fn tombstone_bytes(&self) -> u64 {
        self.ledger.summary.tombstone_bytes
    }

    /// Returns the part of the [owned bytes](Store::owned_bytes) that yields to other keys.
    pub fn reclaimable_bytes(&self) -> u64 {
        if self.is_collection_held_back {
            return self.evictable_value_bytes();
        }
        self.ledger.summary.evictable_bytes - self.ledger.exempt_summary.evictable_bytes
    }

    fn evictable_value_bytes(&self) -> u64 {
        let values = |it: &StoreSummary| it.evictable_bytes - it.evictable_tombstone_bytes;
        values(&self.ledger.summary) - values(&self.ledger.exempt_summary)
    }

    /// Returns the room that is left for writes.
    pub fn free_bytes(&self, limits: StoreLimits) -> FreeBytes {
        let owned = self.owned_bytes();
        if self.eviction.is_none() {
            return FreeBytes::of(limits.bytes.saturating_sub(owned));
        }
        // Each further evictable key would become a tombstone that takes the room of other keys.
        let is_clogged = self.is_collection_held_back
            && self.tombstone_bytes() >= self.tombstone_bytes_max(limits);
        let ceiling = if is_clogged {
            0
        } else {
            limits.evictable_ceiling()
        };
        FreeBytes {
            lasting: (limits.bytes).saturating_sub(owned - self.reclaimable_bytes()),
            evictable: ceiling.saturating_sub(owned),
        }
    }

    /// True if the tombstones have used up their budget.
    pub fn is_crowded(&self, limits: StoreLimits) -> bool {
        self.ledger.summary.tombstones >= limits.tombstones
            || self.tombstone_bytes() >= self.tombstone_bytes_max(limits)
    }

    /// Returns how many tombstones of the present average size fit into the budget.
    pub(super) fn tombstone_budget(&self, limits: StoreLimits) -> u64 {
        let average = self
            .tombstone_bytes()
            .checked_div(self.ledger.summary.tombstones);
        let fitting = self.tombstone_bytes_max(limits) / average.unwrap_or(1);
        fitting.min(limits.tombstones)
    }

    /// Returns half of the bytes that lasting values leave free, but at least a sixteenth of the
    /// limit.
    fn tombstone_bytes_max(&self, limits: StoreLimits) -> u64 {
        let others = self.tombstone_bytes() + self.evictable_value_bytes();
        let values = self.owned_bytes().saturating_sub(others);
        (limits.bytes.saturating_sub(values) / 2).max(limits.bytes.div_ceil(16))
    }
}

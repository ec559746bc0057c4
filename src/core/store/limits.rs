//! The store's limit on bytes, and its budget for tombstones (protocol §8).
//!
//! Only the slots of the active shard map count against the limit. The copies that a reshard makes
//! are temporary, and the memory estimate of the settings leaves room for them.
//!
//! The budget lies below the limit, so that the cluster can forget a member that is down, and
//! collect tombstones, before they leave no room for values.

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

impl Store {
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

    /// Returns the bytes that are left below the limit.
    pub fn free_bytes(&self, limits: StoreLimits) -> u64 {
        limits.bytes.saturating_sub(self.owned_bytes())
    }

    /// True if the store has no room for another value.
    pub fn is_full(&self, limits: StoreLimits) -> bool {
        self.owned_bytes() >= limits.bytes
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

    /// Returns half of the bytes that values leave free, but at least a sixteenth of the limit.
    fn tombstone_bytes_max(&self, limits: StoreLimits) -> u64 {
        let values = self.owned_bytes().saturating_sub(self.tombstone_bytes());
        (limits.bytes.saturating_sub(values) / 2).max(limits.bytes.div_ceil(16))
    }
}

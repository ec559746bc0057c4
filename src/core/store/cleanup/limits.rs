//! The store's limit on bytes, and its budget for tombstones (protocol §8).
//!
//! Only the slots of the active shard map count against the limit. The copies that a reshard makes
//! are temporary, and a reshard is refused if the memory has no room for them.
//!
//! The tombstone budget is smaller than the limit. When the budget is used up, the cluster can stop
//! waiting for a member that is down, and collect the tombstones before they crowd out the values.
//!
//! Evictable keys have the lowest priority: their bytes count as free when a non-evictable key
//! needs room. Their tombstones count as used only while they cannot be collected. So when a
//! partition heals and two full caches are merged, writes to non-evictable keys are not refused.

use serde::{Deserialize, Serialize};

use super::retained_tombstones::TombstoneSizes;
use crate::core::accounting::summary::StoreSummary;
use crate::core::store::layout::ledger::Ledger;

/// The most bytes by which a round of evictions goes below the eviction threshold. The margin is
/// normally 1/256 of the store's limit, so that not every write starts a round. This cap keeps one
/// round's deletes from filling the outbox to a peer.
const SLACK_MAX_BYTES: u64 = 256 << 10;

/// A cache entry counts as *tiny* if it is smaller than this many tombstones of average size.
const TINY_TOMBSTONES: u64 = 3;

/// A fraction of the store's limit. Before a reshard to fewer shards, the store evicts down to this
/// fraction, so that the cache entries of the merged shards will fit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CacheShare {
    thousandths: u32,
}

impl CacheShare {
    /// Returns the fraction `after / before` of two shard counts, or `None` unless the count falls.
    pub fn of_reshard(before: u32, after: u32) -> Option<Self> {
        (after < before).then(|| Self {
            thousandths: after.saturating_mul(1_000) / before,
        })
    }

    /// Returns this fraction of `bytes`.
    pub fn of(self, bytes: u64) -> u64 {
        bytes / 1_000 * u64::from(self.thousandths.min(1_000))
    }
}

/// The settings that bound a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreLimits {
    /// The store is full when its owned slots hold this many bytes.
    pub bytes: u64,
    /// The budget for the number of tombstones. A separate budget limits their total size in bytes.
    pub tombstones: u64,
}

/// The room that a store has left.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FreeBytes {
    /// The free bytes for keys that are not evictable.
    pub lasting: u64,
    /// The free bytes for evictable keys; unlimited if no key prefix is evictable.
    pub evictable: u64,
    /// The bytes beyond the limit that TTL changes may add once the store is full. If TTL changes
    /// were refused, a key that should expire would keep the store full.
    pub reserve: u64,
    /// The free bytes for a running Redis transaction or script: `lasting`, plus the unused
    /// reserve.
    pub lasting_in_group: u64,
    /// The free bytes for evictable keys in a running transaction or script, including the reserve.
    pub evictable_in_group: u64,
    /// True if evictions will restore the room for evictable keys whenever it is used up.
    pub can_evict: bool,
}

impl FreeBytes {
    /// Returns the free bytes of a store that has `lasting` bytes left, no evictable keys and no
    /// reserve.
    pub const fn of(lasting: u64) -> Self {
        Self {
            lasting,
            evictable: u64::MAX,
            reserve: 0,
            lasting_in_group: lasting,
            evictable_in_group: u64::MAX,
            can_evict: false,
        }
    }
}

impl StoreLimits {
    /// Returns the size in bytes above which the store starts to evict keys.
    pub fn eviction_threshold(self) -> u64 {
        self.bytes - self.bytes / 10
    }

    /// Returns limits whose threshold for evictions is at most `bytes`.
    pub(crate) fn evicting_above(self, bytes: u64) -> Self {
        let bytes = self.bytes.min(bytes.saturating_add(bytes / 9));
        Self { bytes, ..self }
    }

    /// Returns the size in bytes at which the store stops evicting, slightly below the threshold.
    pub fn eviction_target(self) -> u64 {
        self.eviction_threshold() - (self.bytes / 256).min(SLACK_MAX_BYTES)
    }

    /// Returns a threshold for the size of the non-evictable values. Above the threshold, the store
    /// drops the expired keys that it keeps for an absent member, oldest key first.
    pub(super) fn keeping_threshold(self) -> u64 {
        self.bytes - self.bytes / 4
    }

    /// Returns by how many bytes the store may exceed its limit. Only Redis transactions and
    /// scripts, TTL changes and the tombstones of very small cache entries may use this reserve.
    fn reserve(self) -> u64 {
        self.bytes / 10
    }

    /// Returns the store size at which writes to evictable keys are refused.
    pub fn evictable_ceiling(self) -> u64 {
        self.bytes - self.bytes / 20
    }
}

/// The sizes of a store, and the room that they leave under given limits.
#[derive(Debug)]
pub struct StoreUsage<'a> {
    pub(crate) ledger: &'a Ledger,
    /// The expired keys that are kept because an absent member may have extended their TTL. These
    /// keys count as values, not as tombstones.
    pub(crate) kept: TombstoneSizes,
    pub(crate) is_collection_held_back: bool,
    /// True while the process is too near its memory limit for the store to grow.
    pub(crate) is_memory_short: bool,
}

impl StoreUsage<'_> {
    /// Returns the bytes of the values and tombstones that count against the limit.
    pub fn owned_bytes(&self) -> u64 {
        self.ledger.owned_bytes()
    }

    /// Returns the summary of the slots that count against the limit.
    pub fn owned_summary(&self) -> StoreSummary {
        self.ledger.owned_summary()
    }

    /// Returns the bytes of all tombstones.
    pub fn tombstone_bytes(&self) -> u64 {
        self.ledger.summary.tombstone_bytes
    }

    /// Returns the part of the [owned bytes](Self::owned_bytes) that the store can free for other
    /// keys: evictable values, and their tombstones unless collection is held back.
    pub fn reclaimable_bytes(&self) -> u64 {
        if self.is_collection_held_back {
            return self.evictable_value_bytes();
        }
        self.ledger.summary.evictable_bytes - self.ledger.exempt_summary.evictable_bytes
    }

    /// Returns the bytes that count against the limit, minus the tombstones of evictable keys that
    /// are about to be collected.
    ///
    /// The deduction is normally capped, so that eviction continues before such tombstones fill the
    /// store. The cap is `spare` plus half the distance from the eviction threshold to the size at
    /// which cache writes are refused. `spare` is the store's capacity beyond `limits`.
    pub(super) fn bytes_after_collection(&self, limits: StoreLimits, spare: u64) -> u64 {
        let headroom = limits.evictable_ceiling() - limits.eviction_threshold();
        let uncounted = self.collectable_bytes().min(spare + headroom / 2);
        self.owned_bytes() - uncounted.max(self.tiny_tombstone_bytes())
    }

    fn collectable_bytes(&self) -> u64 {
        self.reclaimable_bytes() - self.evictable_value_bytes()
    }

    /// Returns the bytes of the evictable keys' collectable tombstones if the average cache entry
    /// is hardly larger than a tombstone, and otherwise zero. Evicting such small entries to make
    /// room for their tombstones would empty the cache.
    fn tiny_tombstone_bytes(&self) -> u64 {
        let all = &self.ledger.summary;
        let tombstone = all.tombstone_bytes / all.tombstones.max(1);
        let values = all.evictable_bytes - all.evictable_tombstone_bytes;
        if values
            < all
                .evictable_keys
                .saturating_mul(TINY_TOMBSTONES * tombstone)
        {
            self.collectable_bytes()
        } else {
            0
        }
    }

    fn evictable_value_bytes(&self) -> u64 {
        let values = |it: &StoreSummary| it.evictable_bytes - it.evictable_tombstone_bytes;
        values(&self.ledger.summary) - values(&self.ledger.exempt_summary)
    }

    /// Returns the room that is left for writes.
    pub fn free_bytes(&self, limits: StoreLimits) -> FreeBytes {
        let reclaimable = self.reclaimable_bytes();
        let fixed = self.owned_bytes() - reclaimable;
        let mut free = FreeBytes::of(limits.bytes.saturating_sub(fixed));
        free.reserve = limits.reserve();
        let with_reserve = limits.bytes.saturating_add(free.reserve);
        free.lasting_in_group = with_reserve.saturating_sub(fixed);
        if !self.ledger.evictable.is_empty() {
            let ceiling = self.evictable_ceiling(limits);
            let uncounted = self.tiny_tombstone_bytes().min(limits.reserve());
            free.evictable = ceiling.saturating_sub(self.owned_bytes() - uncounted);
            free.evictable_in_group = with_reserve.saturating_sub(self.owned_bytes() - uncounted);
            free.can_evict = fixed < ceiling;
        }
        if self.is_memory_short {
            free.evictable = 0;
            // Under memory pressure, offer only a quarter of the reserve (the margin beyond the
            // store's limit). That is enough for running transactions and scripts to finish, but
            // too little for new ones to rely on.
            free.evictable_in_group = free.evictable_in_group.min(free.reserve / 4);
            // Writes to other keys are refused only once the evictable keys are nearly gone.
            if reclaimable < limits.bytes / 16 {
                free.lasting = 0;
                free.lasting_in_group = free.lasting_in_group.min(free.reserve / 4);
                free.can_evict = false;
            }
        }
        free
    }

    fn evictable_ceiling(&self, limits: StoreLimits) -> u64 {
        // Refuse writes to evictable keys while a member that is down blocks collection and the
        // tombstones are well over their budget. Each new key would become another tombstone, and
        // take room from other keys. The factor of 1.5 covers the seconds until the cluster stops
        // waiting for that member.
        let is_clogged = self.is_collection_held_back
            && self.budgeted().bytes >= self.tombstone_bytes_max(limits) / 2 * 3;
        if is_clogged {
            0
        } else {
            limits.evictable_ceiling()
        }
    }

    /// True if the tombstones have used up their budget.
    pub fn is_crowded(&self, limits: StoreLimits) -> bool {
        self.budgeted().count >= limits.tombstones
            || self.budgeted().bytes >= self.tombstone_bytes_max(limits)
    }

    /// Returns how many tombstones of the present average size fit into the budget.
    pub(super) fn tombstone_budget(&self, limits: StoreLimits) -> u64 {
        let average = self.budgeted().bytes.checked_div(self.budgeted().count);
        let fitting = self.tombstone_bytes_max(limits) / average.unwrap_or(0).max(1);
        fitting.min(limits.tombstones)
    }

    /// Returns the bytes of the expired keys that are kept because an absent member may have
    /// extended their TTL.
    pub fn kept_bytes(&self) -> u64 {
        self.kept.bytes
    }

    /// Returns the bytes of the values that are not evictable, plus the expired keys that are kept
    /// for an absent member.
    pub(super) fn lasting_bytes(&self) -> u64 {
        let others = self.budgeted().bytes + self.evictable_value_bytes();
        self.owned_bytes().saturating_sub(others)
    }

    /// Returns the tombstones that count against the budget.
    fn budgeted(&self) -> TombstoneSizes {
        TombstoneSizes {
            count: self
                .ledger
                .summary
                .tombstones
                .saturating_sub(self.kept.count),
            bytes: self.tombstone_bytes().saturating_sub(self.kept.bytes),
        }
    }

    /// Returns the budget for tombstones in bytes: a third of the space left by the non-evictable
    /// values, but at least a sixteenth of the limit. A third still leaves room for writes when a
    /// partition heals and the store gets the tombstones of both sides.
    fn tombstone_bytes_max(&self, limits: StoreLimits) -> u64 {
        let values = self.lasting_bytes();
        (limits.bytes.saturating_sub(values) / 3).max(limits.bytes.div_ceil(16))
    }
}

/// Remembers which limits the store has reached, so that only changes are reported.
#[derive(Debug, Default)]
pub struct LimitReporter {
    is_full: bool,
    is_disk_full: bool,
    is_crowded: bool,
}

impl LimitReporter {
    /// Returns `Some(is_full)` if the state has changed since the last call. `is_full` is true if
    /// the store or its disk is full. A change of the disk's state alone is reported too.
    pub fn report_full(&mut self, free: FreeBytes, is_disk_full: bool) -> Option<bool> {
        let is_full = is_disk_full || free.lasting == 0;
        let has_changed = (self.is_full, self.is_disk_full) != (is_full, is_disk_full);
        self.is_full = is_full;
        self.is_disk_full = is_disk_full;
        has_changed.then_some(is_full)
    }

    /// Returns `Some(is_crowded)` if the value has changed since the last call. `is_crowded` is
    /// true while the tombstones have [used up their budget](StoreUsage::is_crowded).
    pub fn report_crowded(&mut self, is_crowded: bool) -> Option<bool> {
        (std::mem::replace(&mut self.is_crowded, is_crowded) != is_crowded).then_some(is_crowded)
    }
}

//! The tombstones that stay below the GC horizon for a member that is away (protocol §8).
//!
//! These tombstones have their own queues. If they stayed in the ledger's queues, the collector
//! would revisit their slots in every step. Their counts are updated only when a slot is scanned,
//! so the tombstone of an overwritten key stays counted until the next scan.

use std::collections::BTreeMap;

use crate::core::accounting::schedule::{ByCleanup, Cleanup, SlotQueue};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::layout::contents::Contents;
use crate::core::store::layout::table::KeyHash;

/// Selects the tombstones to keep beyond the GC horizon for an absent member. The tombstones of
/// evictable keys are never kept.
#[derive(Debug, Clone, Copy)]
pub(crate) enum KeepRule {
    Nothing,
    All,
    /// Keeps all tombstones, except in keys that belong to one site, such as its job queues.
    Unassigned,
    /// Keeps the tombstones of expired values that were created at or before this time.
    BegunBy(Timestamp),
}

impl KeepRule {
    /// Returns the rule that applies to `key`. This is `Nothing` if the key's prefix exempts it
    /// from `self`, and otherwise `self`.
    pub(super) fn for_key(self, key: &Key, contents: &Contents) -> Self {
        match self {
            Self::Nothing => Self::Nothing,
            _ if contents.ledger.evictable.contains(key) => Self::Nothing,
            Self::Unassigned if contents.assigned.contains(key) => Self::Nothing,
            Self::Unassigned | Self::All | Self::BegunBy(_) => self,
        }
    }

    /// True if the rule keeps a tombstone. For an expired value, `began` is the time of its
    /// creation. For any other tombstone `began` is `None`.
    pub(super) fn keeps(self, began: Option<Timestamp>) -> bool {
        match self {
            Self::Nothing => false,
            Self::All | Self::Unassigned => true,
            Self::BegunBy(cut) => began.is_some_and(|began| began <= cut),
        }
    }
}

/// A number of tombstones, and their bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct TombstoneSizes {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
}

/// An index of the slots with tombstones that are kept beyond the GC horizon, because an absent
/// member may return with older writes.
#[derive(Debug, Default)]
pub(crate) struct RetainedTombstones {
    /// For each kind of tombstone, the slots in the order of their oldest kept tombstone.
    queues: ByCleanup<SlotQueue>,
    /// The slots that keep tombstones for keys which are assigned to one site. The slots are
    /// ordered by their oldest such DELETE or removal.
    assigned: SlotQueue,
    expired_by_slot: BTreeMap<Slot, TombstoneSizes>,
    /// The sum of `expired_by_slot`.
    expired: TombstoneSizes,
}

impl RetainedTombstones {
    /// Returns the number and the bytes of the retained tombstones that expired values have left.
    pub(crate) fn expired(&self) -> TombstoneSizes {
        self.expired
    }

    /// Returns the queue of slots with retained tombstones that could be dropped by switching to
    /// the stricter `rule`.
    pub(crate) fn queue(&self, cleanup: Cleanup, rule: KeepRule) -> &SlotQueue {
        match rule {
            KeepRule::Unassigned => &self.assigned,
            _ => &self.queues[cleanup],
        }
    }

    /// Scans a slot, and records the tombstones that are of the kind `cleanup` and that `rule`
    /// keeps. Returns the earliest time at which a tombstone that is not kept can be collected.
    pub(crate) fn review(
        &mut self,
        contents: &Contents,
        slot: Slot,
        cleanup: Cleanup,
        rule: KeepRule,
    ) -> Timestamp {
        let data = contents.scan(slot);
        let mut first_kept = Timestamp::MAX;
        let mut first_assigned = Timestamp::MAX;
        let mut first_other = Timestamp::MAX;
        let mut sizes = TombstoneSizes::default();
        let mut add_key = |key: &Key, kept: Timestamp, other: Timestamp| {
            first_kept = first_kept.min(kept);
            first_other = first_other.min(other);
            if contents.assigned.contains(key) {
                first_assigned = first_assigned.min(kept);
            }
            contents.meter.count_scan(4);
            if kept < Timestamp::MAX && cleanup == Cleanup::CollectExpired {
                let summary = contents.ledger.summary_of_key(KeyHash::of(key), data, key);
                sizes.count += summary.tombstones;
                sizes.bytes += summary.tombstone_bytes;
            }
        };
        if let KeepRule::Nothing = rule {
            first_other = data.next_due(cleanup);
        } else {
            let rows = data.versions.due(cleanup, Timestamp::MAX);
            for row in rows.filter(|row| data.is_plain(row.key())) {
                let rule = rule.for_key(row.key(), contents);
                if rule.keeps(Some(row.id().timestamp)) {
                    add_key(row.key(), row.due_at(), Timestamp::MAX);
                } else {
                    add_key(row.key(), Timestamp::MAX, row.due_at());
                }
            }
            for (key, patched) in data.cells.due(cleanup, Timestamp::MAX) {
                let rule = rule.for_key(key, contents);
                let cells = contents.cells_of(patched);
                let kept = cells
                    .garbage()
                    .first_collection(cleanup, |began| rule.keeps(began));
                let other = cells
                    .garbage()
                    .first_collection(cleanup, |began| !rule.keeps(began));
                add_key(key, kept, other);
            }
        }
        self.queues[cleanup].set(slot, first_kept);
        if cleanup == Cleanup::CollectExpired {
            self.set_expired(slot, sizes);
        } else {
            self.assigned.set(slot, first_assigned);
        }
        first_other
    }

    /// Drops the records of slots that have left the store.
    pub(crate) fn release(&mut self, slots: &SlotSet) {
        for slot in slots.iter() {
            for cleanup in Cleanup::ALL {
                self.queues[cleanup].set(slot, Timestamp::MAX);
            }
            self.assigned.set(slot, Timestamp::MAX);
            self.set_expired(slot, TombstoneSizes::default());
        }
    }

    fn set_expired(&mut self, slot: Slot, sizes: TombstoneSizes) {
        let before = if sizes == TombstoneSizes::default() {
            self.expired_by_slot.remove(&slot)
        } else {
            self.expired_by_slot.insert(slot, sizes)
        };
        let before = before.unwrap_or_default();
        self.expired.count = self.expired.count + sizes.count - before.count;
        self.expired.bytes = self.expired.bytes + sizes.bytes - before.bytes;
    }
}

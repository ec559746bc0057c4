//! The summaries and queues that the store updates whenever a version becomes or stops being current.

use std::collections::{BTreeMap, BTreeSet};

use super::{SlotData, StoreSummary};
use crate::core::causality::write::{Content, Version, weight};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;

/// The keys of tombstones in the order of garbage collection: by the tombstone's timestamp, or by
/// its expiry deadline if that is later.
pub(super) type TombstoneQueue = BTreeMap<(Timestamp, WriteId), Key>;

/// The summary and the queues of the whole store.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) summary: StoreSummary,
    /// The part of the summary's bytes that tombstones take.
    pub(super) tombstone_bytes: u64,
    /// The slots that do not count against the store limit.
    pub(super) exempt: SlotSet,
    pub(super) exempt_summary: StoreSummary,
    /// The tombstones that DELETEs have left.
    pub(super) deleted: TombstoneQueue,
    /// The tombstones that expired values have left.
    pub(super) expired: TombstoneQueue,
    /// The keys whose value has an expiry deadline, ordered by deadline. May contain stale entries
    /// for slots that were removed from the store.
    pub(super) expiring: BTreeSet<(Timestamp, Key)>,
}

impl Ledger {
    /// Adds a new current version to the summaries and to the expiry and tombstone queues. `slot`
    /// is the key's slot. The key's previous version must have been untracked.
    pub(super) fn track(
        &mut self,
        (slot, data): (Slot, &mut SlotData),
        key: &Key,
        version: &Version,
    ) {
        let sizes = StoreSummary::of(key, version);
        self.summary.add(sizes);
        data.summary.add(sizes);
        if self.exempt.contains(slot) {
            self.exempt_summary.add(sizes);
        }
        data.transient += usize::from(version.absent_from().is_some());
        match version.content {
            Content::Value(_) => {}
            Content::Expiring(_, deadline) => {
                self.expiring.insert((deadline, key.clone()));
            }
            Content::Tombstone | Content::Expired(_) => {
                self.tombstone_bytes += sizes.bytes;
                self.queue_of(version)
                    .insert(gc_order(version), key.clone());
            }
        }
    }

    /// Removes a version that is no longer current from the summaries and queues. This reverses
    /// [`track`](Self::track).
    pub(super) fn untrack(
        &mut self,
        (slot, data): (Slot, &mut SlotData),
        key: &Key,
        version: &Version,
    ) {
        let sizes = StoreSummary::of(key, version);
        self.subtract(slot, sizes);
        data.summary.subtract(sizes);
        data.transient -= usize::from(version.absent_from().is_some());
        match version.content {
            Content::Value(_) => {}
            Content::Expiring(_, deadline) => {
                self.expiring.remove(&(deadline, key.clone()));
            }
            Content::Tombstone | Content::Expired(_) => self.untrack_tombstone(key, version),
        }
    }

    /// Subtracts `sizes`, which have left `slot`, from the totals of the store.
    pub(super) fn subtract(&mut self, slot: Slot, sizes: StoreSummary) {
        self.summary.subtract(sizes);
        if self.exempt.contains(slot) {
            self.exempt_summary.subtract(sizes);
        }
    }

    /// Removes a tombstone from its queue and from `tombstone_bytes`, but not from any summary.
    pub(super) fn untrack_tombstone(&mut self, key: &Key, version: &Version) {
        self.tombstone_bytes -= weight(key, version) as u64;
        self.queue_of(version).remove(&gc_order(version));
    }

    /// Adds the ledger of a store with other keys. Neither may have exempt slots.
    pub(super) fn absorb(&mut self, other: Self) {
        debug_assert!(self.exempt.is_empty() && other.exempt.is_empty());
        self.summary.add(other.summary);
        self.tombstone_bytes += other.tombstone_bytes;
        self.deleted.extend(other.deleted);
        self.expired.extend(other.expired);
        self.expiring.extend(other.expiring);
    }

    fn queue_of(&mut self, tombstone: &Version) -> &mut TombstoneQueue {
        match tombstone.content {
            Content::Expired(_) => &mut self.expired,
            _ => &mut self.deleted,
        }
    }
}

fn gc_order(tombstone: &Version) -> (Timestamp, WriteId) {
    let absent_from = tombstone.absent_from().unwrap_or_default();
    (absent_from.max(tombstone.id.timestamp), tombstone.id)
}

//! The summaries and queues that the store updates whenever a version becomes or stops being current.

use std::collections::{BTreeMap, BTreeSet};

use super::{SlotData, StoreSummary};
use crate::core::causality::write::{Content, Version};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;

/// The summary and the queues of the whole store.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) summary: StoreSummary,
    /// The keys whose current version is a tombstone, in the order of garbage collection.
    pub(super) tombstones: BTreeMap<(Timestamp, WriteId), Key>,
    /// The keys whose value has an expiry deadline, ordered by deadline. May contain stale entries
    /// for slots that were removed from the store.
    pub(super) expiring: BTreeSet<(Timestamp, Key)>,
}

impl Ledger {
    /// Adds a new current version to the summaries and to the expiry and tombstone queues. `slot`
    /// is the key's slot. The key's previous version must have been untracked.
    pub(super) fn track(&mut self, slot: &mut SlotData, key: &Key, version: &Version) {
        let sizes = StoreSummary::of(key, version);
        self.summary.add(sizes);
        slot.summary.add(sizes);
        slot.transient += usize::from(version.absent_from().is_some());
        match version.content {
            Content::Value(_) => {}
            Content::Expiring(_, deadline) => {
                self.expiring.insert((deadline, key.clone()));
            }
            Content::Tombstone | Content::Expired(_) => {
                let order = gc_order(version.id, version.absent_from());
                self.tombstones.insert(order, key.clone());
            }
        }
    }

    /// Removes a version that is no longer current from the summaries and queues. This reverses
    /// [`track`](Self::track).
    pub(super) fn untrack(&mut self, slot: &mut SlotData, key: &Key, version: &Version) {
        let sizes = StoreSummary::of(key, version);
        self.summary.subtract(sizes);
        slot.summary.subtract(sizes);
        slot.transient -= usize::from(version.absent_from().is_some());
        match version.content {
            Content::Value(_) => {}
            Content::Expiring(_, deadline) => {
                self.expiring.remove(&(deadline, key.clone()));
            }
            Content::Tombstone | Content::Expired(_) => {
                let order = gc_order(version.id, version.absent_from());
                self.tombstones.remove(&order);
            }
        }
    }
}

/// Returns a tombstone's sort key in the garbage collection queue. The key starts with the
/// tombstone's timestamp, or with its expiry deadline if that is later.
pub(super) fn gc_order(id: WriteId, deadline: Option<Timestamp>) -> (Timestamp, WriteId) {
    (deadline.unwrap_or_default().max(id.timestamp), id)
}

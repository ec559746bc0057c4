//! The summaries and queues that the store updates whenever a version or a cell changes.

use std::collections::{BTreeMap, BTreeSet};

use super::cells::KeyCells;
use super::{SlotData, StoreSummary};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;
use crate::core::write::cell::{Cell, CellContent, CellName};
use crate::core::write::{Content, Version, weight};

/// The keys of tombstones in the order of garbage collection: by the tombstone's timestamp, or by
/// its expiry deadline if that is later.
pub(super) type TombstoneQueue = BTreeMap<GcOrder, Key>;

/// The place of a tombstone in its queue. The cells of one patch differ only in their names.
pub(super) type GcOrder = (Timestamp, WriteId, Option<Box<CellName>>);

/// The summary and the queues of the whole store.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) summary: StoreSummary,
    /// The part of the summary's bytes that tombstones take.
    pub(super) tombstone_bytes: u64,
    /// The slots that do not count against the store limit.
    pub(super) exempt: SlotSet,
    pub(super) exempt_summary: StoreSummary,
    /// The tombstones that DELETEs and the removals of fields and members have left.
    pub(super) deleted: TombstoneQueue,
    /// The tombstones that expired values have left.
    pub(super) expired: TombstoneQueue,
    /// The deadlines of values and cells, each with its key. May contain stale entries
    /// for slots that were removed from the store.
    pub(super) expiring: BTreeSet<(Timestamp, Key)>,
}

impl Ledger {
    /// Adds a new current version to the summaries and to the expiry and tombstone queues. `slot`
    /// is the key's slot. The key's previous version must have been untracked.
    pub(super) fn track(&mut self, slot: Slot, data: &mut SlotData, key: &Key, version: &Version) {
        let sizes = StoreSummary::of(key, version);
        self.add(slot, sizes);
        data.summary.add(sizes);
        data.transient += usize::from(version.absent_from().is_some());
        match version.content {
            Content::Value(_) | Content::Patch(_) | Content::Merged(_) => {}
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
        slot: Slot,
        data: &mut SlotData,
        key: &Key,
        version: &Version,
    ) {
        let sizes = StoreSummary::of(key, version);
        self.subtract(slot, sizes);
        data.summary.subtract(sizes);
        data.transient -= usize::from(version.absent_from().is_some());
        match version.content {
            Content::Value(_) | Content::Patch(_) | Content::Merged(_) => {}
            Content::Expiring(_, deadline) => {
                self.expiring.remove(&(deadline, key.clone()));
            }
            Content::Tombstone | Content::Expired(_) => self.untrack_tombstone(key, version),
        }
    }

    /// Takes a key's cells out of the summaries, and all its deadlines out of their queue, before
    /// the cells change. `summary` is that of the key's slot.
    pub(super) fn untrack_cells(
        &mut self,
        slot: Slot,
        summary: &mut StoreSummary,
        key: &Key,
        cells: &KeyCells,
    ) {
        let sizes = cells.summary(key);
        self.subtract(slot, sizes);
        summary.subtract(sizes);
        self.tombstone_bytes -= cells.tombstone_bytes();
        for deadline in cells.deadlines() {
            self.expiring.remove(&(deadline, key.clone()));
        }
    }

    /// Reverses [`untrack_cells`](Self::untrack_cells), and updates the queues of tombstones.
    pub(super) fn track_cells(
        &mut self,
        slot: Slot,
        summary: &mut StoreSummary,
        key: &Key,
        cells: &mut KeyCells,
    ) {
        let sizes = cells.summary(key);
        self.add(slot, sizes);
        summary.add(sizes);
        self.tombstone_bytes += cells.tombstone_bytes();
        (self.expiring).extend(cells.deadlines().map(|deadline| (deadline, key.clone())));
        for change in cells.take_queue_changes() {
            let (queue, order) = self.place_of(&change.tombstone);
            if change.is_added {
                queue.insert(order, key.clone());
            } else {
                queue.remove(&order);
            }
        }
    }

    /// Like [`untrack_tombstone`](Self::untrack_tombstone), for all tombstones among a key's cells.
    pub(super) fn untrack_cell_tombstones(&mut self, cells: &KeyCells) {
        self.tombstone_bytes -= cells.tombstone_bytes();
        for tombstone in cells.queued_tombstones() {
            let (queue, order) = self.place_of(tombstone);
            queue.remove(&order);
        }
    }

    fn place_of(&mut self, tombstone: &Cell) -> (&mut TombstoneQueue, GcOrder) {
        let id = tombstone.id;
        let name = Box::new(tombstone.name.clone());
        let absent_from = tombstone.deadline.unwrap_or_default().max(id.timestamp);
        let queue = match tombstone.content {
            CellContent::Expired => &mut self.expired,
            _ => &mut self.deleted,
        };
        (queue, (absent_from, id, Some(name)))
    }

    fn add(&mut self, slot: Slot, sizes: StoreSummary) {
        self.summary.add(sizes);
        if self.exempt.contains(slot) {
            self.exempt_summary.add(sizes);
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

fn gc_order(tombstone: &Version) -> GcOrder {
    let absent_from = tombstone.absent_from().unwrap_or_default();
    (absent_from.max(tombstone.id.timestamp), tombstone.id, None)
}

//! The summaries and queues that the store updates whenever a version or a cell changes.

use std::sync::Arc;

use super::cells::KeyCells;
use super::digest::DigestCutoff;
use super::schedule::{ByCleanup, Cleanup, SlotQueue};
use super::table::{KeyHash, Position};
use super::{EvictablePrefixes, SlotData, StoreSummary};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;
use crate::core::write::fingerprint;

/// The summary and the queues of the whole store.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub(super) summary: StoreSummary,
    /// The slots that do not count against the store limit.
    pub(super) exempt: SlotSet,
    pub(super) exempt_summary: StoreSummary,
    pub(super) queues: ByCleanup<SlotQueue>,
    pub(super) cutoff: DigestCutoff,
    pub(super) evictable: EvictablePrefixes,
}

impl Ledger {
    /// Adds a new current version to the summaries and queues. `hash` is that of its key, whose
    /// previous version must have been untracked.
    pub(super) fn track(&mut self, hash: KeyHash, data: &mut SlotData, position: Position) {
        let row = data.versions.row(position);
        if let Some(cleanup) = row.cleanup() {
            self.queues[cleanup].lower(hash.slot(), row.due_at());
        }
        let sizes = self.summary_of_version(hash, data, position);
        self.add(hash.slot(), &mut data.summary, sizes);
    }

    /// Takes a version out of the summaries, before it is replaced or removed.
    pub(super) fn untrack(&mut self, hash: KeyHash, data: &mut SlotData, position: Position) {
        let sizes = self.summary_of_version(hash, data, position);
        self.subtract(hash.slot(), &mut data.summary, sizes);
    }

    fn summary_of_version(
        &self,
        hash: KeyHash,
        data: &SlotData,
        position: Position,
    ) -> StoreSummary {
        let row = data.versions.row(position);
        let checksum = || fingerprint(row.key(), Some(row.id()));
        let mut sizes = StoreSummary {
            bytes: data.versions.weight(hash, row) as u64,
            ..StoreSummary::default()
        };
        match row.cleanup() {
            None => {
                sizes.keys = 1;
                sizes.hash = checksum();
            }
            Some(Cleanup::Expire) => {
                sizes.keys = 1;
                if row.due_at() >= self.cutoff.of(hash.slot()) {
                    sizes.expiring_hash = checksum();
                }
            }
            Some(cleanup) => {
                sizes.tombstones = 1;
                sizes.deletes = u64::from(cleanup == Cleanup::CollectDeleted);
                sizes.tombstone_bytes = sizes.bytes;
            }
        }
        self.classified(row.key(), sizes)
    }

    fn summary_of_cells(&self, slot: Slot, key: &Key, cells: &KeyCells) -> StoreSummary {
        self.classified(key, cells.summary(key, self.cutoff.of(slot)))
    }

    /// Completes the sizes of a key's version or cells with the counts of evictable keys.
    fn classified(&self, key: &Key, mut sizes: StoreSummary) -> StoreSummary {
        if self.evictable.contains(key) {
            sizes.add(sizes.as_evictable());
        }
        sizes
    }

    /// Returns the part of the summaries that one key of `data` has, with its version and cells.
    pub(super) fn summary_of_key(&self, hash: KeyHash, data: &SlotData, key: &Key) -> StoreSummary {
        let mut sizes = StoreSummary::default();
        if let Some(row) = data.versions.find(hash, key) {
            sizes.add(self.summary_of_version(hash, data, row.position));
        }
        if let Some(cells) = data.cells.get(key) {
            sizes.add(self.summary_of_cells(hash.slot(), key, cells));
        }
        sizes
    }

    /// Adopts the first evictable prefixes, and counts their keys in `slots`.
    pub(super) fn count_evictable(
        &mut self,
        prefixes: EvictablePrefixes,
        slots: &mut [Arc<SlotData>],
    ) {
        for (slot, data) in (0..).zip(slots).filter(|(_, data)| !data.is_empty()) {
            let mut sizes = StoreSummary::default();
            for row in (data.versions.rows()).filter(|row| prefixes.contains(row.key())) {
                sizes.add(self.summary_of_version(KeyHash::of(row.key()), data, row.position));
            }
            for (key, cells) in data.cells.iter().filter(|(key, _)| prefixes.contains(key)) {
                sizes.add(self.summary_of_cells(slot, key, cells));
            }
            self.add(slot, &mut Arc::make_mut(data).summary, sizes.as_evictable());
        }
        self.evictable = prefixes;
    }

    /// Takes a key's cells out of the summaries, before they change. `summary` is that of `slot`.
    pub(super) fn untrack_cells(
        &mut self,
        slot: Slot,
        summary: &mut StoreSummary,
        key: &Key,
        cells: &KeyCells,
    ) {
        self.subtract(slot, summary, self.summary_of_cells(slot, key, cells));
    }

    /// Reverses [`untrack_cells`](Self::untrack_cells).
    pub(super) fn track_cells(
        &mut self,
        slot: Slot,
        summary: &mut StoreSummary,
        key: &Key,
        cells: &KeyCells,
    ) {
        self.add(slot, summary, self.summary_of_cells(slot, key, cells));
    }

    /// Makes `slot` due at these times, unless it is due earlier.
    pub(super) fn schedule(&mut self, slot: Slot, times: ByCleanup<Timestamp>) {
        for cleanup in Cleanup::ALL {
            self.queues[cleanup].lower(slot, times[cleanup]);
        }
    }

    /// Adds `sizes` to the totals of the store, and to `summary`, which is that of `slot`.
    pub(super) fn add(&mut self, slot: Slot, summary: &mut StoreSummary, sizes: StoreSummary) {
        summary.add(sizes);
        self.summary.add(sizes);
        if self.exempt.contains(slot) {
            self.exempt_summary.add(sizes);
        }
    }

    /// Reverses [`add`](Self::add).
    pub(super) fn subtract(&mut self, slot: Slot, summary: &mut StoreSummary, sizes: StoreSummary) {
        summary.subtract(sizes);
        self.summary.subtract(sizes);
        if self.exempt.contains(slot) {
            self.exempt_summary.subtract(sizes);
        }
    }

    /// Takes a whole slot out of the totals and the queues.
    pub(super) fn release(&mut self, slot: Slot, mut summary: StoreSummary) {
        let sizes = summary;
        self.subtract(slot, &mut summary, sizes);
        for cleanup in Cleanup::ALL {
            self.queues[cleanup].set(slot, Timestamp::MAX);
        }
    }

    /// Adds the ledger of a store with other keys. Neither may have exempt slots or a digest.
    pub(super) fn absorb(&mut self, other: &Self) {
        debug_assert!(self.exempt.is_empty() && other.exempt.is_empty());
        debug_assert_eq!(self.cutoff, other.cutoff);
        self.summary.add(other.summary);
        for cleanup in Cleanup::ALL {
            self.queues[cleanup].absorb(&other.queues[cleanup]);
        }
    }
}

//! The summaries and queues that the store updates whenever a version or a cell changes.

use std::sync::Arc;

use super::patched_key::PatchedKey;
use super::slot::SlotData;
use super::table::{KeyHash, RecordIndex, Row, VersionTable};
use crate::core::accounting::databases::DatabaseCounts;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::accounting::schedule::{ByCleanup, Cleanup, SlotQueue};
use crate::core::accounting::summary::StoreSummary;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::sharding::slots::SlotSet;
use crate::core::write::fingerprint;

/// The expiry cutoff of the store's digest: a value counts in its slot's
/// [`expiring_hash`](StoreSummary::expiring_hash) only if the value's deadline is at least the
/// cutoff. A new cutoff takes effect slot by slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DigestCutoff {
    /// The cutoff of the slots below `next_slot`.
    new: Timestamp,
    /// The cutoff of the other slots.
    old: Timestamp,
    next_slot: Slot,
}

impl Default for DigestCutoff {
    fn default() -> Self {
        Self {
            new: Timestamp::ZERO,
            old: Timestamp::ZERO,
            next_slot: SLOTS,
        }
    }
}

impl DigestCutoff {
    pub(crate) fn of(self, slot: Slot) -> Timestamp {
        if slot < self.next_slot {
            self.new
        } else {
            self.old
        }
    }

    pub(crate) fn is_at(self, cutoff: Timestamp) -> bool {
        self.next_slot == SLOTS && self.new == cutoff
    }

    /// Returns the next slot whose hash must be updated, and the cutoff to use for it. An
    /// unfinished pass over the slots continues with its own cutoff. Only the next pass uses
    /// `target`.
    pub(crate) fn next_move(&mut self, target: Timestamp) -> (Slot, Timestamp) {
        if self.next_slot == SLOTS {
            *self = Self {
                new: target,
                old: self.new,
                next_slot: 0,
            };
        }
        (self.next_slot, self.new)
    }

    pub(crate) fn finish_move(&mut self) {
        self.next_slot += 1;
    }
}

/// The store's bookkeeping: its totals, and for each kind of cleanup a queue of slots by due time.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) summary: StoreSummary,
    /// The slots that do not count against the store limit.
    pub(crate) exempt: SlotSet,
    pub(crate) exempt_summary: StoreSummary,
    pub(crate) queues: ByCleanup<SlotQueue>,
    pub(crate) cutoff: DigestCutoff,
    pub(crate) evictable: KeyPrefixes,
    pub(crate) databases: DatabaseCounts,
}

impl Ledger {
    /// Runs `change` on the record of one key, and updates the totals and queues by the difference.
    /// `old` is the record's position before the change, and `change` returns its position
    /// afterwards. `None` means that the key has no record.
    pub(crate) fn change_record(
        &mut self,
        hash: KeyHash,
        data: &mut SlotData,
        old: Option<RecordIndex>,
        change: impl FnOnce(&mut VersionTable) -> Option<RecordIndex>,
    ) {
        if let Some(position) = old {
            self.untrack(hash, data, position);
        }
        if let Some(position) = change(&mut data.versions) {
            self.track(hash, data, position);
        }
    }

    /// Runs `change` on a patched key, and updates the store's totals and `summary` by the
    /// difference. `summary` holds the totals of `slot`.
    pub(crate) fn change_cells<T>(
        &mut self,
        slot: Slot,
        summary: &mut StoreSummary,
        patched: &mut PatchedKey,
        change: impl FnOnce(&mut PatchedKey) -> T,
    ) -> T {
        // Unpack the key first. Otherwise computing its totals would unpack a temporary copy.
        if patched.as_lone_string().is_none() {
            patched.unpack();
        }
        let before = self.summary_of_cells(slot, patched);
        self.subtract(slot, summary, before);
        self.count_cells(slot, patched, &before, -1);
        let result = change(patched);
        let after = self.summary_of_cells(slot, patched);
        self.add(slot, summary, after);
        self.count_cells(slot, patched, &after, 1);
        result
    }

    fn count_cells(&mut self, slot: Slot, patched: &PatchedKey, sizes: &StoreSummary, change: i32) {
        if sizes.keys > 0 {
            let has_deadline = patched.live_until() < Timestamp::MAX;
            self.databases
                .count(slot, patched.key(), has_deadline, change);
        }
    }

    fn count_version(&mut self, slot: Slot, row: Row, change: i32) {
        if row.value().is_some() {
            self.databases
                .count(slot, row.key(), row.cleanup().is_some(), change);
        }
    }

    /// Returns the bytes of the values and tombstones that count against the limit.
    pub(crate) fn owned_bytes(&self) -> u64 {
        self.summary.bytes - self.exempt_summary.bytes
    }

    /// Returns the summary of the slots that count against the limit.
    pub(crate) fn owned_summary(&self) -> StoreSummary {
        let mut summary = self.summary;
        summary.subtract(self.exempt_summary);
        summary
    }

    /// Adds a new current version to the summaries and queues. `hash` is the key's hash. The key's
    /// previous version must have been untracked.
    fn track(&mut self, hash: KeyHash, data: &mut SlotData, position: RecordIndex) {
        let row = data.versions.row(position);
        self.count_version(hash.slot(), row, 1);
        if let Some(cleanup) = row.cleanup() {
            self.queues[cleanup].lower(hash.slot(), row.due_at());
        }
        let sizes = self.summary_of_version(hash, data, position);
        self.add(hash.slot(), &mut data.summary, sizes);
    }

    /// Takes a version out of the summaries, before it is replaced or removed.
    fn untrack(&mut self, hash: KeyHash, data: &mut SlotData, position: RecordIndex) {
        self.count_version(hash.slot(), data.versions.row(position), -1);
        let sizes = self.summary_of_version(hash, data, position);
        self.subtract(hash.slot(), &mut data.summary, sizes);
    }

    fn summary_of_version(
        &self,
        hash: KeyHash,
        data: &SlotData,
        position: RecordIndex,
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

    fn summary_of_cells(&self, slot: Slot, patched: &PatchedKey) -> StoreSummary {
        self.classified(patched.key(), patched.summary(self.cutoff.of(slot)))
    }

    /// Returns `sizes`, with the evictable counts filled in if `key` has an evictable prefix.
    pub(crate) fn classified(&self, key: &Key, mut sizes: StoreSummary) -> StoreSummary {
        if self.evictable.contains(key) {
            sizes = sizes.as_evictable();
        }
        sizes
    }

    /// Returns the counts and bytes of one key of `data`, including its version and its cells.
    pub(crate) fn summary_of_key(&self, hash: KeyHash, data: &SlotData, key: &Key) -> StoreSummary {
        let mut sizes = StoreSummary::default();
        if let Some(row) = data.versions.find(hash, key) {
            sizes.add(self.summary_of_version(hash, data, row.position));
        }
        if let Some(cells) = data.cells.get(key) {
            sizes.add(self.summary_of_cells(hash.slot(), cells));
        }
        sizes
    }

    /// Sets the evictable prefixes, and counts the matching keys in `slots`. Must not be called
    /// once prefixes are set.
    pub(crate) fn count_evictable(&mut self, prefixes: KeyPrefixes, slots: &mut [Arc<SlotData>]) {
        for (slot, data) in (0..).zip(slots).filter(|(_, data)| !data.is_empty()) {
            let mut sizes = StoreSummary::default();
            for row in (data.versions.rows()).filter(|row| prefixes.contains(row.key())) {
                sizes.add(self.summary_of_version(KeyHash::of(row.key()), data, row.position));
            }
            for (_, cells) in data.cells.iter().filter(|(key, _)| prefixes.contains(key)) {
                sizes.add(self.summary_of_cells(slot, cells));
            }
            let summary = &mut Arc::make_mut(data).summary;
            self.subtract(slot, summary, sizes);
            self.add(slot, summary, sizes.as_evictable());
        }
        self.evictable = prefixes;
    }

    /// Queues `slot` for each kind of cleanup at the given time, unless the slot is already due
    /// earlier.
    pub(crate) fn schedule(&mut self, slot: Slot, times: ByCleanup<Timestamp>) {
        for cleanup in Cleanup::ALL {
            self.queues[cleanup].lower(slot, times[cleanup]);
        }
    }

    /// Adds `sizes` to the totals of the store, and to `summary`, which holds the totals of `slot`.
    pub(crate) fn add(&mut self, slot: Slot, summary: &mut StoreSummary, sizes: StoreSummary) {
        summary.add(sizes);
        self.summary.add(sizes);
        if self.exempt.contains(slot) {
            self.exempt_summary.add(sizes);
        }
    }

    /// Reverses [`add`](Self::add).
    pub(crate) fn subtract(&mut self, slot: Slot, summary: &mut StoreSummary, sizes: StoreSummary) {
        summary.subtract(sizes);
        self.summary.subtract(sizes);
        if self.exempt.contains(slot) {
            self.exempt_summary.subtract(sizes);
        }
    }

    /// Takes a whole slot out of the totals and the queues.
    pub(crate) fn release(&mut self, slot: Slot, mut summary: StoreSummary) {
        self.databases.release(slot);
        let sizes = summary;
        self.subtract(slot, &mut summary, sizes);
        for cleanup in Cleanup::ALL {
            self.queues[cleanup].set(slot, Timestamp::MAX);
        }
    }

    /// Adds the totals and queues of `other`, which must be for different keys. Neither ledger may
    /// have exempt slots or a digest cutoff yet.
    pub(crate) fn absorb(&mut self, other: &Self) {
        debug_assert!(self.exempt.is_empty() && other.exempt.is_empty());
        debug_assert_eq!(self.cutoff, other.cutoff);
        self.summary.add(other.summary);
        self.databases.absorb(&other.databases);
        for cleanup in Cleanup::ALL {
            self.queues[cleanup].absorb(&other.queues[cleanup]);
        }
    }
}

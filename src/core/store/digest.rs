//! The digest: a hash of the values, without those that expire before a cutoff (protocol §4).
//!
//! The summaries maintain the hash for one cutoff, so a digest costs nothing while its cutoff stays
//! the same. A new cutoff comes once a minute, and a job then moves the slots to it one by one.

use std::ops::Range;
use std::sync::Arc;

use super::schedule::Cleanup;
use super::{Store, StoreSummary};
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::sharding::slots::SlotSet;
use crate::core::write::fingerprint;

/// The deadline from which a value counts in its slot's
/// [`expiring_hash`](StoreSummary::expiring_hash).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DigestCutoff {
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
    pub(super) fn of(self, slot: Slot) -> Timestamp {
        if slot < self.next_slot {
            self.new
        } else {
            self.old
        }
    }

    fn is_at(self, cutoff: Timestamp) -> bool {
        self.next_slot == SLOTS && self.new == cutoff
    }
}

impl Store {
    /// Returns a hash of the values and cells in `slots`. Omits those whose deadline is before
    /// `cutoff`. Takes time in proportion to their number, unless the store
    /// [has that cutoff](Store::move_digest_cutoff).
    pub fn digest(&self, slots: &SlotSet, cutoff: Timestamp) -> u64 {
        let summary = self.summary_of(slots);
        let maintained = summary.hash.wrapping_add(summary.expiring_hash);
        if self.ledger.cutoff.is_at(cutoff) {
            return maintained;
        }
        let corrections = slots.iter().map(|slot| self.correction(slot, cutoff));
        corrections.fold(maintained, u64::wrapping_add)
    }

    /// Moves the summaries to `cutoff`, as far as the step's budget allows. Returns true once all
    /// have it.
    pub fn move_digest_cutoff(&mut self, cutoff: Timestamp) -> bool {
        while !self.ledger.cutoff.is_at(cutoff) && !self.meter.is_spent() {
            let DigestCutoff { new, next_slot, .. } = self.ledger.cutoff;
            if next_slot == SLOTS {
                self.ledger.cutoff = DigestCutoff {
                    new: cutoff,
                    old: new,
                    next_slot: 0,
                };
                continue;
            }
            let sizes = StoreSummary {
                expiring_hash: self.correction(next_slot, new),
                ..StoreSummary::default()
            };
            if sizes.expiring_hash != 0 {
                let data = Arc::make_mut(&mut self.slots[usize::from(next_slot)]);
                self.ledger.add(next_slot, &mut data.summary, sizes);
            }
            self.ledger.cutoff.next_slot += 1;
        }
        self.ledger.cutoff.is_at(cutoff)
    }

    /// Returns the number to add to a slot's `expiring_hash`, so that it has this cutoff.
    fn correction(&self, slot: Slot, cutoff: Timestamp) -> u64 {
        let present = self.ledger.cutoff.of(slot);
        if cutoff < present {
            self.hash_of_deadlines(slot, cutoff..present)
        } else {
            self.hash_of_deadlines(slot, present..cutoff).wrapping_neg()
        }
    }

    /// Sums the hashes of a slot's values and cells that have one of these deadlines.
    fn hash_of_deadlines(&self, slot: Slot, deadlines: Range<Timestamp>) -> u64 {
        if self.ledger.queues[Cleanup::Expire].time_of(slot) >= deadlines.end {
            return 0;
        }
        let data = self.scan(slot);
        let rows = data.versions.due(Cleanup::Expire, deadlines.end);
        let versions = (rows.filter(|row| deadlines.contains(&row.due_at())))
            .map(|row| fingerprint(row.key(), Some(row.id())));
        let keys = data.cells.due(Cleanup::Expire, deadlines.end);
        let cells = keys.map(|(_, cells)| cells.hash_where(|end| deadlines.contains(&end)));
        let hashes = versions.chain(cells).inspect(|_| self.meter.count_keys(1));
        hashes.fold(0, u64::wrapping_add)
    }
}

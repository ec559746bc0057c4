//! Values that expire at a deadline.
//!
//! The store *hides* a value from any request whose time has reached the value's deadline. It
//! *removes* the value later, when the cluster agrees that the deadline has passed. The removal
//! leaves a tombstone with the same write ID. Key counts and digests leave out values that are
//! hidden but not removed yet.

use std::sync::Arc;

use super::schedule::Cleanup;
use super::table::{KeyHash, Row};
use super::{SlotData, Store, StoreSummary};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;

/// A summary in which hidden values count as tombstones, while a job is making it.
///
/// The hashes are those of the moment at which the count began. Each slot's keys are counted at one
/// moment, so concurrent changes leave the result between the counts before and after them.
#[derive(Debug)]
pub struct KeyCensus {
    /// Lacks the keys and tombstones of the `remaining` slots.
    summary: StoreSummary,
    remaining: Vec<Slot>,
    now: Timestamp,
}

impl KeyCensus {
    /// Counts further slots, as far as the step's budget allows. Returns the summary once it is
    /// complete.
    pub fn advance(&mut self, store: &Store) -> Option<StoreSummary> {
        while !store.meter.is_spent()
            && let Some(slot) = self.remaining.pop()
        {
            let data = store.scan(slot);
            let hidden = data.hidden_count(self.now);
            // Only in a slot with cells does the count read each hidden key.
            if !data.cells.is_empty() {
                store.meter.count_keys(hidden);
            }
            self.summary.keys += data.summary.keys - hidden as u64;
            self.summary.tombstones += data.summary.tombstones + hidden as u64;
        }
        self.remaining.is_empty().then_some(self.summary)
    }
}

impl SlotData {
    /// Returns the number of keys that have expired by `now` but are not removed yet.
    pub(super) fn hidden_count(&self, now: Timestamp) -> usize {
        let rows = self.versions.due(Cleanup::Expire, now);
        let plain = rows.filter(|row| self.cells.get(row.key()).is_none());
        let keys = self.cells.due(Cleanup::Expire, now);
        plain.count() + keys.filter(|(_, cells)| cells.live_until() <= now).count()
    }
}

impl Store {
    /// Removes the values whose deadline is at most `upto`, as far as the step's budget allows.
    pub fn expire(&mut self, upto: Timestamp) {
        while !self.meter.is_spent()
            && let Some(slot) = self.first_due(Cleanup::Expire, upto)
        {
            for key in self.keys_expiring_in(slot, None, upto) {
                self.expire_key(&key, upto);
                if self.meter.is_spent() {
                    break;
                }
            }
            self.reschedule(slot, Cleanup::Expire);
        }
    }

    /// All parts of the key expire in one step, so that no repair copies a part of its value.
    fn expire_key(&mut self, key: &Key, upto: Timestamp) {
        self.meter.count_keys(1);
        if let Some(cells) = self.key_cells(key) {
            self.meter.count_keys(cells.len());
            return self.change_cells(key, |cells| cells.expire(upto));
        }
        let hash = KeyHash::of(key);
        let data = Arc::make_mut(&mut self.slots[usize::from(hash.slot())]);
        let due = (data.versions.find(hash, key))
            .filter(|row| row.cleanup() == Some(Cleanup::Expire) && row.due_at() <= upto);
        if let Some((position, deadline)) = due.map(|row| (row.position, row.due_at())) {
            self.ledger.untrack(hash, data, position);
            data.versions.set_content(position, None, deadline);
            self.ledger.track(hash, data, position);
        }
    }

    /// Returns the slots that may have a value or a cell with a deadline of at most `upto`.
    pub fn slots_expiring_by(&self, upto: Timestamp) -> impl Iterator<Item = Slot> {
        let due = self.ledger.queues[Cleanup::Expire].due(upto);
        due.map(|(_, slot)| slot)
    }

    /// Returns the keys of `slot` with a deadline that is after `after`, and at most `upto`.
    pub fn keys_expiring_in(
        &self,
        slot: Slot,
        after: Option<Timestamp>,
        upto: Timestamp,
    ) -> Vec<Key> {
        let is_due = |deadline| after < Some(deadline) && deadline <= upto;
        let data = self.scan(slot);
        let rows = data.versions.due(Cleanup::Expire, upto);
        let plain = rows.filter(|row| is_due(row.due_at()) && data.cells.get(row.key()).is_none());
        let keys = data.cells.due(Cleanup::Expire, upto);
        let patched = keys.filter(|(_, cells)| cells.deadlines().any(is_due));
        let keys = plain.map(Row::key).chain(patched.map(|(key, _)| key));
        keys.cloned().collect()
    }

    /// Begins to count the keys of `slots` as a reader at `now` sees them.
    pub fn begin_census(&self, slots: &SlotSet, now: Timestamp) -> KeyCensus {
        let mut summary = self.summary_of(slots);
        let due = self.slots_expiring_by(now);
        let remaining: Vec<Slot> = due.filter(|slot| slots.contains(*slot)).collect();
        for slot in &remaining {
            let uncounted = self.slots[usize::from(*slot)].summary;
            summary.keys -= uncounted.keys;
            summary.tombstones -= uncounted.tombstones;
        }
        KeyCensus {
            summary,
            remaining,
            now,
        }
    }
}

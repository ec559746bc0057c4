//! Values that expire at a deadline.
//!
//! The store *hides* a value from any request whose time has reached the value's deadline. It
//! *removes* the value later, when the cluster agrees that the deadline has passed. The removal
//! leaves a tombstone with the same write ID. Key counts and digests leave out values that are
//! hidden but not removed yet.

use crate::core::accounting::schedule::Cleanup;
use crate::core::accounting::summary::StoreSummary;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::Store;
use crate::core::store::keyspace::Keyspace;
use crate::core::store::layout::contents::Contents;
use crate::core::store::layout::table::Row;

/// Removes the values whose deadline is at most `upto`, as far as the work budget allows.
pub(crate) fn expire(keyspace: &mut Keyspace, upto: Timestamp) {
    while !keyspace.contents().meter.is_spent()
        && let Some(slot) = keyspace.contents().first_due(Cleanup::Expire, upto)
    {
        for key in keys_expiring_in(keyspace.contents(), slot, None, upto) {
            keyspace.expire(&key, upto);
            if keyspace.contents().meter.is_spent() {
                break;
            }
        }
        keyspace.reschedule(slot, Cleanup::Expire);
    }
}

/// Returns the slots that may have a value or a cell with a deadline of at most `upto`.
pub(super) fn slots_expiring_by(
    contents: &Contents,
    upto: Timestamp,
) -> impl Iterator<Item = Slot> {
    let due = contents.ledger.queues[Cleanup::Expire].due(upto);
    due.map(|(_, slot)| slot)
}

/// Returns the keys of `slot` with a deadline that is after `after`, and at most `upto`.
fn keys_expiring_in(
    contents: &Contents,
    slot: Slot,
    after: Option<Timestamp>,
    upto: Timestamp,
) -> Vec<Key> {
    let is_due = |deadline| after < Some(deadline) && deadline <= upto;
    let data = contents.scan(slot);
    let rows = data.versions.due(Cleanup::Expire, upto);
    let plain = rows.filter(|row| is_due(row.due_at()) && data.cells.get(row.key()).is_none());
    let keys = data.cells.due(Cleanup::Expire, upto);
    let patched = keys.filter(|(_, it)| {
        after.is_none_or(|after| contents.cells_of(it).expires_between(after, upto))
    });
    let keys = plain.map(Row::key).chain(patched.map(|(key, _)| key));
    keys.cloned().collect()
}

/// An incremental count of keys, which yields to other work between slots. Expired values that are
/// not removed yet count as tombstones.
///
/// The hashes in the resulting summary date from the start of the count. Each slot is counted
/// atomically, so under concurrent changes the result lies between the counts before and after
/// those changes.
#[derive(Debug)]
pub struct KeyCensus {
    /// The result so far. It does not include the keys and tombstones of the `remaining` slots yet.
    summary: StoreSummary,
    remaining: Vec<Slot>,
    now: Timestamp,
}

impl KeyCensus {
    /// Begins to count the keys of `slots` as a reader at `now` sees them.
    pub fn begin(store: &Store, slots: &SlotSet, now: Timestamp) -> Self {
        let contents = store.contents();
        let mut summary = contents.summary_of(slots);
        let due = slots_expiring_by(contents, now);
        let remaining: Vec<Slot> = due.filter(|slot| slots.contains(*slot)).collect();
        for slot in &remaining {
            let uncounted = contents.slot(*slot).summary;
            summary.keys -= uncounted.keys;
            summary.tombstones -= uncounted.tombstones;
        }
        Self {
            summary,
            remaining,
            now,
        }
    }

    /// Counts further slots, as far as the work budget allows. Returns the summary once it is
    /// complete.
    pub fn advance(&mut self, store: &Store) -> Option<StoreSummary> {
        while !store.meter().is_spent()
            && let Some(slot) = self.remaining.pop()
        {
            let data = store.contents().scan(slot);
            let hidden = data.hidden_keys(self.now).count();
            // Count extra work only if the slot has patched keys. In any other slot, the expired
            // keys are counted without reading them.
            if !data.cells.is_empty() {
                store.meter().count_keys(hidden);
            }
            self.summary.keys += data.summary.keys - hidden as u64;
            self.summary.tombstones += data.summary.tombstones + hidden as u64;
        }
        self.remaining.is_empty().then_some(self.summary)
    }
}

/// A search, slot by slot, for the newly expired keys, which watches must report.
#[derive(Debug, Default)]
pub(crate) struct ExpiryScan {
    /// All keys with a deadline up to this time were found.
    found_upto: Timestamp,
    /// The time up to which the current pass searches.
    pass_upto: Timestamp,
    /// The slots that the current pass has yet to examine, last first.
    remaining: Vec<Slot>,
}

impl ExpiryScan {
    /// Returns a scan that ignores the deadlines up to `now`.
    pub(crate) fn starting_at(now: Timestamp) -> Self {
        Self {
            found_upto: now,
            pass_upto: now,
            remaining: Vec::new(),
        }
    }

    pub(crate) fn found_upto(&self) -> Timestamp {
        self.found_upto
    }

    /// Returns the newly expired keys of the next slot, or `None` once all keys that expired by
    /// `now` have been found.
    pub(crate) fn next_keys(&mut self, now: Timestamp, store: &Store) -> Option<Vec<Key>> {
        let contents = store.contents();
        if self.remaining.is_empty() {
            if self.found_upto >= now {
                return None;
            }
            self.pass_upto = now;
            self.remaining = slots_expiring_by(contents, now).collect();
            self.remaining.reverse();
        }
        let keys = (self.remaining.pop())
            .map(|slot| keys_expiring_in(contents, slot, Some(self.found_upto), self.pass_upto));
        if self.remaining.is_empty() {
            self.found_upto = self.pass_upto;
        }
        Some(keys.unwrap_or_default())
    }
}

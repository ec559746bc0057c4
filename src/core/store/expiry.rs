//! Values that expire at a deadline.
//!
//! The store *hides* a value from any request whose time has reached the value's deadline. It
//! *removes* the value later, when the cluster agrees that the deadline has passed. The removal
//! leaves a tombstone with the same write ID. Key counts and digests leave out values that are
//! hidden but not removed yet.

use std::sync::Arc;

use super::Store;
use super::table::{KeyHash, Record};
use crate::core::causality::write::{Content, fingerprint};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::SlotSet;

/// The maximum number of expired values that one call removes. The limit keeps the call from
/// blocking other actors on the same thread for long.
const EXPIRE_BATCH_MAX: usize = 10_000;

impl Store {
    /// Replaces the values whose deadline is at most `upto` with tombstones, earliest first. One
    /// call handles at most 10,000 values.
    pub fn expire(&mut self, upto: Timestamp) {
        for _ in 0..EXPIRE_BATCH_MAX {
            let due = self.ledger.expiring.pop_first();
            let Some((deadline, key)) = due else {
                return;
            };
            if deadline > upto {
                self.ledger.expiring.insert((deadline, key));
                return;
            }
            let hash = KeyHash::of(&key);
            let data = Arc::make_mut(&mut self.slots[usize::from(hash.slot())]);
            let found = data.versions.find(hash, &key);
            let Some((position, _)) = found.filter(|(_, it)| expires_at(it, deadline)) else {
                continue;
            };
            let mut version = data.versions.version(hash, position, &self.shared);
            self.ledger.untrack((hash.slot(), data), &key, &version);
            version.content = Content::Expired(deadline);
            self.ledger.track((hash.slot(), data), &key, &version);
            (data.versions).set((hash, Some(position)), key, version, &mut self.shared);
        }
    }

    /// Iterates over the keys whose values have a deadline after `after` and at most `upto`. It may
    /// include keys of slots that the store has removed.
    pub fn expiring_between(
        &self,
        after: Timestamp,
        upto: Timestamp,
    ) -> impl Iterator<Item = &Key> {
        let later = self.ledger.expiring.range((after.next(), Key::least())..);
        let due = later.take_while(move |(deadline, _)| *deadline <= upto);
        due.map(|(_, key)| key)
    }

    /// Returns the number of values in `slots` that have expired by `now` but are not removed yet.
    pub fn hidden_count(&self, slots: &SlotSet, now: Timestamp) -> u64 {
        self.expiring_before(now.next(), slots).count() as u64
    }

    /// Returns a hash of the values in `slots`. Omits the values whose deadline is before
    /// `expiring_before`.
    pub fn digest(&self, slots: &SlotSet, expiring_before: Timestamp) -> u64 {
        let summary = self.summary_of(slots);
        let all = summary.hash.wrapping_add(summary.expiring_hash);
        let omitted = self.expiring_before(expiring_before, slots);
        let omitted = omitted.map(|record| fingerprint(&record.key, Some(record.id())));
        omitted.fold(all, u64::wrapping_sub)
    }

    fn expiring_before(&self, time: Timestamp, slots: &SlotSet) -> impl Iterator<Item = &Record> {
        let due = self
            .ledger
            .expiring
            .iter()
            .take_while(move |(deadline, _)| *deadline < time);
        due.filter_map(|(deadline, key)| {
            let record = self.record(key).filter(|it| expires_at(it, *deadline))?;
            slots.contains(slot_of(key)).then_some(record)
        })
    }
}

/// True if the record has a value with this deadline.
fn expires_at(record: &Record, deadline: Timestamp) -> bool {
    record.value().is_some() && record.deadline() == Some(deadline)
}

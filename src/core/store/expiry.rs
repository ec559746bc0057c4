//! Values that expire at a deadline.
//!
//! The store *hides* a value from any request whose time has reached the value's deadline. It
//! *removes* the value later, when the cluster agrees that the deadline has passed. The removal
//! leaves a tombstone with the same write ID. Key counts and digests leave out values that are
//! hidden but not removed yet.

use std::sync::Arc;

use super::Store;
use super::table::{KeyHash, Record};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::SlotSet;
use crate::core::write::{Content, fingerprint};

/// The maximum number of expired values that one call removes. The limit keeps the call from
/// blocking other actors on the same thread for long.
const EXPIRE_BATCH_MAX: usize = 10_000;

impl Store {
    /// Replaces the values and cells whose deadline is at most `upto` with tombstones, earliest
    /// first. One call ends with the key in which it has handled 10,000 of them.
    pub fn expire(&mut self, upto: Timestamp) {
        let mut handled = 0;
        while handled < EXPIRE_BATCH_MAX
            && (self.ledger.expiring.first()).is_some_and(|(deadline, _)| *deadline <= upto)
            && let Some((deadline, key)) = self.ledger.expiring.pop_first()
        {
            let has_expired = self.expire_version(&key, deadline);
            if self.key_cells(&key).is_some() {
                if has_expired {
                    self.rebase_cells(&key);
                }
                handled += self.change_cells(&key, |cells| cells.expire(deadline));
            }
            handled += 1;
        }
    }

    /// Returns false if the key's version has no value with this deadline.
    fn expire_version(&mut self, key: &Key, deadline: Timestamp) -> bool {
        let hash = KeyHash::of(key);
        let data = Arc::make_mut(&mut self.slots[usize::from(hash.slot())]);
        let found = data.versions.find(hash, key);
        let Some((position, _)) = found.filter(|(_, it)| expires_at(it, deadline)) else {
            return false;
        };
        let mut version = data.versions.version(hash, position, &self.shared);
        self.ledger.untrack(hash.slot(), data, key, &version);
        version.content = Content::Expired(deadline);
        self.ledger.track(hash.slot(), data, key, &version);
        (data.versions).set(hash, Some(position), key.clone(), version, &mut self.shared);
        true
    }

    /// Iterates over the keys with a deadline after `after` and at most `upto`. It may repeat keys,
    /// and include keys of slots that the store has removed.
    pub fn expiring_between(
        &self,
        after: Timestamp,
        upto: Timestamp,
    ) -> impl Iterator<Item = &Key> {
        let later = self.ledger.expiring.range((after.next(), Key::least())..);
        let due = later.take_while(move |(deadline, _)| *deadline <= upto);
        due.map(|(_, key)| key)
    }

    /// Returns the number of keys in `slots` that have expired by `now` but are not removed yet.
    pub fn hidden_count(&self, slots: &SlotSet, now: Timestamp) -> u64 {
        let is_last = |(deadline, key): &&(Timestamp, Key)| match self.key_cells(key) {
            Some(cells) => cells.live_until() == *deadline,
            None => self.record(key).is_some_and(|it| expires_at(it, *deadline)),
        };
        let due = self.deadlines_before(now.next(), slots);
        due.filter(is_last).count() as u64
    }

    /// Returns a hash of the values and cells in `slots`. Omits those whose deadline is before
    /// `expiring_before`.
    pub fn digest(&self, slots: &SlotSet, expiring_before: Timestamp) -> u64 {
        let summary = self.summary_of(slots);
        let all = summary.hash.wrapping_add(summary.expiring_hash);
        let hash = |(deadline, key): &(Timestamp, Key)| {
            let record = self.record(key).filter(|it| expires_at(it, *deadline));
            let version = record.map_or(0, |it| fingerprint(key, Some(it.id())));
            version.wrapping_add(self.key_cells(key).map_or(0, |it| it.hash_until(*deadline)))
        };
        let omitted = self.deadlines_before(expiring_before, slots);
        omitted.map(hash).fold(all, u64::wrapping_sub)
    }

    fn deadlines_before(
        &self,
        time: Timestamp,
        slots: &SlotSet,
    ) -> impl Iterator<Item = &(Timestamp, Key)> {
        let due = (self.ledger.expiring.iter()).take_while(move |(deadline, _)| *deadline < time);
        due.filter(|(_, key)| slots.contains(slot_of(key)))
    }
}

/// True if the record has a value with this deadline.
fn expires_at(record: &Record, deadline: Timestamp) -> bool {
    record.value().is_some() && record.deadline() == Some(deadline)
}

//! Values that expire at a deadline.
//!
//! The store *hides* a value from any request whose time has reached the value's deadline. It
//! *removes* the value later, when the cluster agrees that the deadline has passed. The removal
//! leaves a tombstone with the same write ID. Key counts and digests leave out values that are
//! hidden but not removed yet.

use std::sync::Arc;

use super::Store;
use crate::core::causality::write::{Content, Version, Write, fingerprint};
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
            let due = self.expiring.pop_first();
            let Some((deadline, key)) = due else {
                return;
            };
            if deadline > upto {
                self.expiring.insert((deadline, key));
                return;
            }
            let slot = slot_of(&key);
            let data = Arc::make_mut(&mut self.slots[usize::from(slot)]);
            let current = data.versions.get_mut(&key);
            let Some(current) =
                current.filter(|version| version.pending_deadline() == Some(deadline))
            else {
                continue;
            };
            let expired = Arc::new(Version {
                content: Content::Expired(deadline),
                ..Version::clone(current)
            });
            let version = std::mem::replace(current, expired.clone());
            let [before, after] = [version, expired].map(|version| Write {
                key: key.clone(),
                version,
            });
            self.untrack(slot, &before);
            self.track(slot, &after);
        }
    }

    /// Iterates over the keys whose values have a deadline after `after` and at most `upto`. It may
    /// include keys of slots that the store has removed.
    pub fn expiring_between(
        &self,
        after: Timestamp,
        upto: Timestamp,
    ) -> impl Iterator<Item = &Key> {
        let later = self.expiring.range((after.next(), Key::least())..);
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
        let omitted = omitted.map(|(key, version)| fingerprint(key, Some(version.id)));
        omitted.fold(all, u64::wrapping_sub)
    }

    fn expiring_before(
        &self,
        time: Timestamp,
        slots: &SlotSet,
    ) -> impl Iterator<Item = (&Key, &Version)> {
        let due = self
            .expiring
            .iter()
            .take_while(move |(deadline, _)| *deadline < time);
        due.filter_map(|(deadline, key)| {
            let version = self
                .get(key)
                .filter(|version| version.pending_deadline() == Some(*deadline))?;
            slots.contains(slot_of(key)).then_some((key, &**version))
        })
    }
}

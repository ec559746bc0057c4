//! Finds the keys that have expired since the feeds last looked, slot by slot.

use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::Slot;
use crate::core::store::Store;

/// The progress of the search for expired keys.
#[derive(Debug, Default)]
pub(super) struct ExpiryScan {
    /// All keys with a deadline up to this time were found.
    found_upto: Timestamp,
    /// The time up to which the current pass searches.
    pass_upto: Timestamp,
    /// The slots that the current pass has yet to examine, last first.
    remaining: Vec<Slot>,
}

impl ExpiryScan {
    /// Returns a scan that ignores the deadlines up to `now`.
    pub(super) fn starting_at(now: Timestamp) -> Self {
        Self {
            found_upto: now,
            pass_upto: now,
            remaining: Vec::new(),
        }
    }

    pub(super) fn found_upto(&self) -> Timestamp {
        self.found_upto
    }

    /// Returns the expired keys of the next slot, or `None` if all up to `now` were found.
    pub(super) fn next_keys(&mut self, now: Timestamp, store: &Store) -> Option<Vec<Key>> {
        if self.remaining.is_empty() {
            if self.found_upto >= now {
                return None;
            }
            self.pass_upto = now;
            self.remaining = store.slots_expiring_by(now).collect();
            self.remaining.reverse();
        }
        let keys = (self.remaining.pop())
            .map(|slot| store.keys_expiring_in(slot, Some(self.found_upto), self.pass_upto));
        if self.remaining.is_empty() {
            self.found_upto = self.pass_upto;
        }
        Some(keys.unwrap_or_default())
    }
}

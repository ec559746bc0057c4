//! Remembers the keys of collected tombstones for a minute, so that watches can resume.
//!
//! A watch's cursor lags behind the GC horizon, so the tombstones just after the cursor have
//! normally been collected when the watch resumes. If their keys were not remembered, nearly every
//! watch would have to start over. Nothing else depends on this record, and it is not persisted.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::core::Millis;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::sharding::slots::SlotSet;

/// How long a key is remembered after its tombstone was collected.
const RETENTION_MS: Millis = 60_000;
/// The memory that an entry takes, apart from the text of its key.
const ENTRY_BYTES: usize = 64;

/// A key whose tombstone was collected.
#[derive(Debug)]
struct RecentDelete {
    key: Key,
    slot: Slot,
    /// The time of the delete, or the deadline of the expired value.
    absent_from: Timestamp,
    recorded_at: Millis,
}

impl RecentDelete {
    fn bytes(&self) -> usize {
        ENTRY_BYTES + self.key.as_str().len()
    }
}

/// The keys whose tombstones were collected recently.
#[derive(Debug, Default)]
pub struct RecentDeletes {
    /// The collected tombstones, in the order in which they were recorded.
    entries: VecDeque<RecentDelete>,
    complete_after: Timestamp,
    /// The latest `absent_from` of any entry so far.
    latest: Timestamp,
    bytes: usize,
    now: Millis,
}

/// A copy of a peer's [`RecentDeletes`] for some slots. A repair page carries the copy if the
/// requester has missed tombstones that the peer has already collected.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct CopiedDeletes {
    /// The peer may have dropped entries at or below this timestamp.
    pub complete_after: Timestamp,
    /// Each key, with the time of its delete or expiry.
    pub keys: Vec<(Key, Timestamp)>,
}

impl RecentDeletes {
    /// The limit on [`bytes`](Self::bytes). Beyond it, the oldest entries are dropped early.
    pub const BYTES_MAX: usize = 8 << 20;

    /// Returns the timestamp above which the record has every collected tombstone.
    pub fn complete_after(&self) -> Timestamp {
        self.complete_after
    }

    /// Returns a timestamp that no collected tombstone exceeds, whether or not it has an entry.
    pub fn collected_upto(&self) -> Timestamp {
        self.latest.max(self.complete_after)
    }

    /// Returns the memory that the entries take.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the keys that were deleted or have expired after `since`, or `None` if the record
    /// may lack some.
    pub fn after(&self, since: Timestamp) -> Option<impl Iterator<Item = &Key>> {
        let later = self.entries.iter().filter(move |it| it.absent_from > since);
        (since >= self.complete_after).then(|| later.map(|entry| &entry.key))
    }

    /// Returns each key with the time of its delete or expiry, starting with the last one recorded.
    pub fn newest_first(&self) -> impl Iterator<Item = (&Key, Timestamp)> {
        self.entries
            .iter()
            .rev()
            .map(|it| (&it.key, it.absent_from))
    }

    /// Records that tombstones at or below `horizon` may have been collected without an entry.
    pub fn mark_incomplete_upto(&mut self, horizon: Timestamp) {
        self.complete_after = self.complete_after.max(horizon);
    }

    /// Drops the entries that are a minute old at `now`. Entries that are added afterwards get
    /// `now` as their time.
    pub fn advance(&mut self, now: Millis) {
        self.now = now;
        self.drop_while(|entry, _| entry.recorded_at + RETENTION_MS <= now);
        if self.entries.is_empty() {
            self.entries.shrink_to_fit();
        }
    }

    pub(crate) fn record(&mut self, key: Key, absent_from: Timestamp) {
        let entry = RecentDelete {
            slot: slot_of(&key),
            key,
            absent_from,
            recorded_at: self.now,
        };
        self.latest = self.latest.max(absent_from);
        self.bytes += entry.bytes();
        self.entries.push_back(entry);
        self.drop_while(|_, bytes| bytes > Self::BYTES_MAX);
    }

    /// Adds the entries of `slots` to `copy`.
    pub(crate) fn copy_to(&self, slots: &SlotSet, copy: &mut CopiedDeletes) {
        copy.complete_after = self.complete_after;
        let entries = self.entries.iter().filter(|it| slots.contains(it.slot));
        (copy.keys).extend(entries.map(|entry| (entry.key.clone(), entry.absent_from)));
        // Merge adjacent entries of one key. A set has one entry for each collected member.
        copy.keys.dedup_by(|(key, time), (kept_key, kept_time)| {
            if key == kept_key {
                *kept_time = (*time).max(*kept_time);
            }
            key == kept_key
        });
    }

    pub(crate) fn merge(&mut self, copy: CopiedDeletes) {
        self.mark_incomplete_upto(copy.complete_after);
        for (key, absent_from) in copy.keys {
            self.record(key, absent_from);
        }
    }

    fn drop_while(&mut self, condition: impl Fn(&RecentDelete, usize) -> bool) {
        while let Some(oldest) = self.entries.pop_front_if(|it| condition(it, self.bytes)) {
            self.bytes -= oldest.bytes();
            self.mark_incomplete_upto(oldest.absent_from);
        }
    }
}

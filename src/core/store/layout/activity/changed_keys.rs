//! Records which keys a write or a repair has changed, for watches, blocked pops and transactions.

use std::collections::{BTreeSet, VecDeque};

use super::watch_stamps::WatchStamps;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;

/// A key that a write or a repair has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedKey {
    /// The key.
    pub key: Key,
    /// The time from which readers see the change. For a TTL change, this is the earlier of the old
    /// and the new deadline. For any other change the time is zero.
    pub visible_from: Timestamp,
}

/// The changes that the store's caller has not taken yet.
#[derive(Debug, Default)]
pub struct ChangedKeys {
    /// The queue of all changes, which watches consume; `None` while recording is disabled.
    all: Option<VecDeque<ChangedKey>>,
    /// The keys for whose next change a blocked command waits.
    awaited: BTreeSet<Key>,
    /// The awaited keys that have changed, until the caller takes them.
    arrived: Vec<Key>,
    /// Detects changes of the keys that Redis clients have passed to WATCH.
    pub stamps: WatchStamps,
}

impl ChangedKeys {
    /// Starts or stops recording the keys that a write or a repair changes. The expiry of a value,
    /// the collection of a tombstone and the release of a slot do not count.
    pub fn set_enabled(&mut self, is_enabled: bool) {
        self.all = is_enabled.then(|| self.all.take().unwrap_or_default());
    }

    /// Returns the number of recorded changes that the caller has not taken yet.
    pub fn count(&self) -> usize {
        self.all.as_ref().map_or(0, VecDeque::len)
    }

    /// Takes the oldest recorded change.
    pub fn pop(&mut self) -> Option<ChangedKey> {
        let keys = self.all.as_mut()?;
        if keys.is_empty() {
            // Free the memory that a burst of changes has left in the queue.
            keys.shrink_to(16);
        }
        keys.pop_front()
    }

    /// Drops the recorded changes.
    pub fn clear(&mut self) {
        self.all.iter_mut().for_each(VecDeque::clear);
    }

    /// Starts or stops waiting for the next change of `key`.
    pub fn set_awaited(&mut self, key: Key, is_awaited: bool) {
        if is_awaited {
            self.awaited.insert(key);
        } else {
            self.awaited.remove(&key);
        }
    }

    /// Takes an awaited key that has changed.
    pub fn pop_awaited(&mut self) -> Option<Key> {
        self.arrived.pop()
    }

    pub(crate) fn record(&mut self, key: &Key, visible_from: Timestamp) {
        self.stamps.note_change(key);
        self.record_keeping_stamp(key, visible_from);
    }

    /// Records a change without failing the transactions that WATCH the key. This is for the delete
    /// of a key that was already absent.
    pub(crate) fn record_keeping_stamp(&mut self, key: &Key, visible_from: Timestamp) {
        if !self.awaited.is_empty() {
            self.arrived.extend(self.awaited.take(key));
        }
        if let Some(keys) = &mut self.all {
            let key = key.clone();
            keys.push_back(ChangedKey { key, visible_from });
        }
    }
}

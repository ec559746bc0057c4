//! The queue of changed keys, from which the feeds of watches learn of writes and repairs.

use std::collections::VecDeque;

use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;

/// A key that a write or a repair has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedKey {
    /// The key.
    pub key: Key,
    /// A reader at an earlier time sees the same value as before. After a touch this is the earlier
    /// of the two deadlines, and otherwise zero.
    pub visible_from: Timestamp,
}

/// The changes that the feeds have not taken yet. Records nothing until it is enabled.
#[derive(Debug, Default)]
pub struct ChangedKeys(Option<VecDeque<ChangedKey>>);

impl ChangedKeys {
    /// Starts or stops recording the keys that a write or a repair changes. The expiry of a value,
    /// the collection of a tombstone and the release of a slot do not count.
    pub fn set_enabled(&mut self, is_enabled: bool) {
        self.0 = is_enabled.then(|| self.0.take().unwrap_or_default());
    }

    /// Returns the number of recorded changes that the caller has not taken yet.
    pub fn count(&self) -> usize {
        self.0.as_ref().map_or(0, VecDeque::len)
    }

    /// Takes the oldest recorded change.
    pub fn pop(&mut self) -> Option<ChangedKey> {
        let keys = self.0.as_mut()?;
        if keys.is_empty() {
            // A burst must not leave a large queue behind.
            keys.shrink_to(16);
        }
        keys.pop_front()
    }

    /// Drops the recorded changes.
    pub fn clear(&mut self) {
        self.0.iter_mut().for_each(VecDeque::clear);
    }

    pub(super) fn record(&mut self, key: &Key, visible_from: Timestamp) {
        if let Some(keys) = &mut self.0 {
            let key = key.clone();
            keys.push_back(ChangedKey { key, visible_from });
        }
    }
}

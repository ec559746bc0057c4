//! The stamps of the watched keys that this home does not own. Its store has those of the others.
//!
//! A home sees all writes of its site, but only as commands. It therefore takes each key that a
//! command may write for changed, once that command has written anything.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::core::home::Tenure;
use crate::core::id::Key;
use crate::core::store::WatchStamps;

#[derive(Debug)]
pub(crate) struct ForeignWatches {
    stamps: Mutex<WatchStamps>,
    seed: u64,
}

impl ForeignWatches {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            stamps: Mutex::default(),
            seed,
        }
    }

    /// Returns the stamp of `key`, which it gives one if it `watches`. Each of the home's tenures has
    /// other stamps, because another home may have written between them.
    pub(crate) fn stamp(&self, key: &Key, watches: bool, tenure: Tenure) -> Option<u64> {
        let mut stamps = self.lock();
        let stamp = if watches {
            stamps.watch(key, self.seed)
        } else {
            stamps.stamp(key)?
        };
        Some(stamp.wrapping_mul(2 * tenure + 1))
    }

    pub(crate) fn note_changes<'k>(&self, keys: impl Iterator<Item = &'k Key>) {
        let mut stamps = self.lock();
        if !stamps.is_empty() {
            keys.for_each(|it| stamps.note_change(it));
        }
    }

    fn lock(&self) -> MutexGuard<'_, WatchStamps> {
        self.stamps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

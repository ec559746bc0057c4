//! Detects changes to watched keys that this node does not store, although it is their home (the
//! node that runs their commands). A watched key has a *stamp*, a number that is kept until the key
//! changes. For the keys that this node does store, the store keeps the stamps.
//!
//! A home knows the outcome of each write that it makes. If it delegates a transaction or script to
//! another node, it learns only whether anything was written. If so, each key that the transaction
//! or script may write counts as changed.

use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::core::id::Key;
use crate::core::request::KeyOutcome;
use crate::core::store::WatchStamps;
use crate::core::wire::election::Term;
use crate::service::ServiceError;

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

    /// Returns the WATCH stamp of `key`, a number that stays valid until the key changes. If the
    /// key has no stamp, the method creates one if `watches` is true, and otherwise returns `None`.
    /// The result also depends on the home's `term`, because another node may have written the key
    /// between two terms of this node.
    pub(crate) fn stamp(&self, key: &Key, watches: bool, term: Term) -> Option<u64> {
        let mut stamps = self.lock();
        let stamp = if watches {
            stamps.watch(key, self.seed)
        } else {
            stamps.stamp(key)?
        };
        Some(stamp.wrapping_mul(term << 1 | 1))
    }

    pub(crate) fn note_changes<'k>(&self, keys: impl Iterator<Item = &'k Key>) {
        let mut stamps = self.lock();
        if !stamps.is_empty() {
            keys.for_each(|it| stamps.note_change(it));
        }
    }

    /// Records a write of `key`, unless the write's `result` shows that nothing has changed. The
    /// writer must still hold the key's lock.
    pub(crate) fn note_write(&self, key: &Key, result: Result<KeyOutcome, &ServiceError>) {
        let may_have_changed = result.map_or_else(ServiceError::may_have_applied, |it| {
            it.is_write() && it != KeyOutcome::DeletedAbsent
        });
        if may_have_changed {
            self.note_changes([key].into_iter());
        }
    }

    fn lock(&self) -> MutexGuard<'_, WatchStamps> {
        self.stamps.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

//! A key with cells, as the store keeps it between changes.
//!
//! Only this module knows that layout. [`KeyCells`] is the working form, which has the rules. Other
//! modules borrow it for one read through [`PatchedKey::cells`], or for one change through
//! [`PatchedKey::edit`], and cannot assume that the key is stored in that form. The facts that
//! scans and the ledger need of many keys have methods of their own.

use std::borrow::Cow;

use super::cells::KeyCells;
use super::schedule::ByCleanup;
use super::summary::StoreSummary;
use crate::core::clock::watermark::Watermark;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::{Content, Value, Write};

#[derive(Debug, Clone)]
pub(super) struct PatchedKey {
    key: Key,
    cells: Box<KeyCells>,
    /// A copy of [`KeyCells::cleanup_times`], so that a scan of the slot follows no pointer.
    due: ByCleanup<Timestamp>,
}

impl PatchedKey {
    pub(super) fn new(key: Key, cells: KeyCells) -> Self {
        Self {
            key,
            due: cells.cleanup_times(),
            cells: Box::new(cells),
        }
    }

    /// Returns the working form for a read.
    pub(super) fn cells(&self) -> Cow<'_, KeyCells> {
        Cow::Borrowed(&self.cells)
    }

    /// Runs `change` on the working form, and stores the result.
    pub(super) fn edit<T>(&mut self, change: impl FnOnce(&mut KeyCells) -> T) -> T {
        let result = change(&mut self.cells);
        self.cells.shrink();
        self.due = self.cells.cleanup_times();
        result
    }

    /// Replaces the clocks' stable entries up to `gc_horizon` with a `base`.
    pub(super) fn prune(&mut self, gc_horizon: Timestamp, stable: &Watermark) {
        self.cells.prune(gc_horizon, stable);
    }

    pub(super) fn key(&self) -> &Key {
        &self.key
    }

    /// Returns the times of the next cleanups, including that of the key's version.
    pub(super) fn due(&self) -> &ByCleanup<Timestamp> {
        &self.due
    }

    /// Returns the number of cells, including leases.
    pub(super) fn len(&self) -> usize {
        self.cells.len()
    }

    /// Returns the largest write ID of any lease, and of any patch that was applied.
    pub(super) fn newest(&self) -> Option<WriteId> {
        self.cells.newest()
    }

    /// Returns the time from which the key is absent.
    pub(super) fn live_until(&self) -> Timestamp {
        self.cells.live_until()
    }

    /// Returns the version's value and deadline under its lease, unless the key has no version or
    /// the tombstone of a DELETE. The value is `None` once it is removed.
    pub(super) fn leased_version(&self) -> Option<(Option<&Value>, Timestamp)> {
        self.cells.leased_version()
    }

    /// Returns the content of the version as its PUT has written it, if a lease may override that.
    pub(super) fn unleased_content(&self) -> Option<Content> {
        self.cells.unleased_content()
    }

    /// True while the clocks have entries that [`KeyCells::prune`] may drop later.
    pub(super) fn has_unpruned(&self) -> bool {
        self.cells.has_unpruned()
    }

    /// Returns the cells' part of their slot's summary, whose digest has this `cutoff`.
    pub(super) fn summary(&self, cutoff: Timestamp) -> StoreSummary {
        self.cells.summary(&self.key, cutoff)
    }

    /// Returns the writes that recreate all cells. Each is small, because a member takes far more
    /// memory in a write than in the store.
    pub(super) fn to_writes(&self) -> impl Iterator<Item = Write> {
        self.cells.to_writes(&self.key)
    }
}

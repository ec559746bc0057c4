//! The contents of one slot: the current version of each key, and the cells of the patched keys.

use std::sync::Arc;

use super::patched_keys::PatchedKeys;
use super::table::{Row, VersionTable};
use crate::core::accounting::schedule::Cleanup;
use crate::core::accounting::summary::StoreSummary;
use crate::core::crdt::KeyCells;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::Write;

/// The current versions of the keys in one slot.
#[derive(Debug, Clone, Default)]
pub(crate) struct SlotData {
    pub(crate) versions: VersionTable,
    pub(crate) cells: PatchedKeys,
    /// False if the keys in `cells` have no dependencies left that could be dropped once stable.
    pub(crate) has_unpruned_cells: bool,
    /// An upper bound of the timestamps of the slot's versions and cells.
    pub(crate) newest: Timestamp,
    pub(crate) summary: StoreSummary,
}

impl SlotData {
    pub(crate) fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.cells.is_empty()
    }

    /// False if the slot has no dependencies left that could be dropped once stable.
    pub(crate) fn has_unpruned(&self) -> bool {
        self.versions.unpruned_count() > 0 || self.has_unpruned_cells
    }

    /// True if the key has a version or cells.
    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.versions.contains(key) || self.cells.get(key).is_some()
    }

    /// True if the key has no cells.
    pub(crate) fn is_plain(&self, key: &Key) -> bool {
        self.cells.is_empty() || self.cells.get(key).is_none()
    }

    /// Returns the earliest time at which `cleanup` is due. The versions of keys with cells are
    /// skipped, because the due times of those cells already account for the version.
    pub(crate) fn next_due(&self, cleanup: Cleanup) -> Timestamp {
        let plain = self.versions.next_due(cleanup, |key| self.is_plain(key));
        plain.min(self.cells.next_due(cleanup))
    }

    /// Returns the writes that recreate all cells.
    pub(super) fn cell_writes(&self) -> impl Iterator<Item = Write> {
        self.cells
            .iter()
            .flat_map(|(_, patched)| patched.to_writes())
    }

    /// Returns the keys that have expired by `now` but are not removed yet.
    pub(crate) fn hidden_keys(&self, now: Timestamp) -> impl Iterator<Item = &Key> {
        let versions = self.versions.due(Cleanup::Expire, now).map(Row::key);
        let plain = versions.filter(|key| self.is_plain(key));
        let patched = self.cells.due(Cleanup::Expire, now);
        plain.chain(
            patched.filter_map(move |(key, cells)| (cells.live_until() <= now).then_some(key)),
        )
    }
}

/// The contents of slots that were removed from the store. Dropping many keys is slow, so the
/// caller may drop this value on another thread.
#[derive(Debug)]
pub struct ReleasedSlots(pub(crate) Vec<Arc<SlotData>>);

impl ReleasedSlots {
    /// Returns the summary of the slots at the time of their removal.
    pub fn summary(&self) -> StoreSummary {
        let mut summary = StoreSummary::default();
        for data in &self.0 {
            summary.add(data.summary);
        }
        summary
    }
}

/// The cells that were erased from large keys. The caller may drop the cells on another thread.
#[derive(Debug, Default)]
pub struct ErasedCells(pub(crate) Vec<KeyCells>);

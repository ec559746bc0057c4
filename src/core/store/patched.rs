//! The store's keys with cells: applying patches, reading them, and keeping the ledger in step.
//!
//! Cells lie beside a slot's versions, so a plain key pays one test for an empty vector.
//!
//! Invariant: the record of a key with cells has the value and the deadline that the version has
//! under its lease. Counts, digests and lists therefore treat it like any other record. The cells
//! keep the version's own deadline, for repairs and the log.

use std::borrow::Cow;
use std::sync::Arc;

use super::cells::{Detail, KeyCells, PatchQuery};
use super::table::KeyHash;
use super::{ApplyOutcome, Store};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::slot_of;
use crate::core::write::cell::{CellChange, CellName};
use crate::core::write::patch::PatchError;
use crate::core::write::plan::PatchPlan;
use crate::core::write::{Value, Version, Write};

/// A key whose version and cells have fewer bytes is merged for each reader, which costs no more
/// than the cache would.
const CACHED_BYTES_MIN: usize = 512;

impl Store {
    /// Returns the state of a key at `now`: its version, merged with its cells if it has any. The
    /// result may be a tombstone or an expired value.
    pub fn read(&self, key: &Key, now: Timestamp, detail: Detail) -> Option<Version> {
        match self.key_cells(key) {
            None => self.version(key),
            Some(cells) => Some(self.merged(key, cells, cells.newest()?, now, detail)),
        }
    }

    /// Returns the state of a key at `now`, given these cells. It includes the write `id`.
    pub(super) fn merged(
        &self,
        key: &Key,
        cells: &KeyCells,
        id: WriteId,
        now: Timestamp,
        detail: Detail,
    ) -> Version {
        let merge = |fingerprint| self.merged_value(key, cells, fingerprint, now);
        let mut state = cells.read(key, self.version(key).as_ref(), id, now, detail, merge);
        // A part may be absent by a removal whose tombstone is gone.
        let deps = Arc::make_mut(&mut state.deps);
        deps.base = deps.base.max(self.recent_deletes.collected_upto());
        state
    }

    fn merged_value(&self, key: &Key, cells: &KeyCells, fingerprint: u64, now: Timestamp) -> Value {
        let merge = || {
            self.merges.set(self.merges.get() + 1);
            self.meter.count_bytes(cells.merge_bytes());
            cells.merge(now)
        };
        if cells.merge_bytes() < CACHED_BYTES_MIN {
            return merge();
        }
        self.merge_cache.borrow_mut().get(key, fingerprint, merge)
    }

    /// Returns the number of times that the store has merged an object or a set for a reader.
    pub fn merges(&self) -> u64 {
        self.merges.get()
    }

    /// Returns the memory of the merged values that the store keeps for further readers.
    pub fn merge_cache_bytes(&self) -> usize {
        self.merge_cache.borrow().bytes()
    }

    /// Sizes the cache of merged values for a store with this limit. Returns the cache's limit.
    pub fn fit_merge_cache(&mut self, store_bytes: u64) -> usize {
        self.merge_cache.get_mut().fit_to(store_bytes)
    }

    /// Checks a patch against the key's state, and returns what the replica needs to write it.
    ///
    /// # Errors
    /// [`PatchError`] if the key does not take the patch.
    pub fn plan_patch(&self, key: &Key, query: PatchQuery) -> Result<PatchPlan, PatchError> {
        Ok(self.cells_or_none(key).plan(query)?.0)
    }

    /// True if the key has a value at `now`.
    pub fn has_value(&self, key: &Key, now: Timestamp) -> bool {
        match self.key_cells(key) {
            Some(cells) => now < cells.live_until(),
            None => (self.version(key)).is_some_and(|it| it.value_at(now).is_some()),
        }
    }

    /// Applies a patch that a client has made at this replica. Returns the key's
    /// [outline](Detail::Outline) afterwards.
    pub fn apply_local_patch(&mut self, write: Write, now: Timestamp) -> Version {
        let key = write.key.clone();
        let id = write.id();
        self.apply(write);
        self.merged(&key, &self.cells_or_none(&key), id, now, Detail::Outline)
    }

    pub(super) fn key_cells(&self, key: &Key) -> Option<&KeyCells> {
        if self.ledger.summary.cells == 0 {
            return None;
        }
        self.slots[usize::from(slot_of(key))].cells.get(key)
    }

    /// Returns the key's cells, or an empty set of cells over its version.
    pub(super) fn cells_or_none(&self, key: &Key) -> Cow<'_, KeyCells> {
        let none = || Cow::Owned(self.cells_over_version(key));
        self.key_cells(key).map_or_else(none, Cow::Borrowed)
    }

    fn cells_over_version(&self, key: &Key) -> KeyCells {
        let cells = KeyCells::over(self.version(key).as_ref());
        self.meter.count_bytes(cells.merge_bytes());
        cells
    }

    pub(super) fn apply_patch(&mut self, write: &Write, changes: &[CellChange]) -> ApplyOutcome {
        let key = &write.key;
        self.meter.count_keys(changes.len());
        if self.journal.is_running() {
            let cells = self.key_cells(key);
            let old = |it: &CellChange| cells?.get(it.identity().0);
            let replaced = changes.iter().map(old).collect();
            self.journal.record_patch(write, replaced);
        }
        let applied = self.change_cells(key, |cells| cells.apply(changes, &write.version.deps));
        let Some(visible_from) = applied else {
            return ApplyOutcome::Superseded;
        };
        if let Some(change_log) = &mut self.change_log {
            self.meter.count_bytes(write.version.content.bytes());
            change_log.record_put(write);
        }
        self.note_changed(key, visible_from);
        ApplyOutcome::Patched
    }

    /// Removes cells without leaving tombstones.
    pub(super) fn remove_cells<'a>(
        &mut self,
        key: &Key,
        names: impl Iterator<Item = &'a CellName> + Clone,
    ) {
        for name in names.clone() {
            self.meter.count_keys(1);
            if let Some(change_log) = &mut self.change_log {
                change_log.record_remove_cell(key, name);
            }
        }
        self.change_cells(key, |cells| names.for_each(|name| cells.remove(name)));
    }

    /// Tells the cells of a key that its version has changed or gone.
    pub(super) fn rebase_cells(&mut self, key: &Key) {
        let version = self.version(key);
        let count = self.change_cells(key, |cells| {
            let count = cells.len();
            cells.set_version(version.as_ref());
            count
        });
        self.meter.count_keys(count);
    }

    /// Runs `change` on the cells of a key, and updates its record, the ledger and the index.
    pub(super) fn change_cells<T>(
        &mut self,
        key: &Key,
        change: impl FnOnce(&mut KeyCells) -> T,
    ) -> T {
        let hash = KeyHash::of(key);
        let slot = hash.slot();
        let found = self.slots[usize::from(slot)].cells.search(key);
        let fresh = found.is_err().then(|| self.cells_over_version(key));
        let data = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        let (Ok(index) | Err(index)) = found;
        if let Some(cells) = fresh {
            // A long key then has one allocation for its version and its cells.
            let shared = data.versions.find(hash, key).map_or(key, |row| row.key());
            data.cells.insert(index, shared.clone(), cells);
        }
        let entry = &mut data.cells.entries_mut()[index];
        let cells = &mut *entry.cells;
        (self.ledger).untrack_cells(slot, &mut data.summary, key, cells);
        let result = change(cells);
        cells.shrink();
        (self.ledger).track_cells(slot, &mut data.summary, key, cells);
        let newest = cells.newest().map(|id| id.timestamp);
        data.newest = data.newest.max(newest.unwrap_or_default());
        data.has_unpruned_cells |= cells.has_unpruned();
        let is_gone = cells.len() == 0;
        // The times include that of the version, which the record takes over if no cell is left.
        entry.due = cells.cleanup_times();
        self.ledger.schedule(slot, entry.due);
        let outdated = cells.leased_version().and_then(|(value, deadline)| {
            let row = data.versions.find(hash, key)?;
            let is_current = row.value().is_some() == value.is_some()
                && row.deadline().unwrap_or(Timestamp::MAX) == deadline;
            (!is_current).then(|| (row.position, value.cloned(), deadline))
        });
        if let Some((position, value, deadline)) = outdated {
            self.ledger.untrack(hash, data, position);
            data.versions.set_content(position, value, deadline);
            self.ledger.track(hash, data, position);
        }
        if is_gone {
            data.cells.remove(index);
            self.merge_cache.get_mut().forget(key);
        }
        if found.is_err() != is_gone {
            self.update_index(key);
        }
        result
    }
}

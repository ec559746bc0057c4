//! The store's keys with cells: applying patches, reading them, and keeping the ledger in step.
//!
//! Cells lie beside a slot's versions, so a plain key pays one test for an empty map.

use std::borrow::Cow;
use std::sync::Arc;

use super::cells::{Detail, KeyCells, PatchQuery};
use super::{ApplyOutcome, Store};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::slot_of;
use crate::core::write::cell::{Cell, CellChange, CellName};
use crate::core::write::patch::{PatchError, PatchPlan};
use crate::core::write::{Version, Write};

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
        let mut state = cells.read(key, self.version(key).as_ref(), id, now, detail);
        // A part may be absent by a removal whose tombstone is gone.
        let deps = Arc::make_mut(&mut state.deps);
        deps.base = deps.base.max(self.recent_deletes.collected_upto());
        state
    }

    /// Returns the cells of a key, including tombstones, in the order of their names.
    pub fn cells(&self, key: &Key) -> impl Iterator<Item = &Cell> {
        let cells = self.key_cells(key).into_iter().flat_map(KeyCells::iter);
        cells.map(AsRef::as_ref)
    }

    /// Checks a patch against the key's state, and returns what the replica needs to write it.
    ///
    /// # Errors
    /// [`PatchError`] if the key does not take the patch.
    pub fn plan_patch(&self, key: &Key, query: PatchQuery) -> Result<PatchPlan, PatchError> {
        self.cells_or_none(key).plan(query)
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
        let data = &self.slots[usize::from(slot_of(key))];
        data.cells.get(key).map(AsRef::as_ref)
    }

    /// Returns the key's cells, or an empty set of cells over its version.
    pub(super) fn cells_or_none(&self, key: &Key) -> Cow<'_, KeyCells> {
        let none = || Cow::Owned(KeyCells::over(self.version(key).as_ref()));
        self.key_cells(key).map_or_else(none, Cow::Borrowed)
    }

    pub(super) fn apply_patch(&mut self, write: &Write, changes: &[CellChange]) -> ApplyOutcome {
        let key = &write.key;
        if self.journal.is_running() {
            let cells = self.key_cells(key);
            let old = |it: &CellChange| cells?.get(it.identity().0).cloned();
            let replaced = changes.iter().map(old).collect();
            self.journal.record_patch(write, replaced);
        }
        if !self.change_cells(key, |cells| cells.apply(changes, &write.version.deps)) {
            return ApplyOutcome::Superseded;
        }
        if let Some(change_log) = &mut self.change_log {
            change_log.record_put(write);
        }
        self.note_changed(key);
        ApplyOutcome::Patched
    }

    /// Removes a cell without leaving a tombstone.
    pub(super) fn remove_cell(&mut self, key: &Key, name: &CellName) {
        if let Some(change_log) = &mut self.change_log {
            change_log.record_remove_cell(key, name);
        }
        self.change_cells(key, |cells| cells.remove(name));
    }

    /// Tells the cells of a key that its version has changed or gone.
    pub(super) fn rebase_cells(&mut self, key: &Key) {
        let version = self.version(key);
        self.change_cells(key, |cells| cells.set_version(version.as_ref()));
    }

    /// Runs `change` on the cells of a key, and updates the ledger and the index.
    pub(super) fn change_cells<T>(
        &mut self,
        key: &Key,
        change: impl FnOnce(&mut KeyCells) -> T,
    ) -> T {
        let slot = slot_of(key);
        let is_new = !self.slots[usize::from(slot)].cells.contains_key(key);
        let fresh = is_new.then(|| Arc::new(KeyCells::over(self.version(key).as_ref())));
        let data = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        data.cells.extend(fresh.map(|cells| (key.clone(), cells)));
        let cells = Arc::make_mut(data.cells.get_mut(key).expect("the key has an entry"));
        (self.ledger).untrack_cells(slot, &mut data.summary, key, cells);
        let result = change(cells);
        (self.ledger).track_cells(slot, &mut data.summary, key, cells);
        let newest = cells.newest().map(|id| id.timestamp);
        data.newest = data.newest.max(newest.unwrap_or_default());
        data.has_unpruned_cells |= cells.has_unpruned();
        let is_gone = cells.len() == 0;
        if is_gone {
            data.cells.remove(key);
        }
        if is_new != is_gone
            && self.record(key).is_none()
            && let Some(index) = &mut self.index
        {
            if is_new {
                index.add(key.clone());
            } else {
                index.remove(key);
            }
        }
        result
    }
}

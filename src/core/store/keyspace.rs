//! The only module that modifies the store's keys.
//!
//! [`Keyspace`] owns the slots and all records that must change with them. Its fields are private,
//! and no method returns a mutable reference to a slot, the ledger or the index. The compiler
//! therefore rejects a change of a key from outside this module. It must get no child modules,
//! because those could see the fields.
//!
//! Every change updates the ledger. A change that adds or removes a key also updates the key index.
//! This table shows which of the other records each kind of change updates:
//!
//! | change                 | change log | journal     | changed keys | deletes  |
//! |------------------------|------------|-------------|--------------|----------|
//! | a write                | yes        | yes         | yes          |          |
//! | expiry, pruning        |            |             |              |          |
//! | collection             | yes        |             |              | recorded |
//! | a removal by a repair  | yes        | invalidated | yes          | recorded |
//! | staged cells           | whole slot | invalidated | yes          | recorded |
//! | the release of a slot  | yes        |             |              |          |
//!
//! Invariant: if a key has both a version and cells, the version's record holds the value and the
//! deadline that are currently in effect. A TTL override or the winning Redis string cell may have
//! replaced the original ones. Counts, digests and key listings can therefore treat the record like
//! any other. The cells keep the version's original content, for repairs and the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::ApplyOutcome;
use super::layout::activity::busy_keys::{self, BusyKeys};
use super::layout::activity::changed_keys::ChangedKeys;
use super::layout::activity::recent_deletes::{CopiedDeletes, RecentDeletes};
use super::layout::activity::recent_use::RecentUse;
use super::layout::contents::{Contents, PRELOAD_COUNT};
use super::layout::digest;
use super::layout::list::KeyIndex;
use super::layout::patched_key::PatchedKey;
use super::layout::slot::{ErasedCells, ReleasedSlots, SlotData};
use super::layout::sorted_keys::{KeySource, SortedKeys};
use super::layout::staging::{Staging, StagingStep};
use super::layout::table::{KeyHash, SharedParts, VersionTable};
use super::log::changes::compaction::LogUsage;
use super::log::changes::{ChangeLog, StoreChanges};
use super::reads::journal::Journal;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::accounting::schedule::Cleanup;
use crate::core::accounting::stored_deps::StoredDeps;
use crate::core::accounting::summary::StoreSummary;
use crate::core::clock::Clock;
use crate::core::clock::watermark::Watermark;
use crate::core::crdt::{Garbage, KeyCells, SMALL_CELLS_MAX};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::request::PARTS_PER_STEP;
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::sharding::slots::SlotSet;
use crate::core::write::cell::{CellChange, CellName};
use crate::core::write::{Content, Write};

/// The maximum number of cells that [`Keyspace::evict_upto`] removes at a time. The limit exists
/// because a list of the cells' names takes more memory than the cells themselves.
const REMOVED_AT_ONCE: usize = 1_000;
/// If a write erases more cells than this, the caller frees the cells on another thread. Freeing
/// them here would block the store for too long.
const FREED_AT_ONCE: usize = 10_000;

/// The work of updating a large key's internal totals after cells were removed. The unit is the
/// work of visiting one key.
const SUMMARY_WORK: usize = 2;

/// The store's contents, with the logs and caches that every change of a key must update.
#[derive(Debug, Default)]
pub(super) struct Keyspace {
    contents: Contents,
    journal: Journal,
    changed_keys: ChangedKeys,
    /// The changes that are not persisted yet; `None` unless persistence is enabled.
    change_log: Option<ChangeLog>,
    busy_keys: BusyKeys,
    staging: Staging,
    /// The erased cells of large keys, which the caller frees on another thread. `None` until the
    /// caller first asks for them.
    erased: Option<ErasedCells>,
}

/// Changes of keys.
impl Keyspace {
    /// Makes `write` the current version of its key, unless the key already has this write or a
    /// later version. A patch changes the key's cells instead.
    pub(super) fn apply(&mut self, write: Write) -> ApplyOutcome {
        self.apply_hashed(KeyHash::of(&write.key), write)
    }

    /// Applies the writes in order. In a large store, this is faster than one call for each write.
    pub(super) fn apply_all(&mut self, writes: Vec<Write>) {
        let mut writes = writes.into_iter();
        while writes.len() > 0 {
            let mut hashes = [KeyHash::default(); PRELOAD_COUNT];
            let hashes = &mut hashes[..writes.len().min(PRELOAD_COUNT)];
            for (hash, write) in hashes.iter_mut().zip(writes.as_slice()) {
                *hash = KeyHash::of(&write.key);
            }
            self.contents.preload(hashes);
            for (hash, write) in hashes.iter().zip(&mut writes) {
                self.apply_hashed(*hash, write);
            }
        }
    }

    /// Applies the writes of a repair page, and merges the peer's list of recently collected
    /// tombstones into this store's.
    pub(super) fn apply_repaired(&mut self, writes: Vec<Write>, deletes: CopiedDeletes) {
        self.contents.recent_deletes.merge(deletes);
        self.apply_all(writes);
        self.journal.invalidate();
    }

    /// Replaces the cells of large keys with the hidden copies that the repair request `number` has
    /// fetched in fragments.
    pub(super) fn install_staged(&mut self, number: u64) {
        let mut changed_slot = None;
        let copies = self.staging.take(number).into_iter();
        for mut staged in copies.filter(|it| it.has_additions || it.has_removals) {
            let key = staged.key;
            // While the fragments were arriving, the hidden copy received each new version of the
            // key. It was not told if the version was removed, so it may need an update.
            if staged.cells.version_id() != self.contents.version_id(&key) {
                let hash = KeyHash::of(&key);
                let row = self.contents.slot(hash.slot()).versions.find(hash, &key);
                let version = row.map(|row| self.contents.version_of(row));
                staged.cells.set_version(version.as_ref());
            }
            self.change_cells(&key, |cells| *cells = staged.cells);
            self.changed_keys.record(&key, Timestamp::ZERO);
            self.contents.note_write(&key);
            changed_slot = Some(slot_of(&key));
            if staged.has_removals {
                self.contents
                    .recent_deletes
                    .record(key, staged.peer.gc_horizon.highest());
            }
        }
        if let Some(change_log) = &mut self.change_log {
            change_log.rewrite(&self.contents, &changed_slot.into_iter().collect());
        }
    }

    /// Removes from a key each value whose deadline is at most `upto`.
    ///
    /// All cells that share a deadline (an incarnation) expire in one call. A key with many
    /// incarnations may need further calls.
    pub(super) fn expire(&mut self, key: &Key, upto: Timestamp) {
        self.contents.meter.count_keys(1);
        if let Some(cells) = self.contents.patched(key) {
            // Cap the counted work, because a large key drops a whole expiry bucket of cells at
            // once.
            self.contents
                .meter
                .count_keys(cells.len().min(PARTS_PER_STEP));
            return self.change_cells(key, |cells| cells.expire(upto));
        }
        let hash = KeyHash::of(key);
        let data = Arc::make_mut(&mut self.contents.slots[usize::from(hash.slot())]);
        let due = (data.versions.find(hash, key))
            .filter(|row| row.cleanup() == Some(Cleanup::Expire) && row.due_at() <= upto);
        if let Some((position, deadline)) = due.map(|row| (row.position, row.due_at())) {
            let ledger = &mut self.contents.ledger;
            ledger.change_record(hash, data, Some(position), |table| {
                table.set_content(position, None, deadline);
                Some(position)
            });
        }
    }

    /// Removes another batch of the cells that `garbage` selects from a large key, and returns the
    /// number of removed cells. Returns `None` once [`Keyspace::collect`] can remove the remaining
    /// cells in one step.
    pub(super) fn sweep(
        &mut self,
        key: &Key,
        garbage: &Garbage,
        due_at: Timestamp,
    ) -> Option<usize> {
        if matches!(garbage, Garbage::Cell(_))
            || self.contents.patched(key)?.len() <= PARTS_PER_STEP
        {
            return None;
        }
        let sweep = self.change_cells(key, |it| it.sweep(garbage))?;
        self.contents.meter.count_scan(4 * sweep.examined);
        Some(self.discard(key.clone(), &sweep.found, false, due_at))
    }

    /// Removes `garbage` from a key, and records it as collected. Returns the number of removed
    /// versions and cells.
    pub(super) fn collect(&mut self, key: Key, garbage: &Garbage, due_at: Timestamp) -> usize {
        let cells = self.contents.patched(&key).map(PatchedKey::cells);
        let (cells, includes_version) =
            cells.map_or((Vec::new(), *garbage == Garbage::Value), |it| {
                (
                    it.garbage().cells_of(garbage),
                    it.garbage().includes_version(garbage),
                )
            });
        self.discard(key, &cells, includes_version, due_at)
    }

    fn discard(
        &mut self,
        key: Key,
        cells: &[(CellName, WriteId)],
        includes_version: bool,
        due_at: Timestamp,
    ) -> usize {
        if !cells.is_empty() {
            self.remove_cells(&key, cells.iter().map(|(name, _)| name));
        }
        let version = includes_version.then(|| self.remove_version(&key));
        self.contents.recent_deletes.record(key, due_at);
        let ids = cells.iter().map(|(_, id)| *id).chain(version.flatten());
        let raise = |id: &WriteId| self.contents.collected.raise(id.writer, id.timestamp);
        ids.inspect(raise).count()
    }

    /// Recomputes when a patched key's remaining tombstones can be collected, after some were
    /// removed.
    pub(super) fn refresh_collection_times(&mut self, key: &Key) {
        self.change_cells(key, KeyCells::refresh_collection_times);
    }

    /// Removes `cells` of a key, or the key's version if `cells` is `None`. A peer has deleted that
    /// data by the time `deleted_at`. Watches learn of the removal.
    pub(super) fn remove_deleted(
        &mut self,
        key: Key,
        cells: Option<&[CellName]>,
        deleted_at: Timestamp,
    ) {
        match cells {
            Some(names) => self.remove_cells(&key, names.iter()),
            None => drop(self.remove_version(&key)),
        }
        self.changed_keys.record(&key, Timestamp::ZERO);
        self.contents.recent_deletes.record(key, deleted_at);
    }

    /// Removes those parts of a key (its version and its cells) that were first written at or
    /// before `horizon`. The result is the same as if the key had been evicted at that time, and
    /// the eviction's tombstone had been collected.
    pub(super) fn evict_upto(&mut self, key: &Key, horizon: Timestamp) {
        let mut after = None;
        while let Some(patched) = self.contents.patched(key) {
            let cells = patched
                .cells()
                .begun_by(horizon, after.as_ref(), REMOVED_AT_ONCE);
            let Some((last, _)) = cells.last() else {
                break;
            };
            after = Some(last.clone());
            self.discard(key.clone(), &cells, false, horizon);
        }
        let has_old_version = self
            .contents
            .version_id(key)
            .is_some_and(|id| id.timestamp <= horizon);
        self.discard(key.clone(), &[], has_old_version, horizon);
        self.changed_keys.record(key, Timestamp::ZERO);
        self.journal.invalidate();
    }

    /// Removes one cell of a key, or the key's version if `cell` is `None`, without leaving a
    /// tombstone.
    pub(super) fn remove(&mut self, key: &Key, cell: Option<&CellName>) {
        match cell {
            Some(name) => self.remove_cells(key, [name].into_iter()),
            None => drop(self.remove_version(key)),
        }
    }

    fn apply_hashed(&mut self, hash: KeyHash, write: Write) -> ApplyOutcome {
        self.contents.note_write(&write.key);
        self.staging.follow(&write);
        if let Content::Patch(changes) = &write.version.content {
            return self.apply_patch(&write, changes);
        }
        let cells = self.contents.slot(hash.slot()).cells.get(&write.key);
        self.journal.record(&write, cells.is_some());
        let Some(until) = cells.map(PatchedKey::live_until) else {
            return self.apply_version(hash, write);
        };
        let key = write.key.clone();
        if self.apply_version(hash, write) == ApplyOutcome::Superseded {
            return ApplyOutcome::Superseded;
        }
        self.rebase_cells(&key);
        ApplyOutcome::Stored {
            previous_until: until,
        }
    }

    fn apply_version(&mut self, hash: KeyHash, write: Write) -> ApplyOutcome {
        self.contents.meter.count_keys(1);
        let data = Arc::make_mut(&mut self.contents.slots[usize::from(hash.slot())]);
        let found = data.versions.find(hash, &write.key);
        if found.is_some_and(|old| old.id() >= write.id()) {
            return ApplyOutcome::Superseded;
        }
        if let Some(change_log) = &mut self.change_log {
            let bytes = write.version.content.bytes();
            self.contents.meter.count_bytes(bytes);
            change_log.record_put(&write);
        }
        let stays_absent = write.version.content.value().is_none()
            && found.is_none_or(|old| old.value().is_none())
            && data.is_plain(&write.key);
        if stays_absent {
            self.changed_keys
                .record_keeping_stamp(&write.key, Timestamp::ZERO);
        } else {
            self.changed_keys.record(&write.key, Timestamp::ZERO);
        }
        let position = found.map(|old| old.position);
        let mut previous_until = Timestamp::ZERO;
        if let Some(old) = found
            && let Some(value) = old.value()
        {
            value.preload();
            previous_until = old.deadline().unwrap_or(Timestamp::MAX);
        }
        let new_key = (position.is_none() && data.is_plain(&write.key)).then(|| write.key.clone());
        let version = Arc::unwrap_or_clone(write.version);
        data.newest = data.newest.max(version.id.timestamp);
        let shared = &mut self.contents.shared;
        let set =
            |table: &mut VersionTable| Some(table.set(hash, position, write.key, version, shared));
        let ledger = &mut self.contents.ledger;
        ledger.change_record(hash, data, position, set);
        if let Some(key) = new_key {
            self.update_index(&key);
        }
        ApplyOutcome::Stored { previous_until }
    }

    fn apply_patch(&mut self, write: &Write, changes: &[CellChange]) -> ApplyOutcome {
        let key = &write.key;
        self.contents.meter.count_keys(changes.len());
        if self.journal.is_running() {
            let cells = self.contents.patched(key).map(PatchedKey::cells);
            let old = |it: &CellChange| cells.as_ref()?.get(it.identity().0);
            let replaced = changes.iter().map(old).collect();
            self.journal.record_patch(write, replaced);
        }
        let applied = self.change_patched(key, |patched, shared| {
            patched.apply(changes, &write.version.deps, shared)
        });
        let Some(visible_from) = applied else {
            return ApplyOutcome::Superseded;
        };
        if let Some(change_log) = &mut self.change_log {
            let bytes = write.version.content.bytes();
            self.contents.meter.count_bytes(bytes);
            change_log.record_put(write);
        }
        self.changed_keys.record(key, visible_from);
        ApplyOutcome::Patched
    }

    /// Removes a key's version without leaving a tombstone, and returns the version's write ID. The
    /// key's cells stay.
    fn remove_version(&mut self, key: &Key) -> Option<WriteId> {
        let hash = KeyHash::of(key);
        let data = Arc::make_mut(&mut self.contents.slots[usize::from(hash.slot())]);
        self.contents.meter.count_keys(1);
        let row = data.versions.find(hash, key)?;
        let id = row.id();
        let position = row.position;
        if let Some(change_log) = &mut self.change_log {
            change_log.record_remove(key);
        }
        let ledger = &mut self.contents.ledger;
        ledger.change_record(hash, data, Some(position), |table| {
            table.remove(hash, position);
            None
        });
        if data.is_plain(key) {
            self.update_index(key);
        } else {
            self.rebase_cells(key);
        }
        Some(id)
    }

    /// Removes cells without leaving tombstones.
    fn remove_cells<'a>(&mut self, key: &Key, names: impl Iterator<Item = &'a CellName> + Clone) {
        for name in names.clone() {
            self.staging.follow_removal(key, name, &self.contents);
            self.contents.meter.count_keys(1);
            if let Some(change_log) = &mut self.change_log {
                change_log.record_remove_cell(key, name);
            }
        }
        self.change_cells(key, |cells| names.for_each(|name| cells.remove(name)));
        if self
            .contents
            .patched(key)
            .is_some_and(|it| it.len() > SMALL_CELLS_MAX)
        {
            self.contents.meter.count_keys(SUMMARY_WORK);
        }
    }

    /// Updates a patched key's cells after the version that they build on has been replaced or
    /// removed.
    fn rebase_cells(&mut self, key: &Key) {
        let version = self.contents.version(key);
        let old = self.contents.patched(key).filter(|_| version.is_some());
        let mut freed = old.map_or(0, PatchedKey::len);
        if let Some(erased) = self.erased.as_mut().filter(|_| freed > FREED_AT_ONCE) {
            erased.0.extend(old.map(|it| it.cells().into_owned()));
            // Counting this much work makes the background jobs run before the next message. The
            // erased cells are freed then.
            freed = PARTS_PER_STEP;
        }
        let recounted = self.change_cells(key, |cells| cells.set_version(version.as_ref()));
        self.contents.meter.count_keys(recounted.max(freed));
    }

    fn change_cells<T>(&mut self, key: &Key, change: impl FnOnce(&mut KeyCells) -> T) -> T {
        self.change_patched(key, |patched, _| patched.edit(change))
    }

    /// Runs `change` on a patched key, and then updates the key's version record, the store's
    /// totals and the key index.
    fn change_patched<T>(
        &mut self,
        key: &Key,
        change: impl FnOnce(&mut PatchedKey, &mut SharedParts) -> T,
    ) -> T {
        let hash = KeyHash::of(key);
        let slot = hash.slot();
        let found = self.contents.slot(slot).cells.position(key);
        let place = found.ok_or_else(|| self.contents.cells_over_version(key));
        let data = Arc::make_mut(&mut self.contents.slots[usize::from(slot)]);
        let index = place.unwrap_or_else(|cells| {
            // The version and the cells then share one allocation of a long key's name.
            let shared = data.versions.find(hash, key).map_or(key, |row| row.key());
            data.cells.insert(PatchedKey::new(shared.clone(), cells))
        });
        let patched = &mut data.cells.entries_mut()[index];
        let charged = found.map_or(0, |_| patched.busy_weight());
        let edit = |it: &mut PatchedKey| change(it, &mut self.contents.shared);
        let result = (self.contents.ledger).change_cells(slot, &mut data.summary, patched, edit);
        data.newest = data.newest.max(patched.newest().unwrap_or_default());
        data.has_unpruned_cells |= patched.has_unpruned();
        let is_gone = patched.len() == 0;
        // Queue the slot for cleanup even if no cell is left, because `due` also covers the expiry
        // or collection of the key's version.
        self.contents.ledger.schedule(slot, *patched.due());
        // Copy the value and the deadline that are now in effect into the version's record. Only an
        // unpacked key needs this: a key that is changed in its packed form has no version.
        let outdated = patched
            .as_working()
            .and_then(KeyCells::record_content)
            .and_then(|(value, deadline)| {
                let row = data.versions.find(hash, key)?;
                let has_value = match (row.value(), value) {
                    (Some(old), Some(new)) => old.is_shared_with(new),
                    (old, new) => old.is_none() && new.is_none(),
                };
                let is_current = has_value && row.deadline().unwrap_or(Timestamp::MAX) == deadline;
                (!is_current).then(|| (row.position, value.cloned(), deadline))
            });
        if let Some((position, value, deadline)) = outdated {
            let ledger = &mut self.contents.ledger;
            ledger.change_record(hash, data, Some(position), |table| {
                table.set_content(position, value, deadline);
                Some(position)
            });
        }
        let patched = &mut data.cells.entries_mut()[index];
        patched.pack_if_string(&mut self.contents.shared);
        let growth = patched.busy_weight().saturating_sub(charged);
        if growth > 0 {
            self.busy_keys.charge(slot, patched.key(), growth);
        }
        if is_gone {
            data.cells.remove(index);
            self.contents.merge_cache.get_mut().forget(key);
        }
        if found.is_none() != is_gone && data.versions.find(hash, key).is_none() {
            self.update_index(key);
        }
        if growth > 0 {
            self.make_room_for_busy_key();
        }
        result
    }

    /// Unpacks a key that is about to be changed, and adds it to the cache of unpacked keys.
    pub(super) fn make_busy(&mut self, key: &Key) {
        let slot = slot_of(key);
        if let Some(data) = Arc::get_mut(&mut self.contents.slots[usize::from(slot)])
            && let Some(index) = data.cells.position(key)
            && let patched = &mut data.cells.entries_mut()[index]
            && patched.packed_len() > 0
        {
            patched.unpack();
            self.busy_keys.charge(slot, key, patched.busy_weight());
            self.make_room_for_busy_key();
        }
    }

    /// Packs up to two of the oldest keys in the cache of unpacked keys, to make room. If the cache
    /// is still too large, a background job packs more.
    fn make_room_for_busy_key(&mut self) {
        if self.pack_oldest_key(busy_keys::ENTRIES_MIN) {
            self.pack_oldest_key(busy_keys::ENTRIES_MIN);
        }
    }

    /// Packs the oldest key in the cache of unpacked keys, if the cache is too large or the key too
    /// old. The `spared` newest keys are exempt. Returns false if no key was packed.
    pub(super) fn pack_oldest_key(&mut self, spared: usize) -> bool {
        let Some((slot, key)) = self.busy_keys.pop_due(spared) else {
            return false;
        };
        self.contents.meter.count_keys(1);
        let data = &mut self.contents.slots[usize::from(slot)];
        if let Some(index) = data.cells.position(&key) {
            Arc::make_mut(data).cells.entries_mut()[index].pack(&mut self.contents.shared);
        }
        true
    }

    pub(super) fn tick_busy_keys(&mut self, free_bytes: u64) -> bool {
        self.busy_keys.tick(free_bytes);
        self.busy_keys.has_due(0)
    }

    pub(super) fn busy_key_bytes(&self) -> u64 {
        self.busy_keys.bytes()
    }

    fn update_index(&mut self, key: &Key) {
        if let Some((index, source)) = self.index_mut() {
            index.update(key, source);
        }
    }

    fn index_mut(&mut self) -> Option<(&mut KeyIndex, KeySource<'_>)> {
        let source = KeySource {
            slots: &self.contents.slots,
            meter: &self.contents.meter,
        };
        Some((self.contents.index.as_mut()?, source))
    }
}

/// Changes of whole slots.
impl Keyspace {
    /// Removes all keys of `slots` from the store, and returns them.
    pub(super) fn release(&mut self, slots: &SlotSet) -> ReleasedSlots {
        if let Some(change_log) = &mut self.change_log {
            change_log.record_clear(slots);
        }
        if let Some(index) = &mut self.contents.index {
            index.note_release();
        }
        let empty = Arc::<SlotData>::default();
        let mut released = Vec::new();
        for slot in slots.iter() {
            let data =
                std::mem::replace(&mut self.contents.slots[usize::from(slot)], empty.clone());
            self.contents.ledger.release(slot, data.summary);
            released.push(data);
        }
        ReleasedSlots(released)
    }

    /// Moves the contents of `other` into this store. No slot may have keys in both stores.
    pub(super) fn absorb(&mut self, other: Self) {
        self.busy_keys.absorb(other.busy_keys);
        for (ours, theirs) in self.contents.slots.iter_mut().zip(other.contents.slots) {
            if !theirs.is_empty() {
                *ours = theirs;
            }
        }
        let shared = &mut self.contents.shared;
        shared.raise_base(other.contents.shared.base());
        self.contents.ledger.absorb(&other.contents.ledger);
    }

    /// Drops the dependencies of each version in a slot, if `is_stable` returns true for them.
    pub(super) fn prune_versions(
        &mut self,
        slot: Slot,
        is_stable: impl Fn(Timestamp, &StoredDeps) -> bool,
    ) {
        let data = &mut self.contents.slots[usize::from(slot)];
        let unpruned = data.versions.unpruned_count();
        // Skip a slot that a snapshot shares, because changing it would copy the slot. A later pass
        // prunes it.
        if unpruned > 0
            && let Some(data) = Arc::get_mut(data)
        {
            self.contents.meter.count_keys(1);
            self.contents.meter.count_scan(4 * unpruned);
            let ledger = &mut self.contents.ledger;
            let freed = data.versions.prune(is_stable, &ledger.evictable);
            ledger.subtract(slot, &mut data.summary, freed);
        }
    }

    /// Drops the stable dependencies of a slot's patched keys.
    pub(super) fn prune_cells(&mut self, slot: Slot, gc_horizon: Timestamp, stable: &Watermark) {
        let data = &mut self.contents.slots[usize::from(slot)];
        if !data.has_unpruned_cells {
            return;
        }
        let Some(data) = Arc::get_mut(data) else {
            return;
        };
        data.has_unpruned_cells = false;
        self.contents.meter.count_scan(4 * data.cells.len());
        let entries = data.cells.entries_mut().iter_mut();
        for patched in entries.filter(|it| it.has_unpruned()) {
            self.contents.meter.count_keys(1);
            let freed = patched.prune(gc_horizon, stable);
            let ledger = &mut self.contents.ledger;
            ledger.subtract(
                slot,
                &mut data.summary,
                ledger.classified(patched.key(), freed),
            );
            data.has_unpruned_cells |= patched.has_unpruned();
        }
    }

    /// Defragments a slot by moving its values to new allocations. Does nothing if a snapshot
    /// shares the slot.
    pub(super) fn reallocate(&mut self, slot: Slot) {
        self.contents.meter.count_scan(1);
        if let Some(data) = Arc::get_mut(&mut self.contents.slots[usize::from(slot)]) {
            self.contents
                .meter
                .count_keys(data.versions.len() + data.cells.len());
            let strings = data
                .cells
                .entries_mut()
                .iter_mut()
                .map(PatchedKey::reallocate);
            let copied = data.versions.reallocate() + strings.sum::<usize>();
            // Count only an eighth of the bytes: the meter prices a byte as if it were parsed, and
            // copying is far quicker.
            self.contents.meter.count_bytes(copied / 8);
        }
    }

    /// Raises the `base` timestamp. A version whose dependency list has been pruned reports that
    /// timestamp in place of the list.
    pub(super) fn raise_base(&mut self, base: Timestamp) {
        self.contents.shared.raise_base(base);
    }

    /// Frees the shared allocations that no record uses any more.
    pub(super) fn drop_unused(&mut self) {
        self.contents.shared.drop_unused();
    }
}

/// Maintenance of the totals, the key index and the logs. These methods change no key.
impl Keyspace {
    pub(super) fn contents(&self) -> &Contents {
        &self.contents
    }

    /// Queues a slot for its next `cleanup`.
    pub(super) fn reschedule(&mut self, slot: Slot, cleanup: Cleanup) {
        let time = self.contents.scan(slot).next_due(cleanup);
        self.schedule(slot, cleanup, time);
    }

    /// Queues a slot for `cleanup` at `time`. Unlike [`Keyspace::reschedule`], this method does not
    /// scan the slot, so the caller must keep track of anything that is due earlier.
    pub(super) fn schedule(&mut self, slot: Slot, cleanup: Cleanup, time: Timestamp) {
        self.contents.ledger.queues[cleanup].set(slot, time);
    }

    /// Sets the slots that count against the store's size limit. Until the first call, all slots
    /// count.
    pub(super) fn set_owned_slots(&mut self, owned: &SlotSet) {
        let exempt = SlotSet::all().difference(owned);
        if exempt != self.contents.ledger.exempt {
            self.contents.ledger.exempt_summary = self.contents.summary_of(&exempt);
            self.contents.ledger.exempt = exempt;
        }
    }

    /// Sets the prefixes of the evictable keys, and counts the existing keys that match.
    pub(super) fn declare_evictable(&mut self, prefixes: KeyPrefixes, store_bytes: u64) {
        let contents = &mut self.contents;
        debug_assert!(contents.recent_use.is_none());
        if !prefixes.is_empty() {
            let ledger = &mut contents.ledger;
            ledger.count_evictable(prefixes, &mut contents.slots);
            contents.recent_use = Some(RecentUse::new(store_bytes));
        }
    }

    pub(super) fn declare_sessions(&mut self, prefixes: KeyPrefixes) {
        self.contents.sessions = prefixes;
    }

    pub(super) fn declare_assigned(&mut self, prefixes: KeyPrefixes) {
        self.contents.assigned = prefixes;
    }

    /// Updates the slots' digest hashes, so that the hashes omit the values that expire before
    /// `cutoff`. Stops when the work budget is spent. Returns true once all slots are done.
    pub(super) fn move_digest_cutoff(&mut self, cutoff: Timestamp) -> bool {
        let contents = &mut self.contents;
        while !contents.ledger.cutoff.is_at(cutoff) && !contents.meter.is_spent() {
            let (slot, new) = contents.ledger.cutoff.next_move(cutoff);
            let sizes = StoreSummary {
                expiring_hash: digest::correction(contents, slot, new),
                ..StoreSummary::default()
            };
            if sizes.expiring_hash != 0 {
                let data = Arc::make_mut(&mut contents.slots[usize::from(slot)]);
                contents.ledger.add(slot, &mut data.summary, sizes);
            }
            contents.ledger.cutoff.finish_move();
        }
        contents.ledger.cutoff.is_at(cutoff)
    }

    pub(super) fn take_erased(&mut self) -> Option<ErasedCells> {
        let erased = self.erased.get_or_insert_default();
        (!erased.0.is_empty()).then(|| std::mem::take(erased))
    }

    pub(super) fn stage(&mut self, step: StagingStep) {
        self.staging.perform(step, &self.contents);
    }

    pub(super) fn staging(&self) -> &Staging {
        &self.staging
    }

    pub(super) fn retain_staged(&mut self, numbers: &[u64]) {
        self.staging.retain(numbers);
    }

    pub(super) fn begin_index(&mut self) {
        self.contents.index = Some(KeyIndex::default());
    }

    pub(super) fn install_index(&mut self, keys: SortedKeys) {
        self.contents.index.get_or_insert_default().install(keys);
        self.maintain_index();
    }

    pub(super) fn maintain_index(&mut self) {
        if let Some((index, source)) = self.index_mut() {
            index.maintain(source);
        }
    }

    pub(super) fn start_change_log(&mut self, from: Slot) {
        self.change_log = Some(ChangeLog::starting_at(from));
    }

    pub(super) fn take_changes(&mut self) -> StoreChanges {
        let log = self.change_log.as_mut();
        log.map_or_else(StoreChanges::default, |log| log.take(&self.contents))
    }

    pub(super) fn plan_compaction(&mut self, usage: &LogUsage) -> bool {
        (self.change_log.as_mut()).is_some_and(|log| log.plan_compaction(&self.contents, usage))
    }

    pub(super) fn compact_log(&mut self) {
        if let Some(log) = &mut self.change_log {
            log.compact(&self.contents);
        }
    }

    pub(super) fn has_compaction_backlog(&self) -> bool {
        self.change_log.as_ref().is_some_and(ChangeLog::has_backlog)
    }

    pub(super) fn record_collected(&mut self, collected: &Clock) {
        self.contents.collected.merge(collected);
    }

    pub(super) fn retain_collected(&mut self, recent_writers: &BTreeSet<Writer>) {
        let collected = &mut self.contents.collected;
        collected.retain(|writer, _| recent_writers.contains(writer));
    }

    pub(super) fn recent_deletes_mut(&mut self) -> &mut RecentDeletes {
        &mut self.contents.recent_deletes
    }

    pub(super) fn journal_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }

    pub(super) fn journal(&self) -> &Journal {
        &self.journal
    }

    pub(super) fn changed_keys(&self) -> &ChangedKeys {
        &self.changed_keys
    }

    pub(super) fn changed_keys_mut(&mut self) -> &mut ChangedKeys {
        &mut self.changed_keys
    }

    /// Returns a copy of the keys, with the totals and queues that the ledger has for them.
    #[cfg(test)]
    pub(super) fn copy(&self) -> Self {
        let mut copy = Self::default();
        copy.contents.slots.clone_from(&self.contents.slots);
        copy.contents.ledger.cutoff = self.contents.ledger.cutoff;
        copy.contents.ledger.absorb(&self.contents.ledger);
        copy
    }
}

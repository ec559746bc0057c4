//! The in-memory key-value store: the current version of each key, including tombstones.
//!
//! The store is a last-writer-wins map. The version with the largest write ID is current, and the
//! order of write IDs extends happens-before. Applying versions is commutative, associative and
//! idempotent, so replicas that have applied the same writes agree, regardless of order.
//!
//! A patched key also has cells, which merge in the same way; see the `cells` module.
//!
//! Keys are grouped by slot. A slot can therefore be released as a unit, and a repair skips the
//! slots that have no recent writes. Slots are copied on write, which makes snapshots cheap.
//!
//! The store does not check causal dependencies and performs no I/O. The replica decides which
//! writes may be applied, and the caller writes the [`StoreChanges`] to disk.

mod cells;
mod changes;
mod chunked;
mod expiry;
mod journal;
mod ledger;
mod limits;
mod list;
mod page;
mod part;
mod patched;
mod pruning;
mod recent_deletes;
pub mod slot_counters;
mod snapshot;
mod sorted_keys;
mod stored_deps;
mod summary;
mod table;
mod tombstones;

use std::collections::{BTreeMap, BTreeSet};
use std::hint::black_box;
use std::sync::Arc;

use self::cells::KeyCells;
pub use self::cells::{Detail, OpenTotals, PatchQuery};
use self::changes::ChangeLog;
pub use self::changes::compaction::{LogUsage, SegmentUsage};
pub use self::changes::{MalformedChanges, StoreChanges};
pub use self::journal::{Journal, JournalPosition, Resume};
use self::ledger::Ledger;
pub use self::limits::StoreLimits;
use self::list::KeyIndex;
pub use self::list::{EXAMINED_KEYS_MAX, KeyOrder, ListQuery, PAGE_KEY_BYTES_MAX};
pub use self::page::{PageLimits, PageQuery, RepairPage, RepairPart};
pub use self::part::{Entry, MergedEntry, PartReader, ReadError, Selection, Versions};
use self::pruning::PruningPass;
pub use self::recent_deletes::{CopiedDeletes, RecentDeletes};
pub use self::snapshot::StoreSnapshot;
pub use self::sorted_keys::SortedKeys;
pub use self::summary::StoreSummary;
use self::table::{KeyHash, Record, SharedParts, VersionTable};
pub use self::tombstones::{Collection, DeleteRetention};
use crate::core::causality::clock::Clock;
use crate::core::causality::write::{Content, Version, Write};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::sharding::placement::SLOTS;
use crate::core::sharding::slots::SlotSet;

/// The number of writes whose keys [`Store::apply_all`] loads into the CPU's cache together.
const PRELOAD_COUNT: usize = 32;

/// The result of applying a write to the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplyOutcome {
    /// The write is now the key's current version.
    Stored {
        /// The expiry deadline of the value that the write replaced. It is zero if the key had no
        /// value, and [`Timestamp::MAX`] if the value had no deadline.
        previous_until: Timestamp,
    },
    /// The write has changed cells of the key.
    Patched,
    /// The key already has this version or a later one; nothing was changed.
    Superseded,
}

/// The current versions of the keys in one slot.
#[derive(Debug, Clone, Default)]
struct SlotData {
    versions: VersionTable,
    /// The cells of the keys that have any.
    cells: BTreeMap<Key, Arc<KeyCells>>,
    /// False if pruning has nothing left to drop from the clocks of `cells`.
    has_unpruned_cells: bool,
    /// An upper bound of the timestamps of the slot's versions and cells.
    newest: Timestamp,
    /// The number of tombstones plus the number of values that have an expiry deadline.
    transient: usize,
    summary: StoreSummary,
}

impl SlotData {
    fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.cells.is_empty()
    }

    /// Returns one write for each key with cells, which recreates them.
    fn cell_writes(&self) -> impl Iterator<Item = Write> {
        (self.cells.iter()).filter_map(|(key, cells)| cells.to_write(key))
    }
}

/// The contents of slots that were removed from the store. Dropping many keys is slow, so the
/// caller may drop this value on another thread.
#[derive(Debug)]
pub struct ReleasedSlots(Vec<Arc<SlotData>>);

impl ReleasedSlots {
    /// Returns the number of keys that had a value when their slots were removed.
    pub fn keys(&self) -> u64 {
        self.0.iter().map(|data| data.summary.keys).sum()
    }
}

/// A last-writer-wins map from each key to its current version.
#[derive(Debug)]
pub struct Store {
    slots: Vec<Arc<SlotData>>,
    shared: SharedParts,
    ledger: Ledger,
    pruning: PruningPass,
    /// For each writer, the timestamp of its latest garbage-collected tombstone. Includes
    /// tombstones that a peer collected before it repaired this store. A replica that has missed
    /// one of these deletes needs a full repair.
    collected: Clock,
    recent_deletes: RecentDeletes,
    journal: Journal,
    /// The keys that have changed since the caller last took them; `None` unless it tracks them.
    changed_keys: Option<Vec<Key>>,
    /// The sorted key index for lists and watches. `None` until the store first starts to build it.
    index: Option<KeyIndex>,
    /// The changes that are not persisted yet; `None` unless persistence is enabled.
    change_log: Option<ChangeLog>,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            slots: std::iter::repeat_n(Arc::default(), SLOTS.into()).collect(),
            shared: SharedParts::default(),
            ledger: Ledger::default(),
            pruning: PruningPass::default(),
            collected: Clock::default(),
            recent_deletes: RecentDeletes::default(),
            journal: Journal::default(),
            changed_keys: None,
            index: None,
            change_log: None,
        }
    }
}

impl Store {
    /// Makes `write` the current version of its key, unless the key has that version or a later
    /// one. A patch changes the key's cells instead.
    pub fn apply(&mut self, write: Write) -> ApplyOutcome {
        self.apply_hashed(KeyHash::of(&write.key), write)
    }

    /// Applies the writes in order. In a large store, this is faster than one call for each write.
    pub fn apply_all(&mut self, writes: Vec<Write>) {
        let mut writes = writes.into_iter();
        while writes.len() > 0 {
            let mut hashes = [KeyHash::default(); PRELOAD_COUNT];
            let hashes = &mut hashes[..writes.len().min(PRELOAD_COUNT)];
            for (hash, write) in hashes.iter_mut().zip(writes.as_slice()) {
                *hash = KeyHash::of(&write.key);
            }
            self.preload(hashes);
            for (hash, write) in hashes.iter().zip(&mut writes) {
                self.apply_hashed(*hash, write);
            }
        }
    }

    /// Reads the memory that writes to these keys will need. The reads of each loop are independent
    /// of each other, so the CPU overlaps their cache misses.
    fn preload(&self, hashes: &[KeyHash]) {
        for hash in hashes {
            self.table(*hash).preload(*hash);
        }
        let mut records = [None; PRELOAD_COUNT];
        for (record, hash) in records.iter_mut().zip(hashes) {
            *record = self.table(*hash).guess(*hash);
        }
        for record in records.into_iter().flatten() {
            black_box(record.key.as_bytes().first().copied());
            if let Some(value) = record.value() {
                value.preload();
            }
        }
    }

    fn apply_hashed(&mut self, hash: KeyHash, write: Write) -> ApplyOutcome {
        if let Content::Patch(changes) = &write.version.content {
            return self.apply_patch(&write, changes);
        }
        let cells = self.slots[usize::from(hash.slot())].cells.get(&write.key);
        self.journal.record(&write, cells.is_some());
        let Some(until) = cells.map(|cells| cells.live_until()) else {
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
        let data = Arc::make_mut(&mut self.slots[usize::from(hash.slot())]);
        let found = data.versions.find(hash, &write.key);
        if found.is_some_and(|(_, old)| old.id() >= write.id()) {
            return ApplyOutcome::Superseded;
        }
        if let Some(change_log) = &mut self.change_log {
            change_log.record_put(&write);
        }
        if let Some(keys) = &mut self.changed_keys {
            keys.push(write.key.clone());
        }
        let (key, version) = (write.key, Arc::unwrap_or_clone(write.version));
        let position = found.map(|(position, _)| position);
        let mut previous_until = Timestamp::ZERO;
        if let Some((position, old)) = found {
            if let Some(value) = old.value() {
                value.preload();
                previous_until = old.deadline().unwrap_or(Timestamp::MAX);
            }
            let old = data.versions.version(hash, position, &self.shared);
            self.ledger.untrack((hash.slot(), data), &key, &old);
        } else if let Some(index) = &mut self.index {
            index.add(key.clone());
        }
        data.newest = data.newest.max(version.id.timestamp);
        self.ledger.track((hash.slot(), data), &key, &version);
        (data.versions).set((hash, position), key, version, &mut self.shared);
        ApplyOutcome::Stored { previous_until }
    }

    /// Returns the key's current version, which may be a tombstone or an expired value. The version
    /// shares its value with the store. Unlike [`Store::read`], this ignores the key's cells.
    pub fn get(&self, key: &Key) -> Option<Arc<Version>> {
        self.version(key).map(Arc::new)
    }

    /// Like [`Store::get`], but without an allocation.
    pub fn version(&self, key: &Key) -> Option<Version> {
        let hash = KeyHash::of(key);
        let table = self.table(hash);
        let (position, _) = table.find(hash, key)?;
        Some(table.version(hash, position, &self.shared))
    }

    fn record(&self, key: &Key) -> Option<&Record> {
        let hash = KeyHash::of(key);
        self.table(hash).find(hash, key).map(|(_, record)| record)
    }

    /// Returns the version that one of this store's records stands for.
    fn version_of(&self, record: &Record) -> Version {
        self.version(&record.key)
            .expect("the record is in the store")
    }

    /// Returns the write that one of this store's records stands for.
    fn write_of(&self, record: &Record) -> Write {
        Write {
            key: record.key.clone(),
            version: Arc::new(self.version_of(record)),
        }
    }

    fn table(&self, hash: KeyHash) -> &VersionTable {
        &self.slots[usize::from(hash.slot())].versions
    }

    /// Returns the keys of recently collected tombstones.
    pub fn recent_deletes(&self) -> &RecentDeletes {
        &self.recent_deletes
    }

    /// Like [`Store::recent_deletes`], for a caller that passes on the time.
    pub fn recent_deletes_mut(&mut self) -> &mut RecentDeletes {
        &mut self.recent_deletes
    }

    /// Returns the journal of recent writes, for snapshot reads.
    pub fn journal_mut(&mut self) -> &mut Journal {
        &mut self.journal
    }

    /// Starts or stops recording the keys that a write or a repair changes, and discards any record.
    /// The expiry of a value, the collection of a tombstone and the release of a slot do not count.
    pub fn track_changed_keys(&mut self, is_enabled: bool) {
        self.changed_keys = is_enabled.then(Vec::new);
    }

    /// Returns the keys that have changed since the last call, in order.
    pub fn drain_changed_keys(&mut self) -> impl Iterator<Item = Key> {
        self.changed_keys.iter_mut().flat_map(|keys| keys.drain(..))
    }

    fn note_changed(&mut self, key: &Key) {
        if let Some(keys) = &mut self.changed_keys {
            keys.push(key.clone());
        }
    }

    /// Restores the record of garbage-collected tombstones after a restart. `collected` holds the
    /// timestamp of each writer's latest collected tombstone.
    pub fn record_collected(&mut self, collected: &Clock) {
        self.collected.merge(collected);
    }

    /// Drops the record of garbage-collected tombstones for all writers except `recent_writers`.
    /// The other writers have ended. A repair assumes that any of their writes may have been a
    /// collected tombstone, so it needs no record for them.
    pub fn retain_collected(&mut self, recent_writers: &BTreeSet<Writer>) {
        self.collected
            .retain(|writer, _| recent_writers.contains(writer));
    }

    /// Removes all keys of `slots` from the store, and returns them.
    pub fn release(&mut self, slots: &SlotSet) -> ReleasedSlots {
        if let Some(change_log) = &mut self.change_log {
            change_log.record_clear(slots);
        }
        let mut released = Vec::new();
        for slot in slots.iter() {
            let data = self.slots[usize::from(slot)].clone();
            self.ledger.subtract(slot, data.summary);
            if data.summary.tombstones > 0 {
                let records = data.versions.records();
                for record in records.filter(|record| record.value().is_none()) {
                    let tombstone = self.version_of(record);
                    self.ledger.untrack_tombstone(&record.key, &tombstone);
                }
                for cells in data.cells.values() {
                    self.ledger.untrack_cell_tombstones(cells);
                }
            }
            self.slots[usize::from(slot)] = Arc::default();
            released.push(data);
        }
        ReleasedSlots(released)
    }

    /// Returns the summary of the whole store.
    pub fn summary(&self) -> StoreSummary {
        self.ledger.summary
    }

    /// Returns the summary of the keys in `slots`.
    pub fn summary_of(&self, slots: &SlotSet) -> StoreSummary {
        let (mut summary, exempt) = (self.ledger.summary, &self.ledger.exempt);
        // Most callers ask for the owned slots, which leaves nothing for the loops.
        summary.subtract(self.ledger.exempt_summary);
        for slot in slots.intersection(exempt).iter() {
            summary.add(self.slots[usize::from(slot)].summary);
        }
        for slot in SlotSet::all().difference(&slots.union(exempt)).iter() {
            summary.subtract(self.slots[usize::from(slot)].summary);
        }
        summary
    }

    /// Returns all current versions and cells, including tombstones, in slot order.
    pub fn writes(&self) -> impl Iterator<Item = Write> + '_ {
        let occupied = self.slots.iter().filter(|data| !data.is_empty());
        occupied.flat_map(|data| {
            let records = data.versions.sorted_records().into_iter();
            (records.map(|record| self.write_of(record))).chain(data.cell_writes())
        })
    }

    /// Removes a key's version without leaving a tombstone. Its cells stay.
    fn remove(&mut self, key: &Key) {
        if let Some(change_log) = &mut self.change_log {
            change_log.record_remove(key);
        }
        let hash = KeyHash::of(key);
        let data = Arc::make_mut(&mut self.slots[usize::from(hash.slot())]);
        if let Some((position, _)) = data.versions.find(hash, key) {
            let version = data.versions.version(hash, position, &self.shared);
            data.versions.remove(hash, position);
            self.ledger.untrack((hash.slot(), data), key, &version);
            if data.cells.contains_key(key) {
                self.rebase_cells(key);
            } else if let Some(index) = &mut self.index {
                index.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests;

//! The state of a store that readers need, and the lookups in it.
//!
//! The `keyspace` module owns the [`Contents`], and lends them only by shared reference. A reader
//! can therefore change only the work meter, the record of recently used keys and the cache of
//! merged values.
//!
//! A slot stores its cells separately from its versions. Looking for the cells of a key that has
//! none usually costs only a test for an empty vector.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::hint::black_box;
use std::sync::Arc;

use super::activity::recent_deletes::RecentDeletes;
use super::activity::recent_use::RecentUse;
use super::ledger::Ledger;
use super::list::{IndexView, KeyIndex};
use super::merge_cache::MergeCache;
use super::patched_key::PatchedKey;
use super::slot::SlotData;
use super::sorted_keys::KeySource;
use super::table::{KeyHash, Row, SharedParts, VersionTable};
use crate::core::accounting::databases::is_redis_key;
use crate::core::accounting::meter::WorkMeter;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::accounting::schedule::Cleanup;
use crate::core::accounting::summary::StoreSummary;
use crate::core::clock::Clock;
use crate::core::crdt::{Detail, KeyCells, KeyView, PartRanges, SMALL_CELLS_MAX};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::{SLOTS, Slot, slot_of};
use crate::core::sharding::slots::SlotSet;
use crate::core::write::{Content, Value, Version, Write, fingerprint};

/// The number of writes whose keys are loaded into the CPU's cache together.
pub(crate) const PRELOAD_COUNT: usize = 32;
/// The merged value of a key is cached only if its version and cells have at least this many bytes.
/// Merging a smaller key for each reader costs no more than the cache would.
const CACHED_BYTES_MIN: usize = 512;

/// The slots with their keys, and the totals, index and caches that readers consult.
#[derive(Debug)]
pub(crate) struct Contents {
    pub(crate) slots: Vec<Arc<SlotData>>,
    pub(crate) shared: SharedParts,
    pub(crate) ledger: Ledger,
    /// The sorted key index for lists and watches. `None` until the store starts to build it.
    pub(crate) index: Option<KeyIndex>,
    /// For each writer, the timestamp of its latest garbage-collected tombstone. Includes
    /// tombstones that a peer collected before it repaired this store. A replica that has missed
    /// one of these deletes needs a full repair.
    pub(crate) collected: Clock,
    pub(crate) recent_deletes: RecentDeletes,
    /// The recent reads and writes of evictable keys, which guide eviction. `None` if no key is
    /// evictable.
    pub(crate) recent_use: Option<RecentUse>,
    /// The prefixes of `--redis-sessions`. For these evictable keys, a SET updates the live value
    /// instead of replacing the key, so a concurrent DEL wins over the SET.
    pub(crate) sessions: KeyPrefixes,
    /// The prefixes of the keys that belong to one site, such as its job queues. If the tombstones
    /// kept for an absent member exceed their budget, the tombstones of these keys are dropped
    /// first.
    pub(crate) assigned: KeyPrefixes,
    pub(crate) merge_cache: RefCell<MergeCache>,
    /// The number of times that an object or a set was merged for a reader.
    pub(crate) merges: Cell<u64>,
    pub(crate) meter: WorkMeter,
}

impl Default for Contents {
    fn default() -> Self {
        Self {
            slots: std::iter::repeat_n(Arc::default(), SLOTS.into()).collect(),
            shared: SharedParts::default(),
            ledger: Ledger::default(),
            index: None,
            collected: Clock::default(),
            recent_deletes: RecentDeletes::default(),
            recent_use: None,
            sessions: KeyPrefixes::default(),
            assigned: KeyPrefixes::default(),
            merge_cache: RefCell::default(),
            merges: Cell::new(0),
            meter: WorkMeter::default(),
        }
    }
}

/// Single keys.
impl Contents {
    /// Returns the state of a key at `now`: its version, merged with its cells if it has any. The
    /// result may be a tombstone or an expired value.
    pub(crate) fn read(&self, key: &Key, now: Timestamp, detail: Detail) -> Option<Version> {
        let Some(patched) = self.patched(key) else {
            return self.version(key);
        };
        if let Some(state) = self.read_lone_string(patched, now) {
            return Some(state);
        }
        let cells = self.cells_of(patched);
        Some(self.merged(key, &cells, cells.newest()?, now, detail))
    }

    /// Like [`Contents::read`], but reads a packed Redis string without unpacking it. Returns
    /// `None` for any other key, and for a string that has expired.
    pub(crate) fn read_lone_string(&self, patched: &PatchedKey, now: Timestamp) -> Option<Version> {
        let state = patched.as_lone_string()?.read(patched.key(), now)?;
        self.meter.count_keys(1);
        Some(self.after_collections(state))
    }

    /// Returns the key's current version, without its patches.
    pub(crate) fn version(&self, key: &Key) -> Option<Version> {
        self.meter.count_keys(1);
        let hash = KeyHash::of(key);
        let table = self.table(hash);
        Some(table.version(hash, table.find(hash, key)?, &self.shared))
    }

    pub(crate) fn patched(&self, key: &Key) -> Option<&PatchedKey> {
        if self.ledger.summary.cells == 0 {
            return None;
        }
        self.slot(slot_of(key)).cells.get(key)
    }

    /// Returns a key's cells in unpacked form, and counts the work of unpacking them.
    pub(crate) fn cells_of<'a>(&self, patched: &'a PatchedKey) -> Cow<'a, KeyCells> {
        // Cap the counted work, because unpacking shares a long list of TTL overrides instead of
        // copying it.
        self.meter
            .count_scan(16 * patched.packed_len().min(2 * SMALL_CELLS_MAX));
        patched.cells()
    }

    /// Returns the bytes that the key counts against the store's limit.
    pub(crate) fn bytes_of(&self, key: &Key) -> u64 {
        let hash = KeyHash::of(key);
        self.ledger
            .summary_of_key(hash, self.slot(hash.slot()), key)
            .bytes
    }

    /// True if the key has a value at `now`.
    pub(crate) fn has_value(&self, key: &Key, now: Timestamp) -> bool {
        match self.patched(key) {
            Some(cells) => now < cells.live_until(),
            None => (self.version(key)).is_some_and(|it| it.value_at(now).is_some()),
        }
    }

    /// Merges the key's version with `cells`, and returns its state at `now`. The result has the
    /// write ID `id`.
    pub(crate) fn merged(
        &self,
        key: &Key,
        cells: &KeyCells,
        id: WriteId,
        now: Timestamp,
        detail: Detail,
    ) -> Version {
        let merge = |fingerprint| self.merged_value(key, cells, fingerprint, now);
        let version = cells.version_id().and_then(|_| self.version(key));
        self.meter.count_keys(version.is_none().into());
        self.after_collections(cells.read(key, version.as_ref(), id, now, detail, merge))
    }

    /// Makes `state` depend on all writes up to the latest garbage-collected tombstone. A client
    /// that reads `state` may have observed the removal of a cell, and must depend on that removal
    /// even if its tombstone is gone.
    fn after_collections(&self, mut state: Version) -> Version {
        let deps = Arc::make_mut(&mut state.deps);
        deps.base = deps.base.max(self.recent_deletes.collected_upto());
        state
    }

    fn merged_value(&self, key: &Key, cells: &KeyCells, fingerprint: u64, now: Timestamp) -> Value {
        let merge = || {
            self.merges.set(self.merges.get() + 1);
            self.meter.count_bytes(cells.merge_bytes_at(now));
            cells.merge(now)
        };
        if cells.merge_bytes() < CACHED_BYTES_MIN {
            return merge();
        }
        if is_redis_key(key)
            && cells.is_oversized(now)
            && let Some(view) = self.view_of(key, Cow::Borrowed(cells), now)
        {
            return view.summary();
        }
        self.merge_cache.borrow_mut().get(key, fingerprint, merge)
    }

    /// True if `state`, which was just read, holds only a placeholder for its value, because the
    /// key is a Redis collection that is too large to return whole.
    pub(crate) fn is_summary(&self, key: &Key, state: &Version, now: Timestamp) -> bool {
        matches!(&state.content, Content::Merged(it) if it.value.as_ref().is_some_and(|it| !it.is_raw()))
            && is_redis_key(key)
            && self
                .patched(key)
                .is_some_and(|it| it.packed_len() == 0 && it.cells().is_oversized(now))
    }

    /// Returns the Redis view of the key with these `cells`, or `None` if the key is absent at
    /// `now`.
    pub(crate) fn view_of<'a>(
        &self,
        key: &Key,
        cells: Cow<'a, KeyCells>,
        now: Timestamp,
    ) -> Option<KeyView<'a>> {
        let id = cells.version_id();
        KeyView::of_cells(cells, now, |value| self.part_spans(key, id, value))
    }

    /// Returns the byte ranges of the fields or members in `value`, which the version `id` has
    /// written.
    pub(crate) fn part_spans(
        &self,
        key: &Key,
        id: Option<WriteId>,
        value: &Value,
    ) -> Arc<PartRanges> {
        let parse = || {
            self.meter.count_bytes(value.size());
            Arc::new(PartRanges::of(value))
        };
        if value.size() < CACHED_BYTES_MIN {
            return parse();
        }
        self.merge_cache
            .borrow_mut()
            .spans(key, fingerprint(key, id), parse)
    }

    /// Returns the key's cells. If the key has none, returns an empty set of cells that builds on
    /// the key's current version.
    pub(crate) fn cells_or_none(&self, key: &Key) -> Cow<'_, KeyCells> {
        let none = || Cow::Owned(self.cells_over_version(key));
        self.patched(key).map_or_else(none, PatchedKey::cells)
    }

    pub(crate) fn cells_over_version(&self, key: &Key) -> KeyCells {
        let cells = KeyCells::over(self.version(key).as_ref());
        self.meter.count_bytes(cells.merge_bytes());
        cells
    }

    /// Returns the version in one of this store's rows. The version has its content as originally
    /// written. Later TTL changes are not reflected.
    pub(crate) fn version_of(&self, row: Row<'_>) -> Version {
        self.meter.count_keys(1);
        let hash = KeyHash::of(row.key());
        let mut version = self.table(hash).version(hash, row, &self.shared);
        let cells = self.slot(hash.slot()).cells.get(row.key());
        if let Some(content) = cells.and_then(PatchedKey::original_content) {
            version.content = content;
        }
        version
    }

    /// Returns the write that one of this store's rows stands for.
    pub(crate) fn write_of(&self, row: Row<'_>) -> Write {
        Write {
            key: row.key().clone(),
            version: Arc::new(self.version_of(row)),
        }
    }

    /// Like [`Contents::read`], but for a client's read. If the key has a value, also marks the key
    /// as recently used, which protects it from eviction.
    pub(crate) fn read_value(&self, key: &Key, now: Timestamp) -> Option<Version> {
        let state = self.read(key, now, Detail::Value)?;
        self.note_read(key, &state, now);
        Some(state)
    }

    pub(crate) fn note_read(&self, key: &Key, state: &Version, now: Timestamp) {
        if let Some(recent_use) = self.recent_use_of(key)
            && state.value_at(now).is_some()
        {
            recent_use.note_read(KeyHash::of(key));
        }
    }

    pub(crate) fn note_write(&self, key: &Key) {
        if let Some(recent_use) = self.recent_use_of(key) {
            recent_use.note_write(KeyHash::of(key));
        }
    }

    fn recent_use_of(&self, key: &Key) -> Option<&RecentUse> {
        self.recent_use
            .as_ref()
            .filter(|_| self.ledger.evictable.contains(key))
    }

    /// Prefetches the memory that writes to these keys will need. The reads of each loop are
    /// independent of each other, so the CPU overlaps their cache misses.
    pub(crate) fn preload(&self, hashes: &[KeyHash]) {
        for hash in hashes {
            self.table(*hash).preload(*hash);
        }
        let mut rows = [None; PRELOAD_COUNT];
        for (row, hash) in rows.iter_mut().zip(hashes) {
            *row = self.table(*hash).candidates(*hash).next();
        }
        for row in rows.into_iter().flatten() {
            black_box(row.key().as_bytes().first().copied());
            if let Some(value) = row.value() {
                value.preload();
            }
        }
    }

    fn table(&self, hash: KeyHash) -> &VersionTable {
        &self.slots[usize::from(hash.slot())].versions
    }
}

/// Slots and ranges of keys.
impl Contents {
    pub(crate) fn slot(&self, slot: Slot) -> &SlotData {
        &self.slots[usize::from(slot)]
    }

    /// Returns a slot's data. The caller is about to scan the slot's deadlines and tombstone times,
    /// so this method counts the work of that scan.
    pub(crate) fn scan(&self, slot: Slot) -> &SlotData {
        let data = self.slot(slot);
        self.meter
            .count_scan(8 + data.versions.len() + 2 * data.cells.len());
        data
    }

    pub(crate) fn version_id(&self, key: &Key) -> Option<WriteId> {
        self.row(key).map(Row::id)
    }

    pub(crate) fn row(&self, key: &Key) -> Option<Row<'_>> {
        let hash = KeyHash::of(key);
        self.table(hash).find(hash, key)
    }

    /// Returns the slot with the earliest `cleanup`, if that cleanup may be due at or before
    /// `upto`.
    pub(crate) fn first_due(&self, cleanup: Cleanup, upto: Timestamp) -> Option<Slot> {
        let first = self.ledger.queues[cleanup].due(upto).next();
        first.map(|(_, slot)| slot)
    }

    /// Returns the summary of the keys in `slots`.
    pub(crate) fn summary_of(&self, slots: &SlotSet) -> StoreSummary {
        if slots.is_empty() {
            return StoreSummary::default();
        }
        let mut summary = self.ledger.summary;
        let exempt = &self.ledger.exempt;
        // Start from the total of the owned slots, and correct it for the difference to `slots`.
        // Most callers ask for exactly the owned slots, so both loops are then empty.
        summary.subtract(self.ledger.exempt_summary);
        for slot in slots.intersection(exempt).iter() {
            summary.add(self.slot(slot).summary);
        }
        for slot in SlotSet::all().difference(&slots.union(exempt)).iter() {
            summary.subtract(self.slot(slot).summary);
        }
        summary
    }

    /// Returns all current versions and cells, including tombstones, in slot order.
    pub(crate) fn writes(&self) -> impl Iterator<Item = Write> + '_ {
        let occupied = self.slots.iter().filter(|data| !data.is_empty());
        occupied.flat_map(|data| {
            let rows = data.versions.sorted_rows().into_iter();
            rows.map(|row| self.write_of(row)).chain(data.cell_writes())
        })
    }

    /// Returns the sorted key index, or `None` until it is installed and up to date.
    pub(crate) fn listing(&self) -> Option<IndexView<'_>> {
        self.index.as_ref()?.listing(KeySource {
            slots: &self.slots,
            meter: &self.meter,
        })
    }
}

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
//! Work that grows with the store, such as expiry, stops at the budget of its [`WorkMeter`]. The
//! caller begins a step on the meter, and calls again while the budget was spent.
//!
//! The store does not check causal dependencies and performs no I/O. The replica decides which
//! writes may be applied, and the caller writes the [`StoreChanges`] to disk.

mod cells;
mod changes;
mod chunked;
mod clients;
mod digest;
mod evictable;
mod eviction;
mod expiry;
mod journal;
mod ledger;
mod limits;
mod list;
mod merge_cache;
mod meter;
mod page;
mod part;
mod patched;
mod patched_keys;
mod pruning;
mod recent_deletes;
mod schedule;
mod snapshot;
mod sorted_keys;
mod stored_deps;
mod summary;
mod table;
mod tombstones;
mod weights;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, VecDeque};
use std::hint::black_box;
use std::sync::Arc;

use self::cells::KeyCells;
pub use self::cells::{Detail, PatchContext, PatchQuery};
use self::changes::ChangeLog;
pub use self::changes::compaction::{LogUsage, SegmentUsage};
pub use self::changes::{MalformedChanges, StoreChanges};
pub use self::clients::WritePlan;
pub use self::evictable::EvictablePrefixes;
use self::eviction::Eviction;
pub use self::eviction::EvictionTrigger;
pub use self::expiry::KeyCensus;
pub use self::journal::{Journal, JournalPosition, Resume};
use self::ledger::Ledger;
pub use self::limits::{FreeBytes, StoreLimits};
use self::list::KeyIndex;
pub use self::list::{EXAMINED_KEYS_MAX, KeyOrder, ListQuery, PAGE_KEY_BYTES_MAX};
use self::merge_cache::MergeCache;
pub use self::meter::{JobPace, WorkMeter};
pub use self::page::{PageLimits, PageQuery, RepairPage, RepairPart};
pub use self::part::{MergedEntry, PartEntry, PartReader, ReadError, Selection, Versions};
use self::patched_keys::PatchedKeys;
use self::pruning::PruningPass;
pub use self::recent_deletes::{CopiedDeletes, RecentDeletes};
use self::schedule::Cleanup;
pub use self::snapshot::{SnapshotSurvey, StoreSnapshot};
pub use self::sorted_keys::SortedKeys;
pub use self::summary::StoreSummary;
use self::table::{KeyHash, Row, SharedParts, VersionTable};
pub use self::tombstones::{Collection, DeleteRetention};
pub use self::weights::{put_weight_max, version_weight};
use crate::core::clock::Clock;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::sharding::slots::SlotSet;
use crate::core::write::{Content, Version, Write};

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

/// A key that a write or a repair has changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangedKey {
    /// The key.
    pub key: Key,
    /// A reader at an earlier time sees the same value as before. After a touch this is the earlier
    /// of the two deadlines, and otherwise zero.
    pub visible_from: Timestamp,
}

/// The current versions of the keys in one slot.
#[derive(Debug, Clone, Default)]
struct SlotData {
    versions: VersionTable,
    cells: PatchedKeys,
    /// False if pruning has nothing left to drop from the clocks of `cells`.
    has_unpruned_cells: bool,
    /// An upper bound of the timestamps of the slot's versions and cells.
    newest: Timestamp,
    summary: StoreSummary,
}

impl SlotData {
    fn is_empty(&self) -> bool {
        self.versions.is_empty() && self.cells.is_empty()
    }

    /// True if the key has a version or cells.
    fn contains(&self, key: &Key) -> bool {
        self.versions.contains(key) || self.cells.get(key).is_some()
    }

    /// True if the key has no cells.
    fn is_plain(&self, key: &Key) -> bool {
        self.cells.is_empty() || self.cells.get(key).is_none()
    }

    /// Returns the time of the first `cleanup`. A key's cells decide that of its version too.
    fn next_due(&self, cleanup: Cleanup) -> Timestamp {
        let plain = self.versions.next_due(cleanup, |key| self.is_plain(key));
        plain.min(self.cells.next_due(cleanup))
    }

    /// Returns the writes that recreate all cells.
    fn cell_writes(&self) -> impl Iterator<Item = Write> {
        self.cells
            .iter()
            .flat_map(|(key, cells)| cells.to_writes(key))
    }
}

/// The contents of slots that were removed from the store. Dropping many keys is slow, so the
/// caller may drop this value on another thread.
#[derive(Debug)]
pub struct ReleasedSlots(Vec<Arc<SlotData>>);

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
    /// The changed keys that the caller has not taken yet; `None` unless it tracks them.
    changed_keys: Option<VecDeque<ChangedKey>>,
    /// The sorted key index for lists and watches. `None` until the store starts to build it.
    index: Option<KeyIndex>,
    /// The changes that are not persisted yet; `None` unless persistence is enabled.
    change_log: Option<ChangeLog>,
    /// `None` if no key is evictable.
    eviction: Option<Eviction>,
    /// True while a member that is down keeps the store from collecting tombstones.
    is_collection_held_back: bool,
    merge_cache: RefCell<MergeCache>,
    merges: Cell<u64>,
    meter: WorkMeter,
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
            eviction: None,
            is_collection_held_back: false,
            merge_cache: RefCell::default(),
            merges: Cell::new(0),
            meter: WorkMeter::default(),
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

    fn apply_hashed(&mut self, hash: KeyHash, write: Write) -> ApplyOutcome {
        self.note_use(&write.key);
        if let Content::Patch(changes) = &write.version.content {
            return self.apply_patch(&write, changes);
        }
        let cells = self.slots[usize::from(hash.slot())].cells.get(&write.key);
        self.journal.record(&write, cells.is_some());
        let Some(until) = cells.map(KeyCells::live_until) else {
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
        self.meter.count_keys(1);
        let data = Arc::make_mut(&mut self.slots[usize::from(hash.slot())]);
        let found = data.versions.find(hash, &write.key);
        if found.is_some_and(|old| old.id() >= write.id()) {
            return ApplyOutcome::Superseded;
        }
        if let Some(change_log) = &mut self.change_log {
            self.meter.count_bytes(write.version.content.bytes());
            change_log.record_put(&write);
        }
        if let Some(keys) = &mut self.changed_keys {
            keys.push_back(ChangedKey {
                key: write.key.clone(),
                visible_from: Timestamp::ZERO,
            });
        }
        let position = found.map(|old| old.position);
        let mut previous_until = Timestamp::ZERO;
        if let Some(old) = found {
            if let Some(value) = old.value() {
                value.preload();
                previous_until = old.deadline().unwrap_or(Timestamp::MAX);
            }
            let position = old.position;
            self.ledger.untrack(hash, data, position);
        }
        let new_key = position.is_none().then(|| write.key.clone());
        let version = Arc::unwrap_or_clone(write.version);
        data.newest = data.newest.max(version.id.timestamp);
        let position = (data.versions).set(hash, position, write.key, version, &mut self.shared);
        self.ledger.track(hash, data, position);
        if let Some(key) = new_key {
            self.update_index(&key);
        }
        ApplyOutcome::Stored { previous_until }
    }

    /// Returns the key's current version, which may be a tombstone or an expired value. The version
    /// shares its value with the store. Unlike [`Store::read`], this ignores the key's patches.
    pub fn get(&self, key: &Key) -> Option<Arc<Version>> {
        self.version(key).map(Arc::new)
    }

    /// Like [`Store::get`], but without an allocation.
    pub fn version(&self, key: &Key) -> Option<Version> {
        self.meter.count_keys(1);
        let hash = KeyHash::of(key);
        let table = self.table(hash);
        Some(table.version(hash, table.find(hash, key)?, &self.shared))
    }

    /// Returns the version of one of this store's rows, as it was before any touch.
    fn version_of(&self, row: Row<'_>) -> Version {
        self.meter.count_keys(1);
        let hash = KeyHash::of(row.key());
        let mut version = self.table(hash).version(hash, row, &self.shared);
        let cells = self.slots[usize::from(hash.slot())].cells.get(row.key());
        if let Some(content) = cells.and_then(KeyCells::unleased_content) {
            version.content = content;
        }
        version
    }

    /// Returns the write that one of this store's rows stands for.
    fn write_of(&self, row: Row<'_>) -> Write {
        Write {
            key: row.key().clone(),
            version: Arc::new(self.version_of(row)),
        }
    }

    /// Returns a slot whose times the caller is about to scan, and counts that work.
    fn scan(&self, slot: Slot) -> &SlotData {
        let data = &self.slots[usize::from(slot)];
        self.meter
            .count_scan(8 + data.versions.len() + 2 * data.cells.len());
        data
    }

    /// Returns the slot with the earliest `cleanup`, if that may be due at or before `upto`.
    fn first_due(&self, cleanup: Cleanup, upto: Timestamp) -> Option<Slot> {
        let first = self.ledger.queues[cleanup].due(upto).next();
        first.map(|(_, slot)| slot)
    }

    /// Queues a slot for its next `cleanup`.
    fn reschedule(&mut self, slot: Slot, cleanup: Cleanup) {
        let time = self.scan(slot).next_due(cleanup);
        self.ledger.queues[cleanup].set(slot, time);
    }

    /// Returns the meter that counts the store's work.
    pub fn meter(&self) -> &WorkMeter {
        &self.meter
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

    /// Starts or stops recording the keys that a write or a repair changes. The expiry of a value,
    /// the collection of a tombstone and the release of a slot do not count.
    pub fn track_changed_keys(&mut self, is_enabled: bool) {
        self.changed_keys = is_enabled.then(|| self.changed_keys.take().unwrap_or_default());
    }

    /// Returns the number of recorded changes that the caller has not taken yet.
    pub fn changed_key_count(&self) -> usize {
        self.changed_keys.as_ref().map_or(0, VecDeque::len)
    }

    /// Takes the oldest recorded change.
    pub fn next_changed_key(&mut self) -> Option<ChangedKey> {
        let keys = self.changed_keys.as_mut()?;
        if keys.is_empty() {
            // A burst must not leave a large queue behind.
            keys.shrink_to(16);
        }
        keys.pop_front()
    }

    /// Drops the recorded changes.
    pub fn discard_changed_keys(&mut self) {
        self.changed_keys.iter_mut().for_each(VecDeque::clear);
    }

    fn note_changed(&mut self, key: &Key, visible_from: Timestamp) {
        if let Some(keys) = &mut self.changed_keys {
            let key = key.clone();
            keys.push_back(ChangedKey { key, visible_from });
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
        if let Some(index) = &mut self.index {
            index.note_release();
        }
        let empty = Arc::<SlotData>::default();
        let mut released = Vec::new();
        for slot in slots.iter() {
            let data = std::mem::replace(&mut self.slots[usize::from(slot)], empty.clone());
            self.ledger.release(slot, data.summary);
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
        if slots.is_empty() {
            return StoreSummary::default();
        }
        let mut summary = self.ledger.summary;
        let exempt = &self.ledger.exempt;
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
            let rows = data.versions.sorted_rows().into_iter();
            rows.map(|row| self.write_of(row)).chain(data.cell_writes())
        })
    }

    /// Removes a key's version without leaving a tombstone, and returns its ID. Its cells stay.
    fn remove(&mut self, key: &Key) -> Option<WriteId> {
        let hash = KeyHash::of(key);
        let data = Arc::make_mut(&mut self.slots[usize::from(hash.slot())]);
        self.meter.count_keys(1);
        let row = data.versions.find(hash, key)?;
        let id = row.id();
        let position = row.position;
        if let Some(change_log) = &mut self.change_log {
            change_log.record_remove(key);
        }
        self.ledger.untrack(hash, data, position);
        data.versions.remove(hash, position);
        if data.is_plain(key) {
            self.update_index(key);
        } else {
            self.rebase_cells(key);
        }
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    mod cell_histories;
    mod cells;
    mod changes;
    mod eviction;
    mod limits;
    mod list;
    mod lives;
    mod pruning;
    mod steps;
    mod table;

    use super::*;
    use crate::core::clock::range_state::RangeState;
    use crate::core::clock::vector_clock::VectorClock;
    use crate::core::clock::watermark::Watermark;
    use crate::core::id::writer::{ShardRange, WriteId};
    use crate::core::sharding::placement::{Slot, slot_of};
    use crate::core::testing::{member, write_after, write_id};
    use crate::core::write::{Content, Value};

    /// Returns a write to key `k{key}` that member `n` made at `ms`.
    fn write(key: u64, n: u16, ms: u64, content: Content) -> Write {
        let mut write = write_after(n, key, &[]);
        let version = Arc::make_mut(&mut write.version);
        version.id = write_id(n, ms);
        version.content = content;
        write
    }

    fn put(key: u64, n: u16, ms: u64) -> Write {
        let content = write_after(n, ms, &[]).version.content.clone();
        write(key, n, ms, content)
    }

    fn delete(key: u64, n: u16, ms: u64) -> Write {
        write(key, n, ms, Content::Tombstone)
    }

    /// Returns a write that member 1 made at `ms`, with a value that expires at `deadline_ms`.
    fn expiring(key: u64, ms: u64, deadline_ms: u64) -> Write {
        let content = Content::Expiring(Value::new("1").unwrap(), Timestamp::from_ms(deadline_ms));
        write(key, 1, ms, content)
    }

    /// Returns the bytes that a store counts for a PUT or a DELETE.
    fn weight(write: &Write) -> usize {
        version_weight(&write.key, &write.version)
    }

    fn exported_keys(snapshot: &StoreSnapshot) -> u64 {
        snapshot.survey(2).map(|part| part.keys).sum()
    }

    /// Returns the number of keys that a reader at `now` finds.
    fn live_keys(store: &Store, now: Timestamp) -> u64 {
        let mut census = store.begin_census(&SlotSet::all(), now);
        census.advance(store).unwrap().keys
    }

    fn build_index(store: &mut Store) {
        let keys = store.begin_index().build_index();
        store.install_index(keys);
    }

    fn current_id(store: &Store, key: u64) -> Option<WriteId> {
        let key = write_after(1, key, &[]).key;
        store.get(&key).map(|version| version.id)
    }

    #[test]
    fn the_same_writes_in_any_order_produce_the_same_store() {
        let writes = [
            put(1, 1, 5),
            put(1, 2, 5),
            delete(2, 1, 9),
            put(2, 1, 7),
            put(3, 3, 1),
        ];
        let mut stores = [Store::default(), Store::default()];
        for (index, write) in writes.iter().enumerate() {
            stores[0].apply(write.clone());
            stores[1].apply(writes[writes.len() - 1 - index].clone());
            stores[1].apply(write.clone());
        }
        assert_eq!(stores[0].summary(), stores[1].summary());
        assert_eq!(
            (stores[0].summary().keys, stores[0].summary().tombstones),
            (2, 1)
        );
        assert_eq!(current_id(&stores[0], 1), Some(write_id(2, 5)));
        let all = stores[0].summary_of(&SlotSet::all());
        assert_eq!(all, stores[0].summary());
    }

    #[test]
    fn applying_a_write_reports_when_the_previous_value_ended() {
        let mut store = Store::default();
        let stored = |previous_until| ApplyOutcome::Stored { previous_until };
        assert_eq!(store.apply(put(1, 1, 5)), stored(Timestamp::ZERO));
        assert_eq!(store.apply(put(1, 1, 4)), ApplyOutcome::Superseded);
        assert_eq!(store.apply(delete(1, 1, 6)), stored(Timestamp::MAX));
        assert_eq!(store.apply(expiring(1, 7, 20)), stored(Timestamp::ZERO));
        assert_eq!(store.apply(put(1, 1, 8)), stored(Timestamp::from_ms(20)));
    }

    #[test]
    fn tombstones_are_collected_up_to_a_timestamp_and_slots_are_released_entirely() {
        let mut store = Store::default();
        for write in [delete(1, 1, 5), delete(2, 1, 9), put(3, 1, 1)] {
            store.apply(write);
        }
        assert_eq!(store.collect_tombstones(Timestamp::from_ms(5)), 1);
        assert_eq!(
            (current_id(&store, 1), current_id(&store, 2)),
            (None, Some(write_id(1, 9)))
        );
        assert_eq!(store.release(&SlotSet::all()).summary().keys, 1);
        assert_eq!(store.summary(), StoreSummary::default());
        assert_eq!(store.collect_tombstones(Timestamp::MAX), 0);
    }

    fn clock(upto: &[WriteId]) -> VectorClock {
        let entries = upto.iter().map(|id| (id.writer, id.timestamp));
        entries.collect::<Clock>().into()
    }

    /// Reads all repair pages for a peer with `peer_clock`. The responding replica has member 1's
    /// writes up to 100 ms. Its watermark is later than every write.
    fn pages(store: &Store, peer_clock: &VectorClock, bytes: usize) -> Vec<RepairPage> {
        let mut pages = Vec::new();
        let mut rest = SlotSet::all();
        while !rest.is_empty() {
            let mut range_state = RangeState {
                slots: rest.clone(),
                gc_horizon: [1, 2]
                    .map(|n| (member(n), Timestamp::MAX))
                    .into_iter()
                    .collect(),
                ..RangeState::default()
            };
            range_state.coverage.watermark = range_state.gc_horizon.clone();
            range_state.coverage.clock = clock(&[write_id(1, 100)]);
            let query = PageQuery {
                range_state,
                peer_clock: peer_clock.clone(),
                full: false,
            };
            let page = store.read_page(vec![query], PageLimits { bytes });
            for part in &page.parts {
                rest = rest.difference(&part.range_state.slots);
            }
            pages.push(page);
        }
        pages
    }

    #[test]
    fn applying_all_pages_copies_every_missing_write() {
        let mut store = Store::default();
        let mut other = Store::default();
        for key in 1..=50 {
            store.apply(put(key, 1, key));
        }
        let pages = pages(&store, &clock(&[]), 1_000);
        assert!(pages.len() > 5, "{}", pages.len());
        for page in pages {
            other.apply_page(page);
        }
        assert_eq!(store.summary(), other.summary());
    }

    #[test]
    fn a_page_contains_only_the_writes_that_the_peer_does_not_cover() {
        let mut store = Store::default();
        for key in 1..=50 {
            store.apply(put(key, 1, key));
        }
        let pages = pages(&store, &clock(&[write_id(1, 48)]), 1 << 20);
        let ids: Vec<WriteId> = pages
            .iter()
            .flat_map(|page| &page.writes)
            .map(Write::id)
            .collect();
        assert_eq!(ids.len(), 2, "{ids:?}");
    }

    #[test]
    fn a_full_repair_removes_a_value_whose_tombstone_the_peer_has_collected() {
        let mut store = Store::default();
        let mut behind = Store::default();
        behind.apply(put(1, 1, 5));
        behind.apply(put(2, 2, 6));
        behind.apply(put(4, 1, 4));
        for write in [put(4, 1, 4), put(3, 1, 7), delete(1, 1, 8)] {
            store.apply(write);
        }
        store.collect_tombstones(Timestamp::from_ms(50));
        let is_full = |peer_clock| pages(&store, &clock(&[peer_clock]), 1 << 20)[0].parts[0].full;
        assert!(is_full(write_id(1, 7)) && !is_full(write_id(1, 8)));
        for page in pages(&store, &clock(&[write_id(1, 5)]), 1 << 20) {
            assert_eq!(
                page.retained,
                [write_id(1, 4)],
                "its value is not sent again"
            );
            behind.apply_page(page);
        }
        assert_eq!(current_id(&behind, 4), Some(write_id(1, 4)));
        assert_eq!(behind.collected, store.collected);
        assert_eq!(current_id(&behind, 1), None);
        assert_eq!(
            current_id(&behind, 2),
            Some(write_id(2, 6)),
            "only the peer's watermark has passed it"
        );
        assert_eq!(current_id(&behind, 3), Some(write_id(1, 7)));
    }

    #[test]
    fn a_full_page_is_shortened_only_if_the_requester_has_far_more_than_it_lists() {
        let store = store_with((1..=50).map(|key| put(key, 1, key)));
        let mut page = pages(&store, &clock(&[]), 1 << 20).remove(0);
        let unchanged = page.clone();
        page.shorten(1_000_000, SLOTS.into(), 10);
        assert_eq!(page, unchanged, "only a full repair removes anything");
        page.parts[0].full = true;
        page.shorten(60, SLOTS.into(), 10);
        assert_eq!(page.writes.len(), 50);
        page.shorten(240, SLOTS.into(), 10);
        let quarter = SlotSet::between(0, SLOTS / 4 - 1);
        let mut expected = unchanged.writes;
        expected.retain(|write| quarter.contains(slot_of(&write.key)));
        assert_eq!(page.parts[0].range_state.slots, quarter);
        assert_eq!(page.writes, expected);
    }

    #[test]
    fn a_list_returns_the_same_keys_for_any_stable_watermark() {
        let mut store = Store::default();
        let keys = store.begin_index();
        for write in [put(1, 1, 5), put(2, 1, 6), delete(2, 2, 7), put(3, 2, 8)] {
            store.apply(write);
        }
        store.install_index(keys.build_index());
        store.apply(expiring(4, 9, 20));
        store.apply(expiring(5, 9, 40));
        let query = ListQuery {
            prefix: "k".to_owned(),
            after: String::new(),
            limit: 9,
            values: false,
        };
        let watermark = |ms| {
            [
                (member(1), Timestamp::from_ms(ms)),
                (member(2), Timestamp::from_ms(ms)),
            ]
        };
        for stable in [0, 6, 30] {
            let stable: Watermark = watermark(stable).into_iter().collect();
            let page = store.read_part(PartReader {
                selection: &Selection::Page(query.clone(), KeyOrder::Ascending),
                range: ShardRange::ALL,
                now: Timestamp::from_ms(30),
                stable: &stable,
            });
            let page = page.unwrap();
            let existing = page.entries.iter().filter(|it| it.exists);
            let keys: Vec<&str> = existing.map(|it| it.key.as_str()).collect();
            assert_eq!(keys, ["k1", "k3", "k5"], "{stable:?}");
            // k4 expired at 20 ms. The timestamp keeps it hidden from this client on every node.
            assert_eq!(page.observed.timestamp, Timestamp::from_ms(20));
            let ids = [write_id(1, 5), write_id(2, 7), write_id(2, 8)];
            for id in ids.iter().filter(|id| id.timestamp > stable.highest()) {
                assert!(page.observed.deps.clock.get(&id.writer) >= id.timestamp);
            }
        }
        store.expire(Timestamp::from_ms(30));
        store.collect_tombstones(Timestamp::from_ms(30));
        assert_eq!((store.summary().keys, store.summary().tombstones), (3, 0));
    }

    #[test]
    fn an_expired_value_is_not_counted_or_exported_before_it_is_removed() {
        let mut store = Store::default();
        for write in [put(1, 1, 5), expiring(2, 6, 20), expiring(3, 7, 40)] {
            store.apply(write);
        }
        let snapshot = store.snapshot_of(&SlotSet::all(), Timestamp::from_ms(20));
        assert_eq!((store.summary().keys, exported_keys(&snapshot)), (3, 2));
        let lines: String = snapshot.lines(1).collect();
        assert!(lines.contains("k3") && !lines.contains("k2"), "{lines}");
    }

    #[test]
    fn a_digest_omits_only_the_values_that_expire_before_its_time() {
        let store_of = |writes: &[Write]| {
            let mut store = Store::default();
            for write in writes {
                store.apply(write.clone());
            }
            store
        };
        let digest = |store: &Store| store.digest(&SlotSet::all(), Timestamp::from_ms(30));
        let writes = [put(1, 1, 5), expiring(2, 6, 20), expiring(3, 7, 40)];
        let all = store_of(&writes);
        let mut swept = store_of(&writes);
        swept.expire(Timestamp::from_ms(25));
        assert_eq!(digest(&all), digest(&swept));
        assert_ne!(digest(&all), digest(&store_of(&writes[..2])));
        assert_ne!(digest(&all), digest(&store_of(&writes[1..])));
    }

    fn store_with(writes: impl IntoIterator<Item = Write>) -> Store {
        let mut store = Store::default();
        for write in writes {
            store.apply(write);
        }
        store
    }

    #[test]
    fn an_overwritten_version_leaves_no_trace_in_the_summary_or_the_queues() {
        let mut store = store_with([delete(1, 1, 1), expiring(1, 2, 20), put(1, 1, 3)]);
        assert_eq!(store.summary(), store_with([put(1, 1, 3)]).summary());
        store.expire(Timestamp::MAX);
        assert_eq!(store.collect_tombstones(Timestamp::MAX), 0);
        assert!(store.writes().eq([put(1, 1, 3)]));
    }

    #[test]
    fn the_tombstone_of_an_expired_value_is_kept_until_the_horizon_passes_its_deadline() {
        let mut store = store_with([expiring(1, 5, 20)]);
        store.expire(Timestamp::from_ms(19));
        assert_eq!(store.summary().keys, 1);
        store.expire(Timestamp::from_ms(20));
        assert_eq!(current_id(&store, 1), Some(write_id(1, 5)));
        assert_eq!(store.collect_tombstones(Timestamp::from_ms(19)), 0);
        assert_eq!(store.collect_tombstones(Timestamp::from_ms(20)), 1);
    }

    #[test]
    fn a_snapshot_does_not_see_later_writes() {
        let mut store = store_with([expiring(1, 5, 1_020)]);
        let snapshot = store.snapshot();
        store.apply(delete(1, 1, 6));
        store.apply(put(2, 1, 7));
        let lines: String = snapshot.lines(1).collect();
        assert_eq!(lines, "{\"key\":\"k1\",\"value\":1,\"expires\":1.020}\n");
    }

    #[test]
    fn a_peer_gets_the_page_size_that_it_wants_within_limits() {
        let wanted = [None, Some(0), Some(30), Some(400), Some(usize::MAX)];
        let granted = wanted.map(|bytes| PageLimits { bytes: 100 }.granting(bytes).bytes);
        assert_eq!(granted, [100, 1, 30, 400, 400]);
    }
}

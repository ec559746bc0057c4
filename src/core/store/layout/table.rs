//! The versions of one slot, in a compact form.
//!
//! The records lie in a dense vector, and a hash table holds their positions. A hash table of whole
//! records would be up to half empty. A record contains its key, unless the key is long, so a
//! lookup follows no pointer for the comparison.
//!
//! A record holds only the fields that differ from key to key. Records share their
//! [`SharedFields`]. The dependencies lie in a second table until they are stable; see the
//! `pruning` module. Deadlines and the times of tombstones lie in a vector of their own, which is
//! quick to scan.
//!
//! The hash function is fixed, so the order of the records depends only on the order of the calls.

mod chunked;
mod mark;

use std::collections::BTreeSet;
use std::hint::black_box;
use std::sync::Arc;

use hashbrown::HashTable;

use self::chunked::ChunkedVec;
use self::mark::CleanupMark;
use crate::core::accounting::prefixes::KeyPrefixes;
use crate::core::accounting::schedule::Cleanup;
use crate::core::accounting::stored_deps::StoredDeps;
use crate::core::accounting::summary::StoreSummary;
use crate::core::accounting::weights;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::sharding::placement::{Slot, key_hash, slot_of_hash};
use crate::core::write::value::OptionalValue;
use crate::core::write::{Content, Dependencies, Value, Version};

/// The hash of a key, which determines its slot and its bucket within the slot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyHash(u64);

impl KeyHash {
    pub(crate) fn of(key: &Key) -> Self {
        Self(key_hash(key.as_bytes()))
    }

    pub(crate) fn slot(self) -> Slot {
        slot_of_hash(self.0)
    }

    /// Returns the lowest 32 bits of the hash, which are independent of the slot.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the high bits are not needed"
    )]
    pub(crate) fn short(self) -> u32 {
        self.0 as u32
    }

    /// Returns the lowest 16 bits.
    pub(crate) fn tag(self) -> u16 {
        (self.0 & 0xFFFF) as u16
    }

    fn within_slot(self) -> u64 {
        widen(self.short())
    }
}

/// Repeats a 32-bit hash in both halves of a `u64`, because a slot's hash tables use both the
/// highest and the lowest bits.
fn widen(short: u32) -> u64 {
    u64::from(short) << 32 | u64::from(short)
}

/// The fields of a version that many versions have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SharedFields {
    writer: Writer,
    /// False if the client had observed nothing when it made the write.
    has_deps: bool,
}

/// Interned values, such as writer identities, that the records of all slots share to save memory.
#[derive(Debug, Default)]
pub(crate) struct SharedParts {
    origins: BTreeSet<Arc<SharedFields>>,
    /// The writers that [`StoredDeps`] and packed strings name.
    writers: BTreeSet<Arc<Writer>>,
    no_deps: Arc<Dependencies>,
    /// The dependencies that a version reports once its own dependency list has been pruned: a
    /// `base` timestamp and an empty clock.
    pruned_deps: Arc<Dependencies>,
}

impl SharedParts {
    /// Returns the `base` timestamp. A version whose dependency list has been pruned reports that
    /// timestamp in place of the list.
    pub(crate) fn base(&self) -> Timestamp {
        self.pruned_deps.base
    }

    pub(crate) fn raise_base(&mut self, base: Timestamp) {
        if base > self.base() {
            Arc::make_mut(&mut self.pruned_deps).base = base;
        }
    }

    pub(crate) fn writer(&mut self, writer: Writer) -> Arc<Writer> {
        share(&mut self.writers, writer)
    }

    pub(crate) fn drop_unused(&mut self) {
        self.origins.retain(|origin| Arc::strong_count(origin) > 1);
        self.writers.retain(|writer| Arc::strong_count(writer) > 1);
    }
}

/// Interns `item`: returns its `Arc` in `known`, and adds one if there is none.
fn share<T: Ord>(known: &mut BTreeSet<Arc<T>>, item: T) -> Arc<T> {
    known.get(&item).cloned().unwrap_or_else(|| {
        let item = Arc::new(item);
        known.insert(item.clone());
        item
    })
}

/// A key and its current version, without the dependencies and the deadline.
#[derive(Debug, Clone)]
struct Record {
    key: Key,
    value: OptionalValue,
    timestamp: Timestamp,
    origin: Arc<SharedFields>,
}

impl Record {
    fn replace(&mut self, new: Self) {
        self.value.replace(new.value);
        self.timestamp = new.timestamp;
        self.origin = new.origin;
    }
}

/// A view of one key in a [`VersionTable`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Row<'a> {
    pub(crate) position: RecordIndex,
    record: &'a Record,
    mark: CleanupMark,
}

impl<'a> Row<'a> {
    pub(crate) fn key(self) -> &'a Key {
        &self.record.key
    }

    pub(crate) fn id(self) -> WriteId {
        WriteId {
            timestamp: self.record.timestamp,
            writer: self.record.origin.writer,
        }
    }

    /// Returns the value's expiry deadline. For the tombstone of an expired value, returns the
    /// deadline at which that value expired.
    pub(crate) fn deadline(self) -> Option<Timestamp> {
        let has_deadline = self.mark.is_set() && !self.mark.is_for(Cleanup::CollectDeleted);
        has_deadline.then(|| self.mark.time())
    }

    /// Returns the value, or `None` for a tombstone.
    pub(crate) fn value(self) -> Option<&'a Value> {
        self.record.value.get()
    }

    /// Returns the cleanup that the version will need: expiry, or the collection of its tombstone.
    /// Returns `None` for a value without a deadline.
    pub(crate) fn cleanup(self) -> Option<Cleanup> {
        Cleanup::ALL.into_iter().find(|it| self.mark.is_for(*it))
    }

    /// Returns the time from which the version's [cleanup](Self::cleanup) is possible.
    pub(crate) fn due_at(self) -> Timestamp {
        if self.mark.is_for(Cleanup::CollectExpired) {
            self.mark.time().max(self.record.timestamp)
        } else {
            self.mark.time()
        }
    }

    /// Returns the bytes that the version counts against the store's limit, excluding the version's
    /// dependencies.
    pub(crate) fn weight(self) -> usize {
        weights::record(self.key(), self.value()) + usize::from(self.mark.is_set()) * weights::MARK
    }

    fn content(self) -> Content {
        match (self.value().cloned(), self.deadline()) {
            (Some(value), None) => Content::Value(value),
            (Some(value), Some(deadline)) => Content::Expiring(value, deadline),
            (None, None) => Content::Tombstone,
            (None, Some(deadline)) => Content::Expired(deadline),
        }
    }
}

/// The dependencies of a key's current version, until they are pruned.
#[derive(Debug, Clone)]
struct UnprunedDeps {
    /// The key's [`KeyHash::short`], so that resizing the table reads no record.
    hash: u32,
    position: RecordIndex,
    /// The timestamp of the version.
    timestamp: Timestamp,
    deps: StoredDeps,
}

/// The index of a record in a [`VersionTable`]. The index is valid until any record is removed.
pub(crate) type RecordIndex = u32;

/// A map from the keys of one slot to their versions.
#[derive(Debug, Clone, Default)]
pub(crate) struct VersionTable {
    records: ChunkedVec<Record>,
    /// Each record's deadline or tombstone time, by the record's index. Records beyond the end of
    /// this vector are values without a deadline.
    marks: Vec<CleanupMark>,
    positions: HashTable<RecordIndex>,
    unpruned: HashTable<UnprunedDeps>,
}

impl VersionTable {
    pub(crate) fn len(&self) -> usize {
        self.positions.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    /// True if every record is a value without a deadline.
    pub(crate) fn is_permanent(&self) -> bool {
        self.marks.is_empty()
    }

    pub(crate) fn row(&self, position: RecordIndex) -> Row<'_> {
        self.row_of(position, &self.records[position as usize])
    }

    fn row_of<'a>(&self, position: RecordIndex, record: &'a Record) -> Row<'a> {
        let mark = self.marks.get(position as usize).copied();
        Row {
            position,
            record,
            mark: mark.unwrap_or_default(),
        }
    }

    /// Returns the rows in no particular order.
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        (0..)
            .zip(self.records.iter())
            .map(|(position, record)| self.row_of(position, record))
    }

    /// Returns the rows in key order.
    pub(crate) fn sorted_rows(&self) -> Vec<Row<'_>> {
        let mut rows: Vec<_> = self.rows().collect();
        rows.sort_unstable_by_key(|row| row.key());
        rows
    }

    /// Returns the rows whose `cleanup` is due at or before `upto`. Scans only the compact `marks`
    /// vector, and loads just the records whose mark matches.
    pub(crate) fn due(&self, cleanup: Cleanup, upto: Timestamp) -> impl Iterator<Item = Row<'_>> {
        let marks = (0..).zip(&self.marks);
        let due = marks.filter(move |(_, mark)| mark.is_for(cleanup) && mark.time() <= upto);
        due.map(|(position, _)| self.row(position))
            .filter(move |row| row.due_at() <= upto)
    }

    /// Returns the time of the first `cleanup` among the keys that `includes` selects, or
    /// [`Timestamp::MAX`] if none is needed.
    pub(crate) fn next_due(&self, cleanup: Cleanup, includes: impl Fn(&Key) -> bool) -> Timestamp {
        let mut first = Timestamp::MAX;
        for (position, mark) in (0..).zip(&self.marks) {
            if mark.is_for(cleanup) && mark.time() < first {
                let row = self.row(position);
                if includes(row.key()) {
                    first = first.min(row.due_at());
                }
            }
        }
        first
    }

    /// Prefetches the parts of the table that a lookup needs first. The CPU overlaps these cache
    /// misses, whereas a lookup would wait for one after the other.
    pub(crate) fn preload(&self, hash: KeyHash) {
        self.records.preload();
        black_box(self.unpruned.iter_hash(hash.within_slot()));
        black_box(self.positions.iter_hash(hash.within_slot()));
    }

    pub(crate) fn find(&self, hash: KeyHash, key: &Key) -> Option<Row<'_>> {
        if self.is_empty() {
            return None;
        }
        self.preload(hash);
        self.candidates(hash).find(|row| row.key() == key)
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.find(KeyHash::of(key), key).is_some()
    }

    /// Returns the rows that may have this hash, without reading their records.
    pub(super) fn candidates(&self, hash: KeyHash) -> impl Iterator<Item = Row<'_>> {
        let positions = self.positions.iter_hash(hash.within_slot());
        positions.map(|position| self.row(*position))
    }

    /// Returns the version of one of this table's rows. `hash` is the hash of the row's key.
    pub(crate) fn version(&self, hash: KeyHash, row: Row<'_>, shared: &SharedParts) -> Version {
        let deps = match self.unpruned_deps(hash, row) {
            Some(deps) => deps.restore(),
            None if row.record.origin.has_deps => shared.pruned_deps.clone(),
            None => shared.no_deps.clone(),
        };
        Version {
            id: row.id(),
            deps,
            content: row.content(),
        }
    }

    /// Returns the bytes that a row counts against the store's limit, including the row's
    /// dependencies.
    pub(crate) fn weight(&self, hash: KeyHash, row: Row<'_>) -> usize {
        let deps = self.unpruned_deps(hash, row);
        row.weight() + deps.map_or(0, |deps| weights::dependencies(deps.len()))
    }

    fn unpruned_deps(&self, hash: KeyHash, row: Row<'_>) -> Option<&StoredDeps> {
        let entry = (self.unpruned).find(hash.within_slot(), |it| it.position == row.position);
        entry.map(|it| &it.deps)
    }

    /// Sets the version of a key, and returns the position of the key's record. `position` is the
    /// position of the key's old record, if there is one.
    pub(crate) fn set(
        &mut self,
        hash: KeyHash,
        position: Option<RecordIndex>,
        key: Key,
        version: Version,
        shared: &mut SharedParts,
    ) -> RecordIndex {
        let Version { id, deps, content } = version;
        let WriteId { timestamp, writer } = id;
        let (value, mark) = match content {
            Content::Value(value) => (Some(value), CleanupMark::default()),
            Content::Expiring(value, end) => (Some(value), CleanupMark::new(Cleanup::Expire, end)),
            Content::Tombstone => (None, CleanupMark::new(Cleanup::CollectDeleted, timestamp)),
            Content::Expired(end) => (None, CleanupMark::new(Cleanup::CollectExpired, end)),
            Content::Patch(_) | Content::Merged(_) => unreachable!("cells have no record"),
        };
        let has_deps = !deps.is_empty();
        let record = Record {
            key,
            value: OptionalValue::new(value),
            timestamp,
            origin: share(&mut shared.origins, SharedFields { writer, has_deps }),
        };
        let position = if let Some(position) = position {
            self.records[position as usize].replace(record);
            self.remove_deps(hash, position);
            position
        } else {
            self.push(hash, record)
        };
        self.set_mark(position as usize, mark);
        if has_deps {
            let unpruned = UnprunedDeps {
                hash: hash.short(),
                position,
                timestamp,
                deps: StoredDeps::new(deps, |writer| shared.writer(writer)),
            };
            (self.unpruned).insert_unique(hash.within_slot(), unpruned, |it| widen(it.hash));
        }
        position
    }

    /// Sets the value and the deadline in the record of a PUT. If `value` is `None`, the record
    /// becomes the tombstone of an expired value.
    pub(crate) fn set_content(
        &mut self,
        position: RecordIndex,
        value: Option<Value>,
        deadline: Timestamp,
    ) {
        let mark = match (&value, deadline) {
            (Some(_), Timestamp::MAX) => CleanupMark::default(),
            (Some(_), _) => CleanupMark::new(Cleanup::Expire, deadline),
            (None, _) => CleanupMark::new(Cleanup::CollectExpired, deadline),
        };
        self.records[position as usize].value = OptionalValue::new(value);
        self.set_mark(position as usize, mark);
    }

    /// Defragments the values by moving them to new allocations. Returns the number of copied
    /// bytes.
    pub(crate) fn reallocate(&mut self) -> usize {
        (0..self.len())
            .map(|index| self.records[index].value.reallocate())
            .sum()
    }

    fn set_mark(&mut self, index: usize, mark: CleanupMark) {
        if let Some(old) = self.marks.get_mut(index) {
            *old = mark;
            self.trim_marks();
        } else if mark.is_set() {
            if index >= self.marks.capacity() {
                // Grow by a quarter. Doubling would leave a quarter of the memory unused on
                // average.
                let capacity = (index + 1 + index / 4).next_multiple_of(4);
                self.marks.reserve_exact(capacity - self.marks.len());
            }
            self.marks.resize(index, CleanupMark::default());
            self.marks.push(mark);
        }
    }

    fn trim_marks(&mut self) {
        while self.marks.pop_if(|mark| !mark.is_set()).is_some() {}
        if self.marks.len() <= self.marks.capacity() / 4 {
            self.marks.shrink_to_fit();
        }
    }

    fn push(&mut self, hash: KeyHash, record: Record) -> RecordIndex {
        let position = RecordIndex::try_from(self.len()).expect("a slot has fewer than 2^32 keys");
        self.records.push(record);
        let rehash = |at: &RecordIndex| KeyHash::of(&self.records[*at as usize].key).within_slot();
        (self.positions).insert_unique(hash.within_slot(), position, rehash);
        position
    }

    /// Removes the record at `position`. `hash` is the hash of its key.
    pub(crate) fn remove(&mut self, hash: KeyHash, position: RecordIndex) {
        self.records.swap_remove(position as usize);
        self.remove_deps(hash, position);
        if let Ok(entry) = (self.positions).find_entry(hash.within_slot(), |at| *at == position) {
            entry.remove();
        }
        let length = self.records.len();
        let last_mark = self.marks.get(length).copied().unwrap_or_default();
        self.marks.truncate(length);
        self.trim_marks();
        if (position as usize) < length {
            self.set_mark(position as usize, last_mark);
            // The last record has moved to the free position.
            let hash = KeyHash::of(&self.records[position as usize].key).within_slot();
            let entry = self.positions.find_mut(hash, |at| *at as usize == length);
            *entry.expect("every record has a position") = position;
            if let Some(deps) = (self.unpruned).find_mut(hash, |it| it.position as usize == length)
            {
                deps.position = position;
            }
        }
        self.shrink_unpruned();
        if length <= self.positions.capacity() / 4 {
            let rehash =
                |at: &RecordIndex| KeyHash::of(&self.records[*at as usize].key).within_slot();
            self.positions.shrink_to_fit(rehash);
        }
    }

    fn remove_deps(&mut self, hash: KeyHash, position: RecordIndex) {
        let entry = (self.unpruned).find_entry(hash.within_slot(), |it| it.position == position);
        if let Ok(entry) = entry {
            entry.remove();
        }
    }

    fn shrink_unpruned(&mut self) {
        if self.unpruned.len() <= self.unpruned.capacity() / 4 {
            (self.unpruned).shrink_to_fit(|it| widen(it.hash));
        }
    }

    /// Returns the number of versions whose dependencies are not pruned yet.
    pub(crate) fn unpruned_count(&self) -> usize {
        self.unpruned.len()
    }

    /// Returns the dependencies that are not pruned yet.
    pub(crate) fn unpruned(&self) -> impl Iterator<Item = &StoredDeps> {
        self.unpruned.iter().map(|it| &it.deps)
    }

    /// Drops each version's dependencies if `is_stable` returns true for them and that version's
    /// timestamp. Returns the bytes that the dropped dependencies took.
    pub(crate) fn prune(
        &mut self,
        is_stable: impl Fn(Timestamp, &StoredDeps) -> bool,
        evictable: &KeyPrefixes,
    ) -> StoreSummary {
        let mut freed = StoreSummary::default();
        for stable in (self.unpruned).extract_if(|it| is_stable(it.timestamp, &it.deps)) {
            let position = stable.position as usize;
            let mark = self.marks.get(position);
            let is_tombstone = mark.is_some_and(|it| it.is_set() && !it.is_for(Cleanup::Expire));
            let bytes = weights::dependencies(stable.deps.len()) as u64;
            let sizes = StoreSummary {
                bytes,
                tombstone_bytes: if is_tombstone { bytes } else { 0 },
                ..StoreSummary::default()
            };
            // Testing for evictable prefixes first avoids loading the record if no prefix is
            // evictable.
            if !evictable.is_empty() && evictable.contains(&self.records[position].key) {
                freed.add(sizes.as_evictable());
            } else {
                freed.add(sizes);
            }
        }
        self.shrink_unpruned();
        freed
    }
}

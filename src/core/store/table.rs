//! The versions of one slot, in a compact form.
//!
//! The records lie in a dense vector, and a hash table holds their positions. A hash table of whole
//! records would be up to half empty. A record contains its key, unless the key is long, so a
//! lookup follows no pointer for the comparison.
//!
//! A record holds only the fields that differ from key to key. Records share their [`Origin`]. The
//! dependencies lie in a second table until they are stable; see the `pruning` module.
//!
//! The hash function is fixed, so the order of the records depends only on the order of the calls.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::sync::Arc;

use hashbrown::HashTable;

use super::chunked::ChunkedVec;
use super::stored_deps::StoredDeps;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::sharding::placement::{Slot, key_hash, slot_of_hash};
use crate::core::write::value::OptionalValue;
use crate::core::write::{Content, Dependencies, Value, Version};

/// The hash of a key, which determines its slot and its bucket within the slot.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct KeyHash(u64);

impl KeyHash {
    pub(super) fn of(key: &Key) -> Self {
        Self(key_hash(key.as_bytes()))
    }

    pub(super) fn slot(self) -> Slot {
        slot_of_hash(self.0)
    }

    /// Returns the lowest bits, which are independent of the slot.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "the high bits are not needed"
    )]
    fn short(self) -> u32 {
        self.0 as u32
    }

    fn within_slot(self) -> u64 {
        widen(self.short())
    }
}

/// Returns the hash for a slot's tables, which use both its highest and its lowest bits.
fn widen(short: u32) -> u64 {
    u64::from(short) << 32 | u64::from(short)
}

/// The fields of a version that many versions have in common.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Origin {
    writer: Writer,
    deadline: Option<Timestamp>,
    /// False if the client had observed nothing when it made the write.
    has_deps: bool,
}

/// The allocations that the records of all slots share.
#[derive(Debug, Default)]
pub(super) struct SharedParts {
    /// The origins without a deadline. Deadlines rarely repeat, so the others are not shared.
    origins: BTreeSet<Arc<Origin>>,
    /// The writers that [`StoredDeps`] name.
    writers: BTreeSet<Arc<Writer>>,
    no_deps: Arc<Dependencies>,
    /// Stands for all dependencies that were pruned. It has a `base` and an empty clock.
    pruned_deps: Arc<Dependencies>,
}

impl SharedParts {
    fn origin(&mut self, origin: Origin) -> Arc<Origin> {
        if origin.deadline.is_some() {
            return Arc::new(origin);
        }
        share(&mut self.origins, origin)
    }

    /// Returns the `base` that stands for pruned dependencies.
    pub(super) fn base(&self) -> Timestamp {
        self.pruned_deps.base
    }

    pub(super) fn raise_base(&mut self, base: Timestamp) {
        if base > self.base() {
            Arc::make_mut(&mut self.pruned_deps).base = base;
        }
    }

    pub(super) fn drop_unused(&mut self) {
        self.origins.retain(|origin| Arc::strong_count(origin) > 1);
        self.writers.retain(|writer| Arc::strong_count(writer) > 1);
    }
}

/// Returns the allocation for `item` in `known`, and adds one if there is none.
fn share<T: Ord>(known: &mut BTreeSet<Arc<T>>, item: T) -> Arc<T> {
    known.get(&item).cloned().unwrap_or_else(|| {
        let item = Arc::new(item);
        known.insert(item.clone());
        item
    })
}

/// A key and its current version, without the dependencies.
#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) key: Key,
    value: OptionalValue,
    timestamp: Timestamp,
    origin: Arc<Origin>,
}

impl Record {
    pub(super) fn id(&self) -> WriteId {
        WriteId {
            timestamp: self.timestamp,
            writer: self.origin.writer,
        }
    }

    /// Returns the expiry deadline of the value, or of the value that this tombstone replaced.
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.origin.deadline
    }

    /// Returns `None` for a tombstone.
    pub(super) fn value(&self) -> Option<&Value> {
        self.value.get()
    }

    fn replace(&mut self, new: Self) {
        self.value.replace(new.value);
        self.timestamp = new.timestamp;
        self.origin = new.origin;
    }

    fn content(&self) -> Content {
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
    position: Position,
    /// The timestamp of the version.
    timestamp: Timestamp,
    deps: StoredDeps,
}

/// The index of a record in a [`VersionTable`]. It is valid until a record is removed.
pub(super) type Position = u32;

/// A map from the keys of one slot to their versions.
#[derive(Debug, Clone, Default)]
pub(super) struct VersionTable {
    records: ChunkedVec<Record>,
    positions: HashTable<Position>,
    unpruned: HashTable<UnprunedDeps>,
}

impl VersionTable {
    pub(super) fn len(&self) -> usize {
        self.positions.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    /// Returns the records in no particular order.
    pub(super) fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.iter()
    }

    /// Returns the records in key order.
    pub(super) fn sorted_records(&self) -> Vec<&Record> {
        let mut records: Vec<_> = self.records.iter().collect();
        records.sort_unstable_by_key(|record| &record.key);
        records
    }

    /// Starts to load the parts of the table that a lookup needs first. The CPU overlaps these
    /// cache misses, whereas a lookup would wait for one after the other.
    pub(super) fn preload(&self, hash: KeyHash) {
        self.records.preload();
        black_box(self.unpruned.iter_hash(hash.within_slot()));
        black_box(self.positions.iter_hash(hash.within_slot()));
    }

    pub(super) fn find(&self, hash: KeyHash, key: &Key) -> Option<(Position, &Record)> {
        if self.is_empty() {
            return None;
        }
        self.preload(hash);
        let candidates = self.positions.iter_hash(hash.within_slot());
        let mut candidates = candidates.map(|at| (*at, &self.records[*at as usize]));
        candidates.find(|(_, record)| record.key == *key)
    }

    pub(super) fn contains(&self, key: &Key) -> bool {
        self.find(KeyHash::of(key), key).is_some()
    }

    /// Returns the record that most likely has this hash, without reading it.
    pub(super) fn guess(&self, hash: KeyHash) -> Option<&Record> {
        let position = self.positions.iter_hash(hash.within_slot()).next()?;
        Some(&self.records[*position as usize])
    }

    /// Returns the version of the record at `position`. `hash` is the hash of its key.
    pub(super) fn version(
        &self,
        hash: KeyHash,
        position: Position,
        shared: &SharedParts,
    ) -> Version {
        let record = &self.records[position as usize];
        let deps = if record.origin.has_deps {
            let unpruned = (self.unpruned).find(hash.within_slot(), |it| it.position == position);
            unpruned.map_or_else(|| shared.pruned_deps.clone(), |it| it.deps.restore())
        } else {
            shared.no_deps.clone()
        };
        Version {
            id: record.id(),
            deps,
            content: record.content(),
        }
    }

    /// Sets the version of a key. `position` is that of the key's record, if it has one.
    pub(super) fn set(
        &mut self,
        hash: KeyHash,
        position: Option<Position>,
        key: Key,
        version: Version,
        shared: &mut SharedParts,
    ) {
        let Version { id, deps, content } = version;
        let (value, deadline) = match content {
            Content::Value(value) => (Some(value), None),
            Content::Expiring(value, deadline) => (Some(value), Some(deadline)),
            Content::Tombstone => (None, None),
            Content::Expired(deadline) => (None, Some(deadline)),
            Content::Patch(_) | Content::Merged(_) => unreachable!("cells have no record"),
        };
        let WriteId { timestamp, writer } = id;
        let has_deps = deps.base > Timestamp::ZERO || !deps.clock.is_empty();
        let origin = shared.origin(Origin {
            writer,
            deadline,
            has_deps,
        });
        let record = Record {
            key,
            value: OptionalValue::new(value),
            timestamp,
            origin,
        };
        let position = if let Some(position) = position {
            self.records[position as usize].replace(record);
            self.remove_deps(hash, position);
            position
        } else {
            self.push(hash, record)
        };
        if has_deps {
            let unpruned = UnprunedDeps {
                hash: hash.short(),
                position,
                timestamp,
                deps: StoredDeps::new(deps, |writer| share(&mut shared.writers, writer)),
            };
            (self.unpruned).insert_unique(hash.within_slot(), unpruned, |it| widen(it.hash));
        }
    }

    fn push(&mut self, hash: KeyHash, record: Record) -> Position {
        let position = Position::try_from(self.len()).expect("a slot has fewer than 2^32 keys");
        self.records.push(record);
        let rehash = |at: &Position| KeyHash::of(&self.records[*at as usize].key).within_slot();
        (self.positions).insert_unique(hash.within_slot(), position, rehash);
        position
    }

    /// Removes the record at `position`. `hash` is the hash of its key.
    pub(super) fn remove(&mut self, hash: KeyHash, position: Position) {
        self.records.swap_remove(position as usize);
        self.remove_deps(hash, position);
        if let Ok(entry) = (self.positions).find_entry(hash.within_slot(), |at| *at == position) {
            entry.remove();
        }
        let length = self.records.len();
        if (position as usize) < length {
            // The last record has moved to the free position.
            let hash = KeyHash::of(&self.records[position as usize].key).within_slot();
            let entry = self.positions.find_mut(hash, |at| *at as usize == length);
            *entry.expect("every record has a position") = position;
            if let Some(deps) = (self.unpruned).find_mut(hash, |it| it.position as usize == length)
            {
                deps.position = position;
            }
        }
        if length <= self.positions.capacity() / 4 {
            let rehash = |at: &Position| KeyHash::of(&self.records[*at as usize].key).within_slot();
            self.positions.shrink_to_fit(rehash);
        }
    }

    fn remove_deps(&mut self, hash: KeyHash, position: Position) {
        let entry = (self.unpruned).find_entry(hash.within_slot(), |it| it.position == position);
        if let Ok(entry) = entry {
            entry.remove();
        }
    }

    /// Returns the number of versions whose dependencies are not pruned yet.
    pub(super) fn unpruned_count(&self) -> usize {
        self.unpruned.len()
    }

    /// Returns the dependencies that are not pruned yet.
    pub(super) fn unpruned(&self) -> impl Iterator<Item = &StoredDeps> {
        self.unpruned.iter().map(|it| &it.deps)
    }

    /// Drops the dependencies for which `is_stable` returns true, given the timestamp of their
    /// version. Returns the number of clock entries that they had: in all, and in tombstones.
    pub(super) fn prune(
        &mut self,
        has_tombstones: bool,
        is_stable: impl Fn(Timestamp, &StoredDeps) -> bool,
    ) -> (usize, usize) {
        let mut entries = 0;
        let mut in_tombstones = 0;
        for stable in (self.unpruned).extract_if(|it| is_stable(it.timestamp, &it.deps)) {
            entries += stable.deps.len();
            // Reading the record costs a cache miss, which most slots can skip.
            if has_tombstones && self.records[stable.position as usize].value().is_none() {
                in_tombstones += stable.deps.len();
            }
        }
        if self.unpruned.len() <= self.unpruned.capacity() / 8 {
            (self.unpruned).shrink_to_fit(|it| widen(it.hash));
        }
        (entries, in_tombstones)
    }
}

//! The in-memory key-value store: the current version of each key, including tombstones.
//!
//! The store is a last-writer-wins map. The version with the largest write ID is current, and the
//! order of write IDs extends happens-before. Applying versions is commutative, associative and
//! idempotent, so replicas that have applied the same writes agree, regardless of order.
//!
//! Keys are grouped by slot. A slot can therefore be released as a unit, and a repair skips the
//! slots that have no recent writes. Slots are copied on write, which makes snapshots cheap.
//!
//! The store does not check causal dependencies and performs no I/O. The replica decides which
//! writes may be applied, and the caller writes the [`StoreChanges`] to disk.

mod changes;
mod expiry;
mod interning;
mod list;
mod page;
mod recent_deletes;
pub mod slot_counters;
mod snapshot;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::changes::ChangeLog;
pub use self::changes::compaction::{LogUsage, SegmentUsage};
pub use self::changes::{MalformedChanges, StoreChanges};
use self::list::KeyIndex;
pub use self::list::{ListQuery, ListResult};
pub use self::page::{PageLimits, PageQuery, RepairPage, RepairPart};
pub use self::recent_deletes::{CopiedDeletes, RecentDeletes};
pub use self::snapshot::StoreSnapshot;
use crate::core::causality::clock::Clock;
use crate::core::causality::write::{Content, Version, Write, fingerprint};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::sharding::placement::{SLOTS, Slot, slot_of};
use crate::core::sharding::slots::SlotSet;
use crate::core::store::interning::Interner;

/// The result of applying a write to the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplyOutcome {
    /// The write is now the key's current version.
    Stored {
        /// The expiry deadline of the value that the write replaced. It is zero if the key had no
        /// value, and [`Timestamp::MAX`] if the value had no deadline.
        previous_until: Timestamp,
    },
    /// The key already has this version or a later one; nothing was changed.
    Superseded,
}

/// Counts and hashes of the contents of a store, or of some of its slots.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoreSummary {
    /// The number of keys that have a value, including expired values that are not removed yet.
    pub keys: u64,
    /// The number of keys whose current version is a tombstone.
    pub tombstones: u64,
    /// The total [`Write::weight`] of values and tombstones.
    pub bytes: u64,
    /// A checksum of the values that never expire: the wrapping sum of a hash of each one's key and
    /// write ID. Replicas with the same values have the same checksum. It excludes tombstones and
    /// expiring values, because replicas remove those at different times.
    pub hash: u64,
    /// A checksum of the values that have an expiry deadline: the wrapping sum of a hash of each
    /// one's key and write ID.
    pub expiring_hash: u64,
}

impl StoreSummary {
    fn of(write: &Write) -> Self {
        let is_live = write.version.content.value().is_some();
        let hash = || fingerprint(&write.key, Some(write.id()));
        let (hash, expiring_hash) = match write.version.content {
            Content::Value(_) => (hash(), 0),
            Content::Expiring(..) => (0, hash()),
            Content::Tombstone | Content::Expired(_) => (0, 0),
        };
        Self {
            keys: u64::from(is_live),
            tombstones: u64::from(!is_live),
            bytes: write.weight() as u64,
            hash,
            expiring_hash,
        }
    }

    /// Adds the counts and hashes of `other` to this summary.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.tombstones += other.tombstones;
        self.bytes += other.bytes;
        self.hash = self.hash.wrapping_add(other.hash);
        self.expiring_hash = self.expiring_hash.wrapping_add(other.expiring_hash);
    }

    fn subtract(&mut self, other: Self) {
        self.keys -= other.keys;
        self.tombstones -= other.tombstones;
        self.bytes -= other.bytes;
        self.hash = self.hash.wrapping_sub(other.hash);
        self.expiring_hash = self.expiring_hash.wrapping_sub(other.expiring_hash);
    }
}

/// The current versions of the keys in one slot.
#[derive(Debug, Clone, Default)]
struct SlotData {
    versions: BTreeMap<Key, Arc<Version>>,
    /// An upper bound of the timestamps of the slot's versions.
    newest: Timestamp,
    /// The number of tombstones plus the number of values that have an expiry deadline.
    transient: usize,
    summary: StoreSummary,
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
    /// The keys whose current version is a tombstone, in the order of garbage collection.
    tombstones: BTreeMap<(Timestamp, WriteId), Key>,
    /// The keys whose value has an expiry deadline, ordered by deadline. May contain stale entries
    /// for slots that were removed from the store.
    expiring: BTreeSet<(Timestamp, Key)>,
    /// For each writer, the timestamp of its latest garbage-collected tombstone. Includes
    /// tombstones that a peer collected before it repaired this store. A replica that has missed
    /// one of these deletes needs a full repair.
    collected: Clock,
    recent_deletes: RecentDeletes,
    /// The keys that have changed since the caller last took them; `None` unless it tracks them.
    changed_keys: Option<Vec<Key>>,
    /// The sorted key index for lists and watches. `None` until the store first starts to build it.
    index: Option<KeyIndex>,
    interner: Interner,
    summary: StoreSummary,
    /// The changes that are not persisted yet; `None` unless persistence is enabled.
    change_log: Option<ChangeLog>,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            slots: std::iter::repeat_n(Arc::default(), SLOTS.into()).collect(),
            tombstones: BTreeMap::new(),
            expiring: BTreeSet::new(),
            collected: Clock::default(),
            recent_deletes: RecentDeletes::default(),
            changed_keys: None,
            index: None,
            interner: Interner::new(),
            summary: StoreSummary::default(),
            change_log: None,
        }
    }
}

impl Store {
    /// Makes `write` the current version of its key, unless the key has that version or a later
    /// one.
    pub fn apply(&mut self, mut write: Write) -> ApplyOutcome {
        self.interner.intern_deps(&mut write.version);
        let slot = slot_of(&write.key);
        let data = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        let old = match data.versions.entry(write.key.clone()) {
            Entry::Occupied(old) if old.get().id >= write.version.id => {
                return ApplyOutcome::Superseded;
            }
            Entry::Occupied(mut old) => Some(old.insert(write.version.clone())),
            Entry::Vacant(entry) => {
                if let Some(index) = &mut self.index {
                    index.add(entry.key().clone());
                }
                entry.insert(write.version.clone());
                None
            }
        };
        data.newest = data.newest.max(write.id().timestamp);
        self.track(slot, &write);
        if let Some(change_log) = &mut self.change_log {
            change_log.record_put(&write);
        }
        self.note_changed(&write.key);
        let previous = old.as_ref().filter(|old| old.content.value().is_some());
        let previous_until = previous.map_or(Timestamp::ZERO, |version| {
            version.absent_from().unwrap_or(Timestamp::MAX)
        });
        if let Some(version) = old {
            let key = write.key;
            self.untrack(slot, &Write { key, version });
        }
        ApplyOutcome::Stored { previous_until }
    }

    /// Returns the key's current version, which may be a tombstone or an expired value.
    pub fn get(&self, key: &Key) -> Option<&Arc<Version>> {
        self.slots[usize::from(slot_of(key))].versions.get(key)
    }

    /// Removes the tombstones whose timestamp is at most `upto`, and returns how many it removed.
    /// Keeps the tombstone of an expired value if the value's deadline is after `upto`.
    pub fn collect_tombstones(&mut self, upto: Timestamp) -> usize {
        let mut collected = 0;
        while let Some(((collectable_at, id), key)) = self.tombstones.first_key_value() {
            if *collectable_at > upto {
                break;
            }
            self.collected.raise(id.writer, id.timestamp);
            let (key, absent_from) = (key.clone(), *collectable_at);
            self.remove(&key);
            self.recent_deletes.record(key, absent_from);
            collected += 1;
        }
        collected
    }

    /// Returns the keys of recently collected tombstones.
    pub fn recent_deletes(&self) -> &RecentDeletes {
        &self.recent_deletes
    }

    /// Like [`Store::recent_deletes`], for a caller that passes on the time.
    pub fn recent_deletes_mut(&mut self) -> &mut RecentDeletes {
        &mut self.recent_deletes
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
            let data = std::mem::take(&mut self.slots[usize::from(slot)]);
            self.summary.subtract(data.summary);
            if data.summary.tombstones > 0 {
                let tombstones = data.versions.values();
                for version in tombstones.filter(|version| version.content.value().is_none()) {
                    self.tombstones.remove(&version.gc_order());
                }
            }
            released.push(data);
        }
        ReleasedSlots(released)
    }

    /// Returns the summary of the whole store.
    pub fn summary(&self) -> StoreSummary {
        self.summary
    }

    /// Returns the summary of the keys in `slots`.
    pub fn summary_of(&self, slots: &SlotSet) -> StoreSummary {
        let mut summary = self.summary;
        // Subtracting is usually faster, because few slots lie outside the set.
        for slot in SlotSet::all().difference(slots).iter() {
            summary.subtract(self.slots[usize::from(slot)].summary);
        }
        summary
    }

    /// Returns all current versions, including tombstones, in slot order.
    pub fn writes(&self) -> impl Iterator<Item = Write> + '_ {
        (0..SLOTS).flat_map(|slot| self.slot_writes(slot))
    }

    fn remove(&mut self, key: &Key) {
        if let Some(change_log) = &mut self.change_log {
            change_log.record_remove(key);
        }
        let slot = slot_of(key);
        let data = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        if let Some((key, version)) = data.versions.remove_entry(key) {
            if let Some(index) = &mut self.index {
                index.remove(&key);
            }
            self.untrack(slot, &Write { key, version });
        }
    }

    /// Adds a new current version to the summaries and to the expiry and tombstone queues.
    fn track(&mut self, slot: Slot, write: &Write) {
        let sizes = StoreSummary::of(write);
        self.summary.add(sizes);
        let data = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        data.summary.add(sizes);
        data.transient += usize::from(write.version.absent_from().is_some());
        let (key, version) = (&write.key, &write.version);
        if let Some(deadline) = version.pending_deadline() {
            self.expiring.insert((deadline, key.clone()));
        } else if version.content.value().is_none() {
            self.tombstones.insert(version.gc_order(), key.clone());
        }
    }

    /// Removes a version that is no longer current from the summaries and queues. This reverses
    /// [`track`](Self::track).
    fn untrack(&mut self, slot: Slot, write: &Write) {
        let sizes = StoreSummary::of(write);
        self.summary.subtract(sizes);
        let data = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        data.summary.subtract(sizes);
        data.transient -= usize::from(write.version.absent_from().is_some());
        let version = &write.version;
        if let Some(deadline) = version.pending_deadline() {
            self.expiring.remove(&(deadline, write.key.clone()));
        } else if version.content.value().is_none() {
            self.tombstones.remove(&version.gc_order());
        }
    }
}

impl Version {
    /// Returns the value's expiry deadline; `None` if it never expires or is already a tombstone.
    fn pending_deadline(&self) -> Option<Timestamp> {
        self.absent_from()
            .filter(|_| self.content.value().is_some())
    }

    /// Returns a tombstone's sort key in the garbage collection queue. The key starts with the
    /// tombstone's timestamp, or with its expiry deadline if that is later.
    fn gc_order(&self) -> (Timestamp, WriteId) {
        (
            self.absent_from()
                .unwrap_or_default()
                .max(self.id.timestamp),
            self.id,
        )
    }
}

#[cfg(test)]
mod tests;

//! The winners: for each key the version with the largest name, tombstones included.
//!
//! Applying versions is commutative, associative and idempotent (a last-writer-wins map under a total order that extends happens-before), so
//! replicas that have seen the same writes agree, whatever the order. Keys are kept by slot: one that is held no longer goes as a whole, and
//! what somebody lacks is looked for only where something was written since.

mod changes;
mod expiry;
mod interning;
mod list;
mod page;
pub mod slot_counters;
mod snapshot;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::changes::ChangeLog;
pub use self::changes::{MalformedChanges, StoreChanges};
use self::list::KeyIndex;
pub use self::list::{ListQuery, ListResult};
pub use self::page::{PageLimits, PageQuery};
pub use self::snapshot::StoreSnapshot;
use crate::core::causality::clock::Clock;
use crate::core::causality::write::{Content, Version, Write, fingerprint};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::sharding::placement::{SLOTS, Slot, slot_of};
use crate::core::sharding::slots::SlotSet;
use crate::core::store::interning::Interner;

/// What applying a write has done.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplyOutcome {
    /// It is the key's winner now.
    Stored {
        /// The time from which the previous value was absent: zero if there was none, and
        /// [`Timestamp::MAX`] if it had no deadline.
        previous_until: Timestamp,
    },
    /// The key has a version with a larger name, or this very one; nothing was changed.
    Superseded,
}

/// Sizes, and a fingerprint of the contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoreSummary {
    /// Keys that have a value, including expired values that are not removed yet.
    pub keys: u64,
    /// Keys whose winner is a tombstone.
    pub tombstones: u64,
    /// Bytes of both, by [`Write::weight`].
    pub bytes: u64,
    /// Sum over (key, name) of the keys that exist: equal on replicas with equal values, whatever the order. Tombstones and values that
    /// expire do not count, since each replica lets go of them in its own time.
    pub hash: u64,
    /// The same sum over the values that have a deadline.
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

    /// Together with that.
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

/// The winners of one slot.
#[derive(Debug, Clone, Default)]
struct SlotData {
    versions: BTreeMap<Key, Arc<Version>>,
    /// No winner is stamped later.
    newest: Timestamp,
    /// How many of them are tombstones, or will be.
    transient: usize,
    summary: StoreSummary,
}

/// Winners that are kept no longer. To drop many of them takes long; it may be done elsewhere.
#[derive(Debug)]
pub struct ReleasedSlots(Vec<Arc<SlotData>>);

impl ReleasedSlots {
    /// How many keys existed.
    pub fn keys(&self) -> u64 {
        self.0.iter().map(|kept| kept.summary.keys).sum()
    }
}

/// All winners.
#[derive(Debug)]
pub struct Store {
    slots: Vec<Arc<SlotData>>,
    /// Keys whose winner is a tombstone, by when they were gone.
    tombstones: BTreeMap<(Timestamp, WriteId), Key>,
    /// Keys that will expire; and some that others keep by now.
    expiring: BTreeSet<(Timestamp, Key)>,
    /// Each writer's latest collected tombstone, here or at a peer that this store was repaired
    /// from. A replica whose clock does not cover these needs a full repair.
    collected: Clock,
    /// For lists; none until it is begun.
    index: Option<KeyIndex>,
    interner: Interner,
    summary: StoreSummary,
    /// What is still to be saved, if anything is.
    change_log: Option<ChangeLog>,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            slots: std::iter::repeat_n(Arc::default(), SLOTS.into()).collect(),
            tombstones: BTreeMap::new(),
            expiring: BTreeSet::new(),
            collected: Clock::default(),
            index: None,
            interner: Interner::new(),
            summary: StoreSummary::default(),
            change_log: None,
        }
    }
}

impl Store {
    /// Makes `write` its key's winner, unless the present one has a larger name.
    pub fn apply(&mut self, mut write: Write) -> ApplyOutcome {
        self.interner.intern_deps(&mut write.version);
        let slot = slot_of(&write.key);
        let kept = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        let old = match kept.versions.entry(write.key.clone()) {
            Entry::Occupied(old) if old.get().id >= write.version.id => {
                return ApplyOutcome::Superseded;
            }
            Entry::Occupied(mut old) => Some(old.insert(write.version.clone())),
            Entry::Vacant(place) => {
                if let Some(index) = &mut self.index {
                    index.add(place.key().clone());
                }
                place.insert(write.version.clone());
                None
            }
        };
        kept.newest = kept.newest.max(write.id().timestamp);
        self.track(slot, &write);
        if let Some(unsaved) = &mut self.change_log {
            unsaved.record_put(&write);
        }
        let previous = old.as_ref().filter(|old| old.content.value().is_some());
        let previous_until = previous.map_or(Timestamp::ZERO, |it| {
            it.absent_from().unwrap_or(Timestamp::MAX)
        });
        if let Some(version) = old {
            let key = write.key;
            self.untrack(slot, &Write { key, version });
        }
        ApplyOutcome::Stored { previous_until }
    }

    /// The key's winner; a tombstone too.
    pub fn get(&self, key: &Key) -> Option<&Arc<Version>> {
        self.slots[usize::from(slot_of(key))].versions.get(key)
    }

    /// Removes the tombstones of keys that were gone by `upto`. Returns how many those were.
    pub fn collect_tombstones(&mut self, upto: Timestamp) -> usize {
        let mut collected = 0;
        while let Some(((gone, id), key)) = self.tombstones.first_key_value() {
            if *gone > upto {
                break;
            }
            self.collected.raise(id.writer, id.timestamp);
            let key = key.clone();
            self.remove(&key);
            collected += 1;
        }
        collected
    }

    /// Records that tombstones up to these write IDs were collected before a restart.
    pub fn record_collected(&mut self, collected: &Clock) {
        self.collected.merge(collected);
    }

    /// Forgets the collected tombstones of all but these writers. The stable part of the clock
    /// stands in for the others.
    pub fn retain_collected(&mut self, recent_writers: &BTreeSet<Writer>) {
        self.collected
            .retain(|writer, _| recent_writers.contains(writer));
    }

    /// Removes all keys of these slots, and returns them.
    pub fn release(&mut self, slots: &SlotSet) -> ReleasedSlots {
        if let Some(unsaved) = &mut self.change_log {
            unsaved.record_clear(slots);
        }
        let mut released = Vec::new();
        for slot in slots.iter() {
            let kept = std::mem::take(&mut self.slots[usize::from(slot)]);
            self.summary.subtract(kept.summary);
            if kept.summary.tombstones > 0 {
                let tombstones = kept.versions.values();
                for version in tombstones.filter(|it| it.content.value().is_none()) {
                    self.tombstones.remove(&version.gc_order());
                }
            }
            released.push(kept);
        }
        ReleasedSlots(released)
    }

    /// Sizes and fingerprint of all.
    pub fn summary(&self) -> StoreSummary {
        self.summary
    }

    /// The same of these slots.
    pub fn summary_of(&self, slots: &SlotSet) -> StoreSummary {
        let mut summary = self.summary;
        // There are fewer others, if any.
        for slot in SlotSet::all().difference(slots).iter() {
            summary.subtract(self.slots[usize::from(slot)].summary);
        }
        summary
    }

    /// All winners, in the order of their slots.
    pub fn writes(&self) -> impl Iterator<Item = Write> + '_ {
        (0..SLOTS).flat_map(|slot| self.slot_writes(slot))
    }

    fn remove(&mut self, key: &Key) {
        if let Some(unsaved) = &mut self.change_log {
            unsaved.record_remove(key);
        }
        let slot = slot_of(key);
        let kept = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        if let Some((key, version)) = kept.versions.remove_entry(key) {
            if let Some(index) = &mut self.index {
                index.remove(&key);
            }
            self.untrack(slot, &Write { key, version });
        }
    }

    /// This is a winner from now on.
    fn track(&mut self, slot: Slot, write: &Write) {
        let sizes = StoreSummary::of(write);
        self.summary.add(sizes);
        let kept = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        kept.summary.add(sizes);
        kept.transient += usize::from(write.version.absent_from().is_some());
        let (key, version) = (&write.key, &write.version);
        if let Some(end) = version.pending_deadline() {
            self.expiring.insert((end, key.clone()));
        } else if version.content.value().is_none() {
            self.tombstones.insert(version.gc_order(), key.clone());
        }
    }

    /// This is a winner no longer.
    fn untrack(&mut self, slot: Slot, write: &Write) {
        let sizes = StoreSummary::of(write);
        self.summary.subtract(sizes);
        let kept = Arc::make_mut(&mut self.slots[usize::from(slot)]);
        kept.summary.subtract(sizes);
        kept.transient -= usize::from(write.version.absent_from().is_some());
        let version = &write.version;
        if let Some(end) = version.pending_deadline() {
            self.expiring.remove(&(end, write.key.clone()));
        } else if version.content.value().is_none() {
            self.tombstones.remove(&version.gc_order());
        }
    }
}

impl Version {
    /// When it will have expired, if it has not yet.
    fn pending_deadline(&self) -> Option<Timestamp> {
        self.absent_from()
            .filter(|_| self.content.value().is_some())
    }

    /// Its place among tombstones. The GC horizon has to pass both its deadline and its write ID.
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

//! Counts the keys of each database of the Redis port, so that DBSIZE and INFO need no scan.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::core::id::Key;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::sharding::slots::SlotSet;

/// The common prefix of all keys of the Redis port. The number of the database and a slash follow.
pub const REDIS_KEY_ROOT: &str = "redis/";

/// The number of Redis databases, which SELECT numbers from 0.
pub const DATABASES: u8 = 16;

/// The key counts of one Redis database, summed over some slots.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSize {
    /// The keys that have a value.
    pub keys: u64,
    /// The number of `keys` that have a deadline.
    pub expiring: u64,
}

/// True for a key under [`REDIS_KEY_ROOT`].
pub fn is_redis_key(key: &Key) -> bool {
    key.as_bytes().starts_with(REDIS_KEY_ROOT.as_bytes())
}

/// The sizes of all databases, by their numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseSizes(pub Box<[DatabaseSize; DATABASES as usize]>);

impl DatabaseSizes {
    /// Adds the counts of `other`, which covers other slots, to each database.
    pub fn merge(&mut self, other: &Self) {
        for (size, other) in self.0.iter_mut().zip(other.0.iter()) {
            size.keys = size.keys.saturating_add(other.keys);
            size.expiring = size.expiring.saturating_add(other.expiring);
        }
    }

    /// Subtracts a key that has expired but is still stored from its database's counts. The counts
    /// would otherwise include the key until its removal.
    pub(crate) fn hide(&mut self, key: &Key) {
        if let Some(database) = database_of(key) {
            let size = &mut self.0[database];
            size.keys = size.keys.saturating_sub(1);
            size.expiring = size.expiring.saturating_sub(1);
        }
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct SlotCount {
    keys: u32,
    expiring: u32,
}

/// The key counts of each Redis database, indexed by slot. A database that has never had a key has
/// an empty vector. The counts include the expired keys that are not removed yet.
#[derive(Debug, Default)]
pub(crate) struct DatabaseCounts([Vec<SlotCount>; DATABASES as usize]);

impl DatabaseCounts {
    /// Adds `change` to the counts of the key's database, if the key belongs to a Redis database.
    pub(crate) fn count(&mut self, slot: Slot, key: &Key, has_deadline: bool, change: i32) {
        if let Some(database) = database_of(key) {
            let counts = &mut self.0[database];
            counts.resize(SLOTS.into(), SlotCount::default());
            let count = &mut counts[usize::from(slot)];
            count.keys = count.keys.wrapping_add_signed(change);
            if has_deadline {
                count.expiring = count.expiring.wrapping_add_signed(change);
            }
        }
    }

    pub(crate) fn release(&mut self, slot: Slot) {
        for counts in self.0.iter_mut().filter(|it| !it.is_empty()) {
            counts[usize::from(slot)] = SlotCount::default();
        }
    }

    pub(crate) fn absorb(&mut self, other: &Self) {
        for (ours, theirs) in self.0.iter_mut().zip(&other.0) {
            ours.resize(ours.len().max(theirs.len()), SlotCount::default());
            for (count, other) in ours.iter_mut().zip(theirs) {
                count.keys += other.keys;
                count.expiring += other.expiring;
            }
        }
    }

    pub(crate) fn sum(&self, slots: &SlotSet) -> DatabaseSizes {
        let mut sizes = DatabaseSizes::default();
        for (size, counts) in sizes.0.iter_mut().zip(&self.0) {
            let of_run = |run: Range<Slot>| counts.get(run.start.into()..run.end.into());
            for run in slots.ranges().filter_map(of_run) {
                size.keys += run.iter().map(|it| u64::from(it.keys)).sum::<u64>();
                size.expiring += run.iter().map(|it| u64::from(it.expiring)).sum::<u64>();
            }
        }
        sizes
    }
}

fn database_of(key: &Key) -> Option<usize> {
    let number = match key.as_bytes().strip_prefix(REDIS_KEY_ROOT.as_bytes())? {
        [digit @ b'0'..=b'9', b'/', ..] => digit - b'0',
        [b'1', digit @ b'0'..=b'9', b'/', ..] => 10 + (digit - b'0'),
        _ => return None,
    };
    (number < DATABASES).then_some(number.into())
}

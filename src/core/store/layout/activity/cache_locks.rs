//! Remembers the cache entries that may be locks, so that the eviction takes them last.
//!
//! A *cache lock* is a small cache entry that a conditional write has created, as SET with NX does.
//! This status is neither persisted nor replicated. Only the owner that checked the write knows it,
//! and that owner forgets it at a restart. That owner reports its cache locks to the other owners
//! as recent reads, so that their evictions spare these keys too.
//!
//! Applications also fill caches by SET with NX, so only the latest cache locks are kept.

use std::collections::BTreeMap;

use crate::core::id::Key;
use crate::core::store::layout::table::KeyHash;

/// An entry with more bytes than this is assumed not to be a lock.
pub(crate) const CACHE_LOCK_BYTES_MAX: u64 = 1_024;
/// Each tick checks this many of the cache entries that may be locks, and reports them to the other
/// owners.
const CACHE_LOCKS_PER_TICK: usize = 256;
/// The maximum number of cache entries that are tracked as possible locks. The entries are reported
/// in rotation to the other owners, which then protect them from eviction for a while. This limit
/// keeps the rotation short enough that the protection never lapses.
const CACHE_LOCKS_MAX: usize = 8 * CACHE_LOCKS_PER_TICK;
/// The entries that are protected as possible locks take at most the store's limit divided by this
/// number.
const STORE_BYTES_PER_LOCKED: u64 = 8;

/// A key that may be in use as a lock. `number` gives the order of creation.
#[derive(Debug)]
struct CacheLock {
    key: Key,
    number: u64,
    /// True until the first periodic check of whether the key still exists. That check may run
    /// before the store has applied the creating write, so it does not drop an absent key.
    is_new: bool,
}

/// A bounded set of the newest cache entries that may be locks, indexed by key hash. Eviction takes
/// these entries last.
#[derive(Debug)]
pub(crate) struct CacheLocks {
    capacity: usize,
    by_hash: BTreeMap<u32, CacheLock>,
    /// The key hashes by `CacheLock::number`, oldest first.
    by_age: BTreeMap<u64, u32>,
    /// The hash at which the next tick continues.
    cursor: u32,
}

impl CacheLocks {
    /// Returns an empty set, sized for a store whose limit is `store_bytes`.
    pub(crate) fn new(store_bytes: u64) -> Self {
        let fitting = store_bytes / STORE_BYTES_PER_LOCKED / CACHE_LOCK_BYTES_MAX;
        Self {
            capacity: CACHE_LOCKS_MAX.min(fitting.try_into().unwrap_or(usize::MAX)),
            by_hash: BTreeMap::new(),
            by_age: BTreeMap::new(),
            cursor: 0,
        }
    }

    /// Records that `key` may be a lock. If the set is full, drops the oldest entry.
    pub(crate) fn insert(&mut self, key: &Key) {
        let hash = KeyHash::of(key).short();
        self.remove(hash);
        let number = self.by_age.last_key_value().map_or(0, |(last, _)| last + 1);
        let cache_lock = CacheLock {
            key: key.clone(),
            number,
            is_new: true,
        };
        self.by_hash.insert(hash, cache_lock);
        self.by_age.insert(number, hash);
        if self.by_age.len() > self.capacity
            && let Some((_, oldest)) = self.by_age.pop_first()
        {
            self.by_hash.remove(&oldest);
        }
    }

    pub(crate) fn remove(&mut self, hash: u32) {
        if let Some(cache_lock) = self.by_hash.remove(&hash) {
            self.by_age.remove(&cache_lock.number);
        }
    }

    pub(crate) fn contains(&self, hash: u32) -> bool {
        self.by_hash.contains_key(&hash)
    }

    /// Returns the most key hashes that the next tick reports to the other owners.
    pub(super) fn per_tick(&self) -> usize {
        self.by_hash.len().min(CACHE_LOCKS_PER_TICK)
    }

    /// Checks the next entries in round-robin order. Returns the hashes of the keys for which
    /// `is_held` is true, and drops the other entries.
    pub(crate) fn tick(&mut self, is_held: impl Fn(&Key) -> bool) -> Vec<u32> {
        let later = self.by_hash.range(self.cursor..);
        let rotation = later.chain(self.by_hash.range(..self.cursor));
        let mut hashes: Vec<u32> = rotation
            .take(CACHE_LOCKS_PER_TICK)
            .map(|(hash, _)| *hash)
            .collect();
        self.cursor = hashes.last().map_or(0, |it| it.wrapping_add(1));
        hashes.retain(|hash| {
            let Some(cache_lock) = self.by_hash.get_mut(hash) else {
                return false;
            };
            let was_new = std::mem::take(&mut cache_lock.is_new);
            let is_held = is_held(&cache_lock.key);
            if !is_held && !was_new {
                self.remove(*hash);
            }
            is_held
        });
        hashes
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn key(number: usize) -> Key {
        Key::new(&format!("redis/1/{number}")).unwrap()
    }

    #[test]
    fn the_latest_cache_locks_are_shared_in_rotation() {
        let mut cache_locks = CacheLocks::new(u64::MAX);
        (0..2 * CACHE_LOCKS_MAX).for_each(|it| cache_locks.insert(&key(it)));
        let ticks =
            [(); CACHE_LOCKS_MAX / CACHE_LOCKS_PER_TICK].map(|()| cache_locks.tick(|_| true));
        assert!(ticks.iter().all(|it| it.len() == CACHE_LOCKS_PER_TICK));
        let latest = (CACHE_LOCKS_MAX..2 * CACHE_LOCKS_MAX).map(|it| KeyHash::of(&key(it)).short());
        assert_eq!(BTreeSet::from_iter(ticks.concat()), latest.collect());
    }

    #[test]
    fn a_cache_lock_outlasts_a_tick_before_its_write_and_ends_with_its_key() {
        let mut cache_locks = CacheLocks::new(u64::MAX);
        cache_locks.insert(&key(0));
        let shared = [false, true, false, true].map(|exists| cache_locks.tick(|_| exists).len());
        assert_eq!(shared, [0, 1, 0, 0]);
    }
}

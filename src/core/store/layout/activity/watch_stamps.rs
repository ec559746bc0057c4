//! Tells a Redis transaction whether a key has changed since its WATCH, even if it has changed
//! back.
//!
//! WATCH gives a key a unique number, its *stamp*, and any change of the key removes the stamp.
//! This table is not told of UNWATCH, so it limits its size by keeping only the most recently
//! watched keys. A transaction on a key that was dropped fails as if the key had changed. Keys with
//! the same hash share their stamp.

use std::collections::BTreeMap;

use crate::core::id::Key;
use crate::core::sharding::placement::key_hash;

/// The capacity of each of the two maps. A key's WATCH is remembered until at least this many other
/// keys have been watched. Both maps together take under 3 MB.
const GENERATION_KEYS: usize = 40_000;

/// Implements the change detection of Redis WATCH. Each watched key has a unique number, its
/// *stamp*, which any change of the key removes.
#[derive(Debug, Default)]
pub struct WatchStamps {
    /// Stamps by key hash. New ones go into the first map. Once the first map is full, it replaces
    /// the second map.
    generations: [BTreeMap<u64, u64>; 2],
    issued: u64,
}

impl WatchStamps {
    /// Starts to watch `key`, and returns its stamp, a number that stays the same until the key
    /// changes. `seed` must be unique to this table.
    pub fn watch(&mut self, key: &Key, seed: u64) -> u64 {
        let hash = key_hash(key.as_bytes());
        let stamp = self.stamp(key).unwrap_or_else(|| {
            self.issued += 1;
            key_hash([seed, self.issued].map(u64::to_le_bytes).as_flattened())
        });
        if self.generations[0].len() == GENERATION_KEYS {
            self.generations[1] = std::mem::take(&mut self.generations[0]);
        }
        self.generations[0].insert(hash, stamp);
        stamp
    }

    /// Returns the stamp that [`Self::watch`] gave to `key`, or `None` if the key may have changed
    /// since.
    pub fn stamp(&self, key: &Key) -> Option<u64> {
        let hash = key_hash(key.as_bytes());
        self.generations
            .iter()
            .find_map(|it| it.get(&hash))
            .copied()
    }

    /// True if no key has a stamp.
    pub fn is_empty(&self) -> bool {
        self.generations.iter().all(BTreeMap::is_empty)
    }

    /// Removes the stamp of `key`, so that transactions which WATCH the key fail.
    pub fn note_change(&mut self, key: &Key) {
        if !self.is_empty() {
            let hash = key_hash(key.as_bytes());
            for generation in &mut self.generations {
                generation.remove(&hash);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: usize) -> Key {
        Key::new(&number.to_string()).unwrap()
    }

    #[test]
    fn a_stamp_lasts_until_a_change_and_never_returns() {
        let mut stamps = WatchStamps::default();
        let first = stamps.watch(&key(0), 1);
        stamps.note_change(&key(1));
        assert_eq!(stamps.watch(&key(0), 1), first);
        stamps.note_change(&key(0));
        assert_eq!(stamps.stamp(&key(0)), None);
        assert_ne!(stamps.watch(&key(0), 1), first);
        assert_ne!(WatchStamps::default().watch(&key(0), 2), first);
    }

    #[test]
    fn only_the_keys_of_old_watches_are_dropped() {
        let mut stamps = WatchStamps::default();
        let renewed = stamps.watch(&key(1), 1);
        for number in 0..=2 * GENERATION_KEYS {
            stamps.watch(&key(number), 1);
            if number % 10_000 == 0 {
                stamps.watch(&key(1), 1);
            }
        }
        let found = [0, 1].map(|it| stamps.stamp(&key(it)));
        assert_eq!(found, [None, Some(renewed)]);
    }
}

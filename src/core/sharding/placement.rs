//! Maps each key to a slot, and each slot to a shard.
//!
//! A key's slot is the upper 14 bits of its XXH3-64 hash with seed 0. A slot's shard depends only
//! on the number of shards. Shard sizes differ by at most one slot, and going from N to N + 1
//! shards moves only the slots that the new shard receives.
//!
//! Both mappings are part of the protocol and must never change. Nodes with different mappings
//! would look for the same key in different shards.

use xxhash_rust::xxh3::xxh3_64;

use crate::core::id::writer::ShardRange;
use crate::core::id::{Key, ShardId};

/// The index of one of the [`SLOTS`] fixed partitions of the key space.
pub type Slot = u16;

/// The number of slots.
pub const SLOTS: u16 = 1 << SLOT_BITS;
const SLOT_BITS: u32 = 14;

/// Returns the slot of a key.
pub fn slot_of(key: &Key) -> Slot {
    slot_of_hash(key_hash(key.as_bytes()))
}

/// Returns the slot of a key that is given as unvalidated text.
pub fn slot_of_str(key: &str) -> Slot {
    slot_of_hash(key_hash(key.as_bytes()))
}

/// Returns the hash that determines the slot of a key.
pub fn key_hash(key: &[u8]) -> u64 {
    xxh3_64(key)
}

/// Returns the slot of a key with this [`key_hash`]. The slot is the highest 14 bits of the hash.
pub fn slot_of_hash(hash: u64) -> Slot {
    u16::try_from(hash >> (u64::BITS - SLOT_BITS)).unwrap_or(0)
}

/// Returns the shard that contains `slot` in a cluster of `shards` shards (at least 1).
///
/// Think of each shard as an ordered list of slots. When a shard is added, every existing shard
/// gives up the tail of its list, and the concatenated tails form the list of the new shard.
pub fn shard_of(slot: Slot, shards: u32) -> ShardId {
    let mut shard = 0;
    let mut position = u32::from(slot);
    for new in 1..shards {
        let retained = shard_size(new + 1, shard);
        if position >= retained {
            let moved_before =
                total_size_of_first(new, shard) - total_size_of_first(new + 1, shard);
            shard = new;
            position = moved_before + position - retained;
        }
    }
    ShardId(shard)
}

/// Returns the slots of each shard in a cluster of `shards` shards, as `(first, last)` runs of
/// consecutive slots. The result agrees with [`shard_of`]. This function is faster than calling
/// `shard_of` for every slot, because this function moves whole runs.
pub(super) fn runs_of_shards(shards: u32) -> Vec<Vec<(Slot, Slot)>> {
    let mut lists = vec![vec![(0, SLOTS - 1)]];
    for new in 1..shards {
        let mut tails = Vec::new();
        for (shard, list) in (0..).zip(&mut lists) {
            let moved = shard_size(new, shard) - shard_size(new + 1, shard);
            let mut moved = Slot::try_from(moved).unwrap_or(SLOTS);
            let at = tails.len();
            while moved > 0
                && let Some((first, last)) = list.pop()
            {
                let taken = moved.min(last - first + 1);
                let start = last + 1 - taken;
                if first < start {
                    list.push((first, start - 1));
                }
                tails.insert(at, (start, last));
                moved -= taken;
            }
        }
        lists.push(tails);
    }
    lists
}

/// Returns the number of slots of `shard` in a cluster of `shards` shards.
fn shard_size(shards: u32, shard: u32) -> u32 {
    let slots = u32::from(SLOTS);
    slots / shards + u32::from(shard < slots % shards)
}

/// Returns the total number of slots of shards `0..first` in a cluster of `shards` shards.
fn total_size_of_first(shards: u32, first: u32) -> u32 {
    let slots = u32::from(SLOTS);
    first * (slots / shards) + first.min(slots % shards)
}

impl ShardRange {
    /// True if `slot` is one of this shard's slots.
    pub fn contains(self, slot: Slot) -> bool {
        shard_of(slot, self.shard_count()) == self.shard()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(shards: u32) -> Vec<u32> {
        let mut sizes = vec![0; shards as usize];
        for slot in 0..SLOTS {
            sizes[shard_of(slot, shards).0 as usize] += 1;
        }
        sizes
    }

    #[test]
    fn shard_sizes_differ_by_at_most_one_slot() {
        for shards in (1..40).chain([127, 128, 129, 300, 1_024]) {
            let sizes = sizes(shards);
            let least = sizes.iter().min();
            let most = sizes.iter().max();
            assert!(most.unwrap() - least.unwrap() <= 1, "{shards}: {sizes:?}");
        }
    }

    #[test]
    fn adding_a_shard_moves_slots_only_to_the_new_shard() {
        for shards in (1..40).chain([127, 128, 129, 300]) {
            for slot in 0..SLOTS {
                let before = shard_of(slot, shards);
                let after = shard_of(slot, shards + 1);
                assert!(after == before || after == ShardId(shards), "{slot}");
            }
        }
    }

    #[test]
    fn the_slot_of_a_key_and_the_shard_of_a_slot_never_change() {
        let slot = |key: &str| slot_of(&Key::new(key).unwrap());
        assert_eq!([slot("key0"), slot("key599"), slot("ä")], GOLDEN_SLOTS);
        let shards = |slot| [2, 3, 5, 12].map(|shards| shard_of(slot, shards).0);
        assert_eq!(shards(5_000), [0, 0, 3, 3]);
        assert_eq!(shards(16_383), [1, 2, 4, 11]);
    }

    const GOLDEN_SLOTS: [Slot; 3] = [7_478, 12_003, 5_388];

    /// Returns the number of keys in each shard, for the keys `key0` to `key{keys - 1}`.
    fn key_counts(keys: u32, shards: u32) -> Vec<u32> {
        let mut counts = vec![0; shards as usize];
        for key in 0..keys {
            counts[shard_of(slot_of_str(&format!("key{key}")), shards).0 as usize] += 1;
        }
        counts
    }

    fn assert_balanced(keys: u32, shards: u32, tolerance_percent: u32) {
        let counts = key_counts(keys, shards);
        let is_balanced =
            |count: &u32| (count * shards).abs_diff(keys) * 100 < keys * tolerance_percent;
        assert!(counts.iter().all(is_balanced), "{counts:?}");
    }

    #[test]
    fn six_hundred_keys_are_balanced_within_a_quarter() {
        for shards in 2..=5 {
            assert_balanced(600, shards, 25);
        }
    }

    #[test]
    fn a_hundred_thousand_keys_are_balanced_within_three_percent() {
        for shards in 2..=8 {
            assert_balanced(100_000, shards, 3);
        }
    }

    #[test]
    fn key_counts_stay_within_four_standard_deviations_of_the_mean() {
        for (keys, shards) in [(600, 7), (1_000, 16), (10_000, 64), (100_000, 300)] {
            let mean = f64::from(keys) / f64::from(shards);
            let deviation = (mean * (1.0 - 1.0 / f64::from(shards))).sqrt();
            for count in key_counts(keys, shards) {
                let error = (f64::from(count) - mean).abs();
                assert!(error <= 4.0 * deviation, "{count} keys, mean {mean}");
            }
        }
    }

    #[test]
    fn the_runs_of_a_shard_hold_exactly_its_slots() {
        for shards in (1..=12).chain([64, ShardRange::SHARDS_MAX]) {
            let mut owners = vec![None; usize::from(SLOTS)];
            for (shard, runs) in (0..).zip(runs_of_shards(shards)) {
                for slot in runs.into_iter().flat_map(|(first, last)| first..=last) {
                    assert_eq!(owners[usize::from(slot)].replace(ShardId(shard)), None);
                }
            }
            assert!(
                (0..SLOTS)
                    .map(|slot| Some(shard_of(slot, shards)))
                    .eq(owners)
            );
        }
    }
}

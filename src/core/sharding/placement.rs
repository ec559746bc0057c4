//! Key → slot → shard.
//!
//! A key's slot is its hash, XXH3-64 with seed 0, for ever. Which shard a slot is in follows from the number of shards alone: the shards are
//! equal but for one slot, and from N to N + 1 only those slots move that the new shard gets. Both are part of the protocol: nodes that
//! disagreed would look for one key in two places.

use xxhash_rust::xxh3::xxh3_64;

use crate::core::id::writer::ShardRange;
use crate::core::id::{Key, ShardId};

/// A fixed part of the keys.
pub type Slot = u16;

/// How many slots there are.
pub const SLOTS: u16 = 1 << SLOT_BITS;
const SLOT_BITS: u32 = 14;

/// The slot of a key.
pub fn slot_of(key: &Key) -> Slot {
    slot_of_str(key.as_str())
}

/// The same of its text.
pub fn slot_of_str(key: &str) -> Slot {
    let hash = xxh3_64(key.as_bytes());
    u16::try_from(hash >> (u64::BITS - SLOT_BITS)).unwrap_or(0)
}

/// The shard of a slot among so many shards (at least 1).
///
/// Each shard has its slots in a list. When another shard is added, each gives up the end of its list, and these ends, one after the other,
/// are the list of the new one.
pub fn shard_of(slot: Slot, shards: u32) -> ShardId {
    let (mut shard, mut place) = (0, u32::from(slot));
    for new in 1..shards {
        let kept = shard_size(new + 1, shard);
        if place >= kept {
            let given_before =
                total_size_of_first(new, shard) - total_size_of_first(new + 1, shard);
            (shard, place) = (new, given_before + place - kept);
        }
    }
    ShardId(shard)
}

/// Slots of one of so many shards.
fn shard_size(shards: u32, shard: u32) -> u32 {
    let slots = u32::from(SLOTS);
    slots / shards + u32::from(shard < slots % shards)
}

/// Slots of the first `first` of so many shards.
fn total_size_of_first(shards: u32, first: u32) -> u32 {
    let slots = u32::from(SLOTS);
    first * (slots / shards) + first.min(slots % shards)
}

impl ShardRange {
    /// Whether the keys of this slot are among them.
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
    fn shards_have_the_same_number_of_slots_but_for_one() {
        for shards in (1..40).chain([127, 128, 129, 300, 1_024]) {
            let sizes = sizes(shards);
            let (least, most) = (sizes.iter().min(), sizes.iter().max());
            assert!(most.unwrap() - least.unwrap() <= 1, "{shards}: {sizes:?}");
        }
    }

    #[test]
    fn slots_move_to_an_added_shard_only() {
        for shards in (1..40).chain([127, 128, 129, 300]) {
            for slot in 0..SLOTS {
                let (before, after) = (shard_of(slot, shards), shard_of(slot, shards + 1));
                assert!(after == before || after == ShardId(shards), "{slot}");
            }
        }
    }

    #[test]
    fn the_place_of_a_key_never_changes() {
        let slot = |key: &str| slot_of(&Key::new(key).unwrap());
        assert_eq!([slot("key0"), slot("key599"), slot("ä")], GOLDEN);
        let shards = |slot| [2, 3, 5, 12].map(|shards| shard_of(slot, shards).0);
        assert_eq!(shards(5_000), [0, 0, 3, 3]);
        assert_eq!(shards(16_383), [1, 2, 4, 11]);
    }

    const GOLDEN: [Slot; 3] = [7_478, 12_003, 5_388];

    #[test]
    fn the_keys_of_the_contract_are_spread_evenly() {
        for shards in 2..=5 {
            let mut keys = vec![0_u32; shards as usize];
            for key in 0..600 {
                let key = Key::new(&format!("key{key}")).unwrap();
                keys[shard_of(slot_of(&key), shards).0 as usize] += 1;
            }
            let fair = |keys: &u32| (keys * shards).abs_diff(600) * 4 < 600;
            assert!(keys.iter().all(fair), "{keys:?}");
        }
    }
}

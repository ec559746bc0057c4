//! Sets of slots, as fixed-size bitmaps.
//!
//! A set is serialized as its runs of consecutive slots, each a `(first, last)` pair. A shard
//! consists of few runs, so this form is small. Every heartbeat carries sets, so serialization must
//! be fast. It scans the bitmap 64 bits at a time.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

use crate::core::id::writer::ShardRange;
use crate::core::sharding::placement::{SLOTS, Slot};

const WORDS: usize = SLOTS as usize / 64;

/// The number of words for each bit of [`SlotSet::occupied`].
const CHUNK: usize = WORDS / 64;

/// A set of slots. Clones share the bitmap until one of them is modified.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Vec<(Slot, Slot)>")]
pub struct SlotSet {
    /// One bit for each chunk of `words` that has a slot. Most sets of different shards are told
    /// apart by it, without loading their bitmaps from memory.
    occupied: u64,
    words: Arc<[u64; WORDS]>,
}

impl SlotSet {
    fn from_words(words: &[u64; WORDS]) -> Self {
        let chunks = words.as_chunks::<CHUNK>().0.iter().rev();
        Self {
            occupied: chunks.fold(0, |bits, chunk| bits << 1 | u64::from(*chunk != [0; CHUNK])),
            words: Arc::new(*words),
        }
    }

    /// Returns the empty set.
    pub fn empty() -> Self {
        Self {
            occupied: 0,
            words: Arc::new([0; WORDS]),
        }
    }

    /// Returns the set of all slots.
    pub fn all() -> Self {
        Self::from_words(&[u64::MAX; WORDS])
    }

    /// Returns the slots that belong to the shard that `range` names.
    pub fn of_range(range: ShardRange) -> Self {
        if range == ShardRange::ALL {
            return Self::all();
        }
        (0..SLOTS).filter(|slot| range.contains(*slot)).collect()
    }

    /// True if `slot` is in the set.
    pub fn contains(&self, slot: Slot) -> bool {
        self.words[usize::from(slot / 64)] >> (slot % 64) & 1 == 1
    }

    /// Adds a slot.
    pub fn insert(&mut self, slot: Slot) {
        self.insert_run(slot, slot);
    }

    /// Returns the slots that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.combine(other, |a, b| a & b)
    }

    /// Returns the slots that are in either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.combine(other, |a, b| a | b)
    }

    /// Returns the slots of this set that are not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        self.combine(other, |a, b| a & !b)
    }

    fn combine(&self, other: &Self, operation: impl Fn(u64, u64) -> u64) -> Self {
        let mut words = *self.words;
        for (word, other) in words.iter_mut().zip(other.words.iter()) {
            *word = operation(*word, *other);
        }
        Self::from_words(&words)
    }

    /// True if the two sets have a slot in common.
    pub fn intersects(&self, other: &Self) -> bool {
        let mut chunks = self.occupied & other.occupied;
        while chunks != 0 {
            let first = usize::from(lowest_bit(chunks)) * CHUNK;
            if (first..first + CHUNK).any(|at| self.words[at] & other.words[at] != 0) {
                return true;
            }
            chunks &= chunks - 1;
        }
        false
    }

    /// True if any of the slots lies in the shard range.
    pub fn intersects_range(&self, range: ShardRange) -> bool {
        self.iter().any(|slot| range.contains(slot))
    }

    /// True if the set contains no slot.
    pub fn is_empty(&self) -> bool {
        self.occupied == 0
    }

    /// Returns the slots from `first` to `last`, both included.
    pub fn between(first: Slot, last: Slot) -> Self {
        let mut slots = Self::empty();
        slots.insert_run(first, last);
        slots
    }

    /// Returns the slots in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = Slot> + '_ {
        let words = (0..SLOTS / 64).zip(self.words.iter());
        words.flat_map(|(index, word)| {
            let bits = std::iter::successors(Some(*word), |rest| Some(rest & rest.wrapping_sub(1)));
            let bits = bits.take_while(|rest| *rest != 0);
            bits.map(move |rest| index * 64 + lowest_bit(rest))
        })
    }

    /// Returns the smallest slot in the set that is at least `from`.
    pub fn first_from(&self, from: Slot) -> Option<Slot> {
        self.find_bit(from, |word| word)
    }

    /// Applies `transform` to each word of the bitmap, and returns the first slot at or after
    /// `from` whose bit is then set.
    fn find_bit(&self, from: Slot, transform: impl Fn(u64) -> u64) -> Option<Slot> {
        let mut mask = u64::MAX << (from % 64);
        let words = self.words.get(usize::from(from / 64)..).unwrap_or_default();
        for (index, word) in (from / 64..).zip(words) {
            let found = transform(*word) & mask;
            if found != 0 {
                return Some(index * 64 + lowest_bit(found));
            }
            mask = u64::MAX;
        }
        None
    }

    /// Returns the first and last slot of each run of consecutive slots.
    fn runs(&self) -> Vec<(Slot, Slot)> {
        let mut runs = Vec::new();
        let mut from = 0;
        while let Some(first) = self.first_from(from) {
            from = self.find_bit(first, |word| !word).unwrap_or(SLOTS);
            runs.push((first, from - 1));
        }
        runs
    }

    fn insert_run(&mut self, first: Slot, last: Slot) {
        let words = Arc::make_mut(&mut self.words);
        for word in first / 64..=last / 64 {
            let below = if word == first / 64 { first % 64 } else { 0 };
            let above = if word == last / 64 { 63 - last % 64 } else { 0 };
            words[usize::from(word)] |= u64::MAX << below & u64::MAX >> above;
            self.occupied |= 1 << (usize::from(word) / CHUNK);
        }
    }
}

/// Returns the index of the lowest set bit.
fn lowest_bit(word: u64) -> Slot {
    Slot::try_from(word.trailing_zeros()).unwrap_or(Slot::MAX)
}

impl Default for SlotSet {
    fn default() -> Self {
        Self::empty()
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        let mut words = [0; WORDS];
        for slot in slots {
            words[usize::from(slot / 64)] |= 1 << (slot % 64);
        }
        Self::from_words(&words)
    }
}

/// The error for a decoded `(first, last)` run of slots that is reversed or goes past the last
/// slot. The receiver rejects the whole message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid run of slots from {0} to {1}")]
pub struct InvalidSlotRun(Slot, Slot);

impl TryFrom<Vec<(Slot, Slot)>> for SlotSet {
    type Error = InvalidSlotRun;

    fn try_from(runs: Vec<(Slot, Slot)>) -> Result<Self, InvalidSlotRun> {
        let mut set = Self::empty();
        for (first, last) in runs {
            if first > last || last >= SLOTS {
                return Err(InvalidSlotRun(first, last));
            }
            set.insert_run(first, last);
        }
        Ok(set)
    }
}

impl Serialize for SlotSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.runs().serialize(serializer)
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.runs()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::ShardId;

    #[test]
    fn the_ranges_of_one_shard_count_contain_each_slot_exactly_once() {
        let ranges =
            (0..5).map(|shard| SlotSet::of_range(ShardRange::new(ShardId(shard), 5).unwrap()));
        let mut rest = SlotSet::all();
        for range in ranges {
            assert!(range.difference(&rest).is_empty());
            rest = rest.difference(&range);
        }
        assert!(rest.is_empty());
    }

    #[test]
    fn a_set_round_trips_through_its_runs_and_invalid_runs_are_rejected() {
        let slots: SlotSet = [0, 1, 2, 63, 64, 700, SLOTS - 1].into_iter().collect();
        let runs = slots.runs();
        assert_eq!(runs, [(0, 2), (63, 64), (700, 700), (SLOTS - 1, SLOTS - 1)]);
        assert_eq!(SlotSet::try_from(runs), Ok(slots));
        assert!(SlotSet::try_from(vec![(0, SLOTS)]).is_err());
        assert!(SlotSet::try_from(vec![(2, 1)]).is_err());
    }

    #[test]
    fn a_set_is_serialized_as_its_runs() {
        let slots = SlotSet::between(1, 3).union(&SlotSet::between(64, 127));
        assert_eq!(postcard::to_stdvec(&slots).unwrap(), [2, 1, 3, 64, 127]);
        assert_eq!(SlotSet::all().runs(), [(0, SLOTS - 1)]);
        assert_eq!(SlotSet::empty().runs(), []);
    }

    #[test]
    fn set_operations_work_across_word_boundaries() {
        let (low, high) = (SlotSet::between(60, 130), SlotSet::between(128, 200));
        assert_eq!(low.intersection(&high).runs(), [(128, 130)]);
        assert_eq!(low.union(&high).runs(), [(60, 200)]);
        assert_eq!(low.difference(&high).runs(), [(60, 127)]);
        assert!(low.iter().eq(60..=130));
        let firsts = [0, 64, 130, 131, SLOTS].map(|from| low.first_from(from));
        assert_eq!(firsts, [Some(60), Some(64), Some(130), None, None]);
        let last = SlotSet::between(SLOTS - 1, SLOTS - 1);
        assert!(low.intersects(&high) && !low.intersects(&last) && !last.is_empty());
    }

    #[test]
    fn inserting_into_a_clone_leaves_the_original_unchanged() {
        let original = SlotSet::empty();
        let mut clone = original.clone();
        clone.insert(7);
        assert!(clone.contains(7) && !original.contains(7));
    }

    #[test]
    fn a_set_intersects_a_range_exactly_if_it_intersects_the_slots_of_the_range() {
        let ranges = [(0, 1), (0, 2), (1, 2), (0, 3), (1, 3), (2, 3)]
            .map(|(shard, count)| ShardRange::new(ShardId(shard), count).unwrap());
        let sets = ranges.map(SlotSet::of_range);
        for set in &sets {
            for (range, slots) in ranges.iter().zip(&sets) {
                assert_eq!(set.intersects_range(*range), set.intersects(slots));
            }
        }
    }
}

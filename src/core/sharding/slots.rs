//! Sets of slots.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

use crate::core::id::writer::ShardRange;
use crate::core::sharding::placement::{SLOTS, Slot};

const WORDS: usize = SLOTS as usize / 64;
const CHUNK: usize = 16;
const _: () = assert!(WORDS.is_multiple_of(CHUNK));

/// A set of slots. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "Vec<(Slot, Slot)>")]
pub struct SlotSet(Arc<[u64; WORDS]>);

impl SlotSet {
    /// No slot.
    pub fn empty() -> Self {
        Self(Arc::new([0; WORDS]))
    }

    /// Every slot.
    pub fn all() -> Self {
        Self(Arc::new([u64::MAX; WORDS]))
    }

    /// Those of a group.
    pub fn of_range(group: ShardRange) -> Self {
        if group == ShardRange::ALL {
            return Self::all();
        }
        (0..SLOTS).filter(|slot| group.contains(*slot)).collect()
    }

    /// Whether the slot is one of them.
    pub fn contains(&self, slot: Slot) -> bool {
        self.0[usize::from(slot / 64)] >> (slot % 64) & 1 == 1
    }

    /// Adds a slot.
    pub fn insert(&mut self, slot: Slot) {
        Arc::make_mut(&mut self.0)[usize::from(slot / 64)] |= 1 << (slot % 64);
    }

    /// Those that are in both.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.combine(other, |a, b| a & b)
    }

    /// Those that are in either.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.combine(other, |a, b| a | b)
    }

    /// Those that are not in the other one.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        self.combine(other, |a, b| a & !b)
    }

    fn combine(&self, other: &Self, each: impl Fn(u64, u64) -> u64) -> Self {
        let mut words = *self.0;
        for (word, other) in words.iter_mut().zip(other.0.iter()) {
            *word = each(*word, *other);
        }
        Self(Arc::new(words))
    }

    /// Whether the two have a slot in common.
    pub fn intersects(&self, other: &Self) -> bool {
        // Each chunk is compared without a branch, which lets the compiler vectorize it.
        let (ours, theirs) = (
            self.0.as_chunks::<CHUNK>().0,
            other.0.as_chunks::<CHUNK>().0,
        );
        ours.iter().zip(theirs).any(|(ours, theirs)| {
            let words = ours.iter().zip(theirs);
            words.fold(0, |common, (a, b)| common | a & b) != 0
        })
    }

    /// True if any of the slots lies in the shard range.
    pub fn intersects_range(&self, range: ShardRange) -> bool {
        self.iter().any(|slot| range.contains(slot))
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        !self.intersects(self)
    }

    /// Returns the slots from `first` to `last`, both included.
    pub fn between(first: Slot, last: Slot) -> Self {
        let mut slots = Self::empty();
        slots.insert_run(first, last);
        slots
    }

    /// Them, in order.
    pub fn iter(&self) -> impl Iterator<Item = Slot> + '_ {
        let words = (0..SLOTS / 64).zip(self.0.iter());
        words.flat_map(|(at, word)| {
            let bits = std::iter::successors(Some(*word), |rest| Some(rest & rest.wrapping_sub(1)));
            let bits = bits.take_while(|rest| *rest != 0);
            bits.map(move |rest| at * 64 + lowest_bit(rest))
        })
    }

    /// The first one from `from` on.
    pub fn first_from(&self, from: Slot) -> Option<Slot> {
        self.find_bit(from, |word| word)
    }

    /// The first slot from `from` on whose bit is set when its word was changed so.
    fn find_bit(&self, from: Slot, change: impl Fn(u64) -> u64) -> Option<Slot> {
        let mut mask = u64::MAX << (from % 64);
        let words = self.0.get(usize::from(from / 64)..).unwrap_or_default();
        for (at, word) in (from / 64..).zip(words) {
            let found = change(*word) & mask;
            if found != 0 {
                return Some(at * 64 + lowest_bit(found));
            }
            mask = u64::MAX;
        }
        None
    }

    /// The first one of each run, with the last.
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
        let words = Arc::make_mut(&mut self.0);
        for word in first / 64..=last / 64 {
            let below = if word == first / 64 { first % 64 } else { 0 };
            let above = if word == last / 64 { 63 - last % 64 } else { 0 };
            words[usize::from(word)] |= u64::MAX << below & u64::MAX >> above;
        }
    }
}

/// The place of the lowest bit that is set.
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
        Self(Arc::new(words))
    }
}

/// Runs on the wire that are no slots; what they came with changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("slots from {0} to {1}")]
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
    fn the_groups_of_one_number_are_all_slots_once() {
        let groups =
            (0..5).map(|shard| SlotSet::of_range(ShardRange::new(ShardId(shard), 5).unwrap()));
        let mut rest = SlotSet::all();
        for group in groups {
            assert!(group.difference(&rest).is_empty());
            rest = rest.difference(&group);
        }
        assert!(rest.is_empty());
    }

    #[test]
    fn slots_survive_the_way_over_the_wire() {
        let slots: SlotSet = [0, 1, 2, 63, 64, 700, SLOTS - 1].into_iter().collect();
        let runs = slots.runs();
        assert_eq!(runs, [(0, 2), (63, 64), (700, 700), (SLOTS - 1, SLOTS - 1)]);
        assert_eq!(SlotSet::try_from(runs), Ok(slots));
        assert!(SlotSet::try_from(vec![(0, SLOTS)]).is_err());
        assert!(SlotSet::try_from(vec![(2, 1)]).is_err());
    }
}

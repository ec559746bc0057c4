//! Detects whether a key may have been written since it was looked up.
//!
//! Some writes depend on the key's current version. A DELETE of an absent key writes nothing, and a
//! conditional write requires an unchanged key. The lookup in the store is asynchronous, so another
//! write can make its result stale. Every write increments a counter for its slot. If that counter
//! changed during the lookup, the node repeats the lookup.

use crate::core::sharding::placement::{SLOTS, Slot};

/// Counts the writes to each slot, to detect that a key may have changed since it was looked up. A
/// write to another key of the same slot only causes an extra lookup.
#[derive(Debug)]
pub struct SlotCounters {
    slots: Vec<u32>,
    all: u32,
}

impl SlotCounters {
    /// Creates the counters. `seed` must differ for each generation (run) of the node, so that
    /// counter values from different generations never compare equal.
    pub fn new(seed: u32) -> Self {
        Self {
            slots: vec![0; usize::from(SLOTS)],
            all: seed,
        }
    }

    /// Records a write to `slot`.
    pub fn increment(&mut self, slot: Slot) {
        let counter = &mut self.slots[usize::from(slot)];
        *counter = counter.wrapping_add(1);
    }

    /// Records a change that may affect every slot.
    pub fn increment_all(&mut self) {
        self.all = self.all.wrapping_add(1);
    }

    /// Returns a pair of counters that changes whenever a key in `slot` may have been written.
    pub fn get(&self, slot: Slot) -> (u32, u32) {
        (self.all, self.slots[usize::from(slot)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_changes_only_if_its_slot_may_have_been_written() {
        let mut counters = SlotCounters::new(u32::MAX);
        let before = counters.get(7);
        assert_ne!(SlotCounters::new(1).get(7), before);
        counters.increment(8);
        assert_eq!(counters.get(7), before);
        counters.increment(7);
        let written = counters.get(7);
        assert_ne!(written, before);
        counters.increment_all();
        assert_ne!(counters.get(7), written);
    }
}

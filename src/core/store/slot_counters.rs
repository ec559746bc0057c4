//! Whether a key may have been written to since it was looked up.
//!
//! A client's write may depend on what the key has: a DELETE of nothing makes no write, and some are done only if nobody has changed the key.
//! The store is asked, and by the time that its answer comes another write may be on its way there. Then it is asked again.

use crate::core::sharding::placement::{SLOTS, Slot};

/// Counts of writes by slot. Those of two keys in one slot are told apart by asking once more.
#[derive(Debug)]
pub struct SlotCounters {
    slots: Vec<u32>,
    all: u32,
}

impl SlotCounters {
    /// `first` is another one for each life.
    pub fn new(first: u32) -> Self {
        Self {
            slots: vec![0; usize::from(SLOTS)],
            all: first,
        }
    }

    /// There was a write in this slot.
    pub fn increment(&mut self, slot: Slot) {
        let turn = &mut self.slots[usize::from(slot)];
        *turn = turn.wrapping_add(1);
    }

    /// There may have been some in all of them.
    pub fn increment_all(&mut self) {
        self.all = self.all.wrapping_add(1);
    }

    /// The same as before if there was none since.
    pub fn get(&self, slot: Slot) -> (u32, u32) {
        (self.all, self.slots[usize::from(slot)])
    }
}

//! Adapts the store to the resident memory of the process (protocol §24).
//!
//! When values change their size, the heap becomes fragmented: the allocator keeps pages that are
//! nearly empty. A defragmentation pass copies every value, which fills some of those pages and
//! frees the others. Eviction frees few pages. Under memory pressure the store therefore first
//! stops growing, and then shrinks slowly. It shrinks faster once writes are being refused.

use crate::core::accounting::memory::{MemoryPressure, MemoryUse};
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::store::keyspace::Keyspace;

/// The store's response to memory pressure: a lower threshold for evictions, and a pass that
/// defragments the values.
#[derive(Debug, Default)]
pub(crate) struct Footprint {
    /// The size above which the store evicts because the process is short of memory; `None` if
    /// there is enough memory. This size includes the slots that the store holds only for a
    /// reshard.
    bytes_max: Option<u64>,
    is_short: bool,
    /// The next slot to defragment; `None` between passes.
    next_slot: Option<Slot>,
    /// The smallest excess of resident memory over the store's own byte count, among the
    /// measurements since the last defragmentation pass.
    least_overhead: u64,
}

impl Footprint {
    /// Records a measurement of the process's memory. Returns true if the store must
    /// [defragment](Self::defragment).
    pub(crate) fn measure(&mut self, memory: MemoryUse, store_bytes: u64) -> bool {
        let is_evicting = memory.pressure >= MemoryPressure::Evict;
        self.bytes_max = is_evicting.then(|| self.bytes_max.unwrap_or(store_bytes));
        self.is_short = memory.pressure >= MemoryPressure::RefuseGrowth;
        let overhead = memory.resident.saturating_sub(store_bytes);
        if memory.pressure >= MemoryPressure::Defragment
            && overhead > self.least_overhead + memory.limit / 32
        {
            self.next_slot.get_or_insert(0);
        }
        if self.next_slot.is_some() || overhead < self.least_overhead {
            self.least_overhead = overhead;
        }
        self.next_slot.is_some()
    }

    /// Lowers `bytes_max` a little for each tick for which the memory pressure lasts.
    pub(crate) fn tick(&mut self) {
        let divisor = if self.is_short { 16 } else { 64 };
        self.bytes_max = self.bytes_max.map(|bytes| bytes - bytes / divisor);
    }

    pub(crate) fn bytes_max(&self) -> Option<u64> {
        self.bytes_max
    }

    /// Continues to copy the values to new allocations, slot by slot, until the work budget is
    /// spent.
    pub(crate) fn defragment(&mut self, keyspace: &mut Keyspace) {
        while !keyspace.contents().meter.is_spent()
            && let Some(slot) = self.next_slot
        {
            keyspace.reallocate(slot);
            self.next_slot = Some(slot + 1).filter(|next| *next < SLOTS);
        }
    }
}

//! The cache of small keys that stay in their unpacked *working form* after a change (ADR 37).
//!
//! Unpacking and packing a key costs more than a change of it, so an active key stays unpacked. The
//! cache is a FIFO queue. Its size limit is a fraction of the store's free memory, so the cache
//! shrinks as the store fills.
//!
//! Invariant: the cache's entries for a small unpacked key add up to at least the memory that the
//! key's unpacked form takes.

use std::collections::VecDeque;

use crate::core::id::Key;
use crate::core::sharding::placement::Slot;

/// The maximum size of the cache of unpacked keys. This is enough for about 20,000 small Redis
/// hashes.
const BYTES_MAX: u64 = 32 << 20;
/// The cache takes at most the store's free bytes divided by this number.
const FREE_ROOM_SHARE: u64 = 4;
/// A key is packed after this many ticks, which is half a minute by default.
pub(crate) const TICKS_MAX: u32 = 120;
/// This many of the newest keys stay unpacked until the next tick, even if the cache is over its
/// budget.
pub(crate) const ENTRIES_MIN: usize = 256;

/// An entry in the cache of unpacked keys: the memory that one key added when it was unpacked, or
/// when it grew afterwards.
#[derive(Debug)]
struct BusyEntry {
    key: Key,
    slot: Slot,
    bytes: usize,
    added_at_tick: u32,
}

/// The memory of one queue entry. It is doubled, because up to half of the queue's capacity may be
/// unused.
const ENTRY_BYTES: usize = 2 * size_of::<BusyEntry>();

/// A queue of the small keys that are unpacked, with a budget on their memory.
#[derive(Debug, Default)]
pub(crate) struct BusyKeys {
    /// The entries, oldest first. An entry may remain after its key has been packed or removed.
    entries: VecDeque<BusyEntry>,
    bytes: usize,
    /// The cache's limit in bytes. It is zero until the first tick, so a store that is loading
    /// keeps no cache.
    budget: usize,
    ticks: u32,
}

impl BusyKeys {
    /// Records that `key` takes `bytes` more memory, because it was unpacked or has grown since.
    pub(crate) fn charge(&mut self, slot: Slot, key: &Key, bytes: usize) {
        let bytes = bytes + ENTRY_BYTES;
        self.bytes += bytes;
        self.entries.push_back(BusyEntry {
            key: key.clone(),
            slot,
            bytes,
            added_at_tick: self.ticks,
        });
    }

    /// Ages the entries, and adapts the budget to the store's `free_bytes`.
    pub(crate) fn tick(&mut self, free_bytes: u64) {
        self.ticks = self.ticks.wrapping_add(1);
        let budget = BYTES_MAX.min(free_bytes / FREE_ROOM_SHARE);
        self.budget = budget.try_into().unwrap_or(usize::MAX);
        self.entries.shrink_to(2 * self.entries.len());
    }

    /// True if the oldest key must be packed, because the cache is over its budget or the key is
    /// too old. The `spared` newest keys are exempt.
    pub(crate) fn has_due(&self, spared: usize) -> bool {
        let is_old = |it: &BusyEntry| self.ticks.wrapping_sub(it.added_at_tick) >= TICKS_MAX;
        self.entries.len() > spared
            && (self.bytes > self.budget || self.entries.front().is_some_and(is_old))
    }

    /// Removes the oldest key if it [is due](Self::has_due). The caller must pack it.
    pub(crate) fn pop_due(&mut self, spared: usize) -> Option<(Slot, Key)> {
        if !self.has_due(spared) {
            return None;
        }
        let entry = self.entries.pop_front()?;
        self.bytes -= entry.bytes;
        Some((entry.slot, entry.key))
    }

    /// Takes over the entries of `other`, which must be for different keys.
    pub(crate) fn absorb(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.entries.extend(other.entries);
    }

    /// Returns an upper bound of the memory that the cache takes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes as u64
    }
}

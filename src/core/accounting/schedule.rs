//! Finds the slots in which a value is due to expire, or a tombstone is due for garbage collection.
//!
//! A queue of single keys would take more memory than a small key does. The store therefore queues
//! slots, each by the earliest due time of its keys, and scans the due times of a slot's keys once
//! the slot is due.
//!
//! Invariant: a slot's time in a queue is at or before the due time of each key in the slot. The
//! slot's time is earlier if the first key to be due has since been overwritten.

use std::collections::BTreeSet;

use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::{SLOTS, Slot};

/// A kind of deferred work on a stored value or cell: expiring the value, or garbage-collecting its
/// tombstone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cleanup {
    /// A value becomes a tombstone at its deadline.
    Expire,
    /// The tombstone of an expired value is collected when the GC horizon has passed both the
    /// value's deadline and the timestamp of its write.
    CollectExpired,
    /// The tombstone of a DELETE or a removal is collected when the GC horizon has passed the
    /// tombstone's timestamp.
    CollectDeleted,
}

impl Cleanup {
    pub(crate) const ALL: [Self; 3] = [Self::Expire, Self::CollectExpired, Self::CollectDeleted];
}

/// One `T` for each kind of [`Cleanup`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct ByCleanup<T>([T; 3]);

impl ByCleanup<Timestamp> {
    pub(crate) const NEVER: Self = Self([Timestamp::MAX; 3]);
}

impl<T> std::ops::Index<Cleanup> for ByCleanup<T> {
    type Output = T;

    fn index(&self, cleanup: Cleanup) -> &T {
        &self.0[cleanup as usize]
    }
}

impl<T> std::ops::IndexMut<Cleanup> for ByCleanup<T> {
    fn index_mut(&mut self, cleanup: Cleanup) -> &mut T {
        &mut self.0[cleanup as usize]
    }
}

/// A priority queue of slots, ordered by the time at which each is due for a cleanup.
/// [`Timestamp::MAX`] stands for a slot that is not queued.
#[derive(Debug, Default)]
pub(crate) struct SlotQueue {
    order: BTreeSet<(Timestamp, Slot)>,
    /// The due time of each slot, indexed by slot. Empty until the first slot is queued.
    times: Vec<Timestamp>,
}

impl SlotQueue {
    pub(crate) fn time_of(&self, slot: Slot) -> Timestamp {
        let time = self.times.get(usize::from(slot));
        time.copied().unwrap_or(Timestamp::MAX)
    }

    /// Makes `slot` due at `time`, unless it is due earlier.
    pub(crate) fn lower(&mut self, slot: Slot, time: Timestamp) {
        if time < self.time_of(slot) {
            self.set(slot, time);
        }
    }

    pub(crate) fn set(&mut self, slot: Slot, time: Timestamp) {
        let previous = self.time_of(slot);
        if previous == time {
            return;
        }
        self.order.remove(&(previous, slot));
        if time < Timestamp::MAX {
            self.order.insert((time, slot));
        }
        self.times.resize(SLOTS.into(), Timestamp::MAX);
        self.times[usize::from(slot)] = time;
    }

    /// Iterates over the slots that are due at or before `upto`, earliest first.
    pub(crate) fn due(&self, upto: Timestamp) -> impl Iterator<Item = (Timestamp, Slot)> {
        self.order.range(..=(upto, Slot::MAX)).copied()
    }

    /// Adds the slots of `other`.
    pub(crate) fn absorb(&mut self, other: &Self) {
        for (time, slot) in &other.order {
            self.lower(*slot, *time);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_is_queued_once_at_its_earliest_time() {
        let at = Timestamp::from_ms;
        let mut queue = SlotQueue::default();
        for (slot, ms) in [(7, 5), (3, 9), (7, 8), (3, 2), (1, 20)] {
            queue.lower(slot, at(ms));
        }
        assert!(queue.due(at(5)).eq([(at(2), 3), (at(5), 7)]));
        queue.set(3, Timestamp::MAX);
        queue.set(7, at(30));
        assert!(queue.due(Timestamp::MAX).eq([(at(20), 1), (at(30), 7)]));
    }
}

//! Tracks the copies of each write that faults have destroyed.
//!
//! A write is *lost* if a fault destroyed its last copy: the memory of a process, the unsynced tail
//! of a log, or a disk. A write is *stranded* if the fault left it only in handoff copies. It then
//! counts as lost if the old owners release those before they can notice the fault. No other write
//! may be absent at the end of a run.

use std::collections::{BTreeMap, BTreeSet};

use causet::core::id::writer::{Member, WriteId};
use causet::core::sharding::placement::Slot;

use super::census::{Census, Copies};
use super::ledger::RecordedWrite;

/// An old owner must not rely on the heartbeats of a node that has been gone for this long. It is
/// the contract's limit for noticing a failure.
const STALE_HEARTBEAT_MS: u64 = 5_000;

/// The data that a fault destroys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    Memory,
    /// The memory, and the part of the log that was not synced.
    UnsyncedLog,
    Disk,
}

/// A fault that destroyed data of one member.
#[derive(Debug)]
pub(super) struct Destruction {
    pub(super) node: usize,
    pub(super) member: Member,
    pub(super) damage: Damage,
    pub(super) before: Census,
    pub(super) after: Census,
}

impl Destruction {
    /// Returns the copies that remain in `slot`, if the fault destroyed one. `index` is the write's
    /// position in the ledger.
    fn copies_left(&self, index: usize, write: &WriteId, slot: Slot) -> Option<Copies> {
        let has = |census: &Census| census.nodes[self.node].covers(write, slot);
        // The member may have made the write between the first census and its crash.
        let is_new = (self.before.write_count..self.after.write_count).contains(&index)
            && write.writer.member == self.member;
        let is_destroyed = (is_new || has(&self.before)) && !has(&self.after);
        is_destroyed.then(|| self.after.copies_in(write, slot))
    }
}

#[derive(Debug, Default)]
pub(super) struct LossTracker {
    lost: BTreeSet<WriteId>,
    /// The stranded writes, by the time at which the old owners must have noticed the fault.
    stranded: BTreeMap<u64, Vec<RecordedWrite>>,
    stranded_count: u64,
    /// For each write, the time and the kind of each fault that destroyed one of its copies.
    damages: BTreeMap<WriteId, Vec<(u64, Damage)>>,
    destructions: Vec<Destruction>,
}

impl LossTracker {
    /// Records the copies that a fault has destroyed. A write that had no copy before the fault
    /// does not become lost, so the final checks report it.
    pub(super) fn record(&mut self, fault: Destruction, writes: &[RecordedWrite]) {
        self.check(&fault.before, writes);
        let at_ms = fault.after.at_ms;
        for (index, write) in writes.iter().enumerate() {
            let Some(left) = fault.copies_left(index, &write.id, write.slot) else {
                continue;
            };
            let damages = self.damages.entry(write.id).or_default();
            damages.push((at_ms, fault.damage));
            if left.all == 0 {
                self.lost.insert(write.id);
            } else if left.lasting == 0 && fault.before.copies(write).lasting > 0 {
                self.lost.insert(write.id);
                self.stranded_count += 1;
                let due = self.stranded.entry(at_ms + STALE_HEARTBEAT_MS);
                due.or_default().push(write.clone());
            }
        }
        self.destructions.push(fault);
    }

    /// Returns the time at which [`Self::check_stranded`] is due next.
    pub(super) fn stranded_until_ms(&self) -> Option<u64> {
        self.stranded.keys().next().copied()
    }

    /// Stops excusing the oldest stranded writes that an old owner still holds.
    pub(super) fn check_stranded(&mut self, census: &Census) {
        let (_, stranded) = self.stranded.pop_first().unwrap_or_default();
        for write in stranded.iter().filter(|it| census.copies(it).all > 0) {
            self.lost.remove(&write.id);
        }
    }

    /// Stops excusing the lost writes that have a lasting copy again, as after a late push.
    pub(super) fn check(&mut self, census: &Census, writes: &[RecordedWrite]) {
        for write in writes {
            if self.lost.contains(&write.id) && census.copies(write).lasting > 0 {
                self.lost.remove(&write.id);
            }
        }
    }

    pub(super) fn lost(&self) -> &BTreeSet<WriteId> {
        &self.lost
    }

    pub(super) fn stranded_count(&self) -> u64 {
        self.stranded_count
    }

    /// Returns the time of the last fault up to `until_ms` that ended a process of `node`.
    pub(super) fn last_fault_ms(&self, node: usize, until_ms: u64) -> Option<u64> {
        let faults = self.destructions.iter().filter(|it| it.node == node);
        faults.map(|it| it.after.at_ms).rfind(|ms| *ms <= until_ms)
    }

    /// True if a fault of this kind destroyed a copy of the write.
    pub(super) fn has_suffered(&self, write: &WriteId, damage: Damage) -> bool {
        let mut damages = self.damages.get(write).into_iter().flatten();
        damages.any(|(_, it)| *it == damage)
    }

    /// True if no fault has destroyed a copy of the write after `since_ms`.
    pub(super) fn is_intact_since(&self, write: &WriteId, since_ms: u64) -> bool {
        let mut damages = self.damages.get(write).into_iter().flatten();
        damages.all(|(at_ms, _)| *at_ms <= since_ms)
    }

    /// True if a fault destroyed the last lasting vector clock of `slot` that covered `write`,
    /// which is at `index` in the ledger.
    ///
    /// This happens when the only node with the write crashes while a peer is copying its slots.
    /// The write may survive in a slot that the peer has already copied. But a write ID does not
    /// name a slot, so the peer must report the write as lost for the slots that it has not copied.
    pub(super) fn is_coverage_lost(&self, index: usize, write: &WriteId, slot: Slot) -> bool {
        let faults = self.destructions.iter();
        let mut left = faults.filter_map(|fault| fault.copies_left(index, write, slot));
        left.any(|left| left.lasting == 0)
    }
}

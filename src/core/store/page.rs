//! The store's side of a repair: reading a page for a peer, and applying a peer's page.
//!
//! A page is complete for its slots and is read in one step, so the store keeps no state for the
//! peer. A *full* page also names the versions that the peer's clock covers. The peer then drops
//! every other version that this replica's clock covers: it was overwritten or deleted.

use super::Store;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::vector_clock::VectorClock;
use crate::core::causality::write::Write;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;
use crate::core::wire::{RepairPage, RepairPart};

/// The most that a write ID takes in a page.
const WRITE_ID_BYTES: usize = 48;

/// How much is in a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageLimits {
    /// Bytes from which no further slot is begun.
    pub bytes: usize,
}

impl PageLimits {
    /// The number of versions that are examined for one page, while the thread's other actors wait.
    fn versions_max(self) -> usize {
        (self.bytes / 16).max(1)
    }
}

/// One range state that a peer wants to repair from.
#[derive(Debug, Clone)]
pub struct PageQuery {
    /// This replica's range state.
    pub range_state: RangeState,
    /// A lower bound of the peer's clock.
    pub peer_clock: VectorClock,
    /// True if the peer wants a full repair in any case.
    pub full: bool,
}

impl PageQuery {
    /// Returns the timestamp up to which the peer has all writes of this replica, given that it
    /// covers the stable part of the clock.
    fn complete_upto(&self) -> Timestamp {
        let recent = self.range_state.coverage.clock.recent();
        let behind = self.peer_clock.behind_on(recent, &self.range_state.slots);
        let had = behind.map(|writer| self.peer_clock.get(&writer));
        had.min().unwrap_or(Timestamp::MAX)
    }
}

impl Store {
    /// Reads the first page of what a peer lacks.
    pub fn read_page(&self, asked: Vec<PageQuery>, limits: PageLimits) -> RepairPage {
        let (mut page, mut bytes, mut steps) = (RepairPage::default(), 0, 0);
        for asked in asked {
            let mut part = RepairPart {
                collected: asked
                    .range_state
                    .coverage
                    .clock
                    .recent()
                    .meet(&self.collected),
                range_state: asked.range_state.clone(),
                full: asked.full,
            };
            part.full |= part.has_collected_beyond(&asked.peer_clock, &asked.range_state.slots);
            let (complete_upto, mut last) = (asked.complete_upto(), None);
            for slot in asked.range_state.slots.iter() {
                if bytes >= limits.bytes || steps >= limits.versions_max() {
                    break;
                }
                last = Some(slot);
                let stored = &self.slots[usize::from(slot)];
                if part.full || stored.newest > complete_upto {
                    steps += stored.versions.len();
                    bytes += self.read_slot(slot, (&asked.peer_clock, part.full), &mut page);
                }
            }
            if let Some(last) = last {
                part.range_state.slots = part
                    .range_state
                    .slots
                    .intersection(&SlotSet::between(0, last));
                page.parts.push(part);
            }
        }
        page
    }

    /// Adds one slot to a page, and returns the bytes that this takes.
    fn read_slot(
        &self,
        slot: Slot,
        (had, full): (&VectorClock, bool),
        page: &mut RepairPage,
    ) -> usize {
        let mut bytes = 0;
        for (key, version) in &self.slots[usize::from(slot)].versions {
            if !had.covers(&version.id) {
                let (key, version) = (key.clone(), version.clone());
                let write = Write { key, version };
                bytes += write.weight();
                page.writes.push(write);
            } else if full {
                bytes += WRITE_ID_BYTES;
                page.retained.push(version.id);
            }
        }
        bytes
    }

    pub(super) fn slot_writes(&self, slot: Slot) -> impl Iterator<Item = Write> + '_ {
        let winners = self.slots[usize::from(slot)].versions.iter();
        winners.map(|(key, version)| Write {
            key: key.clone(),
            version: version.clone(),
        })
    }

    /// Applies a page whose `writes` the replica's clock did not cover.
    pub fn apply_page(&mut self, mut page: RepairPage) {
        page.retained.sort_unstable();
        for part in &page.parts {
            self.collected.merge(&part.collected);
            let is_deleted = |write: &Write| {
                let id = write.id();
                part.range_state.coverage.clock.covers(&id)
                    && page.retained.binary_search(&id).is_err()
            };
            for slot in part.range_state.slots.iter().filter(|_| part.full) {
                let deleted: Vec<Write> = self.slot_writes(slot).filter(is_deleted).collect();
                for write in deleted {
                    self.remove(&write.key);
                }
            }
        }
        for write in page.writes {
            self.apply(write);
        }
    }
}

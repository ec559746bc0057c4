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
use crate::core::sharding::slots::Slots;
use crate::core::wire::{Page, Part};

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
    fn steps(self) -> usize {
        (self.bytes / 16).max(1)
    }
}

/// One range state that a peer wants to repair from.
#[derive(Debug, Clone)]
pub struct Asked {
    /// This replica's range state.
    pub range_state: RangeState,
    /// A lower bound of the peer's clock.
    pub had: VectorClock,
    /// True if the peer wants a full repair in any case.
    pub full: bool,
}

impl Asked {
    /// Returns the timestamp up to which the peer has all writes of this replica, given that it
    /// covers the stable part of the clock.
    fn complete_upto(&self) -> Timestamp {
        let recent = self.range_state.covered.clock.recent();
        let behind = self.had.behind_on(recent, &self.range_state.slots);
        let had = behind.map(|writer| self.had.get(&writer));
        had.min().unwrap_or(Timestamp::MAX)
    }
}

impl Store {
    /// Reads the first page of what a peer lacks.
    pub fn page(&self, asked: Vec<Asked>, limits: PageLimits) -> Page {
        let (mut page, mut bytes, mut steps) = (Page::default(), 0, 0);
        for asked in asked {
            let mut part = Part {
                collected: asked
                    .range_state
                    .covered
                    .clock
                    .recent()
                    .common(&self.collected),
                range_state: asked.range_state.clone(),
                whole: asked.full,
            };
            part.whole |= part.has_collected_beyond(&asked.had, &asked.range_state.slots);
            let (complete_upto, mut last) = (asked.complete_upto(), None);
            for slot in asked.range_state.slots.iter() {
                if bytes >= limits.bytes || steps >= limits.steps() {
                    break;
                }
                last = Some(slot);
                let stored = &self.shelves[usize::from(slot)];
                if part.whole || stored.newest > complete_upto {
                    steps += stored.winners.len();
                    bytes += self.read_slot(slot, (&asked.had, part.whole), &mut page);
                }
            }
            if let Some(last) = last {
                part.range_state.slots = part.range_state.slots.and(&Slots::between(0, last));
                page.parts.push(part);
            }
        }
        page
    }

    /// Adds one slot to a page, and returns the bytes that this takes.
    fn read_slot(&self, slot: Slot, (had, full): (&VectorClock, bool), page: &mut Page) -> usize {
        let mut bytes = 0;
        for (key, version) in &self.shelves[usize::from(slot)].winners {
            if !had.covers(&version.name) {
                let (key, version) = (key.clone(), version.clone());
                let write = Write { key, version };
                bytes += write.weight();
                page.writes.push(write);
            } else if full {
                bytes += WRITE_ID_BYTES;
                page.retained.push(version.name);
            }
        }
        bytes
    }

    pub(super) fn shelf(&self, slot: Slot) -> impl Iterator<Item = Write> + '_ {
        let winners = self.shelves[usize::from(slot)].winners.iter();
        winners.map(|(key, version)| Write {
            key: key.clone(),
            version: version.clone(),
        })
    }

    /// Applies a page whose `writes` the replica's clock did not cover.
    pub fn take(&mut self, mut page: Page) {
        page.retained.sort_unstable();
        for part in &page.parts {
            self.collected.merge(&part.collected);
            let is_deleted = |write: &Write| {
                let id = write.name();
                part.range_state.covered.clock.covers(&id)
                    && page.retained.binary_search(&id).is_err()
            };
            for slot in part.range_state.slots.iter().filter(|_| part.whole) {
                let deleted: Vec<Write> = self.shelf(slot).filter(is_deleted).collect();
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

//! The store's side of a repair: reading a page for a peer, and applying a peer's page.
//!
//! A page is complete for its slots and is read in one step, so the store keeps no state for the
//! peer. A *full* page also names the versions that the peer's clock covers. The peer then drops
//! every other version that this replica's clock covers: it was overwritten or deleted.

use serde::{Deserialize, Serialize};

use super::Store;
use crate::core::causality::clock::Clock;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::vector_clock::VectorClock;
use crate::core::causality::write::Write;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;

/// The maximum encoded size of a write ID in a page.
const WRITE_ID_BYTES: usize = 48;

/// The writes that a repair's requester lacks in some slots, read from a peer's store in one step.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RepairPage {
    /// The slots that the page completes, with the peer's range states for them.
    pub parts: Vec<RepairPart>,
    /// The current versions that the requester's clock does not cover, including tombstones.
    pub writes: Vec<Write>,
    /// The write IDs of all other current versions in the parts that are full.
    pub retained: Vec<WriteId>,
    /// The peer's merge mark, or zero if it has none pending.
    pub merge_mark: Timestamp,
}

/// The slots of a [`RepairPage`] that share one range state at the peer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairPart {
    /// The peer's range state, restricted to the slots in the page.
    pub range_state: RangeState,
    /// The latest collected tombstone of each writer in the recent part of the peer's clock.
    pub collected: Clock,
    /// True for a full repair: the page contains or lists every current version in these slots.
    pub full: bool,
}

impl RepairPart {
    /// True if the peer may have collected a tombstone in `slots` that `clock` does not cover. Any
    /// write in the stable part of the peer's clock may have been one.
    pub fn has_collected_beyond(&self, clock: &VectorClock, slots: &SlotSet) -> bool {
        !clock.covers_entries(&self.collected, slots)
            || !clock.covers_stable(self.range_state.coverage.clock.stable(), slots)
    }
}

/// The size limit of a repair page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PageLimits {
    /// A page ends with the slot at which it reaches this many bytes.
    pub bytes: usize,
}

impl PageLimits {
    /// Returns the number of examined versions at which a page ends. The limit bounds how long the
    /// thread's other actors wait.
    fn versions_max(self) -> usize {
        (self.bytes / 16).max(1)
    }
}

/// The part of a peer's repair request that falls into one of this replica's range states.
#[derive(Debug, Clone)]
pub struct PageQuery {
    /// This replica's range state.
    pub range_state: RangeState,
    /// A lower bound of the peer's clock.
    pub peer_clock: VectorClock,
    /// True if the peer requests a full repair, even if it has missed no tombstone.
    pub full: bool,
}

impl PageQuery {
    /// Returns the timestamp up to which the peer has all writes of this replica, given that it
    /// covers the stable part of the clock.
    fn complete_upto(&self) -> Timestamp {
        let recent = self.range_state.coverage.clock.recent();
        let behind = self.peer_clock.behind_on(recent, &self.range_state.slots);
        let covered = behind.map(|writer| self.peer_clock.get(&writer));
        covered.min().unwrap_or(Timestamp::MAX)
    }
}

impl Store {
    /// Returns a page with the versions that a peer lacks, for as many of the queried slots as
    /// `limits` allows.
    pub fn read_page(&self, queries: Vec<PageQuery>, limits: PageLimits) -> RepairPage {
        let (mut page, mut bytes, mut examined) = (RepairPage::default(), 0, 0);
        for query in queries {
            let mut part = RepairPart {
                collected: query
                    .range_state
                    .coverage
                    .clock
                    .recent()
                    .meet(&self.collected),
                range_state: query.range_state.clone(),
                full: query.full,
            };
            part.full |= part.has_collected_beyond(&query.peer_clock, &query.range_state.slots);
            let (complete_upto, mut last) = (query.complete_upto(), None);
            for slot in query.range_state.slots.iter() {
                if bytes >= limits.bytes || examined >= limits.versions_max() {
                    break;
                }
                last = Some(slot);
                let stored = &self.slots[usize::from(slot)];
                if part.full || stored.newest > complete_upto {
                    examined += stored.versions.len();
                    bytes += self.read_slot(slot, (&query.peer_clock, part.full), &mut page);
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

    /// Adds one slot to a page, and returns the number of bytes added.
    fn read_slot(
        &self,
        slot: Slot,
        (peer_clock, full): (&VectorClock, bool),
        page: &mut RepairPage,
    ) -> usize {
        let mut bytes = 0;
        for (key, version) in &self.slots[usize::from(slot)].versions {
            if !peer_clock.covers(&version.id) {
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
        let versions = self.slots[usize::from(slot)].versions.iter();
        versions.map(|(key, version)| Write {
            key: key.clone(),
            version: version.clone(),
        })
    }

    /// Applies a peer's page. In full parts, also removes the versions that the peer covers but no
    /// longer has. The caller must have dropped the writes that this replica's clock covers.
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

//! The store's side of a repair: reading a page for a peer, and applying a peer's page.
//!
//! A page is complete for its slots and is read in one step, so the store keeps no state for the
//! requester. A *full* page also lists the IDs of the current versions that the requester already
//! has. The requester then drops each version that the page omits but the sender's clock covers,
//! because the sender has overwritten or deleted it.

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

/// One page of a repair: the writes that the requester lacks in some slots. The responding peer
/// reads them from its store in one step.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RepairPage {
    /// The slots that this page repairs completely, grouped by the peer's clock and watermark.
    pub parts: Vec<RepairPart>,
    /// The current versions that the requester's clock does not cover, including tombstones.
    pub writes: Vec<Write>,
    /// For the slots under full repair, the write IDs of the current versions not in `writes`.
    pub retained: Vec<WriteId>,
    /// The latest merge mark that the peer knows: the time at which a replica found that it had
    /// missed old writes or deletes, which calls for full repairs. Zero if none is pending.
    pub merge_mark: Timestamp,
}

/// The slots of a [`RepairPage`] for which the responding peer has the same clock and watermark.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairPart {
    /// The peer's vector clock and watermark, with the slots of this page that they apply to.
    pub range_state: RangeState,
    /// The latest tombstone of each writer that the peer has garbage-collected. Omits the ended
    /// writers that are in the stable part of the peer's clock.
    pub collected: Clock,
    /// True for a full repair: the page contains or lists every current version in these slots.
    pub full: bool,
}

impl RepairPart {
    /// True if the peer may have garbage-collected a tombstone in `slots` that `clock` does not
    /// cover. For ended writers (the stable part of the peer's clock), any write may have been such
    /// a tombstone.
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

/// The part of a peer's repair request for slots that share one vector clock at this replica.
#[derive(Debug, Clone)]
pub struct PageQuery {
    /// The slots to read, with this replica's vector clock and watermark for them.
    pub range_state: RangeState,
    /// A lower bound of the peer's clock.
    pub peer_clock: VectorClock,
    /// True if the peer requests a full repair, even if it has missed no tombstone.
    pub full: bool,
}

impl PageQuery {
    /// Returns the timestamp up to which the peer has every write that this replica has. Assumes
    /// that the peer has all writes of the ended writers in the stable part of this replica's
    /// clock.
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

    /// Applies a repair page from a peer. In slots under full repair, also removes the versions
    /// that the peer has applied but no longer stores. The caller must already have dropped from
    /// the page the writes that this replica's clock covers.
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

//! The reports of lost data and dropped tombstones, as a checkpoint holds them (protocol §7, §8).
//!
//! The replica knows which writes are lost, and the store knows which tombstones it has dropped.
//! The store adds its report when it persists a checkpoint, so a crash cannot leave tombstones
//! dropped without a report.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::clock::vector_clock::VectorClock;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{CollectionResult, DeleteRetention};

/// The reports that a node keeps across restarts, and that an operator can dismiss.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LossReports {
    /// The losses of data. Checkpoints share the list while it is unchanged.
    pub lost: Arc<[LostWriteReport]>,
    /// The tombstones that the store dropped for lack of room, although an absent member may need
    /// those tombstones.
    pub dropped: DroppedTombstones,
}

impl LossReports {
    /// True if there is nothing to report.
    pub fn is_empty(&self) -> bool {
        self.lost.is_empty() && self.dropped.is_empty()
    }
}

/// Writes that a member once reported, and that no member may have any more. This type is part of
/// the on-disk format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostWriteReport {
    /// The slots that lack the writes.
    pub slots: SlotSet,
    /// The clock that names the lost writes. The writes have returned once a member's clock covers
    /// this clock.
    pub clock: VectorClock,
    /// The wall time at which the node noticed the loss. Zero if the writes are not known to be
    /// lost, and must be looked for after a restart.
    pub found_wall_ms: u64,
}

/// The kinds of tombstone that were dropped although a member that is away may need them. This type
/// is part of the on-disk format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DroppedTombstones {
    /// True if tombstones of DELETEs were dropped, so the returning member may restore deleted
    /// keys.
    pub deletes: bool,
    /// True if expired keys were dropped, so a key may expire although the absent member has
    /// extended the key's TTL.
    pub expired: bool,
}

impl DroppedTombstones {
    /// True if nothing was dropped.
    pub fn is_empty(self) -> bool {
        !self.deletes && !self.expired
    }

    /// Returns this report, updated with the result of a garbage collection. Earlier drops stay in
    /// the report until all absent members are back.
    #[must_use]
    pub fn after(self, collection: CollectionResult, retention: DeleteRetention) -> Self {
        let lasts = retention != DeleteRetention::Unneeded;
        Self {
            deletes: self.deletes && lasts || collection.has_dropped_deletes,
            expired: self.expired && lasts || collection.has_dropped_expired,
        }
    }
}

//! The stored form of a node's reports of data loss: writes that were lost, and tombstones that
//! were dropped although an absent member may need them. Checkpoints hold these reports from format
//! 5 of the data directory on.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::clock::Clock;
use crate::core::clock::vector_clock::StableClock;
use crate::core::replica::{DroppedTombstones, LossReports, LostWriteReport};

/// The stored form of [`LossReports`]. The order of the fields is part of the stored format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LossRecord {
    dropped: DroppedTombstones,
    /// The reports of lost writes. `None` if unchanged since the previous checkpoint of the
    /// segment.
    lost: Option<Vec<LostWriteReport>>,
    /// The stable parts of the vector clocks in `lost`. A stable part holds the entries of ended
    /// writers, and a stored clock refers to it only by an ID. The node needs the entries to notice
    /// that lost writes have reappeared. A part is omitted if the node knows only its ID.
    stable_clocks: Vec<Arc<Clock>>,
}

impl LossRecord {
    /// Builds the record for `reports`. `previous` holds the reports of the segment's previous
    /// checkpoint; the list of lost writes is omitted if it has not changed since.
    pub(super) fn new(reports: &LossReports, previous: Option<&LossReports>) -> Self {
        let is_new = previous.is_none_or(|it| !Arc::ptr_eq(&it.lost, &reports.lost));
        let lost = is_new.then(|| reports.lost.to_vec());
        let stable = lost.iter().flatten().map(|it| it.clock.stable());
        let known = stable.filter(|it| !it.entries().is_empty());
        let by_id: BTreeMap<_, _> = known.map(|it| (it.id(), it.entries().clone())).collect();
        Self {
            dropped: reports.dropped,
            lost,
            stable_clocks: by_id.into_values().collect(),
        }
    }

    pub(super) fn stable_entries(&self) -> usize {
        self.stable_clocks.iter().map(|clock| clock.len()).sum()
    }

    /// Decodes the loss reports. Takes an omitted list of lost writes from `previous`, the reports
    /// of the previous checkpoint.
    pub(super) fn into_reports(self, previous: Option<LossReports>) -> LossReports {
        let mut reports = previous.unwrap_or_default();
        reports.dropped = self.dropped;
        if let Some(mut lost) = self.lost {
            let entries = self.stable_clocks.into_iter().map(Arc::unwrap_or_clone);
            let known: Vec<_> = entries.map(StableClock::new).collect();
            for writes in &mut lost {
                let lookup = |id| known.iter().find(|stable| stable.id() == id).cloned();
                writes.clock.resolve(lookup);
            }
            reports.lost = lost.into();
        }
        reports
    }
}

//! The stored form of the reports of losses, which format 5 adds to a checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::clock::Clock;
use crate::core::clock::vector_clock::StableClock;
use crate::core::replica::{DroppedTombstones, LossReports, LostWriteReport};

/// The order of the fields is part of the stored format.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LossRecord {
    dropped: DroppedTombstones,
    /// `None` if unchanged since the previous checkpoint of the segment.
    lost: Option<Vec<LostWriteReport>>,
    /// The stable parts of the clocks in `lost`, as far as the node knows more than their IDs. It
    /// needs them to see that the writes have returned.
    stable_clocks: Vec<Arc<Clock>>,
}

impl LossRecord {
    /// Builds the record that follows a checkpoint with the reports `previous` in its segment.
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

    /// Returns the reports, given those of the previous checkpoint.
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

//! Point-in-time snapshots of the store, for slow readers such as exports and index builds.

use std::sync::Arc;

use super::export_lines;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::Store;
use crate::core::store::layout::slot::SlotData;
use crate::core::store::layout::sorted_keys::SortedKeys;
use crate::core::store::layout::table::Row;
use crate::core::write::Dependencies;

/// The contents of some slots at one moment. A snapshot shares its data with the store. The store
/// copies a shared slot before modifying it.
#[derive(Debug)]
pub struct StoreSnapshot {
    slots: Vec<Arc<SlotData>>,
    /// The snapshot omits values whose expiry deadline is at or before this time.
    now: Timestamp,
}

/// The key count and the causal dependencies of a snapshot. An export needs both before it sends
/// any value.
#[derive(Debug, Clone, Default)]
pub struct SnapshotSurvey {
    /// The number of keys that have an unexpired value.
    pub keys: u64,
    /// The dependencies of all versions, apart from the dependencies that every owner has applied.
    pub dependencies: Dependencies,
}

impl SnapshotSurvey {
    /// Adds the key count and the dependencies of `other`, which covers different slots.
    pub fn merge(&mut self, other: &Self) {
        self.keys += other.keys;
        self.dependencies.merge(&other.dependencies);
    }
}

impl StoreSnapshot {
    /// Returns a snapshot of the values in these slots that have not expired by `now`.
    pub fn of(store: &Store, slots: &SlotSet, now: Timestamp) -> Self {
        let slot_data = slots
            .iter()
            .map(|slot| &store.contents().slots[usize::from(slot)]);
        Self {
            slots: slot_data.cloned().collect(),
            now,
        }
    }

    /// Returns the snapshot's keys in order, for [`Store::install_index`].
    pub fn build_index(&self) -> SortedKeys {
        let keys = self.slots.iter().flat_map(|data| {
            let with_cells = data.cells.iter().map(|(key, _)| key);
            let without_version = with_cells.filter(|key| !data.versions.contains(key));
            (data.versions.rows().map(Row::key)).chain(without_version)
        });
        SortedKeys::of(keys.cloned().collect())
    }

    /// Counts the snapshot's keys and gathers their dependencies, in bounded pieces that the caller
    /// merges. Each piece covers whole slots, and ends once it has examined `entries_max` keys and
    /// cells.
    pub fn survey(&self, entries_max: u64) -> impl Iterator<Item = SnapshotSurvey> {
        let mut slot_data = self.slots.iter().peekable();
        std::iter::from_fn(move || {
            slot_data.peek()?;
            let mut part = SnapshotSurvey::default();
            let mut entries = 0;
            while let Some(data) = slot_data.next_if(|_| entries < entries_max) {
                entries += data.summary.entries();
                part.keys += data.summary.keys - data.hidden_keys(self.now).count() as u64;
                for deps in data.versions.unpruned() {
                    part.dependencies.merge(&deps.restore());
                }
                for (_, patched) in data.cells.iter() {
                    part.dependencies.clock.merge(&patched.cells().deps().clock);
                }
            }
            Some(part)
        })
    }

    /// Returns one line of JSON for each key with a value, grouped into chunks. No chunk is empty,
    /// and all but the last have at least `bytes` bytes. The line of a large collection spans
    /// chunks.
    pub fn lines(self, bytes: usize) -> impl Iterator<Item = String> {
        export_lines::chunks(self.slots, self.now, bytes)
    }
}

//! Drops the dependencies of versions once they are stable, which frees their memory.
//!
//! A response never lists a stable dependency:
//! [`Metadata::prune`](crate::core::metadata::Metadata::prune) replaces it with a `base`,
//! the highest timestamp of the stable watermark. The store does the same ahead of time. A pruned
//! version has an empty clock, and the `base` of the latest watermark that the store was given.
//!
//! The store prunes only versions that are stable themselves. A response that observes such a
//! version gets that `base` in any case, so pruning does not change it. Repairs and the log carry
//! the `base` in place of the clock. Write IDs, and therefore digests, are not affected.

use std::hint::black_box;
use std::ops::Range;
use std::sync::Arc;

use super::Store;
use super::stored_deps::StoredDeps;
use super::table::VersionTable;
use crate::core::Millis;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::{SLOTS, Slot};

/// The number of slots whose dependencies are loaded into the CPU's cache together. It divides the
/// number of slots.
const GROUP_SLOTS: Slot = 32;
/// A pass starts once the GC horizon has advanced this far since the previous pass started. More
/// frequent passes would mostly examine versions that are not stable yet.
const PASS_INTERVAL_MS: Millis = 1_000;

/// The progress of the current pass over the slots.
#[derive(Debug, Default)]
pub(super) struct PruningPass {
    /// The next slot to examine; zero between passes.
    next_slot: Slot,
    /// The GC horizon when the latest pass started.
    started_at: Timestamp,
}

impl Store {
    /// Replaces the dependencies of the versions up to `gc_horizon` with a `base`, if all of them
    /// are at or below the `stable` watermark. A call stops at the step's budget, and the next call
    /// continues it.
    pub fn prune_dependencies(&mut self, gc_horizon: Timestamp, stable: &Watermark) {
        let highest = stable.highest();
        if self.pruning.next_slot == 0 {
            if gc_horizon.ms() < self.pruning.started_at.ms() + PASS_INTERVAL_MS {
                return;
            }
            self.pruning.started_at = gc_horizon;
            self.shared.drop_unused();
        }
        self.shared.raise_base(highest);
        let is_stable = |timestamp, deps: &StoredDeps| {
            timestamp <= gc_horizon
                && deps.base() <= highest
                && deps.all(|writer, upto| upto <= stable.get(&writer.member))
        };
        loop {
            let group = self.pruning.next_slot..self.pruning.next_slot + GROUP_SLOTS;
            self.pruning.next_slot = group.end;
            self.preload_dependencies(group.clone());
            for slot in group {
                self.prune_slot(slot, is_stable);
                self.prune_cells(slot, gc_horizon, stable);
            }
            if self.pruning.next_slot == SLOTS || self.meter.is_spent() {
                break;
            }
        }
        self.pruning.next_slot %= SLOTS;
    }

    /// Reads the dependencies in `slots`, one level of pointers at a time, so that the CPU overlaps
    /// the cache misses.
    fn preload_dependencies(&self, slots: Range<Slot>) {
        let tables = slots.map(|slot| &self.slots[usize::from(slot)].versions);
        let tables: Vec<_> = tables.filter(|it| it.unpruned_count() > 0).collect();
        let lists: Vec<_> = tables.into_iter().map(VersionTable::unpruned).collect();
        for deps in lists.into_iter().flatten() {
            black_box(deps.base());
        }
    }

    /// Prunes the clocks of a slot's keys with cells.
    fn prune_cells(&mut self, slot: Slot, gc_horizon: Timestamp, stable: &Watermark) {
        let data = &mut self.slots[usize::from(slot)];
        if !data.has_unpruned_cells {
            return;
        }
        let Some(data) = Arc::get_mut(data) else {
            return;
        };
        data.has_unpruned_cells = false;
        self.meter.count_scan(4 * data.cells.len());
        let entries = data.cells.entries_mut().iter_mut();
        for entry in entries.filter(|it| it.cells.has_unpruned()) {
            let cells = &mut entry.cells;
            self.meter.count_keys(1);
            (self.ledger).untrack_cells(slot, &mut data.summary, &entry.key, cells);
            cells.prune(gc_horizon, stable);
            (self.ledger).track_cells(slot, &mut data.summary, &entry.key, cells);
            data.has_unpruned_cells |= entry.cells.has_unpruned();
        }
    }

    fn prune_slot(&mut self, slot: Slot, is_stable: impl Fn(Timestamp, &StoredDeps) -> bool) {
        let data = &mut self.slots[usize::from(slot)];
        let unpruned = data.versions.unpruned_count();
        // A slot that a snapshot shares waits for a later pass, because a copy would take memory.
        if unpruned > 0
            && let Some(data) = Arc::get_mut(data)
        {
            self.meter.count_keys(1);
            self.meter.count_scan(4 * unpruned);
            let freed = data.versions.prune(is_stable, &self.ledger.evictable);
            self.ledger.subtract(slot, &mut data.summary, freed);
        }
    }
}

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

use super::stored_deps::StoredDeps;
use super::table::VersionTable;
use super::{Store, StoreSummary};
use crate::core::Millis;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::write::Write;

/// One call ends with the group in which it has examined this many versions. The limit keeps the
/// call from blocking other actors on the same thread for long.
const EXAMINED_MAX: usize = 50_000;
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
    /// are at or below the `stable` watermark. One call does a bounded amount of work, and the next
    /// call continues it.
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
        let mut examined = 0;
        while self.pruning.next_slot < SLOTS && examined < EXAMINED_MAX {
            let group = self.pruning.next_slot..self.pruning.next_slot + GROUP_SLOTS;
            self.pruning.next_slot = group.end;
            self.preload_dependencies(group.clone());
            for slot in group {
                examined += self.prune_slot(slot, is_stable);
                examined += self.prune_cells(slot, gc_horizon, stable);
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

    /// Prunes the clocks of a slot's keys with cells. Returns the number of keys that it examined.
    fn prune_cells(&mut self, slot: Slot, gc_horizon: Timestamp, stable: &Watermark) -> usize {
        let data = &mut self.slots[usize::from(slot)];
        if !data.has_unpruned_cells {
            return 0;
        }
        let Some(data) = Arc::get_mut(data) else {
            return 0;
        };
        data.has_unpruned_cells = false;
        for (key, cells) in data.cells.iter_mut().filter(|it| it.1.has_unpruned()) {
            if let Some(cells) = Arc::get_mut(cells) {
                (self.ledger).untrack_cells(slot, &mut data.summary, key, cells);
                cells.prune(gc_horizon, stable);
                (self.ledger).track_cells(slot, &mut data.summary, key, cells);
            }
            data.has_unpruned_cells |= cells.has_unpruned();
        }
        data.cells.len()
    }

    /// Returns the number of versions that it examined.
    fn prune_slot(
        &mut self,
        slot: Slot,
        is_stable: impl Fn(Timestamp, &StoredDeps) -> bool,
    ) -> usize {
        let data = &mut self.slots[usize::from(slot)];
        let unpruned = data.versions.unpruned_count();
        // A slot that a snapshot shares waits for a later pass, because a copy would take memory.
        if unpruned > 0
            && let Some(data) = Arc::get_mut(data)
        {
            let (entries, in_tombstones) =
                data.versions.prune(data.summary.tombstones > 0, is_stable);
            let weight = |entries| (entries * Write::DEPENDENCY_WEIGHT) as u64;
            let freed = StoreSummary {
                bytes: weight(entries),
                ..StoreSummary::default()
            };
            data.summary.subtract(freed);
            self.ledger.subtract(slot, freed);
            self.ledger.tombstone_bytes -= weight(in_tombstones);
        }
        unpruned
    }
}

//! Drops the dependencies of versions once they are stable, which frees their memory.
//!
//! A response never lists a stable dependency:
//! [`Metadata::prune`](crate::core::metadata::Metadata::prune) replaces it with a `base`,
//! the highest timestamp of the stable watermark. The store does the same ahead of time. A pruned
//! version has an empty clock, and the `base` of the latest watermark that the store was given.
//!
//! The store prunes only versions that are stable themselves. A response that includes such a
//! version would get that `base` anyway, so pruning changes no response. Repairs and the log carry
//! the `base` in place of the clock. Write IDs, and therefore digests, are not affected.

use std::hint::black_box;

use crate::core::Millis;
use crate::core::accounting::stored_deps::StoredDeps;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::sharding::placement::{SLOTS, Slot};
use crate::core::store::keyspace::Keyspace;
use crate::core::store::layout::contents::Contents;
use crate::core::store::layout::table::VersionTable;

/// Pruning prefetches the dependencies of this many slots into the CPU's cache at once. The total
/// number of slots is a multiple of this number.
const GROUP_SLOTS: Slot = 32;
/// A pass starts once the GC horizon has advanced this far since the previous pass started. More
/// frequent passes would mostly examine versions that are not stable yet.
const PASS_INTERVAL_MS: Millis = 1_000;

/// The position of the incremental pass that drops stable dependencies from the stored versions.
#[derive(Debug, Default)]
pub(crate) struct PruningPass {
    /// The next slot to examine; zero between passes.
    next_slot: Slot,
    /// The GC horizon when the latest pass started.
    started_at: Timestamp,
}

impl PruningPass {
    /// Continues the pass that frees stable dependencies, slot by slot, until the work budget is
    /// spent. Does nothing if no pass is in progress and the next one is not due yet.
    pub(crate) fn advance(
        &mut self,
        keyspace: &mut Keyspace,
        gc_horizon: Timestamp,
        stable: &Watermark,
    ) {
        let highest = stable.highest();
        if self.next_slot == 0 {
            if gc_horizon.ms() < self.started_at.ms() + PASS_INTERVAL_MS {
                return;
            }
            self.started_at = gc_horizon;
            keyspace.drop_unused();
        }
        keyspace.raise_base(highest);
        let is_stable = |timestamp, deps: &StoredDeps| {
            timestamp <= gc_horizon
                && deps.base() <= highest
                && deps.all(|writer, upto| upto <= stable.get(&writer.member))
        };
        let mut due = Vec::new();
        loop {
            let group = self.next_slot..self.next_slot + GROUP_SLOTS;
            self.next_slot = group.end;
            let contents = keyspace.contents();
            due.clear();
            due.extend(group.filter(|slot| contents.slot(*slot).has_unpruned()));
            preload_dependencies(contents, &due);
            for &slot in &due {
                keyspace.prune_versions(slot, is_stable);
                keyspace.prune_cells(slot, gc_horizon, stable);
            }
            if self.next_slot == SLOTS || keyspace.contents().meter.is_spent() {
                break;
            }
        }
        self.next_slot %= SLOTS;
    }
}

/// Reads the dependencies in `slots`, one level of pointers at a time, so that the CPU overlaps
/// the cache misses.
fn preload_dependencies(contents: &Contents, slots: &[Slot]) {
    let tables = slots.iter().map(|slot| &contents.slot(*slot).versions);
    let lists: Vec<_> = tables.map(VersionTable::unpruned).collect();
    for deps in lists.into_iter().flatten() {
        black_box(deps.base());
    }
}

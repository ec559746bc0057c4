//! The cells of one key, and the sums that make a patch cost only as much as it changes.
//!
//! [`KeyCells`] holds the rules of protocol §22 for one key. It knows the key's version, because
//! that erases older cells, gives the key its type, and decides which tombstones must stay.

mod base;
mod list;
mod plan;
mod read;
mod stored;

use std::sync::Arc;

use self::base::Base;
use self::list::CellList;
pub use self::plan::{OpenTotals, PatchQuery};
pub use self::read::Detail;
pub(super) use self::stored::{NameRef, StoredCell};
use super::schedule::{ByCleanup, Cleanup};
use super::{StoreSummary, weights};
use crate::core::clock::watermark::Watermark;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::{Cell, CellChange, CellName, ValueType};
use crate::core::write::{Content, Dependencies, Version, Write};

/// The most cells in one of the writes that recreate a key.
const CELLS_PER_WRITE_MAX: usize = 1_000;

/// Sums over some cells.
#[derive(Debug, Clone, Copy, Default)]
struct Tally {
    count: usize,
    hash: u64,
}

impl Tally {
    fn count(&mut self, hash: u64, is_added: bool) {
        if is_added {
            self.count += 1;
            self.hash = self.hash.wrapping_add(hash);
        } else {
            self.count -= 1;
            self.hash = self.hash.wrapping_sub(hash);
        }
    }
}

/// The cells with a value that have one type and one deadline. Most keys have one group.
#[derive(Debug, Clone)]
struct Group {
    value_type: ValueType,
    until: Timestamp,
    tally: Tally,
    amount: i128,
}

/// Sums over the tombstones that hide nothing, and can therefore be collected.
#[derive(Debug, Clone, Copy)]
struct Garbage {
    count: usize,
    /// The number of those that a removal has left.
    removals: usize,
    weight: usize,
    /// For each kind of tombstone, a time at or before that of the first collection.
    due: ByCleanup<Timestamp>,
}

impl Default for Garbage {
    fn default() -> Self {
        Self {
            count: 0,
            removals: 0,
            weight: 0,
            due: ByCleanup::NEVER,
        }
    }
}

impl Garbage {
    fn count(&mut self, tombstone: &StoredCell, cleanup: Cleanup, is_added: bool) {
        let is_removal = cleanup == Cleanup::CollectDeleted;
        adjust(&mut self.count, 1, is_added);
        adjust(&mut self.removals, is_removal.into(), is_added);
        adjust(&mut self.weight, tombstone.weight(), is_added);
        if is_added {
            self.due[cleanup] = self.due[cleanup].min(tombstone.due_at());
        }
    }
}

fn adjust(sum: &mut usize, part: usize, is_added: bool) {
    *sum = if is_added { *sum + part } else { *sum - part };
}

/// The cells of one key.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyCells {
    base: Base,
    cells: CellList,
    groups: Vec<Group>,
    /// The fields or members of the version that a cell overrides.
    hidden: Tally,
    garbage: Garbage,
    /// The size of all cells in a message.
    bytes: usize,
    /// The memory of all cells.
    weight: usize,
    /// The patches that were applied. They and `deps` outlast overwritten cells, because a total
    /// has the causes of all its increments.
    writes: Dependencies,
    deps: Dependencies,
    newest: Option<WriteId>,
    /// The latest deadline of a cell that became a tombstone.
    expired_upto: Timestamp,
}

impl KeyCells {
    /// Returns the state of a key with this version and no cells. Takes time in proportion to the
    /// size of the value.
    pub(super) fn over(version: Option<&Version>) -> Self {
        Self {
            base: Base::of(version),
            ..Self::default()
        }
    }

    pub(super) fn len(&self) -> usize {
        self.cells.len()
    }

    /// Returns the cells in the order of their names.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &StoredCell> {
        self.cells.iter()
    }

    pub(super) fn get(&self, name: &CellName) -> Option<&StoredCell> {
        self.cells.get(name.into())
    }

    /// Returns the largest write ID of any patch that was applied.
    pub(super) fn newest(&self) -> Option<WriteId> {
        self.newest
    }

    /// Applies the changes of one write. Returns true if any had an effect.
    pub(super) fn apply(&mut self, changes: &[CellChange], deps: &Dependencies) -> bool {
        let mut has_changed = false;
        for change in changes {
            if let Some(cell) = change.cell().filter(|it| self.accepts(change, it)) {
                self.insert(cell.clone().into());
                self.writes.clock.raise(cell.id.writer, cell.id.timestamp);
                self.newest = self.newest.max(Some(cell.id));
                has_changed = true;
            }
        }
        if has_changed {
            self.deps.merge(deps);
            self.writes.clock.shrink_to_fit();
        }
        has_changed
    }

    fn accepts(&self, change: &CellChange, cell: &Cell) -> bool {
        let is_later = match self.get(&cell.name) {
            Some(old) => old.id() < cell.id,
            None => !matches!(change, CellChange::Continue(_)),
        };
        is_later && !self.base.erases(cell.first_id())
    }

    /// Stores a cell in place of any with its name.
    pub(super) fn insert(&mut self, cell: StoredCell) {
        self.count(&cell, true);
        if let Some(old) = self.cells.insert(cell) {
            self.count(&old, false);
        }
    }

    pub(super) fn remove(&mut self, name: &CellName) {
        if let Some(old) = self.cells.remove(name.into()) {
            self.count(&old, false);
        }
    }

    /// Adopts the key's new version, and erases the cells that are older than it.
    pub(super) fn set_version(&mut self, version: Option<&Version>) {
        self.base = Base::of(version);
        for cell in self.take_cells().into_cells() {
            if !self.base.erases(cell.first_id()) {
                self.insert(cell);
            }
        }
    }

    /// Replaces the cells whose deadline is at most `upto` by tombstones.
    pub(super) fn expire(&mut self, upto: Timestamp) {
        let is_due =
            |until: Timestamp| Timestamp::ZERO < until && until <= upto && until < Timestamp::MAX;
        if self.groups.iter().any(|group| is_due(group.until)) {
            for cell in self.take_cells().into_cells() {
                let has_expired = is_due(cell.live_until());
                self.insert(if has_expired {
                    cell.into_expired()
                } else {
                    cell
                });
            }
        }
    }

    /// Removes all cells, and clears their sums.
    fn take_cells(&mut self) -> CellList {
        self.groups = Vec::new();
        self.hidden = Tally::default();
        self.garbage = Garbage::default();
        self.bytes = 0;
        self.weight = 0;
        std::mem::take(&mut self.cells)
    }

    /// Adds a cell to all sums, or takes it out of them.
    fn count(&mut self, cell: &StoredCell, is_added: bool) {
        adjust(&mut self.bytes, cell.bytes(), is_added);
        adjust(&mut self.weight, cell.weight(), is_added);
        let hidden = self.base.hash_of_part(cell.name());
        if let Some(hash) = hidden {
            self.hidden.count(hash, is_added);
        }
        let Some(cleanup) = cell.cleanup() else {
            return self.count_in_group(cell, is_added);
        };
        self.expired_upto = self.expired_upto.max(cell.deadline().unwrap_or_default());
        if hidden.is_none() {
            self.garbage.count(cell, cleanup, is_added);
        }
    }

    fn count_in_group(&mut self, cell: &StoredCell, is_added: bool) {
        let value_type = cell.name().value_type();
        let until = cell.live_until();
        let mut groups = self.groups.iter();
        let found = groups.position(|it| (it.value_type, it.until) == (value_type, until));
        let index = found.unwrap_or_else(|| {
            self.groups.reserve_exact(1);
            self.groups.push(Group {
                value_type,
                until,
                tally: Tally::default(),
                amount: 0,
            });
            self.groups.len() - 1
        });
        let group = &mut self.groups[index];
        group.tally.count(cell.fingerprint(), is_added);
        let sign = if is_added { 1 } else { -1 };
        group.amount = group.amount.wrapping_add(cell.amount().wrapping_mul(sign));
        if group.tally.count == 0 {
            self.groups.swap_remove(index);
        }
    }

    /// Returns the tombstones that hide no part of the version.
    pub(super) fn collectable(&self) -> impl Iterator<Item = &StoredCell> {
        let tombstones = self.cells.tombstones();
        tombstones.filter(|cell| self.base.hash_of_part(cell.name()).is_none())
    }

    /// Returns the first deadline, and for each kind of tombstone a time at or before that of the
    /// first collection.
    pub(super) fn cleanup_times(&self) -> ByCleanup<Timestamp> {
        let mut times = self.garbage.due;
        times[Cleanup::Expire] = self.ends().min().unwrap_or(Timestamp::MAX);
        times
    }

    /// Makes the times of the next collections exact, after tombstones have gone.
    pub(super) fn refresh_collection_times(&mut self) {
        let mut due = ByCleanup::NEVER;
        for tombstone in self.collectable() {
            if let Some(cleanup) = tombstone.cleanup() {
                due[cleanup] = due[cleanup].min(tombstone.due_at());
            }
        }
        self.garbage.due = due;
    }

    /// Returns the deadlines of the version and of the cells with a value. They may repeat.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Timestamp> {
        self.ends().filter(|end| *end < Timestamp::MAX)
    }

    /// Returns the times up to which the version and the groups have a value.
    fn ends(&self) -> impl Iterator<Item = Timestamp> {
        let groups = self.groups.iter().map(|group| group.until);
        groups.chain(self.base.value.as_ref().map(|_| self.base.until))
    }

    /// Returns the time from which the key is absent.
    pub(super) fn live_until(&self) -> Timestamp {
        self.ends().max().unwrap_or_default()
    }

    /// Sums the hashes of the cells and of the hidden names whose end satisfies `condition`.
    pub(super) fn hash_where(&self, condition: impl Fn(Timestamp) -> bool) -> u64 {
        let groups = self.groups.iter().map(|it| (it.until, it.tally.hash));
        let parts = groups.chain([(self.base.until, self.hidden.hash)]);
        let hashes = parts.filter_map(|(end, hash)| condition(end).then_some(hash));
        hashes.fold(0, u64::wrapping_add)
    }

    /// Returns the cells' part of their slot's summary, whose digest has this `cutoff`.
    pub(super) fn summary(&self, key: &Key, cutoff: Timestamp) -> StoreSummary {
        if self.len() == 0 {
            return StoreSummary::default();
        }
        let entries = self.writes.clock.len() + self.deps.clock.len();
        let bytes = weights::PATCHED_KEY
            + weights::text(key.as_bytes().len())
            + entries * weights::CLOCK_ENTRY
            + self.base.weight()
            + self.cells.shared_weight()
            + self.weight;
        StoreSummary {
            keys: u64::from(self.base.value.is_none() && !self.groups.is_empty()),
            tombstones: self.garbage.count as u64,
            deletes: self.garbage.removals as u64,
            cells: self.len() as u64,
            bytes: bytes as u64,
            tombstone_bytes: self.garbage.weight as u64,
            hash: self.hash_where(|end| end == Timestamp::MAX),
            expiring_hash: self.hash_where(|end| (cutoff..Timestamp::MAX).contains(&end)),
        }
    }

    /// Returns the patches' dependencies, apart from those that every owner has.
    pub(super) fn deps(&self) -> &Dependencies {
        &self.deps
    }

    /// True while the clocks have entries that [`KeyCells::prune`] may drop later.
    pub(super) fn has_unpruned(&self) -> bool {
        !self.writes.clock.is_empty() || !self.deps.clock.is_empty()
    }

    /// Replaces the clocks' stable entries up to `gc_horizon` with a `base`.
    pub(super) fn prune(&mut self, gc_horizon: Timestamp, stable: &Watermark) {
        for set in [&mut self.writes, &mut self.deps] {
            let entries = set.clock.len();
            (set.clock).retain(|writer, upto| upto > gc_horizon.min(stable.get(&writer.member)));
            if set.clock.len() < entries {
                set.base = set.base.max(stable.highest());
                set.clock.shrink_to_fit();
            }
        }
    }

    /// Returns the write that makes `changes` at another replica or in the log, unless it is empty.
    pub(super) fn write_of(&self, key: &Key, changes: Vec<CellChange>) -> Option<Write> {
        let version = Version {
            id: self.newest.filter(|_| !changes.is_empty())?,
            deps: Arc::new(self.deps.clone()),
            content: Content::Patch(changes.into()),
        };
        Some(Write {
            key: key.clone(),
            version: Arc::new(version),
        })
    }

    /// Returns the writes that recreate all cells. Each is small, because a member takes far more
    /// memory in a write than in the store.
    pub(super) fn to_writes(&self, key: &Key) -> impl Iterator<Item = Write> {
        let mut changes = self.iter().map(|cell| CellChange::Set(cell.to_cell()));
        std::iter::from_fn(move || {
            self.write_of(key, changes.by_ref().take(CELLS_PER_WRITE_MAX).collect())
        })
    }
}

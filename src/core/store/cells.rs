//! The cells of one key, and the sums that make a patch cost only as much as it changes.
//!
//! [`KeyCells`] holds the rules of protocol §22 for one key. It knows the key's version, because
//! that erases older cells, gives the key its type, and decides which tombstones must stay.

mod base;
mod plan;
mod read;

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

use self::base::Base;
pub use self::plan::{OpenTotals, PatchQuery};
pub use self::read::Detail;
use super::StoreSummary;
use crate::core::clock::watermark::Watermark;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::{Cell, CellChange, CellContent, CellName, ValueType};
use crate::core::write::{Content, Dependencies, Version, Write};

/// The memory of a key's cells, apart from the key's text, the cells and the clocks.
const KEY_WEIGHT: usize = 576;
/// The memory that a cell takes beyond its size in a message.
const CELL_WEIGHT: usize = 128;

/// A cell, ordered by its name.
#[derive(Debug, Clone)]
struct Named(Arc<Cell>);

impl Borrow<CellName> for Named {
    fn borrow(&self) -> &CellName {
        &self.0.name
    }
}

impl Ord for Named {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.name.cmp(&other.0.name)
    }
}

impl PartialOrd for Named {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Named {
    fn eq(&self, other: &Self) -> bool {
        self.0.name == other.0.name
    }
}

impl Eq for Named {}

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

/// A tombstone that has become collectable, or has ceased to be.
#[derive(Debug, Clone)]
pub(super) struct QueueChange {
    pub(super) tombstone: Arc<Cell>,
    pub(super) is_added: bool,
}

/// The cells of one key.
#[derive(Debug, Clone, Default)]
pub(super) struct KeyCells {
    base: Base,
    cells: BTreeSet<Named>,
    groups: Vec<Group>,
    /// The fields or members of the version that a cell overrides.
    hidden: Tally,
    /// The number of tombstones that hide nothing, and their weight.
    tombstones: (usize, usize),
    /// The size of all cells in a message.
    bytes: usize,
    /// The patches that were applied. They and `deps` outlast overwritten cells, because a total
    /// has the causes of all its increments.
    writes: Dependencies,
    deps: Dependencies,
    newest: Option<WriteId>,
    /// The latest deadline of a cell that became a tombstone.
    expired_upto: Timestamp,
    /// The changes that the store has yet to make to its queues of tombstones.
    queue_changes: Vec<QueueChange>,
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
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<Cell>> {
        self.cells.iter().map(|named| &named.0)
    }

    pub(super) fn get(&self, name: &CellName) -> Option<&Arc<Cell>> {
        self.cells.get(name).map(|named| &named.0)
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
                self.insert(cell.clone());
                self.writes.clock.raise(cell.id.writer, cell.id.timestamp);
                self.newest = self.newest.max(Some(cell.id));
                has_changed = true;
            }
        }
        if has_changed {
            self.deps.merge(deps);
        }
        has_changed
    }

    fn accepts(&self, change: &CellChange, cell: &Cell) -> bool {
        let is_later = match self.get(&cell.name) {
            Some(old) => old.id < cell.id,
            None => !matches!(change, CellChange::Continue(_)),
        };
        is_later && !self.base.erases(cell)
    }

    /// Stores a cell in place of any with its name.
    pub(super) fn insert(&mut self, cell: Arc<Cell>) {
        self.count(&cell, true);
        if let Some(Named(old)) = self.cells.replace(Named(cell)) {
            self.count(&old, false);
        }
    }

    pub(super) fn remove(&mut self, name: &CellName) {
        if let Some(Named(old)) = self.cells.take(name) {
            self.count(&old, false);
        }
    }

    /// Adopts the key's new version, and erases the cells that are older than it.
    pub(super) fn set_version(&mut self, version: Option<&Version>) {
        let cells = std::mem::take(&mut self.cells);
        for Named(cell) in &cells {
            self.count(cell, false);
        }
        self.base = Base::of(version);
        for Named(cell) in cells {
            if !self.base.erases(&cell) {
                self.insert(cell);
            }
        }
    }

    /// Replaces the cells with this deadline by tombstones, and returns their number.
    pub(super) fn expire(&mut self, deadline: Timestamp) -> usize {
        let due = self.iter().filter(|cell| cell.live_until() == deadline);
        let expired = |cell: &Arc<Cell>| Cell {
            content: CellContent::Expired,
            ..Cell::clone(cell)
        };
        let tombstones: Vec<Cell> = due.map(expired).collect();
        let count = tombstones.len();
        for tombstone in tombstones {
            self.insert(Arc::new(tombstone));
        }
        count
    }

    /// Adds a cell to all sums, or takes it out of them.
    fn count(&mut self, cell: &Arc<Cell>, is_added: bool) {
        let adjust = |sum: usize, part| if is_added { sum + part } else { sum - part };
        self.bytes = adjust(self.bytes, cell.bytes());
        let hidden = self.base.hash_of_part(&cell.name);
        if let Some(hash) = hidden {
            self.hidden.count(hash, is_added);
        }
        if !cell.is_tombstone() {
            return self.count_in_group(cell, is_added);
        }
        self.expired_upto = self.expired_upto.max(cell.deadline.unwrap_or_default());
        if hidden.is_none() {
            let (count, weight) = self.tombstones;
            self.tombstones = (adjust(count, 1), adjust(weight, weight_of(cell)));
            let tombstone = cell.clone();
            self.queue_changes.push(QueueChange {
                tombstone,
                is_added,
            });
        }
    }

    fn count_in_group(&mut self, cell: &Cell, is_added: bool) {
        let value_type = cell.name.value_type();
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

    /// Returns the changes to the queues of tombstones since the last call, in order.
    pub(super) fn take_queue_changes(&mut self) -> Vec<QueueChange> {
        std::mem::take(&mut self.queue_changes)
    }

    /// Returns the tombstones that are in the store's queues.
    pub(super) fn queued_tombstones(&self) -> impl Iterator<Item = &Arc<Cell>> {
        let tombstones = self.iter().filter(|cell| cell.is_tombstone());
        tombstones.filter(|cell| self.base.hash_of_part(&cell.name).is_none())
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

    /// Returns the cells' part of the digest that ends at `until`.
    pub(super) fn hash_until(&self, until: Timestamp) -> u64 {
        self.hash_where(|end| end == until)
    }

    /// Sums the hashes of the cells and of the hidden names whose end satisfies `condition`.
    fn hash_where(&self, condition: impl Fn(Timestamp) -> bool) -> u64 {
        let groups = self.groups.iter().map(|it| (it.until, it.tally.hash));
        let parts = groups.chain([(self.base.until, self.hidden.hash)]);
        let hashes = parts.filter_map(|(end, hash)| condition(end).then_some(hash));
        hashes.fold(0, u64::wrapping_add)
    }

    /// Returns what the cells add to the summary of the key's version.
    pub(super) fn summary(&self, key: &Key) -> StoreSummary {
        if self.cells.is_empty() {
            return StoreSummary::default();
        }
        let entries = self.writes.clock.len() + self.deps.clock.len();
        let fixed = KEY_WEIGHT + key.as_bytes().len() + entries * Write::DEPENDENCY_WEIGHT;
        StoreSummary {
            keys: u64::from(self.base.value.is_none() && !self.groups.is_empty()),
            tombstones: self.tombstones.0 as u64,
            cells: self.len() as u64,
            bytes: (fixed + self.base.weight() + self.bytes + self.len() * CELL_WEIGHT) as u64,
            hash: self.hash_until(Timestamp::MAX),
            expiring_hash: self.hash_where(|end| end < Timestamp::MAX),
        }
    }

    /// Returns the weight of the tombstones that hide nothing.
    pub(super) fn tombstone_bytes(&self) -> u64 {
        self.tombstones.1 as u64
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

    /// Returns the write that recreates all cells.
    pub(super) fn to_write(&self, key: &Key) -> Option<Write> {
        self.write_of(key, self.iter().cloned().map(CellChange::Set).collect())
    }
}

fn weight_of(cell: &Cell) -> usize {
    cell.bytes() + CELL_WEIGHT
}

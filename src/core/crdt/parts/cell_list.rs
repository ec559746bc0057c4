//! The cells of one key, in the order of their names.
//!
//! While an outage delays garbage collection, a key with few live parts can gather millions of
//! tombstones and expired cells. Scans use the summaries in the [`Sequence`] to skip both.

use std::ops::Range;

use super::base::Base;
use crate::core::accounting::schedule::{ByCleanup, Cleanup};
use crate::core::crdt::sequence::time_bounds::TimeBounds;
use crate::core::crdt::sequence::{Sequence, Summary};
use crate::core::crdt::stored::StoredCell;
use crate::core::crdt::stored::templates::Templates;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::cell::{FieldCopy, NameRef};
use crate::core::write::incarnation::Incarnation;

/// A cheap filter for incarnations, which may have false positives. It passes the incarnations that
/// began at `oldest`, or at or after `others_from`.
///
/// Scans use the filter to skip expired incarnations, which are mostly older than the live ones.
/// `oldest` allows for one old incarnation that another site has kept alive.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IncarnationFilter {
    oldest: Timestamp,
    others_from: Timestamp,
}

impl IncarnationFilter {
    pub(crate) const ALL: Self = Self {
        oldest: Timestamp::ZERO,
        others_from: Timestamp::ZERO,
    };

    /// Returns a filter that passes at least these incarnations.
    pub(crate) fn of(incarnations: impl IntoIterator<Item = Incarnation>) -> Self {
        let mut oldest = Timestamp::MAX;
        let mut others_from = Timestamp::MAX;
        for began in incarnations.into_iter().map(Incarnation::began) {
            if began != oldest {
                others_from = others_from.min(oldest.max(began));
                oldest = oldest.min(began);
            }
        }
        Self {
            oldest,
            others_from,
        }
    }

    /// True if the cell is not a tombstone, and the filter selects the cell's incarnation.
    pub(crate) fn passes(self, cell: &StoredCell) -> bool {
        let began = cell.incarnation().began();
        !cell.is_tombstone() && (began == self.oldest || began >= self.others_from)
    }

    fn may_pass(self, began: TimeBounds) -> bool {
        began.encloses(self.oldest) || !began.is_empty() && began.last >= self.others_from
    }
}

/// A summary of adjacent cells, which lets a search skip all those cells.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CellBounds {
    /// The earliest and the latest start time of the incarnations of the cells that have a value.
    began: TimeBounds,
    /// True if a cell overrides a field or member of the key's last PUT.
    hides: bool,
    /// For each kind of cleanup, the first time at which a tombstone can be collected. Tombstones
    /// that override a field or member of the key's last PUT do not count.
    due: ByCleanup<Timestamp>,
    /// The latest timestamp of any cell.
    newest: Timestamp,
}

impl Default for CellBounds {
    fn default() -> Self {
        Self {
            began: TimeBounds::default(),
            hides: false,
            due: ByCleanup::NEVER,
            newest: Timestamp::ZERO,
        }
    }
}

impl Summary<StoredCell> for CellBounds {
    const ITEMS_MAX: usize = 64;
    type Context = Base;

    fn add_item(&mut self, cell: &StoredCell, base: &Base) {
        let hides = base.is_hidden_by(cell);
        self.hides |= hides;
        self.newest = self.newest.max(cell.id().timestamp);
        match cell.cleanup() {
            None => self.began.include(cell.incarnation().began()),
            Some(_) if hides => {}
            Some(kind) => self.due[kind] = self.due[kind].min(cell.due_at()),
        }
    }

    fn add(&mut self, other: &Self) {
        self.began.add(other.began);
        self.hides |= other.hides;
        self.newest = self.newest.max(other.newest);
        for kind in Cleanup::ALL {
            self.due[kind] = self.due[kind].min(other.due[kind]);
        }
    }

    fn covers(&self, other: &Self) -> bool {
        let mut both = self.clone();
        both.add(other);
        both == *self
    }
}

/// The cells of one key, sorted by their distinct names. All calls on one list must pass the same
/// [`Base`] (the parsed value of the key's last PUT), because the list's summaries depend on it.
#[derive(Debug, Clone, Default)]
pub(crate) struct CellList {
    cells: Sequence<StoredCell, CellBounds>,
    templates: Templates,
}

impl CellList {
    pub(crate) fn len(&self) -> usize {
        self.cells.len()
    }

    pub(crate) fn templates(&self) -> &Templates {
        &self.templates
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &StoredCell> {
        self.cells.iter()
    }

    /// Iterates over the cells that can affect a read, within a range of names. These are the cells
    /// that pass the filter `incarnations`, and the cells that override a field or member of the
    /// key's version.
    pub(crate) fn effective<'a>(
        &'a self,
        after: Option<NameRef<'_>>,
        upto: Option<NameRef<'_>>,
        incarnations: IncarnationFilter,
        base: &'a Base,
    ) -> impl Iterator<Item = &'a StoredCell> + use<'a> {
        let wanted = move |it: &CellBounds| it.hides || incarnations.may_pass(it.began);
        let cells = self.cells.search_in(self.indexes(after, upto), wanted);
        cells.filter(move |it| incarnations.passes(it) || base.is_hidden_by(it))
    }

    /// Iterates over the cells whose names sort after `after`. As an optimization, cells that do
    /// not pass the filter `incarnations` may be skipped.
    pub(crate) fn around<'a>(
        &'a self,
        after: Option<NameRef<'_>>,
        incarnations: IncarnationFilter,
    ) -> impl Iterator<Item = &'a StoredCell> + use<'a> {
        self.cells.search_in(self.indexes(after, None), move |it| {
            incarnations.may_pass(it.began)
        })
    }

    /// Iterates over the cells whose names sort after `after`. As an optimization, cells that were
    /// written at or before `since` may be skipped.
    pub(crate) fn written_since<'a>(
        &'a self,
        after: Option<NameRef<'a>>,
        since: Option<Timestamp>,
    ) -> impl Iterator<Item = &'a StoredCell> {
        self.cells
            .search_in(self.indexes(after, None), move |it| Some(it.newest) > since)
    }

    /// Iterates over the cells that were written at or after `time`, and perhaps over earlier ones
    /// too.
    pub(super) fn written_from(&self, time: Timestamp) -> impl Iterator<Item = &StoredCell> {
        self.cells.search(move |it| it.newest >= time)
    }

    /// Iterates over the tombstones of one kind that can be collected once the GC horizon has
    /// reached `upto`.
    pub(crate) fn garbage<'a>(
        &'a self,
        kind: Cleanup,
        upto: Timestamp,
        base: &'a Base,
    ) -> impl Iterator<Item = &'a StoredCell> {
        let cells = self.cells.search(move |it| it.due[kind] <= upto);
        cells.filter(move |it| {
            it.cleanup() == Some(kind) && it.due_at() <= upto && !base.is_hidden_by(it)
        })
    }

    /// Returns, for each kind of tombstone, the first time at which one can be collected.
    pub(crate) fn collection_times(&self, base: &Base) -> ByCleanup<Timestamp> {
        match self.cells.summary() {
            Some(bounds) => bounds.due,
            None => CellBounds::of(self.cells.unsummarized(), base).due,
        }
    }

    /// Iterates over the cells of one field, beginning with the copy that all incarnations share.
    /// Cells that cannot [affect a read](Self::effective) may be skipped.
    pub(crate) fn copies_of<'a>(
        &'a self,
        label: &[u8],
        incarnations: IncarnationFilter,
    ) -> impl Iterator<Item = &'a StoredCell> {
        let first = self.position(NameRef::Field(label, FieldCopy::Common));
        let wanted = move |it: &CellBounds| it.hides || incarnations.may_pass(it.began);
        let cells = self.cells.search_in(first..self.len(), wanted);
        cells.take_while(move |it| matches!(it.name(), NameRef::Field(own, _) if own == label))
    }

    pub(crate) fn nth(&self, index: usize) -> Option<&StoredCell> {
        self.cells.get(index)
    }

    pub(crate) fn get(&self, name: NameRef<'_>) -> Option<&StoredCell> {
        self.nth(self.position(name)).filter(|it| it.name() == name)
    }

    fn position(&self, name: NameRef<'_>) -> usize {
        self.cells.nearby_partition_point(|it| it.name() < name)
    }

    /// Returns the indexes of the cells whose names are in the range (`after`, `upto`]. `None`
    /// leaves that end of the range unbounded.
    fn indexes(&self, after: Option<NameRef<'_>>, upto: Option<NameRef<'_>>) -> Range<usize> {
        let beyond = |name: NameRef<'_>| self.cells.partition_point(|it| it.name() <= name);
        after.map_or(0, beyond)..upto.map_or(self.len(), beyond)
    }

    /// Stores a cell, and returns the previous cell with the same name.
    pub(crate) fn insert(&mut self, mut cell: StoredCell, base: &Base) -> Option<StoredCell> {
        self.templates.share(&mut cell);
        // A cell that sorts last is appended without a search, which makes sorted input fast.
        let is_last = self.cells.last().is_none_or(|it| it.name() < cell.name());
        let index = if is_last {
            self.len()
        } else {
            self.position(cell.name())
        };
        if self.nth(index).is_none_or(|it| it.name() != cell.name()) {
            self.cells.insert(index, cell, base);
            return None;
        }
        let old = self.cells.replace(index, cell, base);
        self.templates.release(&old);
        Some(old)
    }

    pub(crate) fn remove(&mut self, name: NameRef<'_>, base: &Base) -> Option<StoredCell> {
        let index = self.position(name);
        self.nth(index).filter(|it| it.name() == name)?;
        let old = self.cells.remove(index, base);
        self.templates.release(&old);
        Some(old)
    }
}

//! The parts of a key as a request at one time finds them. Counters, objects and sets build on
//! this.

use super::groups::Group;
use super::list::LifeFilter;
use super::lives::Lives;
use super::parts::Parts;
use super::stored::StoredCell;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::Value;
use crate::core::write::cell::{NameRef, ValueType};

#[derive(Debug, Clone, Copy)]
pub(super) struct LiveParts<'a> {
    pub(super) parts: &'a Parts,
    pub(super) lives: &'a Lives,
    pub(super) now: Timestamp,
    /// Passes the lives that have a value.
    filter: LifeFilter,
    are_all_live: bool,
}

impl<'a> LiveParts<'a> {
    pub(super) fn at(now: Timestamp, parts: &'a Parts, lives: &'a Lives) -> Self {
        let mut count = 0;
        let groups = parts.groups().live_at(now).inspect(|_| count += 1);
        Self {
            parts,
            lives,
            now,
            filter: LifeFilter::of(groups.map(|it| it.key.life)),
            are_all_live: count == parts.groups().len(),
        }
    }

    /// True if one of the key's cells has a value.
    pub(super) fn includes(self, cell: &StoredCell) -> bool {
        let is_live = |group: &Group| self.now < group.live_until();
        !cell.is_tombstone()
            && (self.are_all_live
                || self.filter.passes(cell)
                    && self.parts.group_of(cell, self.lives).is_some_and(is_live))
    }

    /// Returns the cell with this name, if it has a value.
    pub(super) fn get(self, name: NameRef<'_>) -> Option<&'a StoredCell> {
        self.parts.cells().get(name).filter(|it| self.includes(it))
    }

    /// Returns the cells that have a value, in the order of their names.
    pub(super) fn cells(self) -> impl Iterator<Item = &'a StoredCell> {
        self.effective(None, None)
            .filter(move |it| self.includes(it))
    }

    /// Like [`LiveParts::cells`], for the names beyond `after` and up to `upto`.
    pub(super) fn between(
        self,
        after: NameRef<'a>,
        upto: Option<NameRef<'a>>,
    ) -> impl Iterator<Item = &'a StoredCell> {
        let cells = self.effective(Some(after), upto);
        cells.filter(move |it| self.includes(it))
    }

    /// Returns the cells in a range of names that have a value or hide a part of the version, and
    /// perhaps some expired ones.
    pub(super) fn effective(
        self,
        after: Option<NameRef<'a>>,
        upto: Option<NameRef<'a>>,
    ) -> impl Iterator<Item = &'a StoredCell> {
        self.parts
            .cells()
            .effective(after, upto, self.filter, self.parts.base())
    }

    /// Returns the [effective](Self::effective) cells for one field, and perhaps a few others of
    /// it.
    pub(super) fn copies_of(self, label: &[u8]) -> impl Iterator<Item = &'a StoredCell> {
        self.parts.cells().copies_of(label, self.filter)
    }

    /// Returns the cells of one type that have a value or hide a part of the version.
    pub(super) fn overrides(self, value_type: ValueType) -> impl Iterator<Item = &'a StoredCell> {
        let cells = self.effective(None, None);
        cells.filter(move |cell| cell.name().value_type() == value_type)
    }

    pub(super) fn groups(self) -> impl Iterator<Item = &'a Group> {
        self.parts.groups().live_at(self.now)
    }

    /// Returns the value on which the cells build, unless it has expired.
    pub(super) fn version(self) -> Option<&'a Value> {
        self.lives.value_at(self.now)
    }

    /// Returns the next time at which the version or a cell expires.
    pub(super) fn next_end(self) -> Option<Timestamp> {
        let version = self.version().map(|_| self.lives.term().deadline);
        self.groups().map(Group::live_until).chain(version).min()
    }

    /// Returns the bytes of the version and the cells that a reader may see.
    pub(super) fn bytes(self) -> usize {
        let version = self.version().map_or(0, Value::size);
        version.saturating_sub(self.parts.hidden().bytes) + self.cell_bytes()
    }

    /// Like [`LiveParts::bytes`], without the version.
    pub(super) fn cell_bytes(self) -> usize {
        self.groups().map(|it| it.sums.bytes).sum()
    }
}

//! The Redis strings of one key: one cell for each incarnation (protocol §22, ADR 46).
//!
//! Sites that create a key concurrently each begin an incarnation, and neither erases the other's.
//! The incarnation with the latest SET or change of deadline (touch) *leads*: its string is the
//! key's value. It leads even after it has expired, because older strings would otherwise reappear.
//! An expired string keeps its bytes, because a late touch may revive the string and carries no
//! value.
//!
//! Invariant: [`Strings::elect`] has run since the last change of a string or a TTL override.

use std::sync::Arc;

use super::ttl_overrides::TtlOverrides;
use crate::core::accounting::weights;
use crate::core::clock::Clock;
use crate::core::crdt::sequence::time_bounds::TimeBounds;
use crate::core::crdt::sequence::{Sequence, Summary};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::boxes::integer;
use crate::core::write::cell::{Cell, CellName, NameRef};
use crate::core::write::incarnation::Incarnation;

/// A string cell other than a tombstone, together with the cell's deadline after any TTL override.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StringIncarnation<'a> {
    pub(crate) cell: &'a Arc<Cell>,
    pub(crate) incarnation: Incarnation,
    pub(crate) deadline: Timestamp,
    /// The ID of the latest write that has set the string (a save) or its deadline (a touch).
    activity: WriteId,
}

impl<'a> StringIncarnation<'a> {
    fn of(cell: &'a Arc<Cell>, ttl_overrides: &TtlOverrides) -> Option<Self> {
        let incarnation = Incarnation::begun_by(cell.value().and(cell.name.string_origin())?);
        let ttl_override = ttl_overrides.get(incarnation);
        let own_deadline = cell.deadline.unwrap_or(Timestamp::MAX);
        Some(Self {
            cell,
            incarnation,
            deadline: ttl_override.map_or(own_deadline, |it| it.deadline),
            activity: ttl_override.map_or(cell.id, |it| it.id.max(cell.id)),
        })
    }

    /// True if the string replaces the value of the key's version, and so belongs to the version's
    /// incarnation.
    pub(crate) fn is_rewrite(self) -> bool {
        matches!(self.cell.name, CellName::Rewrite(_))
    }

    /// Returns the time that the GC horizon must reach before the string can be collected. After
    /// that, no concurrent write can extend the string's deadline.
    pub(crate) fn due_at(self) -> Timestamp {
        self.deadline.max(self.activity.timestamp)
    }
}

/// The string that gives the key's value.
#[derive(Debug, Clone)]
pub(crate) struct WinningString {
    pub(crate) cell: Arc<Cell>,
    pub(crate) incarnation: Incarnation,
    pub(crate) deadline: Timestamp,
    /// See [`StringIncarnation::due_at`].
    pub(crate) due_at: Timestamp,
    /// True once the store has marked the string as expired. The string then stays hidden even from
    /// a reader whose clock is before the deadline.
    pub(crate) is_removed: bool,
}

impl WinningString {
    /// True if the string is an integer, which takes increments like that of a PUT.
    pub(crate) fn is_counter(&self) -> bool {
        let json = self.cell.value().filter(|it| !it.is_raw());
        json.is_some_and(|it| integer(it.as_ref()).is_some())
    }
}

/// True for the tombstone of a string. That of a `Rewrite` ends the key's version, and is collected
/// only together with it.
fn is_ended_string(cell: &Cell) -> bool {
    cell.is_tombstone() && matches!(cell.name, CellName::String(_))
}

/// The number of a key's string tombstones, and the range of their write times. A SET overwrites
/// one string of the key, and turns the other strings into these tombstones.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EndedStrings {
    pub(crate) count: usize,
    pub(crate) written: TimeBounds,
}

impl EndedStrings {
    fn include(&mut self, cell: &Cell) {
        if is_ended_string(cell) {
            self.count += 1;
            self.written.include(cell.id.timestamp);
        }
    }
}

/// A summary of adjacent string cells, which lets a search skip all those cells.
#[derive(Debug, Clone, Default)]
struct StringSummary {
    /// The latest write of each writer.
    writes: Clock,
    has_value: bool,
    ended: EndedStrings,
}

impl Summary<Arc<Cell>> for StringSummary {
    const ITEMS_MAX: usize = 16;
    type Context = ();

    fn add_item(&mut self, cell: &Arc<Cell>, (): &()) {
        self.writes.raise(cell.id.writer, cell.id.timestamp);
        self.has_value |= !cell.is_tombstone();
        self.ended.include(cell);
    }

    fn add(&mut self, other: &Self) {
        self.writes.merge(&other.writes);
        self.has_value |= other.has_value;
        self.ended.count += other.ended.count;
        self.ended.written.add(other.ended.written);
    }
}

/// The string cells of one key, and the one among them that gives the key's value.
#[derive(Debug, Clone, Default)]
pub(crate) struct Strings {
    /// The cells, sorted by name: the oldest incarnation first, and a `Rewrite` last.
    cells: Sequence<Arc<Cell>, StringSummary>,
    /// The string that gives the key's value. `None` if all strings are tombstones, or if the key's
    /// version gives the value.
    leader: Option<WinningString>,
}

/// The methods that change the state.
impl Strings {
    /// Stores a cell in place of any cell with the same name.
    pub(crate) fn insert(&mut self, cell: Arc<Cell>) {
        match self.search(&cell.name) {
            Ok(at) => drop(self.cells.replace(at, cell, &())),
            Err(at) => self.cells.insert(at, cell, &()),
        }
    }

    pub(crate) fn remove(&mut self, name: &CellName) {
        if let Ok(at) = self.search(name) {
            self.cells.remove(at, &());
        }
    }

    /// Drops the cells for which `admits` returns false, because a new PUT or DELETE has erased
    /// them. Only the oldest strings and the `Rewrite` cell can be affected.
    pub(super) fn retain_admitted(&mut self, admits: impl Fn(&Cell) -> bool) {
        if self.has_rewrite() && !admits(&self.cells[self.len() - 1]) {
            self.cells.remove(self.len() - 1, &());
        }
        if let erased @ 1.. = self.cells.partition_point(|it| !admits(it)) {
            self.cells = self.cells.range(erased..self.len()).cloned().collect();
        }
    }

    /// Chooses the string that gives the key's value (the leader): the string whose value or
    /// deadline was written last. `version_touch` is the latest change of the deadline of the key's
    /// PUT. If that change is even later, the PUT gives the value, and there is no leader.
    pub(super) fn elect(&mut self, ttl_overrides: &TtlOverrides, version_touch: Option<WriteId>) {
        let removed_at = self
            .leader
            .take()
            .filter(|it| it.is_removed)
            .map(|it| it.deadline);
        let latest = self
            .incarnations(ttl_overrides)
            .max_by_key(|it| it.activity);
        self.leader = latest
            .filter(|it| Some(it.activity) >= version_touch)
            .map(|it| WinningString {
                cell: it.cell.clone(),
                incarnation: it.incarnation,
                deadline: it.deadline,
                due_at: it.due_at(),
                is_removed: removed_at == Some(it.deadline),
            });
    }

    /// Marks the string that gives the key's value as removed, if the string's deadline satisfies
    /// `has_passed`.
    pub(crate) fn expire(&mut self, has_passed: impl Fn(Timestamp) -> bool) {
        if let Some(leader) = &mut self.leader {
            leader.is_removed |= has_passed(leader.deadline);
        }
    }
}

/// The methods that only read the state.
impl Strings {
    pub(crate) fn len(&self) -> usize {
        self.cells.len()
    }

    pub(crate) fn get(&self, name: &CellName) -> Option<&Arc<Cell>> {
        self.cells.get(self.search(name).ok()?)
    }

    fn search(&self, name: &CellName) -> Result<usize, usize> {
        let at = self.cells.partition_point(|it| it.name < *name);
        self.cells
            .get(at)
            .filter(|it| it.name == *name)
            .map(|_| at)
            .ok_or(at)
    }

    /// Iterates over the cells whose names sort after `after`. As an optimization, cells that were
    /// written at or before `since` may be skipped.
    pub(crate) fn written_since<'a>(
        &'a self,
        after: Option<NameRef<'a>>,
        since: Option<Timestamp>,
    ) -> impl Iterator<Item = &'a Arc<Cell>> {
        let start = self
            .cells
            .partition_point(|it| Some(NameRef::from(&it.name)) <= after);
        self.cells.search_in(start..self.len(), move |it| {
            Some(it.writes.highest()) > since
        })
    }

    /// Calls `visit` with the latest write ID of each writer among the strings, and perhaps with
    /// earlier IDs too.
    pub(crate) fn visit_ids(&self, mut visit: impl FnMut(WriteId)) {
        match self.cells.summary() {
            Some(summary) => summary.writes.write_ids().for_each(visit),
            None => self.cells.unsummarized().iter().for_each(|it| visit(it.id)),
        }
    }

    /// True if a string or a string's tombstone belongs to `incarnation`.
    pub(crate) fn has_incarnation(&self, incarnation: Incarnation) -> bool {
        let incarnation_of =
            |cell: &Arc<Cell>| cell.name.string_origin().map(Incarnation::begun_by);
        self.cells.last().and_then(incarnation_of) == Some(incarnation) || {
            let start = self.cells.partition_point(
                |it| matches!(it.name, CellName::String(id) if id.timestamp < incarnation.began()),
            );
            let incarnations = self
                .cells
                .range(start..self.len())
                .filter_map(incarnation_of);
            incarnations
                .take_while(|it| it.began() == incarnation.began())
                .any(|it| it == incarnation)
        }
    }

    pub(crate) fn ended(&self) -> EndedStrings {
        let mut ended = self.cells.summary().map_or_default(|it| it.ended);
        for cell in self.cells.unsummarized() {
            ended.include(cell);
        }
        ended
    }

    /// Iterates over the tombstones that were written at or before `upto`.
    pub(crate) fn ended_upto(&self, upto: Timestamp) -> impl Iterator<Item = &Arc<Cell>> {
        let cells = self.cells.search(move |it| it.ended.written.first <= upto);
        cells.filter(move |it| is_ended_string(it) && it.id.timestamp <= upto)
    }

    pub(crate) fn leader(&self) -> Option<&WinningString> {
        self.leader.as_ref()
    }

    pub(super) fn has_rewrite(&self) -> bool {
        self.cells
            .last()
            .is_some_and(|it| matches!(it.name, CellName::Rewrite(_)))
    }

    pub(crate) fn incarnations<'a>(
        &'a self,
        ttl_overrides: &'a TtlOverrides,
    ) -> impl Iterator<Item = StringIncarnation<'a>> {
        self.cells
            .search(|it| it.has_value)
            .filter_map(|cell| StringIncarnation::of(cell, ttl_overrides))
    }

    /// Returns the names of the strings that a SET at `now` turns into tombstones, apart from any
    /// string that the SET overwrites. The oldest string is left out once expired, because a
    /// partitioned site may still be extending that string's deadline.
    pub(crate) fn rivals<'a>(
        &'a self,
        ttl_overrides: &'a TtlOverrides,
        now: Timestamp,
    ) -> impl Iterator<Item = &'a CellName> {
        let begun = self
            .incarnations(ttl_overrides)
            .filter(|it| !it.is_rewrite())
            .enumerate();
        let ended = begun.filter(move |(index, it)| *index > 0 || now < it.deadline);
        ended.map(|(_, it)| &it.cell.name)
    }

    /// Returns the memory of the string cells, not counting their values.
    pub(crate) fn weight(&self) -> usize {
        size_of::<Self>() + self.cells.len() * (size_of::<usize>() + weights::CELL)
    }
}

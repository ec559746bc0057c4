//! The cells of one key, in the order of their names.
//!
//! The cells lie in short sorted vectors that grow in small steps. The nodes of a B-tree would stay
//! half empty, and its first node would be far too large for a counter.
//!
//! In an outage, a small set can gather millions of tombstones. Each run therefore has a summary,
//! by which scans skip it, and the copies of a list share the runs that neither has changed.

use std::collections::VecDeque;

use super::base::Base;
use super::sequence::{grow_by_one, shrink};
use super::stored::StoredCell;
use super::templates::Templates;
use crate::core::id::timestamp::Timestamp;
use crate::core::store::schedule::{ByCleanup, Cleanup};
use crate::core::write::cell::NameRef;

/// A run with this many cells is split before it takes another.
const RUN_LENGTH_MAX: usize = 64;

#[derive(Debug, Clone)]
struct Run {
    cells: triomphe::Arc<Vec<StoredCell>>,
    /// The number of tombstones that hide no part of the version.
    garbage: usize,
    /// For each kind of those, the time of the first collection.
    due: ByCleanup<Timestamp>,
    /// The latest timestamp of any cell.
    newest: Timestamp,
}

/// Returns the kind of a tombstone that hides no part of the version.
fn garbage_kind(cell: &StoredCell, base: &Base) -> Option<Cleanup> {
    cell.cleanup().filter(|_| base.part(cell.name()).is_none())
}

impl Run {
    fn of(cells: Vec<StoredCell>, base: &Base) -> Self {
        let mut run = Self {
            cells: cells.into(),
            garbage: 0,
            due: ByCleanup::NEVER,
            newest: Timestamp::ZERO,
        };
        (0..run.cells.len()).for_each(|at| run.note_added(at, base));
        run
    }

    fn cells_mut(&mut self) -> &mut Vec<StoredCell> {
        triomphe::Arc::make_mut(&mut self.cells)
    }

    fn note_added(&mut self, at: usize, base: &Base) {
        let cell = &self.cells[at];
        self.newest = self.newest.max(cell.id().timestamp);
        if let Some(kind) = garbage_kind(cell, base) {
            self.garbage += 1;
            self.due[kind] = self.due[kind].min(cell.due_at());
        }
    }

    fn note_removed(&mut self, cell: &StoredCell, base: &Base) {
        if self.newest == cell.id().timestamp {
            let times = self.cells.iter().map(|it| it.id().timestamp);
            self.newest = times.max().unwrap_or_default();
        }
        let Some(kind) = garbage_kind(cell, base) else {
            return;
        };
        self.garbage -= 1;
        if self.due[kind] == cell.due_at() {
            let rest = self
                .cells
                .iter()
                .filter(|it| garbage_kind(it, base) == Some(kind));
            self.due[kind] = rest.map(StoredCell::due_at).min().unwrap_or(Timestamp::MAX);
        }
    }

    fn search(&self, name: NameRef<'_>) -> Result<usize, usize> {
        self.cells.binary_search_by(|it| it.name().cmp(&name))
    }
}

/// A set of cells with distinct names. All calls must pass the same [`Base`].
#[derive(Debug, Clone, Default)]
pub(super) struct CellList {
    /// No run is empty.
    runs: VecDeque<Run>,
    len: usize,
    templates: Templates,
}

impl CellList {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn templates(&self) -> &Templates {
        &self.templates
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &StoredCell> {
        self.runs.iter().flat_map(|run| run.cells.iter())
    }

    /// Iterates over the cells that affect the value, within a range of names.
    pub(super) fn effective<'a>(
        &'a self,
        after: Option<NameRef<'a>>,
        upto: Option<NameRef<'a>>,
        base: &'a Base,
    ) -> impl Iterator<Item = &'a StoredCell> {
        let cells = self.scan(after, upto, |run| run.garbage < run.cells.len());
        cells.filter(|it| garbage_kind(it, base).is_none())
    }

    /// Iterates over the cells beyond `after`, but may omit those that are not later than `since`.
    pub(super) fn written_since<'a>(
        &'a self,
        after: Option<NameRef<'a>>,
        since: Option<Timestamp>,
    ) -> impl Iterator<Item = &'a StoredCell> {
        self.scan(after, None, move |run| Some(run.newest) > since)
    }

    /// Iterates over the tombstones of one kind that can be collected at the horizon `upto`.
    pub(super) fn garbage<'a>(
        &'a self,
        kind: Cleanup,
        upto: Timestamp,
        base: &'a Base,
    ) -> impl Iterator<Item = &'a StoredCell> {
        let cells = self.scan(None, None, move |run| {
            run.garbage > 0 && run.due[kind] <= upto
        });
        cells.filter(move |it| it.due_at() <= upto && garbage_kind(it, base) == Some(kind))
    }

    /// Returns the time of the first collection of each kind.
    pub(super) fn collection_times(&self) -> ByCleanup<Timestamp> {
        let mut times = ByCleanup::NEVER;
        for run in &self.runs {
            for kind in Cleanup::ALL {
                times[kind] = times[kind].min(run.due[kind]);
            }
        }
        times
    }

    /// Iterates over a range of names within the selected runs. `None` leaves an end open.
    fn scan<'a>(
        &'a self,
        after: Option<NameRef<'a>>,
        upto: Option<NameRef<'a>>,
        selects: impl Fn(&Run) -> bool,
    ) -> impl Iterator<Item = &'a StoredCell> {
        let first = after.map_or(0, |name| self.run_for(name));
        let end = upto.map_or(usize::MAX, |name| self.run_for(name) + 1);
        let runs = self.runs.range(first..).take(end.saturating_sub(first));
        runs.filter(move |run| selects(run))
            .flat_map(move |run| {
                &run.cells[run.cells.partition_point(|it| Some(it.name()) <= after)..]
            })
            .take_while(move |it| upto.is_none_or(|last| it.name() <= last))
    }

    /// Iterates over the cells, but may omit those that are earlier than `time`.
    pub(super) fn written_from(&self, time: Timestamp) -> impl Iterator<Item = &StoredCell> {
        self.scan(None, None, move |run| run.newest >= time)
    }

    /// Iterates over the cells of all lives for one field. The one that they share comes first.
    pub(super) fn copies_of<'a>(&'a self, label: &[u8]) -> impl Iterator<Item = &'a StoredCell> {
        let first = NameRef::Field(label, None);
        let mut runs = self.runs.range(self.run_for(first)..);
        let start = runs.next().map_or(&[][..], |run| {
            &run.cells[run.cells.partition_point(|it| it.name() < first)..]
        });
        let cells = start.iter().chain(runs.flat_map(|run| run.cells.iter()));
        cells.take_while(move |it| matches!(it.name(), NameRef::Field(own, _) if own == label))
    }

    /// Returns the number of places, of which each has one cell or none.
    pub(super) fn place_count(&self) -> usize {
        self.runs.len() * RUN_LENGTH_MAX
    }

    pub(super) fn at_place(&self, place: usize) -> Option<&StoredCell> {
        self.runs
            .get(place / RUN_LENGTH_MAX)?
            .cells
            .get(place % RUN_LENGTH_MAX)
    }

    pub(super) fn get(&self, name: NameRef<'_>) -> Option<&StoredCell> {
        let run = self.runs.get(self.run_for(name))?;
        run.search(name).ok().map(|at| &run.cells[at])
    }

    /// Returns the index of the run to which `name` belongs. Sorted input needs one comparison.
    fn run_for(&self, name: NameRef<'_>) -> usize {
        let begins_by = |run: &Run| run.cells[0].name() <= name;
        match self.runs.len() {
            0 | 1 => 0,
            count if begins_by(&self.runs[count - 1]) => count - 1,
            _ => self.runs.partition_point(begins_by).saturating_sub(1),
        }
    }

    /// Stores a cell, and returns the one that had its name.
    pub(super) fn insert(&mut self, mut cell: StoredCell, base: &Base) -> Option<StoredCell> {
        self.templates.share(&mut cell);
        let index = self.run_for(cell.name());
        let found = self
            .runs
            .get(index)
            .map_or(Err(0), |run| run.search(cell.name()));
        match found {
            Ok(at) => {
                let run = &mut self.runs[index];
                let old = std::mem::replace(&mut run.cells_mut()[at], cell);
                run.note_added(at, base);
                run.note_removed(&old, base);
                self.templates.release(&old);
                Some(old)
            }
            Err(at) => {
                self.insert_new(index, at, cell, base);
                None
            }
        }
    }

    fn insert_new(&mut self, index: usize, at: usize, cell: StoredCell, base: &Base) {
        self.len += 1;
        if self.runs.is_empty() {
            self.runs = [Run::of(vec![cell], base)].into();
            return;
        }
        let run = &mut self.runs[index];
        let cells = run.cells_mut();
        grow_by_one(cells);
        cells.insert(at, cell);
        if cells.len() <= RUN_LENGTH_MAX {
            return run.note_added(at, base);
        }
        let upper = Run::of(cells.split_off(RUN_LENGTH_MAX / 2), base);
        shrink(cells);
        *run = Run::of(std::mem::take(cells), base);
        self.runs.insert(index + 1, upper);
    }

    pub(super) fn remove(&mut self, name: NameRef<'_>, base: &Base) -> Option<StoredCell> {
        let index = self.run_for(name);
        let run = self.runs.get_mut(index)?;
        let at = run.search(name).ok()?;
        let old = run.cells_mut().remove(at);
        run.note_removed(&old, base);
        if run.cells.is_empty() {
            self.runs.remove(index);
        } else {
            shrink(run.cells_mut());
        }
        if self.runs.len() <= self.runs.capacity() / 4 {
            self.runs.shrink_to_fit();
        }
        self.len -= 1;
        self.templates.release(&old);
        Some(old)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;
    use crate::core::store::weights;
    use crate::core::testing::write_id;
    use crate::core::write::cell::{Cell, CellContent, CellName};

    #[test]
    fn a_member_of_any_length_keeps_its_exact_deadline() {
        assert_eq!(size_of::<StoredCell>(), 40, "the offset takes no memory");
        let wrap = Timestamp::from_ms(1 << 32);
        let deadlines = [
            Timestamp::from_ms(wrap.ms() - 1),
            wrap,
            wrap.next(),
            Timestamp::MAX,
        ];
        let mut list = CellList::default();
        for deadline in deadlines.map(Some).into_iter().chain([None]) {
            for length in 0..30 {
                let cell = Arc::new(Cell {
                    name: CellName::Member("m".repeat(length).into()),
                    id: write_id(1, 1),
                    deadline,
                    content: CellContent::Member,
                    tag: None,
                });
                list.insert(cell.clone().into(), &Base::default());
                assert_eq!(list.get((&cell.name).into()).unwrap().to_cell(), cell);
            }
        }
        assert_eq!(list.templates.weight(), weights::CELL);
    }

    #[test]
    fn the_list_agrees_with_a_btree_while_it_grows_and_shrinks() {
        let mut list = CellList::default();
        let mut expected = BTreeMap::new();
        let base = &Base::default();
        for step in 0..3_000_u16 {
            let number = usize::from(step) * 37 % 601;
            // Every third label is too long to be stored inline.
            let label = format!("{number:0width$}", width = number % 3 * 12).into();
            let (name, content) = match (number % 5, step % 4) {
                (0, _) => (CellName::Increment(label), CellContent::Amount(step.into())),
                (_, 0) => (CellName::Member(label), CellContent::Removed),
                _ => (CellName::Member(label), CellContent::Member),
            };
            let (old, expected_old) = if step / 700 % 2 == 0 {
                let cell = Arc::new(Cell {
                    tag: None,
                    name: name.clone(),
                    id: write_id(step % 3 + 1, u64::from(step) + 1),
                    deadline: None,
                    content,
                });
                (
                    list.insert(cell.clone().into(), base),
                    expected.insert(name, cell),
                )
            } else {
                (list.remove((&name).into(), base), expected.remove(&name))
            };
            assert_eq!(old.map(|it| it.to_cell()), expected_old);
            let tombstones = expected.values().filter(|it| it.is_tombstone());
            let first = tombstones.clone().map(|it| it.id.timestamp).min();
            assert_eq!(
                list.collection_times()[Cleanup::CollectDeleted],
                first.unwrap_or(Timestamp::MAX)
            );
            assert!(
                list.garbage(Cleanup::CollectDeleted, Timestamp::MAX, base)
                    .map(StoredCell::to_cell)
                    .eq(tombstones.cloned())
            );
            assert_eq!(list.len(), expected.len());
            assert!(list.templates.weight() <= list.len().min(6) * weights::CELL);
        }
        assert!(
            list.iter()
                .map(StoredCell::to_cell)
                .eq(expected.into_values())
        );
    }
}

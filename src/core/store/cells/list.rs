//! The cells of one key, in the order of their names.
//!
//! The cells lie in short sorted vectors that grow in small steps. The nodes of a B-tree would stay
//! half empty, and its first node would be far too large for a counter.

use std::sync::Arc;

use super::stored::{NameRef, StoredCell};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::store::weights;
use crate::core::write::cell::{Cell, CellContent, CellName};

/// A run with this many cells is split before it takes another.
const RUN_LENGTH_MAX: usize = 64;

#[derive(Debug, Clone, Default)]
struct Run {
    cells: Vec<StoredCell>,
    /// The number of tombstones in `cells`. A search for them skips the runs without any.
    tombstones: usize,
}

impl Run {
    fn of(cells: Vec<StoredCell>) -> Self {
        Self {
            tombstones: cells.iter().filter(|it| it.is_tombstone()).count(),
            cells,
        }
    }

    fn search(&self, name: NameRef<'_>) -> Result<usize, usize> {
        self.cells.binary_search_by(|it| it.name().cmp(&name))
    }
}

/// A set of cells with distinct names.
#[derive(Debug, Clone, Default)]
pub(super) struct CellList {
    /// No run is empty.
    runs: Vec<Run>,
    len: usize,
    /// The templates of the members in the order of their traits, each with its number of members.
    templates: Vec<(Arc<Cell>, usize)>,
}

impl CellList {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Returns the memory of the templates.
    pub(super) fn shared_weight(&self) -> usize {
        self.templates.len() * weights::CELL
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &StoredCell> {
        self.runs.iter().flat_map(|run| &run.cells)
    }

    pub(super) fn tombstones(&self) -> impl Iterator<Item = &StoredCell> {
        let runs = self.runs.iter().filter(|run| run.tombstones > 0);
        runs.flat_map(|run| &run.cells)
            .filter(|it| it.is_tombstone())
    }

    pub(super) fn into_cells(self) -> impl Iterator<Item = StoredCell> {
        self.runs.into_iter().flat_map(|run| run.cells)
    }

    pub(super) fn get(&self, name: NameRef<'_>) -> Option<&StoredCell> {
        let run = self.runs.get(self.run_for(name))?;
        run.search(name).ok().map(|at| &run.cells[at])
    }

    /// Returns the index of the run to which `name` belongs. Sorted input needs one comparison.
    fn run_for(&self, name: NameRef<'_>) -> usize {
        let begins_by = |run: &Run| run.cells[0].name() <= name;
        match &self.runs[..] {
            [] | [_] => 0,
            [.., last] if begins_by(last) => self.runs.len() - 1,
            [_, later @ ..] => later.partition_point(begins_by),
        }
    }

    /// Stores a cell, and returns the one that had its name.
    pub(super) fn insert(&mut self, mut cell: StoredCell) -> Option<StoredCell> {
        self.share_template(&mut cell);
        let index = self.run_for(cell.name());
        let found = self
            .runs
            .get(index)
            .map_or(Err(0), |run| run.search(cell.name()));
        match found {
            Ok(at) => {
                let run = &mut self.runs[index];
                run.tombstones += usize::from(cell.is_tombstone());
                let old = std::mem::replace(&mut run.cells[at], cell);
                run.tombstones -= usize::from(old.is_tombstone());
                self.release_template(&old);
                Some(old)
            }
            Err(at) => {
                self.insert_new(index, at, cell);
                None
            }
        }
    }

    fn insert_new(&mut self, index: usize, at: usize, cell: StoredCell) {
        self.len += 1;
        if self.runs.is_empty() {
            self.runs = vec![Run::of(vec![cell])];
            return;
        }
        let run = &mut self.runs[index];
        if run.cells.len() == run.cells.capacity() {
            run.cells.reserve_exact(run.cells.len() / 8 + 1);
        }
        run.tombstones += usize::from(cell.is_tombstone());
        run.cells.insert(at, cell);
        if run.cells.len() > RUN_LENGTH_MAX {
            let upper = Run::of(run.cells.split_off(RUN_LENGTH_MAX / 2));
            run.tombstones -= upper.tombstones;
            // Shrinking in place would not make the allocator take back the other half.
            run.cells = run.cells.drain(..).collect();
            self.runs.insert(index + 1, upper);
        }
    }

    pub(super) fn remove(&mut self, name: NameRef<'_>) -> Option<StoredCell> {
        let index = self.run_for(name);
        let run = self.runs.get_mut(index)?;
        let old = run.cells.remove(run.search(name).ok()?);
        run.tombstones -= usize::from(old.is_tombstone());
        if run.cells.is_empty() {
            self.runs.remove(index);
        } else if run.cells.len() <= run.cells.capacity() / 4 * 3 {
            run.cells = run.cells.drain(..).collect();
        }
        if self.runs.len() <= self.runs.capacity() / 4 {
            self.runs.shrink_to_fit();
        }
        self.len -= 1;
        self.release_template(&old);
        Some(old)
    }

    fn share_template(&mut self, cell: &mut StoredCell) {
        if !cell.is_member() {
            return;
        }
        let index = self.find_template(&cell.shared).unwrap_or_else(|index| {
            let template = Cell {
                name: CellName::Member(Arc::default()),
                id: WriteId {
                    timestamp: Timestamp::ZERO,
                    ..cell.id()
                },
                ..Cell::clone(&cell.shared)
            };
            self.templates.reserve_exact(self.templates.len() / 8 + 1);
            self.templates.insert(index, (Arc::new(template), 0));
            index
        });
        let (template, members) = &mut self.templates[index];
        *members += 1;
        cell.shared = template.clone();
    }

    /// Each touch gives later members another deadline, so a set may have many templates.
    fn find_template(&self, member: &Cell) -> Result<usize, usize> {
        fn traits(cell: &Cell) -> impl Ord {
            let kind = (cell.is_tombstone(), cell.content == CellContent::Removed);
            (cell.deadline, kind, cell.id.writer, &cell.tag)
        }
        (self.templates).binary_search_by(|(it, _)| traits(it).cmp(&traits(member)))
    }

    fn release_template(&mut self, cell: &StoredCell) {
        if cell.is_member()
            && let Ok(index) = self.find_template(&cell.shared)
        {
            self.templates[index].1 -= 1;
            if self.templates[index].1 == 0 {
                self.templates.remove(index);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::core::testing::write_id;
    use crate::core::write::cell::CellContent;

    #[test]
    fn the_list_agrees_with_a_btree_while_it_grows_and_shrinks() {
        let mut list = CellList::default();
        let mut expected = BTreeMap::new();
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
                    list.insert(cell.clone().into()),
                    expected.insert(name, cell),
                )
            } else {
                (list.remove((&name).into()), expected.remove(&name))
            };
            assert_eq!(old.map(|it| it.to_cell()), expected_old);
            let tombstones = expected.values().filter(|it| it.is_tombstone());
            assert!(
                list.tombstones()
                    .map(StoredCell::to_cell)
                    .eq(tombstones.cloned())
            );
            assert_eq!(list.len(), expected.len());
            assert!(list.templates.len() <= list.len().min(6));
        }
        assert!(
            list.iter()
                .map(StoredCell::to_cell)
                .eq(expected.into_values())
        );
    }
}

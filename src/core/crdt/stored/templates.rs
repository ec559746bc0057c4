//! The templates that the [stored cells](StoredCell) of one key share.

use std::cmp::Ordering;
use std::sync::Arc;

use super::StoredCell;
use crate::core::accounting::weights;
use crate::core::crdt::sequence::Sequence;
use crate::core::write::cell::{Cell, CellContent, CellName};
use crate::core::write::incarnation::IncarnationTag;

/// A key's templates (the metadata that similar cells share) in sorted order, each with its use
/// count. In the worst case, each cell has its own template. A cell normally stores the low bits of
/// its deadline itself, but a cell with no room for these bits needs a template with its exact
/// deadline.
#[derive(Debug, Clone, Default)]
pub(crate) struct Templates(Sequence<(Arc<Cell>, usize)>);

/// Returns the properties, apart from the deadline, that all cells of one template have in common.
fn traits(cell: &Cell) -> impl Ord {
    let incarnation = match cell.name {
        CellName::FieldOf(_, incarnation) => Some(incarnation),
        _ => None,
    };
    let name = (cell.name.value_type(), incarnation);
    let content = (
        cell.is_tombstone(),
        matches!(cell.content, CellContent::Removed),
    );
    let share = match (&cell.name, cell.share()) {
        (CellName::Share(label, name), Some(share)) => {
            Some((label.is_some(), name, share.first.writer))
        }
        _ => None,
    };
    (content, name, &cell.id.writer, &cell.tag, share)
}

/// Compares `template` with the template that `cell` needs.
fn compare(template: &Arc<Cell>, cell: &StoredCell) -> Ordering {
    if Arc::ptr_eq(template, &cell.shared) {
        return Ordering::Equal;
    }
    let order = template.deadline.cmp(&cell.template_deadline());
    order.then_with(|| traits(template).cmp(&traits(&cell.shared)))
}

impl Templates {
    /// Makes a new cell point to the matching shared template, which is created if needed. A cell
    /// that is stored whole is left alone.
    pub(crate) fn share(&mut self, cell: &mut StoredCell) {
        if !cell.takes_template() {
            return;
        }
        let index = self.position(cell);
        let found = self.0.get(index);
        if found.is_none_or(|(it, _)| compare(it, cell).is_ne()) {
            self.0.insert(index, (cell.to_template(), 0), &());
        }
        cell.shared = self.0.update(index, |(template, users)| {
            *users += 1;
            template.clone()
        });
    }

    /// Decrements the use count of the cell's template, and drops the template when the count
    /// reaches zero.
    pub(crate) fn release(&mut self, cell: &StoredCell) {
        if cell.takes_template() {
            let index = self.position(cell);
            if self.0[index].1 == 1 {
                self.0.remove(index, &());
            } else {
                self.0.update(index, |(_, users)| *users -= 1);
            }
        }
    }

    fn position(&self, cell: &StoredCell) -> usize {
        self.0.partition_point(|(it, _)| compare(it, cell).is_lt())
    }

    /// Iterates over the incarnation tags of the 64 templates with the latest deadlines, the latest
    /// first.
    pub(crate) fn latest_tags(&self) -> impl Iterator<Item = &IncarnationTag> {
        const COUNT: usize = 64;
        let indexes = (0..self.0.len()).rev().take(COUNT);
        indexes.filter_map(|index| self.0[index].0.tag.as_ref())
    }

    pub(crate) fn weight(&self) -> usize {
        self.0.len() * weights::CELL
    }
}

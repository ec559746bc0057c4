//! The templates that the [stored cells](StoredCell) of one key share.

use std::sync::Arc;

use super::sequence::Sequence;
use super::stored::StoredCell;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::store::weights;
use crate::core::write::cell::{Cell, CellContent, CellName};
use crate::core::write::life::LifeTag;

/// The templates in the order of their traits, each with its number of cells. Every touch gives
/// later cells another deadline, so a key may have as many templates as cells.
#[derive(Debug, Clone, Default)]
pub(super) struct Templates(Sequence<(Arc<Cell>, usize)>);

fn traits(cell: &Cell) -> impl Ord {
    let life = match cell.name {
        CellName::FieldOf(_, life) => Some(life),
        _ => None,
    };
    let name = (matches!(cell.name, CellName::Member(_)), life);
    let content = (
        cell.is_tombstone(),
        matches!(cell.content, CellContent::Removed),
    );
    (cell.deadline, content, name, &cell.id.writer, &cell.tag)
}

impl Templates {
    /// Gives a new cell its template, if it takes one.
    pub(super) fn share(&mut self, cell: &mut StoredCell) {
        if !cell.takes_template() {
            return;
        }
        let own = &cell.shared;
        let index = self.position(own);
        if self
            .0
            .get(index)
            .is_none_or(|(it, _)| traits(it) != traits(own))
        {
            let template = Cell {
                name: own.name.with_label(Arc::default()),
                content: if own.is_tombstone() {
                    own.content.clone()
                } else {
                    CellContent::Member
                },
                tag: own.tag.clone(),
                id: WriteId {
                    timestamp: Timestamp::ZERO,
                    ..own.id
                },
                deadline: own.deadline,
            };
            self.0.insert(index, (Arc::new(template), 0));
        }
        let (template, users) = self.0.item_mut(index);
        *users += 1;
        cell.shared = template.clone();
    }

    /// Reverses [`Templates::share`].
    pub(super) fn release(&mut self, cell: &StoredCell) {
        if cell.takes_template() {
            let index = self.position(&cell.shared);
            let (_, users) = self.0.item_mut(index);
            *users -= 1;
            if *users == 0 {
                self.0.remove(index);
            }
        }
    }

    fn position(&self, cell: &Cell) -> usize {
        self.0.partition_point(|(it, _)| traits(it) < traits(cell))
    }

    /// Iterates over the tags, beginning with that of the latest deadline.
    pub(super) fn tags(&self) -> impl Iterator<Item = &LifeTag> {
        self.0.iter().rev().filter_map(|(it, _)| it.tag.as_ref())
    }

    pub(super) fn weight(&self) -> usize {
        self.0.len() * weights::CELL
    }
}

//! The observed reset of a count (protocol §22, ADR 71).
//!
//! A writer keeps its increments in one running total, which is a counter's *total* or a field's
//! *share*. A tombstone would end that cell together with the increments that the remover has not
//! seen. A reset instead records how much of the total it has seen, as in the observed-remove
//! counters of Riak and Redis Enterprise. The cell's value is the difference.
//!
//! ```text
//! event               cell at A               cell at B               count at A, at B
//! B adds 5            5                       5                       5, 5
//! A resets            5, of which 5 removed   5                       absent, 5
//! B adds 3            5, of which 5 removed   8                       absent, 8
//! both get the rest   8, of which 5 removed   8, of which 5 removed   3, 3
//! ```
//!
//! Unlike any other cell, such a cell stems from two writes, and a replica lacks it if it lacks
//! either one.

use serde::{Deserialize, Serialize};

use super::{Cell, CellContent, CellName, WRITE_ID_BYTES};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::incarnation::IncarnationTag;

/// The most bytes that a [`ResetCount`] takes in a message.
pub(crate) const RESET_BYTES: usize = 5 * WRITE_ID_BYTES + 72;

/// A writer's running total, as one of its writes has left it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountState {
    /// That write.
    pub id: WriteId,
    /// The sum of all increments. For a share, these are the units of a
    /// [`Decimal`](crate::core::write::decimal::Decimal).
    pub amount: i128,
    /// The deadline that the write has given the cell.
    pub deadline: Option<Timestamp>,
}

impl CountState {
    /// Returns the state of a total or a share, before any reset is subtracted. A total that was
    /// folded into another one has the amount zero, because the other one has its increments.
    pub(crate) fn of(cell: &Cell) -> Self {
        let amount = match &cell.content {
            CellContent::Reset(reset) => return reset.latest,
            CellContent::Share(share) => share.amount.unwrap_or_default().units(),
            _ => cell.amount(),
        };
        Self {
            id: cell.id,
            amount,
            deadline: cell.deadline,
        }
    }
}

/// A total or a share, of which a reset has removed the increments that it had seen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResetCount {
    /// The first increment. A later PUT or DELETE erases the cell.
    pub first: WriteId,
    /// The cell's incarnation. The cell itself has no tag while it is a tombstone.
    pub tag: Option<IncarnationTag>,
    /// The latest known state of the running total.
    pub latest: CountState,
    /// The state that the reset has seen.
    pub removed: CountState,
    /// The write that has made the reset.
    pub reset: WriteId,
}

impl ResetCount {
    /// Returns the cell by which the write `reset` removes all increments of the live cell `seen`.
    pub(crate) fn removing(seen: &Cell, reset: WriteId) -> Cell {
        let state = CountState::of(seen);
        let count = Self {
            first: seen.first_id(),
            tag: seen.tag.clone(),
            latest: state,
            removed: state,
            reset,
        };
        count.into_cell(seen.name.clone())
    }

    /// Merges two copies of one total or share, of which this is the content of one. The later
    /// increment wins, and so does the reset that has seen more.
    pub(crate) fn merged_with(&self, other: &Cell) -> Cell {
        let order = |it: &Self| (it.removed.id, it.reset);
        let winner = (other.reset())
            .filter(|it| order(it) > order(self))
            .unwrap_or(self);
        let count = Self {
            latest: std::cmp::max_by_key(self.latest, CountState::of(other), |it| it.id),
            ..winner.clone()
        };
        count.into_cell(other.name.clone())
    }

    /// Returns the sum of the increments that the reset has not seen, or `None` if there are none.
    pub fn remainder(&self) -> Option<i128> {
        (self.latest.id > self.removed.id)
            .then(|| self.latest.amount.wrapping_sub(self.removed.amount))
    }

    fn into_cell(self, name: CellName) -> Cell {
        let is_live = self.remainder().is_some();
        Cell {
            name,
            id: self.reset.max(self.latest.id),
            deadline: self.latest.deadline.filter(|_| is_live),
            tag: self.tag.clone().filter(|_| is_live),
            content: CellContent::Reset(Box::new(self)),
        }
    }
}

//! The strings of one key: one cell for each life (protocol §22, ADR 46).
//!
//! Sites that create a key concurrently each begin a life, and neither erases the other's. The life
//! with the latest save or touch *leads*: it gives the key's value, even once it has expired, or
//! the others would return. An expired string stays whole, because a touch carries no value.
//!
//! Invariant: [`Strings::elect`] has run since the last change of a string or a lease.

use std::sync::Arc;

use super::leases::Leases;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::store::weights;
use crate::core::write::cell::{Cell, CellName};
use crate::core::write::life::Life;

/// A string that is no tombstone, under its lease.
#[derive(Debug, Clone, Copy)]
pub(super) struct StringLife<'a> {
    pub(super) cell: &'a Arc<Cell>,
    pub(super) life: Life,
    pub(super) deadline: Timestamp,
    /// The latest save or touch.
    activity: WriteId,
}

impl<'a> StringLife<'a> {
    fn of(cell: &'a Arc<Cell>, leases: &Leases) -> Option<Self> {
        let life = Life::begun_by(cell.value().and(cell.name.string_origin())?);
        let lease = leases.get(life);
        let own_deadline = cell.deadline.unwrap_or(Timestamp::MAX);
        Some(Self {
            cell,
            life,
            deadline: lease.map_or(own_deadline, |it| it.deadline),
            activity: lease.map_or(cell.id, |it| it.id.max(cell.id)),
        })
    }

    /// True if the life is that of the key's version.
    pub(super) fn is_rewrite(self) -> bool {
        matches!(self.cell.name, CellName::Rewrite(_))
    }

    /// Returns the GC horizon from which no concurrent write can extend the life.
    pub(super) fn due_at(self) -> Timestamp {
        self.deadline.max(self.activity.timestamp)
    }
}

/// The string that gives the key's value.
#[derive(Debug, Clone)]
pub(super) struct Leader {
    pub(super) cell: Arc<Cell>,
    pub(super) life: Life,
    pub(super) deadline: Timestamp,
    /// See [`StringLife::due_at`].
    pub(super) due_at: Timestamp,
    /// True once the string counts as removed. It is then hidden even from a slow clock.
    pub(super) is_removed: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Strings {
    /// In the order of their names: the oldest life first, and a rewrite last.
    cells: Vec<Arc<Cell>>,
    /// `None` if all are tombstones, or if the version leads.
    leader: Option<Leader>,
}

/// Changes.
impl Strings {
    /// Stores a cell in place of any with its name.
    pub(super) fn insert(&mut self, cell: Arc<Cell>) {
        match self.cells.binary_search_by(|it| it.name.cmp(&cell.name)) {
            Ok(at) => self.cells[at] = cell,
            Err(at) => {
                self.cells.reserve_exact(1);
                self.cells.insert(at, cell);
            }
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&Cell) -> bool) {
        self.cells.retain(|cell| keeps(cell));
    }

    /// Finds the leader. A PUT competes by its latest touch, which is `version_touch`.
    pub(super) fn elect(&mut self, leases: &Leases, version_touch: Option<WriteId>) {
        let removed_at = self
            .leader
            .take()
            .filter(|it| it.is_removed)
            .map(|it| it.deadline);
        let latest = self.lives(leases).max_by_key(|it| it.activity);
        self.leader = latest
            .filter(|it| Some(it.activity) >= version_touch)
            .map(|it| Leader {
                cell: it.cell.clone(),
                life: it.life,
                deadline: it.deadline,
                due_at: it.due_at(),
                is_removed: removed_at == Some(it.deadline),
            });
    }

    /// Makes the leader count as removed if its deadline satisfies `has_passed`.
    pub(super) fn expire(&mut self, has_passed: impl Fn(Timestamp) -> bool) {
        if let Some(leader) = &mut self.leader {
            leader.is_removed |= has_passed(leader.deadline);
        }
    }
}

/// Queries.
impl Strings {
    pub(super) fn cells(&self) -> &[Arc<Cell>] {
        &self.cells
    }

    pub(super) fn leader(&self) -> Option<&Leader> {
        self.leader.as_ref()
    }

    pub(super) fn has_rewrite(&self) -> bool {
        self.cells
            .last()
            .is_some_and(|it| matches!(it.name, CellName::Rewrite(_)))
    }

    pub(super) fn lives<'a>(&'a self, leases: &'a Leases) -> impl Iterator<Item = StringLife<'a>> {
        self.cells
            .iter()
            .filter_map(|cell| StringLife::of(cell, leases))
    }

    /// Returns the lives that a save at `now` ends, unless it writes to them. The oldest is spared
    /// if it has expired, because a site that is cut off may keep it alive by touches.
    pub(super) fn rivals<'a>(
        &'a self,
        leases: &'a Leases,
        now: Timestamp,
    ) -> impl Iterator<Item = &'a CellName> {
        let begun = self.lives(leases).filter(|it| !it.is_rewrite()).enumerate();
        let ended = begun.filter(move |(index, it)| *index > 0 || now < it.deadline);
        ended.map(|(_, it)| &it.cell.name)
    }

    /// Returns the memory of the structures, without the values.
    pub(super) fn weight(&self) -> usize {
        size_of::<Self>() + self.cells.len() * (size_of::<usize>() + weights::CELL)
    }
}

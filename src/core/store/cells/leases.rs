//! The leases of one key: for each life, the deadline that its latest touch has set.

use std::sync::Arc;

use super::CellHeader;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::Value;
use crate::core::write::cell::{Cell, CellContent, CellName, NameRef};
use crate::core::write::life::Life;

/// A lease's copy of the version's value.
#[derive(Debug, Clone)]
pub(super) enum ValueCopy {
    /// The touch saw no live version in the life, or a string has replaced its value.
    Missing,
    Held(Value),
    /// The deadline of the lease has passed.
    Removed,
}

/// The latest touch of one life.
#[derive(Debug, Clone)]
pub(super) struct Lease {
    pub(super) life: Life,
    pub(super) id: WriteId,
    /// [`Timestamp::MAX`] if the life never expires.
    pub(super) deadline: Timestamp,
    pub(super) copy: ValueCopy,
}

impl Lease {
    pub(super) fn header(&self) -> CellHeader<'_> {
        CellHeader {
            name: NameRef::Lease(&self.life),
            first_id: self.id,
        }
    }

    pub(super) fn to_cell(&self) -> Arc<Cell> {
        Arc::new(Cell {
            name: CellName::Lease(self.life),
            id: self.id,
            deadline: Some(self.deadline).filter(|it| *it < Timestamp::MAX),
            content: match &self.copy {
                ValueCopy::Missing => CellContent::Lease(None),
                ValueCopy::Held(value) => CellContent::Lease(Some(value.clone())),
                ValueCopy::Removed => CellContent::Expired,
            },
            tag: None,
        })
    }

    pub(super) fn held(&self) -> Option<&Value> {
        match &self.copy {
            ValueCopy::Held(value) => Some(value),
            ValueCopy::Missing | ValueCopy::Removed => None,
        }
    }
}

/// Leases in the order of their lives. The only lease of a session takes no allocation.
#[derive(Debug, Clone)]
pub(super) enum Leases {
    One(Lease),
    Other(Vec<Lease>),
}

impl Default for Leases {
    fn default() -> Self {
        Self::Other(Vec::new())
    }
}

impl Leases {
    pub(super) fn as_slice(&self) -> &[Lease] {
        match self {
            Self::One(lease) => std::slice::from_ref(lease),
            Self::Other(leases) => leases,
        }
    }

    pub(super) fn as_mut_slice(&mut self) -> &mut [Lease] {
        match self {
            Self::One(lease) => std::slice::from_mut(lease),
            Self::Other(leases) => leases,
        }
    }

    fn search(&self, life: Life) -> Result<usize, usize> {
        self.as_slice().binary_search_by_key(&life, |it| it.life)
    }

    pub(super) fn get(&self, life: Life) -> Option<&Lease> {
        self.search(life).ok().map(|at| &self.as_slice()[at])
    }

    pub(super) fn get_mut(&mut self, life: Life) -> Option<&mut Lease> {
        self.search(life)
            .ok()
            .map(|at| &mut self.as_mut_slice()[at])
    }

    /// Stores a lease in place of any other of its life.
    pub(super) fn set(&mut self, lease: Lease) {
        match self.search(lease.life) {
            Ok(at) => self.as_mut_slice()[at] = lease,
            Err(_) if self.as_slice().is_empty() => *self = Self::One(lease),
            Err(at) => self.edit(|leases| leases.insert(at, lease)),
        }
    }

    /// Adds or removes leases.
    pub(super) fn edit(&mut self, change: impl FnOnce(&mut Vec<Lease>)) {
        let mut leases = match std::mem::take(self) {
            Self::One(lease) => vec![lease],
            Self::Other(leases) => leases,
        };
        change(&mut leases);
        leases.shrink_to_fit();
        *self = match <[Lease; 1]>::try_from(leases) {
            Ok([lease]) => Self::One(lease),
            Err(leases) => Self::Other(leases),
        };
    }
}

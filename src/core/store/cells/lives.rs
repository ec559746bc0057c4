//! A key's version and its leases, which together decide when each part of the key expires.
//!
//! A lease overrides the deadline of its life. It extends the version only if it has a copy of the
//! value, and reads then use that copy. Replicas thus agree whether or not they had removed the
//! version's own value when the lease arrived.

use std::sync::Arc;

use super::CellHeader;
use super::stored::{NameRef, StoredCell};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::store::weights;
use crate::core::write::cell::{Cell, CellContent, CellName};
use crate::core::write::life::Life;
use crate::core::write::value::OptionalValue;
use crate::core::write::{Content, Value, Version};

/// The version as its write has left it, apart from the removal of an expired value.
#[derive(Debug, Clone)]
struct OwnVersion {
    id: WriteId,
    /// Zero in the tombstone of a DELETE, and [`Timestamp::MAX`] if the value never expires.
    deadline: Timestamp,
    value: OptionalValue,
}

/// A lease's copy of the version's value.
#[derive(Debug, Clone)]
enum ValueCopy {
    /// The touch saw no live version in the life.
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
    deadline: Timestamp,
    copy: ValueCopy,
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

    fn held(&self) -> Option<&Value> {
        match &self.copy {
            ValueCopy::Held(value) => Some(value),
            ValueCopy::Missing | ValueCopy::Removed => None,
        }
    }
}

/// Leases in the order of their lives. The only lease of a session takes no allocation.
#[derive(Debug, Clone)]
enum Leases {
    One(Lease),
    Other(Vec<Lease>),
}

impl Default for Leases {
    fn default() -> Self {
        Self::Other(Vec::new())
    }
}

impl Leases {
    fn as_slice(&self) -> &[Lease] {
        match self {
            Self::One(lease) => std::slice::from_ref(lease),
            Self::Other(leases) => leases,
        }
    }

    fn as_mut_slice(&mut self) -> &mut [Lease] {
        match self {
            Self::One(lease) => std::slice::from_mut(lease),
            Self::Other(leases) => leases,
        }
    }

    fn search(&self, life: Life) -> Result<usize, usize> {
        self.as_slice().binary_search_by_key(&life, |it| it.life)
    }

    /// Adds or removes leases.
    fn edit(&mut self, change: impl FnOnce(&mut Vec<Lease>)) {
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

/// The state of the version under its lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Term {
    /// Zero without a version and for a DELETE, and [`Timestamp::MAX`] if there is no deadline.
    pub(super) deadline: Timestamp,
    pub(super) has_value: bool,
}

impl Term {
    /// Returns the time from which the version has no value: zero if it has none.
    pub(super) fn live_until(self) -> Timestamp {
        if self.has_value {
            self.deadline
        } else {
            Timestamp::ZERO
        }
    }

    /// True if the version had a value, which an expiry has removed.
    pub(super) fn is_removed(self) -> bool {
        !self.has_value && self.deadline > Timestamp::ZERO
    }
}

/// The source of a cell's deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ruler {
    /// The cell expires with the version, because its patch required the key to exist.
    VersionByBasis,
    /// The cell expires with the version, because it is dated before the version's deadline.
    VersionByDate,
    /// The cell expires with its own life.
    Life,
}

/// The version and the leases of one key.
#[derive(Debug, Clone, Default)]
pub(super) struct Lives {
    version: Option<OwnVersion>,
    leases: Leases,
}

/// Changes.
impl Lives {
    /// Adopts the key's new version, and erases the leases that are older than it.
    pub(super) fn set_version(&mut self, version: Option<&Version>) {
        self.version = version.map(|version| OwnVersion {
            id: version.id,
            deadline: match version.content {
                Content::Tombstone => Timestamp::ZERO,
                _ => version.absent_from().unwrap_or(Timestamp::MAX),
            },
            value: OptionalValue::new(version.content.value().cloned()),
        });
        if let Some(version) = version.filter(|_| !self.leases().is_empty()) {
            (self.leases).edit(|leases| leases.retain(|lease| lease.id > version.id));
        }
    }

    /// Stores the lease in `cell`, in place of any other of this life.
    pub(super) fn set_lease(&mut self, life: Life, cell: &Cell) {
        // All copies are equal, so one buffer serves for them.
        let present = self.value().filter(|_| self.version_life() == Some(life));
        let lease = Lease {
            life,
            id: cell.id,
            deadline: cell.deadline.unwrap_or(Timestamp::MAX),
            copy: match &cell.content {
                CellContent::Lease(Some(copy)) => ValueCopy::Held(present.unwrap_or(copy).clone()),
                CellContent::Expired => ValueCopy::Removed,
                _ => ValueCopy::Missing,
            },
        };
        match self.leases.search(life) {
            Ok(at) => self.leases.as_mut_slice()[at] = lease,
            Err(_) if self.leases().is_empty() => self.leases = Leases::One(lease),
            Err(at) => self.leases.edit(|leases| leases.insert(at, lease)),
        }
    }

    pub(super) fn remove_lease(&mut self, life: Life) {
        (self.leases).edit(|leases| leases.retain(|lease| lease.life != life));
    }

    /// Removes the version's value and each copy, if its own deadline is at most `upto`. A value
    /// whose lease has ended earlier stays, because a later lease may lack a copy.
    pub(super) fn expire(&mut self, upto: Timestamp) {
        let is_due = |deadline| deadline <= upto && deadline < Timestamp::MAX;
        if let Some(version) = self.version.as_mut().filter(|it| is_due(it.deadline)) {
            version.value = OptionalValue::new(None);
        }
        for lease in self.leases.as_mut_slice() {
            if is_due(lease.deadline) && lease.held().is_some() {
                lease.copy = ValueCopy::Removed;
            }
        }
    }
}

/// Queries.
impl Lives {
    pub(super) fn is_empty(&self) -> bool {
        self.version.is_none() && self.leases().is_empty()
    }

    pub(super) fn version_id(&self) -> Option<WriteId> {
        self.version.as_ref().map(|it| it.id)
    }

    /// Returns the life of the version, unless there is none or it is a DELETE.
    pub(super) fn version_life(&self) -> Option<Life> {
        let put = self.version.as_ref();
        let put = put.filter(|it| it.deadline > Timestamp::ZERO)?;
        Some(Life::begun_by(put.id))
    }

    /// True if the version is later than a cell with this first write ID.
    pub(super) fn erases(&self, first_id: WriteId) -> bool {
        self.version_id() > Some(first_id)
    }

    pub(super) fn leases(&self) -> &[Lease] {
        self.leases.as_slice()
    }

    pub(super) fn lease(&self, life: Life) -> Option<&Lease> {
        self.leases.search(life).ok().map(|at| &self.leases()[at])
    }

    /// Returns the write ID of one of these cells.
    pub(super) fn id_of(&self, name: &CellName) -> Option<WriteId> {
        match name {
            CellName::Lease(life) => Some(self.lease(*life)?.id),
            _ => None,
        }
    }

    /// Returns the lease that overrides the version's deadline and value.
    fn version_lease(&self) -> Option<&Lease> {
        let lease = self.lease(self.version_life()?);
        lease.filter(|it| !matches!(it.copy, ValueCopy::Missing))
    }

    /// Returns the version's value, even if its deadline has passed.
    pub(super) fn value(&self) -> Option<&Value> {
        match self.version_lease() {
            Some(lease) => lease.held(),
            None => self.version.as_ref()?.value.get(),
        }
    }

    /// Like [`Lives::value`], unless the value has expired at `now`.
    pub(super) fn value_at(&self, now: Timestamp) -> Option<&Value> {
        self.value().filter(|_| now < self.term().deadline)
    }

    pub(super) fn term(&self) -> Term {
        let (deadline, has_value) = match (self.version_lease(), &self.version) {
            (Some(lease), _) => (lease.deadline, lease.held().is_some()),
            (None, Some(version)) => (version.deadline, version.value.get().is_some()),
            (None, None) => (Timestamp::ZERO, false),
        };
        Term {
            deadline,
            has_value,
        }
    }

    /// Returns the version's own content, if a lease overrides it.
    pub(super) fn unleased_content(&self) -> Option<Content> {
        let version = self.version_lease().and(self.version.as_ref())?;
        Some(match (version.value.get().cloned(), version.deadline) {
            (Some(value), Timestamp::MAX) => Content::Value(value),
            (Some(value), deadline) => Content::Expiring(value, deadline),
            (None, deadline) => Content::Expired(deadline),
        })
    }

    /// Returns the source of the deadline of a cell that is no tombstone.
    pub(super) fn ruler(&self, cell: &StoredCell) -> Ruler {
        match cell.tag() {
            Some(tag) if tag.basis.binds_to(self.version_id()) => Ruler::VersionByBasis,
            Some(_) if cell.first_id().timestamp < self.term().deadline => Ruler::VersionByDate,
            _ => Ruler::Life,
        }
    }

    /// Returns the time at which a part expires. `own` is the deadline that it has without a lease.
    pub(super) fn deadline_of(
        &self,
        life: Life,
        follows_version: bool,
        own: Timestamp,
    ) -> Timestamp {
        if follows_version {
            self.term().deadline
        } else {
            self.lease(life).map_or(own, |lease| lease.deadline)
        }
    }

    /// Returns the memory of the further leases, and of the values that the version's record lacks.
    pub(super) fn weight(&self) -> usize {
        let list = match &self.leases {
            Leases::One(_) => 0,
            Leases::Other(leases) => size_of_val(&**leases),
        };
        let others = self.leases().iter();
        let others = others.filter(|lease| Some(lease.life) != self.version_life());
        let own = self.version.as_ref().and_then(|it| it.value.get());
        let values = others.filter_map(Lease::held);
        let values = values.chain(own.filter(|_| self.value().is_none()));
        list + (values.map(|it| weights::allocation(it.size()))).sum::<usize>()
    }
}

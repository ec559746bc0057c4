//! The form in which a key keeps a cell.
//!
//! The members of a set differ only in their texts and timestamps. Each keeps those two, and shares
//! a *template* for the rest: the writer, the deadline, the tag and the content.

use std::sync::Arc;

use super::CellHeader;
use crate::core::id::text::CompactText;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::store::schedule::Cleanup;
use crate::core::store::weights;
use crate::core::write::cell::{Cell, CellContent, CellName, ValueType, hash_with_id};
use crate::core::write::life::{Basis, Life, LifeTag};

/// A borrowed [`CellName`], with the same order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::core::store) enum NameRef<'a> {
    Field(&'a [u8]),
    Member(&'a [u8]),
    Increment(&'a [u8]),
    Total(&'a WriteId),
    Lease(&'a Life),
}

impl<'a> From<&'a CellName> for NameRef<'a> {
    fn from(name: &'a CellName) -> Self {
        match name {
            CellName::Field(label) => Self::Field(label.as_bytes()),
            CellName::Member(label) => Self::Member(label.as_bytes()),
            CellName::Increment(label) => Self::Increment(label.as_bytes()),
            CellName::Total(first) => Self::Total(first),
            CellName::Lease(life) => Self::Lease(life),
        }
    }
}

impl<'a> NameRef<'a> {
    pub(in crate::core::store) fn to_name(self) -> CellName {
        // Every label stems from a `str`.
        let text = || String::from_utf8_lossy(self.label()).into();
        match self {
            Self::Field(_) => CellName::Field(text()),
            Self::Member(_) => CellName::Member(text()),
            Self::Increment(_) => CellName::Increment(text()),
            Self::Total(first) => CellName::Total(*first),
            Self::Lease(life) => CellName::Lease(*life),
        }
    }

    /// Returns the text of the name. That of a total or a lease is empty.
    pub(super) fn label(self) -> &'a [u8] {
        match self {
            Self::Field(label) | Self::Member(label) | Self::Increment(label) => label,
            Self::Total(_) | Self::Lease(_) => &[],
        }
    }

    pub(super) fn value_type(self) -> ValueType {
        match self {
            Self::Field(_) => ValueType::Object,
            Self::Member(_) => ValueType::Set,
            Self::Increment(_) | Self::Total(_) => ValueType::Counter,
            Self::Lease(_) => ValueType::Other,
        }
    }
}

/// A cell in the store, other than a lease.
#[derive(Debug, Clone)]
pub(super) struct StoredCell {
    /// The text of a member. Empty for any other cell.
    member: CompactText,
    timestamp: Timestamp,
    /// The cell itself, or a member's template, whose name and timestamp mean nothing.
    pub(super) shared: Arc<Cell>,
}

impl From<Arc<Cell>> for StoredCell {
    fn from(cell: Arc<Cell>) -> Self {
        let member = match &cell.name {
            CellName::Member(text) => text,
            _ => "",
        };
        Self {
            member: member.into(),
            timestamp: cell.id.timestamp,
            shared: cell,
        }
    }
}

impl StoredCell {
    pub(super) fn is_member(&self) -> bool {
        matches!(self.shared.name, CellName::Member(_))
    }

    pub(super) fn name(&self) -> NameRef<'_> {
        if self.is_member() {
            NameRef::Member(self.member.as_bytes())
        } else {
            NameRef::from(&self.shared.name)
        }
    }

    pub(super) fn to_name(&self) -> CellName {
        if self.is_member() {
            CellName::Member(self.member.as_str().into())
        } else {
            self.shared.name.clone()
        }
    }

    pub(super) fn to_cell(&self) -> Arc<Cell> {
        if !self.is_member() {
            return self.shared.clone();
        }
        Arc::new(Cell {
            name: self.to_name(),
            id: self.id(),
            deadline: self.deadline(),
            content: self.content().clone(),
            tag: self.tag().cloned(),
        })
    }

    pub(super) fn label(&self) -> &str {
        if self.is_member() {
            self.member.as_str()
        } else {
            self.shared.name.label()
        }
    }

    pub(super) fn id(&self) -> WriteId {
        WriteId {
            timestamp: self.timestamp,
            writer: self.shared.id.writer,
        }
    }

    /// See [`Cell::first_id`].
    pub(super) fn first_id(&self) -> WriteId {
        match self.shared.name {
            CellName::Total(first) => first,
            _ => self.id(),
        }
    }

    pub(super) fn deadline(&self) -> Option<Timestamp> {
        self.shared.deadline
    }

    pub(super) fn content(&self) -> &CellContent {
        &self.shared.content
    }

    pub(super) fn is_tombstone(&self) -> bool {
        self.shared.is_tombstone()
    }

    pub(super) fn tag(&self) -> Option<&LifeTag> {
        self.shared.tag.as_ref()
    }

    /// Returns the life that the cell names, or else that of all untagged cells with its deadline.
    pub(super) fn life(&self) -> Life {
        (self.tag()).map_or_else(|| Life::ending_at(self.deadline()), |tag| tag.life)
    }

    pub(super) fn header(&self) -> CellHeader<'_> {
        CellHeader {
            name: self.name(),
            first_id: self.first_id(),
        }
    }

    pub(super) fn amount(&self) -> i128 {
        self.shared.amount()
    }

    /// Returns the cleanup that a tombstone needs, and `None` for any other cell.
    pub(super) fn cleanup(&self) -> Option<Cleanup> {
        match self.content() {
            CellContent::Expired => Some(Cleanup::CollectExpired),
            CellContent::Removed => Some(Cleanup::CollectDeleted),
            _ => None,
        }
    }

    /// Returns the time from which a tombstone can be collected.
    pub(super) fn due_at(&self) -> Timestamp {
        self.deadline().unwrap_or_default().max(self.timestamp)
    }

    /// See [`Cell::bytes`].
    pub(super) fn bytes(&self) -> usize {
        self.shared.bytes() - self.shared.name.label().len() + self.name().label().len()
    }

    /// Returns the memory of the cell, without a member's template.
    pub(super) fn weight(&self) -> usize {
        let name = self.name();
        let rest = match name {
            NameRef::Member(text) => weights::text(text.len()),
            NameRef::Total(_) | NameRef::Lease(_) => weights::CELL,
            NameRef::Field(label) | NameRef::Increment(label) => {
                weights::CELL + weights::allocation(size_of::<usize>() + label.len())
            }
        };
        let value = match self.content() {
            CellContent::Field(value) => weights::allocation(value.size()),
            _ => 0,
        };
        let basis = match self.tag().map(|tag| &tag.basis) {
            Some(Basis::Patch(_)) if !self.is_member() => size_of::<WriteId>(),
            _ => 0,
        };
        weights::CELL_ENTRY + rest + value + basis
    }

    /// Hashes the name and the write ID. The result is the same on every replica.
    pub(super) fn fingerprint(&self) -> u64 {
        hash_with_id(self.name().label(), self.id())
    }
}

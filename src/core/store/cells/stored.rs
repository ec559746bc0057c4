//! The form in which a key keeps a cell.
//!
//! The members of a set differ only in their texts and timestamps. Each keeps those two, and shares
//! a *template* for the rest: the writer, the deadline and the content.

use std::sync::Arc;

use crate::core::id::text::CompactText;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::store::schedule::Cleanup;
use crate::core::store::weights;
use crate::core::write::cell::{Cell, CellContent, CellName, ValueType, hash_with_id};

/// A borrowed [`CellName`], with the same order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::core::store) enum NameRef<'a> {
    Field(&'a [u8]),
    Member(&'a [u8]),
    Increment(&'a [u8]),
    Total(&'a WriteId),
}

impl<'a> From<&'a CellName> for NameRef<'a> {
    fn from(name: &'a CellName) -> Self {
        match name {
            CellName::Field(label) => Self::Field(label.as_bytes()),
            CellName::Member(label) => Self::Member(label.as_bytes()),
            CellName::Increment(label) => Self::Increment(label.as_bytes()),
            CellName::Total(first) => Self::Total(first),
        }
    }
}

impl<'a> NameRef<'a> {
    /// Returns the text of the name. That of a total is empty.
    pub(super) fn label(self) -> &'a [u8] {
        match self {
            Self::Field(label) | Self::Member(label) | Self::Increment(label) => label,
            Self::Total(_) => &[],
        }
    }

    pub(super) fn value_type(self) -> ValueType {
        match self {
            Self::Field(_) => ValueType::Object,
            Self::Member(_) => ValueType::Set,
            Self::Increment(_) | Self::Total(_) => ValueType::Counter,
        }
    }
}

/// A cell in the store.
#[derive(Debug, Clone)]
pub(in crate::core::store) struct StoredCell {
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

    pub(in crate::core::store) fn name(&self) -> NameRef<'_> {
        if self.is_member() {
            NameRef::Member(self.member.as_bytes())
        } else {
            NameRef::from(&self.shared.name)
        }
    }

    pub(in crate::core::store) fn to_name(&self) -> CellName {
        if self.is_member() {
            CellName::Member(self.member.as_str().into())
        } else {
            self.shared.name.clone()
        }
    }

    pub(in crate::core::store) fn to_cell(&self) -> Arc<Cell> {
        if !self.is_member() {
            return self.shared.clone();
        }
        Arc::new(Cell {
            name: self.to_name(),
            id: self.id(),
            deadline: self.deadline(),
            content: self.content().clone(),
        })
    }

    pub(super) fn label(&self) -> &str {
        if self.is_member() {
            self.member.as_str()
        } else {
            self.shared.name.label()
        }
    }

    pub(in crate::core::store) fn id(&self) -> WriteId {
        WriteId {
            timestamp: self.timestamp,
            writer: self.shared.id.writer,
        }
    }

    /// See [`Cell::first_id`].
    pub(in crate::core::store) fn first_id(&self) -> WriteId {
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

    pub(super) fn live_until(&self) -> Timestamp {
        self.shared.live_until()
    }

    pub(super) fn amount(&self) -> i128 {
        self.shared.amount()
    }

    /// Returns the cleanup that a tombstone needs, and `None` for any other cell.
    pub(in crate::core::store) fn cleanup(&self) -> Option<Cleanup> {
        match self.content() {
            CellContent::Expired => Some(Cleanup::CollectExpired),
            CellContent::Removed => Some(Cleanup::CollectDeleted),
            _ => None,
        }
    }

    /// Returns the time from which a tombstone can be collected.
    pub(in crate::core::store) fn due_at(&self) -> Timestamp {
        self.deadline().unwrap_or_default().max(self.timestamp)
    }

    /// Returns the tombstone that replaces the cell at its deadline.
    pub(super) fn into_expired(mut self) -> Self {
        Arc::make_mut(&mut self.shared).content = CellContent::Expired;
        self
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
            NameRef::Total(_) => weights::CELL,
            NameRef::Field(label) | NameRef::Increment(label) => {
                weights::CELL + weights::allocation(size_of::<usize>() + label.len())
            }
        };
        let value = match self.content() {
            CellContent::Field(value) => weights::allocation(value.size()),
            _ => 0,
        };
        weights::CELL_ENTRY + rest + value
    }

    /// Hashes the name and the write ID. The result is the same on every replica.
    pub(super) fn fingerprint(&self) -> u64 {
        hash_with_id(self.name().label(), self.id())
    }
}

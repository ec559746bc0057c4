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
use crate::core::write::cell::{Cell, CellContent, CellName, NameRef, hash_with_id};
use crate::core::write::life::{Basis, Life, LifeTag};

/// A cell in the store that is a part of a value.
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
            NameRef::Field(label, _) | NameRef::Increment(label) => {
                weights::CELL + weights::allocation(size_of::<usize>() + label.len())
            }
            _ => weights::CELL,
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

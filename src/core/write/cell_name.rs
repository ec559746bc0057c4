//! The names of cells, and their order within a key (protocol §22).

use std::cmp::Ordering;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::id::writer::WriteId;
use crate::core::write::life::Life;

/// The most bytes that a cell takes in a message, apart from its name and its value.
pub(crate) const FIXED_BYTES: usize = 80;
/// The most bytes that a [`Life`] takes in a message.
const LIFE_BYTES: usize = 20;
/// The most bytes that a write ID takes in a message.
pub(crate) const WRITE_ID_BYTES: usize = 48;

/// The type of a value. If a key without a version has cells of several types, the first wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ValueType {
    /// An integer.
    Counter,
    /// A JSON object.
    Object,
    /// An array of strings.
    Set,
    /// Any other value, which has no parts.
    Other,
}

/// Identifies a cell within its key. The variants after `Lease` need level 4.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CellName {
    /// A top-level field of an object.
    Field(Arc<str>),
    /// A member of a set.
    Member(Arc<str>),
    /// One increment, named by the client's `id`.
    Increment(Arc<str>),
    /// The running total of one writer's increments, named by the first of them.
    Total(WriteId),
    /// The deadline of a life, as the latest touch has set it. Only from level 3 on.
    Lease(Life),
    /// The string of the life that this save has begun. Any node may overwrite it.
    String(WriteId),
    /// The string that replaces the value of this version. It exists only beside that version.
    Rewrite(WriteId),
    /// One life's copy of a field.
    FieldOf(Arc<str>, Life),
    /// The initial value of a counter in one life.
    InitialOf(Life),
}

impl CellName {
    /// Returns the type of the value to which the cell contributes.
    pub fn value_type(&self) -> ValueType {
        NameRef::from(self).value_type()
    }

    /// Returns the text of a field's name, a member or an increment's ID. Any other is empty.
    pub fn label(&self) -> &str {
        match self {
            Self::Field(label)
            | Self::FieldOf(label, _)
            | Self::Member(label)
            | Self::Increment(label) => label,
            _ => "",
        }
    }

    /// Returns the name of a field or member of the same kind, with another label.
    pub(crate) fn with_label(&self, label: Arc<str>) -> Self {
        match self {
            Self::Field(_) => Self::Field(label),
            Self::FieldOf(_, life) => Self::FieldOf(label, *life),
            _ => Self::Member(label),
        }
    }

    /// Returns the write that began the life of a string or a rewrite; `None` for any other cell.
    pub fn string_origin(&self) -> Option<WriteId> {
        match self {
            Self::String(origin) | Self::Rewrite(origin) => Some(*origin),
            _ => None,
        }
    }

    /// True for a part of a counter, an object or a set.
    pub fn is_part(&self) -> bool {
        self.value_type() != ValueType::Other
    }

    /// Returns the size of a cell with this name and without a value, in bytes. The life in a
    /// part's name is left out, so that a key takes as many parts at every level.
    pub fn bytes(&self) -> usize {
        FIXED_BYTES
            + match self {
                Self::Total(_) | Self::String(_) | Self::Rewrite(_) => WRITE_ID_BYTES,
                Self::Lease(_) => LIFE_BYTES,
                _ => self.label().len(),
            }
    }
}

impl Ord for CellName {
    fn cmp(&self, other: &Self) -> Ordering {
        NameRef::from(self).cmp(&other.into())
    }
}

impl PartialOrd for CellName {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A borrowed [`CellName`]. It defines the order, in which the copies of a field are neighbours.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NameRef<'a> {
    Field(&'a [u8], Option<&'a Life>),
    Member(&'a [u8]),
    Increment(&'a [u8]),
    InitialOf(&'a Life),
    Total(&'a WriteId),
    Lease(&'a Life),
    String(&'a WriteId),
    Rewrite(&'a WriteId),
}

impl<'a> From<&'a CellName> for NameRef<'a> {
    fn from(name: &'a CellName) -> Self {
        match name {
            CellName::Field(label) => Self::Field(label.as_bytes(), None),
            CellName::FieldOf(label, life) => Self::Field(label.as_bytes(), Some(life)),
            CellName::Member(label) => Self::Member(label.as_bytes()),
            CellName::Increment(label) => Self::Increment(label.as_bytes()),
            CellName::InitialOf(life) => Self::InitialOf(life),
            CellName::Total(first) => Self::Total(first),
            CellName::Lease(life) => Self::Lease(life),
            CellName::String(first) => Self::String(first),
            CellName::Rewrite(version) => Self::Rewrite(version),
        }
    }
}

impl<'a> NameRef<'a> {
    pub(crate) fn to_name(self) -> CellName {
        // Every label stems from a `str`.
        let text = || String::from_utf8_lossy(self.label()).into();
        match self {
            Self::Field(_, None) => CellName::Field(text()),
            Self::Field(_, Some(life)) => CellName::FieldOf(text(), *life),
            Self::Member(_) => CellName::Member(text()),
            Self::Increment(_) => CellName::Increment(text()),
            Self::InitialOf(life) => CellName::InitialOf(*life),
            Self::Total(first) => CellName::Total(*first),
            Self::Lease(life) => CellName::Lease(*life),
            Self::String(first) => CellName::String(*first),
            Self::Rewrite(version) => CellName::Rewrite(*version),
        }
    }

    /// See [`CellName::label`].
    pub(crate) fn label(self) -> &'a [u8] {
        match self {
            Self::Field(label, _) | Self::Member(label) | Self::Increment(label) => label,
            _ => &[],
        }
    }

    pub(crate) fn value_type(self) -> ValueType {
        match self {
            Self::Field(..) => ValueType::Object,
            Self::Member(_) => ValueType::Set,
            Self::Increment(_) | Self::InitialOf(_) | Self::Total(_) => ValueType::Counter,
            Self::Lease(_) | Self::String(_) | Self::Rewrite(_) => ValueType::Other,
        }
    }
}

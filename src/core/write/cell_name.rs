//! The names of cells, and their order within a key (protocol §22).

use std::cmp::Ordering;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::id::writer::WriteId;
use crate::core::write::element::ElementKind;
use crate::core::write::incarnation::Incarnation;
use crate::core::write::share::ShareName;

/// The most bytes that a cell takes in a message, apart from the cell's name and value.
pub(crate) const FIXED_BYTES: usize = 80;
/// The most bytes that an [`Incarnation`] takes in a message.
const INCARNATION_BYTES: usize = 20;
/// The most bytes that a write ID takes in a message.
pub(crate) const WRITE_ID_BYTES: usize = 48;
/// The most extra bytes that a share (one writer's total for a field) takes in a message, compared
/// with a field that has no value.
pub(crate) const SHARE_BYTES: usize = WRITE_ID_BYTES + 48;

/// The type of a value. If a key without a version has cells of several types, the type that is
/// listed first here wins.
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
    /// A list or a stream of the Redis port. Only cells give a key this type.
    Elements(ElementKind),
}

/// Identifies a cell within its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CellName {
    /// A top-level field of an object.
    Field(Arc<str>),
    /// A member of a set.
    Member(Arc<str>),
    /// One increment, named by the client's `id`.
    Increment(Arc<str>),
    /// The running total of one writer's increments, named by the write ID of the first increment.
    Total(WriteId),
    /// The deadline of an incarnation, as the latest touch (such as EXPIRE) has set it.
    TtlOverride(Incarnation),
    /// A Redis string, named by the SET that began its incarnation. Any node may overwrite the
    /// cell.
    String(WriteId),
    /// A Redis string that replaces the value of the version with this ID. The cell exists only
    /// while that version does.
    Rewrite(WriteId),
    /// One incarnation's copy of a field.
    FieldOf(Arc<str>, Incarnation),
    /// The initial value of a counter in one incarnation.
    InitialOf(Incarnation),
    /// One writer's running total for a field. If the label is `None`, the key itself is a number,
    /// and the total adds to that number.
    Share(Option<Arc<str>>, ShareName),
    /// An element of a list or a stream.
    Element(ElementKind, Arc<str>),
}

impl CellName {
    /// Returns the type of the value to which the cell contributes.
    pub fn value_type(&self) -> ValueType {
        NameRef::from(self).value_type()
    }

    /// Returns the label of a field, a member, an element or an increment. The label is empty for
    /// any other cell.
    pub fn label(&self) -> &str {
        match self {
            Self::Field(label)
            | Self::FieldOf(label, _)
            | Self::Share(Some(label), _)
            | Self::Member(label)
            | Self::Element(_, label)
            | Self::Increment(label) => label,
            _ => "",
        }
    }

    /// Returns a copy of this name with its label replaced by `label`. The name must be that of a
    /// field, a member, an element or a share.
    pub(crate) fn with_label(&self, label: Arc<str>) -> Self {
        match self {
            Self::Field(_) => Self::Field(label),
            Self::FieldOf(_, incarnation) => Self::FieldOf(label, *incarnation),
            Self::Share(old, name) => Self::Share(old.as_ref().map(|_| label), *name),
            Self::Element(kind, _) => Self::Element(*kind, label),
            _ => Self::Member(label),
        }
    }

    /// Returns the write that began the incarnation of a `String` or `Rewrite` cell. Returns `None`
    /// for any other cell.
    pub fn string_origin(&self) -> Option<WriteId> {
        match self {
            Self::String(origin) | Self::Rewrite(origin) => Some(*origin),
            _ => None,
        }
    }

    /// True for a part of a counter, an object, a set, a list or a stream.
    pub fn is_part(&self) -> bool {
        self.value_type() != ValueType::Other
    }

    /// Returns the size of a cell with this name and without a value, in bytes. An incarnation in a
    /// part's name is not counted, so that the size limit allows a key the same number of parts
    /// whether or not their names have one.
    pub fn bytes(&self) -> usize {
        FIXED_BYTES
            + match self {
                Self::Total(_) | Self::String(_) | Self::Rewrite(_) => WRITE_ID_BYTES,
                Self::TtlOverride(_) => INCARNATION_BYTES,
                Self::Share(..) => SHARE_BYTES + self.label().len(),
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

/// Distinguishes the cells that one field can have: a common copy, per-writer increments (shares),
/// and a copy for each incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FieldCopy<'a> {
    /// The copy that belongs to no particular incarnation. Only this copy permanently hides the
    /// same field in the key's version.
    Common,
    Share(&'a ShareName),
    OfIncarnation(&'a Incarnation),
}

/// A borrowed [`CellName`]. Its derived order is the sort order of cells, in which all cells of one
/// field are adjacent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NameRef<'a> {
    Field(&'a [u8], FieldCopy<'a>),
    Member(&'a [u8]),
    Element(ElementKind, &'a [u8]),
    Increment(&'a [u8]),
    InitialOf(&'a Incarnation),
    Total(&'a WriteId),
    NumberShare(&'a ShareName),
    TtlOverride(&'a Incarnation),
    String(&'a WriteId),
    Rewrite(&'a WriteId),
}

impl<'a> From<&'a CellName> for NameRef<'a> {
    fn from(name: &'a CellName) -> Self {
        match name {
            CellName::Field(label) => Self::Field(label.as_bytes(), FieldCopy::Common),
            CellName::FieldOf(label, incarnation) => {
                Self::Field(label.as_bytes(), FieldCopy::OfIncarnation(incarnation))
            }
            CellName::Share(Some(label), name) => {
                Self::Field(label.as_bytes(), FieldCopy::Share(name))
            }
            CellName::Share(None, name) => Self::NumberShare(name),
            CellName::Member(label) => Self::Member(label.as_bytes()),
            CellName::Element(kind, label) => Self::Element(*kind, label.as_bytes()),
            CellName::Increment(label) => Self::Increment(label.as_bytes()),
            CellName::InitialOf(incarnation) => Self::InitialOf(incarnation),
            CellName::Total(first) => Self::Total(first),
            CellName::TtlOverride(incarnation) => Self::TtlOverride(incarnation),
            CellName::String(first) => Self::String(first),
            CellName::Rewrite(version) => Self::Rewrite(version),
        }
    }
}

impl<'a> NameRef<'a> {
    pub(crate) fn to_name(self) -> CellName {
        // The conversion loses nothing, because every label was borrowed from a `str`.
        let text = || String::from_utf8_lossy(self.label()).into();
        match self {
            Self::Field(_, FieldCopy::Share(name)) => CellName::Share(Some(text()), *name),
            Self::NumberShare(name) => CellName::Share(None, *name),
            Self::Field(_, FieldCopy::Common) => CellName::Field(text()),
            Self::Field(_, FieldCopy::OfIncarnation(incarnation)) => {
                CellName::FieldOf(text(), *incarnation)
            }
            Self::Member(_) => CellName::Member(text()),
            Self::Element(kind, _) => CellName::Element(kind, text()),
            Self::Increment(_) => CellName::Increment(text()),
            Self::InitialOf(incarnation) => CellName::InitialOf(*incarnation),
            Self::Total(first) => CellName::Total(*first),
            Self::TtlOverride(incarnation) => CellName::TtlOverride(*incarnation),
            Self::String(first) => CellName::String(*first),
            Self::Rewrite(version) => CellName::Rewrite(*version),
        }
    }

    /// See [`CellName::label`].
    pub(crate) fn label(self) -> &'a [u8] {
        match self {
            Self::Field(label, _)
            | Self::Member(label)
            | Self::Element(_, label)
            | Self::Increment(label) => label,
            _ => &[],
        }
    }

    pub(crate) fn value_type(self) -> ValueType {
        match self {
            Self::Field(..) => ValueType::Object,
            Self::Member(_) => ValueType::Set,
            Self::Element(kind, _) => ValueType::Elements(kind),
            Self::Increment(_) | Self::InitialOf(_) | Self::Total(_) | Self::NumberShare(_) => {
                ValueType::Counter
            }
            Self::TtlOverride(_) | Self::String(_) | Self::Rewrite(_) => ValueType::Other,
        }
    }
}

//! A client's patch: an increment, or a change of some fields, members or elements (protocol §22).

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::core::json_pairs::{Name, Pairs};
use crate::core::write::cell::{CellContent, CellName, ValueType};
use crate::core::write::element::ElementKind;
use crate::core::write::value::Value;

/// A patch that would grow the visible parts of a key beyond this many bytes is refused, because a
/// response sends a key whole. Redis collections are exempt.
pub const KEY_BYTES_MAX: usize = 8 << 20;

/// The most bytes of one key that a response to a client or a peer carries. HTTP can read a larger
/// Redis collection only in parts. The limit exceeds [`KEY_BYTES_MAX`], because concurrent patches
/// can take a key beyond that size.
pub const WHOLE_BYTES_MAX: usize = 4 * KEY_BYTES_MAX;

/// The most fields or members in one patch.
pub const PARTS_MAX: usize = 10_000;

/// The increment IDs that the store reserves: `$initial` for a counter's starting value, and
/// `$restored` for a count from a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReservedId {
    /// A counter's initial value. This value counts only while the key has no live value from a PUT
    /// (ADR 41).
    Initial,
    /// The increment by which `causet import --merge` adds the count from a backup. The fixed ID
    /// makes a repeated import count once.
    Restored,
}

impl ReservedId {
    /// Returns the ID as clients write it.
    pub fn label(self) -> &'static str {
        match self {
            Self::Initial => "$initial",
            Self::Restored => "$restored",
        }
    }
}

/// A change to a part of a key's value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Patch {
    /// Adds to a counter.
    Increment {
        /// The number to add.
        amount: i64,
        /// An idempotency key: increments with the same ID count once.
        id: Option<Arc<str>>,
    },
    /// Sets top-level fields of an object. `None` removes the field.
    Fields(Vec<(Arc<str>, Option<Value>)>),
    /// Changes a set. True adds the member, and false removes it.
    Members(Vec<(Arc<str>, bool)>),
    /// Like `Fields`, for the elements of a list or a stream.
    Elements(ElementKind, Vec<(Arc<str>, Option<Value>)>),
}

/// The reason why a key does not take a patch. Nothing was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PatchError {
    /// The patch does not apply to the type of the key's value.
    WrongType,
    /// The counter would leave the range of 64 bits.
    Overflow,
    /// The key would grow beyond [`KEY_BYTES_MAX`].
    KeyFull,
}

impl Patch {
    /// Returns the patch that creates a counter with this value. Unlike a PUT, this patch keeps the
    /// increments of a concurrent creation.
    pub fn initial(amount: i64) -> Self {
        let id = Some(ReservedId::Initial.label().into());
        Self::Increment { amount, id }
    }

    /// Returns the type of the values to which the patch applies.
    pub fn value_type(&self) -> ValueType {
        match self {
            Self::Increment { .. } => ValueType::Counter,
            Self::Fields(_) => ValueType::Object,
            Self::Members(_) => ValueType::Set,
            Self::Elements(kind, _) => ValueType::Elements(*kind),
        }
    }

    /// True for an increment, the only kind of patch whose response has the key's value.
    pub fn is_increment(&self) -> bool {
        matches!(self, Self::Increment { .. })
    }

    /// True if the patch only removes fields or members. Like a DELETE, such a patch needs no free
    /// space in the store.
    pub fn only_removes(&self) -> bool {
        match self {
            Self::Increment { .. } => false,
            Self::Fields(fields) | Self::Elements(_, fields) => {
                fields.iter().all(|(_, value)| value.is_none())
            }
            Self::Members(members) => members.iter().all(|(_, is_added)| !is_added),
        }
    }

    /// Returns the name and content of each field, member or element. An increment has none.
    pub fn parts(&self) -> impl Iterator<Item = (CellName, CellContent)> {
        let (fields, members) = match self {
            Self::Increment { .. } => (&[][..], &[][..]),
            Self::Fields(fields) | Self::Elements(_, fields) => (&fields[..], &[][..]),
            Self::Members(members) => (&[][..], &members[..]),
        };
        let fields = fields.iter().map(move |(label, value)| {
            let name = match self {
                Self::Elements(kind, _) => CellName::Element(*kind, label.clone()),
                _ => CellName::Field(label.clone()),
            };
            (name, value.clone().map(CellContent::Field))
        });
        let members = members.iter().map(|(name, is_added)| {
            let content = is_added.then_some(CellContent::Member);
            (CellName::Member(name.clone()), content)
        });
        (fields.chain(members)).map(|(name, it)| (name, it.unwrap_or(CellContent::Removed)))
    }

    /// Estimates the size of the patch's cells, in bytes.
    pub fn bytes(&self) -> usize {
        const INCREMENT_BYTES: usize = 128;
        match self {
            Self::Increment { id, .. } => INCREMENT_BYTES + id.as_deref().map_or(0, str::len),
            _ => self
                .parts()
                .map(|(name, it)| name.bytes() + it.bytes())
                .sum(),
        }
    }

    /// Returns the number of cells that the patch writes.
    pub fn cell_count(&self) -> usize {
        match self {
            Self::Increment { .. } => 1,
            Self::Fields(fields) | Self::Elements(_, fields) => fields.len(),
            Self::Members(members) => members.len(),
        }
    }
}

/// Splits a JSON object into its fields, in order and with any repeated names. Returns `None` for
/// another value, or if a name is not valid Unicode.
pub fn object_fields(json: &str) -> Option<Vec<(Cow<'_, str>, &RawValue)>> {
    let json = Some(json).filter(|it| it.starts_with('{'))?;
    let Pairs(pairs) = serde_json::from_str(json).ok()?;
    Some((pairs.into_iter().map(|(Name(name), value)| (name, value))).collect())
}

/// Iterates over the byte ranges of the names and values at the top level of a valid object or
/// array. Yields nothing for any other value.
pub fn token_ranges(json: &str) -> impl Iterator<Item = Range<usize>> {
    let mut rest = json;
    std::iter::from_fn(move || {
        // One bracket, comma or colon precedes each token.
        let start = rest.trim_ascii_start().strip_prefix(['{', '[', ',', ':'])?;
        let mut stream = serde_json::Deserializer::from_str(start).into_iter::<&RawValue>();
        let length = stream.next()?.ok()?.get().len();
        rest = &start[stream.byte_offset()..];
        let end = json.len() - rest.len();
        Some(end - length..end)
    })
}

/// Iterates over the names and values of a valid object, or the items of an array, as JSON text.
pub fn part_tokens(json: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    let is_object = json.starts_with('{');
    let mut tokens = token_ranges(json).map(|it| &json[it]);
    std::iter::from_fn(move || Some((tokens.next()?, is_object.then(|| tokens.next()).flatten())))
}

/// Returns the strings of a JSON array. Returns `None` for another value, or if an item is not a
/// string of valid Unicode.
pub fn array_strings(json: &str) -> Option<Vec<Cow<'_, str>>> {
    let names: Vec<Name<'_>> = serde_json::from_str(json).ok()?;
    Some(names.into_iter().map(|Name(name)| name).collect())
}

//! The value of a key's version, parsed into what its cells need: its type, its number, and hashes
//! of its fields' names or its members.

use xxhash_rust::xxh3::xxh3_64;

use super::codec::{Packer, Unpacker};
use crate::core::crdt::incarnations::Incarnations;
use crate::core::crdt::stored::StoredCell;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::{FieldCopy, NameRef, ValueType, hash_with_id};
use crate::core::write::patch::{array_strings, object_fields};

/// A larger integer is no counter. Any sum of 64-bit increments is far smaller, so an exported
/// counter can be patched again after its import.
const COUNTER_MAX: u128 = 1 << 120;
/// The quotes and the comma around a member or the name of a field.
const PUNCTUATION_BYTES: usize = 3;

/// The type and the parts of a version's value. Without a value, it has no parts.
#[derive(Debug, Clone)]
pub(crate) struct Base {
    id: Option<WriteId>,
    pub(crate) value_type: ValueType,
    /// The value of a counter, and otherwise zero.
    pub(crate) amount: i128,
    /// The sorted hashes of the fields' names, or of the members. A collision would only keep a
    /// tombstone for too long, and at all replicas alike.
    hashes: Box<[u64]>,
    /// For each hash, at most the size of its field or member in the text.
    sizes: Box<[u32]>,
}

/// A field or member of a version.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BasePart {
    /// A hash of its name and of the version's write ID.
    pub(crate) hash: u64,
    pub(crate) bytes: usize,
}

impl Default for Base {
    fn default() -> Self {
        Self {
            id: None,
            value_type: ValueType::Other,
            amount: 0,
            hashes: Box::default(),
            sizes: Box::default(),
        }
    }
}

impl Base {
    pub(crate) fn of(incarnations: &Incarnations) -> Self {
        let mut base = Self {
            id: incarnations.version_id(),
            ..Self::default()
        };
        // A string has no parts, whatever its form.
        if let Some(value) = incarnations
            .value()
            .filter(|_| !incarnations.has_string_value())
        {
            base.parse(value.json());
        }
        base
    }

    pub(crate) fn pack(&self, packer: &mut Packer) {
        packer.put(&(self.value_type, self.amount, &self.hashes, &self.sizes));
    }

    /// Reverses [`Base::pack`]. Unlike [`Base::of`], it does not parse the value.
    pub(crate) fn unpack(unpacker: &mut Unpacker, incarnations: &Incarnations) -> Self {
        let (value_type, amount, hashes, sizes) = unpacker.take();
        Self {
            id: incarnations.version_id(),
            value_type,
            amount,
            hashes,
            sizes,
        }
    }

    fn parse(&mut self, json: &str) {
        let part = |label: &str, value_bytes: usize| {
            let bytes = label.len() + value_bytes + PUNCTUATION_BYTES;
            (xxh3_64(label.as_bytes()), u32::try_from(bytes).unwrap_or(0))
        };
        let integer = json.parse::<i128>().ok();
        let mut parts: Vec<(u64, u32)> = Vec::new();
        if let Some(amount) = integer.filter(|it| it.unsigned_abs() < COUNTER_MAX) {
            self.value_type = ValueType::Counter;
            self.amount = amount;
        } else if let Some(fields) = object_fields(json) {
            self.value_type = ValueType::Object;
            parts.extend(fields.iter().map(|(name, it)| part(name, it.get().len())));
        } else if let Some(members) = array_strings(json) {
            self.value_type = ValueType::Set;
            parts.extend(members.iter().map(|member| part(member, 0)));
        }
        parts.sort_unstable();
        self.hashes = parts.iter().map(|(hash, _)| *hash).collect();
        self.sizes = parts.iter().map(|(_, size)| *size).collect();
    }

    /// Returns the field or member `name`, if the version's value has it.
    pub(crate) fn part(&self, name: NameRef<'_>) -> Option<BasePart> {
        if self.hashes.is_empty() || name.value_type() != self.value_type {
            return None;
        }
        // An incarnation's copy of a field overrides the version only while it is live.
        let (NameRef::Field(label, FieldCopy::Common) | NameRef::Member(label)) = name else {
            return None;
        };
        let index = self.hashes.binary_search(&xxh3_64(label)).ok()?;
        Some(BasePart {
            hash: hash_with_id(label, self.id?),
            bytes: self.sizes[index] as usize,
        })
    }

    /// True if `cell` overrides a field or member of the version's value.
    pub(super) fn is_hidden_by(&self, cell: &StoredCell) -> bool {
        !self.hashes.is_empty() && self.part(cell.name()).is_some()
    }

    /// Returns the memory that this form takes beyond that of the version.
    pub(crate) fn weight(&self) -> usize {
        size_of_val(&*self.hashes) + size_of_val(&*self.sizes)
    }
}

//! The value of a key's version, parsed into what the key's cells need: the value's type, its
//! number, and hashes of its field names or members.

use xxhash_rust::xxh3::xxh3_64;

use super::codec::{Packer, Unpacker};
use crate::core::crdt::incarnations::Incarnations;
use crate::core::crdt::stored::StoredCell;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::{FieldCopy, NameRef, ValueType, hash_with_id};
use crate::core::write::patch::{array_strings, object_fields};

/// A stored integer can be incremented only if its magnitude is below this limit. Any realistic sum
/// of 64-bit increments is far smaller, so a counter that was exported and imported can still be
/// incremented.
const COUNTER_MAX: u128 = 1 << 120;
/// The bytes of the two quotes and the comma around a member or a field's name in JSON.
const PUNCTUATION_BYTES: usize = 3;

/// The value of the key's last PUT, parsed into what cells need: the value's type, its number, and
/// hashes of its field names or members.
#[derive(Debug, Clone)]
pub(crate) struct Base {
    id: Option<WriteId>,
    pub(crate) value_type: ValueType,
    /// The value of a counter, and otherwise zero.
    pub(crate) amount: i128,
    /// The sorted hashes of the field names or members. A hash collision is harmless: it only keeps
    /// a tombstone for too long, and does so at all replicas alike.
    hashes: Box<[u64]>,
    /// For each entry of `hashes`, a lower bound on the size of that field or member in the JSON
    /// text.
    sizes: Box<[u32]>,
}

/// The hash and the size of one field or member in the value of the key's last PUT.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BasePart {
    /// A hash of the field's or member's name and of the PUT's write ID.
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
        // A Redis string has no fields or members, even if it is stored as a JSON object.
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

    /// Returns the field or member `name`, if the value of the key's last PUT has it.
    pub(crate) fn part(&self, name: NameRef<'_>) -> Option<BasePart> {
        if self.hashes.is_empty() || name.value_type() != self.value_type {
            return None;
        }
        // Only a set member and a field's common copy permanently hide a part of the last PUT. A
        // field copy that belongs to one incarnation overrides the PUT's field only until that copy
        // expires.
        let (NameRef::Field(label, FieldCopy::Common) | NameRef::Member(label)) = name else {
            return None;
        };
        let index = self.hashes.binary_search(&xxh3_64(label)).ok()?;
        Some(BasePart {
            hash: hash_with_id(label, self.id?),
            bytes: self.sizes[index] as usize,
        })
    }

    /// True if `cell` overrides a field or member of the key's last PUT.
    pub(super) fn is_hidden_by(&self, cell: &StoredCell) -> bool {
        !self.hashes.is_empty() && self.part(cell.name()).is_some()
    }

    /// Returns the heap memory of the hashes and sizes.
    pub(crate) fn weight(&self) -> usize {
        size_of_val(&*self.hashes) + size_of_val(&*self.sizes)
    }
}

//! A key's version, in the form in which its cells need it.

use xxhash_rust::xxh3::xxh3_64;

use super::NameRef;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::{ValueType, hash_with_id};
use crate::core::write::patch::{array_strings, object_fields};
use crate::core::write::{Value, Version};

/// A larger integer is no counter. Any sum of 64-bit increments is far smaller, so an exported
/// counter can be patched again after its import.
const COUNTER_MAX: u128 = 1 << 120;

/// The version of a key that has cells.
#[derive(Debug, Clone)]
pub(super) struct Base {
    /// `None` if the key has no version.
    pub(super) id: Option<WriteId>,
    /// `None` also for a tombstone.
    pub(super) value: Option<Value>,
    /// The time from which the version has no value: zero if it has none.
    pub(super) until: Timestamp,
    pub(super) value_type: ValueType,
    /// The value of a counter, and otherwise zero.
    pub(super) amount: i128,
    /// The sorted hashes of the fields' names, or of the members. A collision would only keep a
    /// tombstone for too long, and at all replicas alike.
    parts: Box<[u64]>,
}

impl Default for Base {
    fn default() -> Self {
        Self {
            id: None,
            value: None,
            until: Timestamp::ZERO,
            value_type: ValueType::Other,
            amount: 0,
            parts: Box::default(),
        }
    }
}

impl Base {
    pub(super) fn of(version: Option<&Version>) -> Self {
        let mut base = Self {
            id: version.map(|it| it.id),
            ..Self::default()
        };
        if let Some(version) = version
            && let Some(value) = version.content.value()
        {
            base.until = version.absent_from().unwrap_or(Timestamp::MAX);
            base.parse(value.json());
            base.value = Some(value.clone());
        }
        base
    }

    fn parse(&mut self, json: &str) {
        let hash = |label: &str| xxh3_64(label.as_bytes());
        let integer = json.parse::<i128>().ok();
        let mut parts: Vec<u64> = Vec::new();
        if let Some(amount) = integer.filter(|it| it.unsigned_abs() < COUNTER_MAX) {
            self.value_type = ValueType::Counter;
            self.amount = amount;
        } else if let Some(fields) = object_fields(json) {
            self.value_type = ValueType::Object;
            parts.extend(fields.iter().map(|(name, _)| hash(name)));
        } else if let Some(members) = array_strings(json) {
            self.value_type = ValueType::Set;
            parts.extend(members.iter().map(|member| hash(member)));
        }
        parts.sort_unstable();
        self.parts = parts.into();
    }

    /// True if the version is later than a cell with this first write ID.
    pub(super) fn erases(&self, first_id: WriteId) -> bool {
        self.id > Some(first_id)
    }

    /// If the version's value has the field or member `name`, returns a hash of the two.
    pub(super) fn hash_of_part(&self, name: NameRef<'_>) -> Option<u64> {
        let label = name.label();
        let has_part = !self.parts.is_empty()
            && name.value_type() == self.value_type
            && self.parts.binary_search(&xxh3_64(label)).is_ok();
        Some(hash_with_id(label, self.id.filter(|_| has_part)?))
    }

    /// Returns the size of the value in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.value.as_ref().map_or(0, Value::size)
    }

    /// Returns the memory that this form takes beyond that of the version.
    pub(super) fn weight(&self) -> usize {
        size_of_val(&*self.parts)
    }
}

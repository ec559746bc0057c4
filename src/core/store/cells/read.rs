//! Merges a key's version and cells into the value that clients see.

use std::cmp::Reverse;
use std::sync::Arc;

use super::{KeyCells, StoredCell};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::{CellContent, ValueType};
use crate::core::write::patch::{array_strings, object_fields};
use crate::core::write::{Content, Merged, Value, Version, fingerprint};

/// How much of a key with cells a reader needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// The value, which takes time in proportion to its size.
    Value,
    /// The value only if it is a counter. Any other reads as `null`.
    Outline,
}

impl Detail {
    /// Returns the detail for a reader that may or may not want values.
    pub fn with_values(wants_values: bool) -> Self {
        if wants_values {
            Self::Value
        } else {
            Self::Outline
        }
    }
}

impl KeyCells {
    /// Returns the key's type at `now` and the time at which it expires, or `None` if it is absent.
    pub(in crate::core::store) fn lead(&self, now: Timestamp) -> Option<(ValueType, Timestamp)> {
        if now < self.base.until {
            return Some((self.base.value_type, self.base.until));
        }
        let live = self.groups.iter().filter(|group| now < group.until);
        let first = live.min_by_key(|group| (group.value_type, Reverse(group.until)))?;
        Some((first.value_type, first.until))
    }

    /// Returns the sum of the version and the increments that have not expired at `now`.
    pub(super) fn sum(&self, now: Timestamp) -> i128 {
        let groups = self.groups.iter().map(|group| (group.until, group.amount));
        let parts = groups.chain([(self.base.until, self.base.amount)]);
        let live = parts.filter_map(|(until, amount)| (now < until).then_some(amount));
        live.fold(0, i128::saturating_add)
    }

    /// Returns the state of the key at `now`. `version` is the key's own, and `id` is any write
    /// that the result should include. `value` returns the value, given its type and fingerprint.
    pub(in crate::core::store) fn read(
        &self,
        key: &Key,
        version: Option<&Version>,
        id: WriteId,
        now: Timestamp,
        value: impl FnOnce(ValueType, u64) -> Value,
    ) -> Version {
        let mut writes = self.writes.clone();
        let mut deps = self.deps.clone();
        let mut expired_upto = self.expired_upto;
        if let Some(version) = version {
            writes.clock.raise(version.id.writer, version.id.timestamp);
            deps.merge(&version.deps);
            expired_upto = expired_upto.max(version.expired_upto(now));
        }
        deps.merge(&writes);
        let lead = self.lead(now);
        let live_ends = || self.ends().filter(|end| now < *end);
        let live_version = self.base.id.filter(|_| now < self.base.until);
        let cells_hash = self.hash_where(|end| now < end);
        let fingerprint = fingerprint(key, live_version).wrapping_add(cells_hash);
        let merged = Merged {
            value: lead.map(|(value_type, _)| value(value_type, fingerprint)),
            deadline: lead.map(|it| it.1).filter(|until| *until < Timestamp::MAX),
            changes_at: (live_ends().min()).filter(|first| live_ends().any(|end| end > *first)),
            expired_upto: (self.ends().filter(|end| *end <= now)).fold(expired_upto, Ord::max),
            fingerprint,
            writes,
        };
        Version {
            id: self.newest.max(self.base.id).map_or(id, |it| it.max(id)),
            deps: Arc::new(deps),
            content: Content::Merged(Arc::new(merged)),
        }
    }

    /// Returns the value of a key that has this type at `now`, unless it needs a
    /// [merge](Self::merge).
    pub(in crate::core::store) fn ready_value(
        &self,
        value_type: ValueType,
        now: Timestamp,
        detail: Detail,
    ) -> Option<Value> {
        let mut groups = self.groups.iter();
        let has_cells = groups.any(|group| group.value_type == value_type && now < group.until);
        // A tombstone that hides nothing must not change the text, because its collection would.
        if let Some(version) = self
            .live_version(now)
            .filter(|_| !has_cells && self.hidden.count == 0)
        {
            return Some(version.clone());
        }
        match (value_type, detail) {
            (ValueType::Counter, _) => Some(Value::from_trusted(
                itoa::Buffer::new().format(self.sum(now)),
            )),
            (ValueType::Object | ValueType::Set, Detail::Value) => None,
            _ => Some(Value::from_trusted("null")),
        }
    }

    /// Returns the value of an object or a set. Takes time in proportion to its size.
    pub(in crate::core::store) fn merge(&self, value_type: ValueType, now: Timestamp) -> Value {
        let json = self.live_version(now).map_or("", Value::json);
        Value::from_trusted(&match value_type {
            ValueType::Object => self.object(json, now),
            _ => self.set(json, now),
        })
    }

    /// Returns the bytes of the version and the cells that a merge reads.
    pub(in crate::core::store) fn merge_bytes(&self) -> usize {
        self.base.bytes() + self.bytes
    }

    fn live_version(&self, now: Timestamp) -> Option<&Value> {
        self.base.value.as_ref().filter(|_| now < self.base.until)
    }

    fn cells_of(&self, value_type: ValueType) -> impl Iterator<Item = &StoredCell> {
        self.iter()
            .filter(move |cell| cell.name().value_type() == value_type)
    }

    /// Returns the fields of `version` in their order, followed by the other fields by name.
    fn object(&self, version: &str, now: Timestamp) -> String {
        let original = object_fields(version).unwrap_or_default();
        let name = |index: &usize| &*original[*index].0;
        let mut by_name: Vec<usize> = (0..original.len()).collect();
        by_name.sort_unstable_by_key(|index| (name(index), *index));
        // A name that repeats has its first place and its last value.
        let mut values = vec![None; original.len()];
        for repeats in by_name.chunk_by(|a, b| name(a) == name(b)) {
            values[repeats[0]] = repeats.last().map(|last| original[*last].1.get());
        }
        let mut added = Vec::new();
        for cell in self.cells_of(ValueType::Object) {
            let value = match cell.content() {
                CellContent::Field(value) if now < cell.live_until() => Some(value.json()),
                _ => None,
            };
            let label = cell.label();
            let first = by_name.get(by_name.partition_point(|index| name(index) < label));
            match first.filter(|index| name(index) == label) {
                Some(index) => values[*index] = value,
                None => added.extend(value.map(|value| (label, value))),
            }
        }
        let kept = original.iter().zip(values);
        let kept = kept.filter_map(|((name, _), value)| Some((&**name, value?)));
        let mut json = b"{".to_vec();
        for (name, value) in kept.chain(added) {
            push_string(&mut json, name);
            json.push(b':');
            json.extend_from_slice(value.as_bytes());
        }
        close(json, b'}')
    }

    /// Returns the members in the order of their bytes, each once.
    fn set(&self, version: &str, now: Timestamp) -> String {
        let mut original = array_strings(version).unwrap_or_default();
        original.sort_unstable();
        original.dedup();
        let mut original = original.iter().map(|member| &**member).peekable();
        let mut json = b"[".to_vec();
        for cell in self.cells_of(ValueType::Set) {
            let label = cell.label();
            while let Some(member) = original.next_if(|member| *member < label) {
                push_string(&mut json, member);
            }
            original.next_if_eq(&label);
            if now < cell.live_until() {
                push_string(&mut json, label);
            }
        }
        for member in original {
            push_string(&mut json, member);
        }
        close(json, b']')
    }
}

/// Appends a JSON string to an open object or array, after a comma unless it comes first.
fn push_string(json: &mut Vec<u8>, text: &str) {
    if json.len() > 1 {
        json.push(b',');
    }
    serde_json::to_writer(json, text).expect("writing to a vector does not fail");
}

fn close(mut json: Vec<u8>, bracket: u8) -> String {
    json.push(bracket);
    String::from_utf8(json).expect("all parts are UTF-8")
}

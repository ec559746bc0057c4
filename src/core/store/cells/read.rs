//! Merges a key's version and cells into the value that clients see.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::KeyCells;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::{Cell, CellContent, ValueType};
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
    /// that the result should include.
    pub(in crate::core::store) fn read(
        &self,
        key: &Key,
        version: Option<&Version>,
        id: WriteId,
        now: Timestamp,
        detail: Detail,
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
        let merged = Merged {
            value: lead.map(|(value_type, _)| self.value(value_type, now, detail)),
            deadline: lead.map(|it| it.1).filter(|until| *until < Timestamp::MAX),
            changes_at: (live_ends().min()).filter(|first| live_ends().any(|end| end > *first)),
            expired_upto: (self.ends().filter(|end| *end <= now)).fold(expired_upto, Ord::max),
            fingerprint: fingerprint(key, live_version).wrapping_add(cells_hash),
            writes,
        };
        Version {
            id: self.newest.max(self.base.id).map_or(id, |it| it.max(id)),
            deps: Arc::new(deps),
            content: Content::Merged(Arc::new(merged)),
        }
    }

    /// Returns the value of a key that has this type at `now`.
    pub(in crate::core::store) fn value(
        &self,
        value_type: ValueType,
        now: Timestamp,
        detail: Detail,
    ) -> Value {
        let version = self.base.value.as_ref().filter(|_| now < self.base.until);
        let mut groups = self.groups.iter();
        let has_cells = groups.any(|group| group.value_type == value_type && now < group.until);
        // A tombstone that hides nothing must not change the text, because its collection would.
        if let Some(version) = version.filter(|_| !has_cells && self.hidden.count == 0) {
            return version.clone();
        }
        let json = version.map_or("", Value::json);
        match (value_type, detail) {
            (ValueType::Counter, _) => {
                Value::from_trusted(itoa::Buffer::new().format(self.sum(now)))
            }
            (ValueType::Object, Detail::Value) => Value::from_trusted(&self.object(json, now)),
            (ValueType::Set, Detail::Value) => Value::from_trusted(&self.set(json, now)),
            _ => Value::from_trusted("null"),
        }
    }

    fn cells_of(&self, value_type: ValueType) -> impl Iterator<Item = &Cell> {
        let cells = self.iter().map(AsRef::as_ref);
        cells.filter(move |cell| cell.name.value_type() == value_type)
    }

    /// Returns the fields of `version` in their order, followed by the other fields by name.
    fn object(&self, version: &str, now: Timestamp) -> String {
        let original = object_fields(version).unwrap_or_default();
        let mut values: BTreeMap<&str, &str> = BTreeMap::new();
        values.extend(original.iter().map(|(name, it)| (&**name, it.get())));
        for cell in self.cells_of(ValueType::Object) {
            match &cell.content {
                CellContent::Field(value) if now < cell.live_until() => {
                    values.insert(cell.name.label(), value.json())
                }
                _ => values.remove(cell.name.label()),
            };
        }
        let kept = original.iter();
        let mut fields: Vec<_> = (kept.filter_map(|it| values.remove_entry(&*it.0))).collect();
        fields.extend(values);
        let mut json = b"{".to_vec();
        for (name, value) in fields {
            push_string(&mut json, name);
            json.push(b':');
            json.extend(value.bytes());
        }
        close(json, b'}')
    }

    /// Returns the members in the order of their bytes, each once.
    fn set(&self, version: &str, now: Timestamp) -> String {
        let mut members = BTreeSet::from_iter(array_strings(version).unwrap_or_default());
        for cell in self.cells_of(ValueType::Set) {
            if now < cell.live_until() {
                members.insert(Cow::Borrowed(cell.name.label()));
            } else {
                members.remove(cell.name.label());
            }
        }
        let mut json = b"[".to_vec();
        for member in &members {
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

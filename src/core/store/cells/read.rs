//! Merges a key's version and cells into the value that clients see.

use std::cmp::Reverse;
use std::sync::Arc;

use super::KeyCells;
use super::parts::Parts;
use super::stored::{NameRef, StoredCell};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::{CellContent, ValueType};
use crate::core::write::life::Life;
use crate::core::write::patch::{INITIAL_ID, array_strings, object_fields};
use crate::core::write::{Content, Dependencies, Merged, Value, Version, fingerprint};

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

/// The part that gives a key its type and deadline.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lead {
    /// The type of the cells, or `None` if the version leads.
    pub(super) cell_type: Option<ValueType>,
    pub(super) life: Life,
    pub(super) until: Timestamp,
}

impl KeyCells {
    /// Returns the leading part at `now`, or `None` if the key is absent.
    pub(super) fn lead(&self, now: Timestamp) -> Option<Lead> {
        let until = self.lives.term().live_until();
        if now < until {
            return Some(Lead {
                cell_type: None,
                life: self.lives.version_life()?,
                until,
            });
        }
        let live = self.groups().iter().filter(|it| now < it.live_until());
        let keys = live.map(|group| group.key);
        let first = keys.min_by_key(|key| (key.value_type, Reverse(key.deadline), key.life))?;
        Some(Lead {
            cell_type: Some(first.value_type),
            life: first.life,
            until: first.deadline,
        })
    }

    /// Returns the sum of the version and the increments that have not expired at `now`.
    pub(super) fn sum(&self, parts: &Parts, now: Timestamp) -> i128 {
        let groups = parts.groups().iter();
        let groups = groups.map(|group| (group.live_until(), group.sums.amount));
        let all = groups.chain([(self.lives.term().live_until(), parts.base().amount)]);
        let live = all.filter_map(|(until, amount)| (now < until).then_some(amount));
        live.fold(-self.overridden_initial(parts, now), i128::saturating_add)
    }

    /// Returns the amount of a live initial value whose place a live version takes, or 0.
    fn overridden_initial(&self, parts: &Parts, now: Timestamp) -> i128 {
        if self.live_version(now).is_none() {
            return 0;
        }
        let initial = parts.cells().get(NameRef::Increment(INITIAL_ID.as_bytes()));
        let live = initial.filter(|cell| parts.is_live_at(now, &self.lives)(cell));
        live.map_or(0, StoredCell::amount)
    }

    /// Returns the state of the key at `now`. `version` is the key's own, and `id` is any write
    /// that the result should include. `merge` gets the fingerprint, and returns the result of
    /// [`KeyCells::merge`] or an equal one.
    pub(in crate::core::store) fn read(
        &self,
        key: &Key,
        version: Option<&Version>,
        id: WriteId,
        now: Timestamp,
        detail: Detail,
        merge: impl FnOnce(u64) -> Value,
    ) -> Version {
        let parts = self.parts.as_ref();
        let mut writes = parts.map_or_else(Dependencies::default, |it| it.writes.to_dependencies());
        let leases = self.lives.leases().iter().map(|lease| lease.id);
        for id in leases.chain(self.lives.version_id()) {
            writes.clock.raise(id.writer, id.timestamp);
        }
        let mut deps = self.deps();
        if let Some(version) = version {
            deps.merge(&version.deps);
        }
        deps.merge(&writes);
        let lead = self.lead(now);
        let live_ends = || self.ends().filter(|end| now < *end);
        let live_version = self.live_version(now).and(self.lives.version_id());
        let cells_hash = self.hash_where(|end| now < end);
        let fingerprint = fingerprint(key, live_version).wrapping_add(cells_hash);
        let value =
            |lead| (self.ready_value(lead, now, detail)).unwrap_or_else(|| merge(fingerprint));
        let merged = Merged {
            value: lead.map(value),
            deadline: lead.map(|it| it.until).filter(|it| *it < Timestamp::MAX),
            changes_at: (live_ends().min()).filter(|first| live_ends().any(|end| end > *first)),
            expired_upto: self.expired_upto(now),
            fingerprint,
            writes,
        };
        let newest = self.newest().max(self.lives.version_id());
        Version {
            id: newest.map_or(id, |it| it.max(id)),
            deps: Arc::new(deps),
            content: Content::Merged(Arc::new(merged)),
        }
    }

    /// Returns the value at `now` and the time at which it expires, unless the key is absent.
    pub(in crate::core::store) fn value_at(&self, now: Timestamp) -> Option<(Value, Timestamp)> {
        let lead = self.lead(now)?;
        let ready = self.ready_value(lead, now, Detail::Value);
        Some((ready.unwrap_or_else(|| self.merge(now)), lead.until))
    }

    /// Returns the `id` and the amount of each increment that has one and counts at `now`, by `id`.
    /// An initial value is left out, because it would not count beside the PUT of an import.
    pub(in crate::core::store) fn increments_at(&self, now: Timestamp) -> Vec<(&str, i128)> {
        let (Some(parts), Some(lead)) = (&self.parts, self.lead(now)) else {
            return Vec::new();
        };
        if lead.value_type(parts) != ValueType::Counter {
            return Vec::new();
        }
        let is_live = parts.is_live_at(now, &self.lives);
        let cells = parts.effective_cells();
        let cells = cells.filter(|it| matches!(it.name(), NameRef::Increment(_)) && is_live(it));
        let cells = cells.filter(|cell| cell.label() != INITIAL_ID);
        cells.map(|cell| (cell.label(), cell.amount())).collect()
    }

    /// Returns the latest deadline of a part that a reader at `now` does not see, or zero.
    fn expired_upto(&self, now: Timestamp) -> Timestamp {
        let term = self.lives.term();
        let groups = self.groups().iter();
        let groups = groups.map(|group| (group.live_until(), group.key.deadline));
        let all = groups.chain([(term.live_until(), term.deadline)]);
        let passed = all.filter_map(|(until, deadline)| (until <= now).then_some(deadline));
        let of_tombstones = self.parts.as_ref().map(|parts| parts.expired_upto());
        passed.fold(of_tombstones.unwrap_or_default(), Timestamp::max)
    }

    /// Returns the value of the key, unless it needs a [merge](Self::merge).
    fn ready_value(&self, lead: Lead, now: Timestamp, detail: Detail) -> Option<Value> {
        let Some(parts) = &self.parts else {
            return self.live_version(now).cloned();
        };
        let value_type = lead.value_type(parts);
        let mut groups = parts.groups().iter();
        let has_cells = groups.any(|it| it.key.value_type == value_type && now < it.live_until());
        // A tombstone that hides nothing must not change the text, because its collection would.
        if let Some(version) = self
            .live_version(now)
            .filter(|_| !has_cells && parts.hidden().count == 0)
        {
            return Some(version.clone());
        }
        match (value_type, detail) {
            (ValueType::Counter, _) => Some(Value::from_trusted(
                itoa::Buffer::new().format(self.sum(parts, now)),
            )),
            (ValueType::Object | ValueType::Set, Detail::Value) => None,
            _ => Some(Value::from_trusted("null")),
        }
    }

    /// Returns the value of an object or a set with cells. Takes time in proportion to its size.
    pub(in crate::core::store) fn merge(&self, now: Timestamp) -> Value {
        let (Some(parts), Some(lead)) = (&self.parts, self.lead(now)) else {
            return Value::from_trusted("null");
        };
        let json = self.live_version(now).map_or("", Value::json);
        let value_type = lead.value_type(parts);
        let is_live = parts.is_live_at(now, &self.lives);
        let cells = parts.effective_cells();
        let cells = cells.filter(|cell| cell.name().value_type() == value_type);
        let cells = cells.map(|cell| (cell, is_live(cell)));
        Value::from_trusted(&match value_type {
            ValueType::Object => merge_object(json, cells),
            _ => merge_set(json, cells),
        })
    }

    /// Returns the bytes of the version and the cells that a merge reads.
    pub(in crate::core::store) fn merge_bytes(&self) -> usize {
        self.version_bytes() + self.parts.as_ref().map_or(0, |parts| parts.bytes())
    }

    pub(super) fn version_bytes(&self) -> usize {
        self.lives.value().map_or(0, Value::size)
    }

    pub(super) fn live_version(&self, now: Timestamp) -> Option<&Value> {
        (self.lives.value()).filter(|_| now < self.lives.term().deadline)
    }
}

/// Returns the fields of `version` in their order, followed by the other fields by name. Each cell
/// comes with a flag that is true if it is live.
fn merge_object<'a>(
    version: &'a str,
    cells: impl Iterator<Item = (&'a StoredCell, bool)>,
) -> String {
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
    for (cell, is_live) in cells {
        let value = match cell.content() {
            CellContent::Field(value) if is_live => Some(value.json()),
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
fn merge_set<'a>(version: &str, cells: impl Iterator<Item = (&'a StoredCell, bool)>) -> String {
    let mut original = array_strings(version).unwrap_or_default();
    original.sort_unstable();
    original.dedup();
    let mut original = original.iter().map(|member| &**member).peekable();
    let mut json = b"[".to_vec();
    for (cell, is_live) in cells {
        let label = cell.label();
        while let Some(member) = original.next_if(|member| *member < label) {
            push_string(&mut json, member);
        }
        original.next_if_eq(&label);
        if is_live {
            push_string(&mut json, label);
        }
    }
    for member in original {
        push_string(&mut json, member);
    }
    close(json, b']')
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

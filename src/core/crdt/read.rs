//! Merges a key's version and cells into the value that clients see.

pub(super) mod form;

use std::cmp::Reverse;
use std::fmt::NumBuffer;
use std::sync::Arc;

use super::KeyCells;
use super::collection::Collection;
use super::counter::Counter;
use super::counter::number::Number;
use super::list::Elements;
use super::object::Object;
use super::parts::buckets::ExpiryBucket;
use super::parts::{LiveParts, Parts};
use super::sequence::time_bounds::TimeBounds;
use super::set::Set;
use super::stored::StoredCell;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::boxes::is_box_name;
use crate::core::write::cell::ValueType;
use crate::core::write::element::ElementKind;
use crate::core::write::incarnation::Incarnation;
use crate::core::write::{Content, Dependencies, Merged, Value, Version, fingerprint};

/// How much of a key with cells a reader needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Detail {
    /// The whole value. The merge takes time in proportion to the value's size.
    Value,
    /// The value only if it is cheap to get, as for a counter. A collection that would need a merge
    /// reads as `null`.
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

/// The type, incarnation and deadline of a live key. All three come from the key's version or Redis
/// string, or else from one of the key's expiry buckets.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lead {
    /// The type of the cells, or `None` if the version or a string determines the type.
    pub(super) cell_type: Option<ValueType>,
    pub(super) incarnation: Incarnation,
    pub(super) until: Timestamp,
}

impl Lead {
    /// Returns the type of the key's value.
    pub(super) fn value_type(self, parts: &Parts) -> ValueType {
        self.cell_type.unwrap_or(parts.base().value_type)
    }
}

impl KeyCells {
    pub(super) fn live_parts(&self, now: Timestamp) -> Option<LiveParts<'_>> {
        Some(LiveParts::at(now, self.parts.as_ref()?, &self.incarnations))
    }

    /// Returns what determines the key's type and deadline at `now`, or `None` if the key is
    /// absent.
    pub(super) fn lead(&self, now: Timestamp) -> Option<Lead> {
        let until = self.incarnations.lifetime().live_until();
        if now < until {
            return Some(Lead {
                cell_type: None,
                incarnation: self.incarnations.leading_incarnation()?,
                until,
            });
        }
        let keys = self.live_buckets(now).map(|bucket| bucket.key);
        let first =
            keys.min_by_key(|key| (key.value_type, Reverse(key.deadline), key.incarnation))?;
        Some(Lead {
            cell_type: Some(first.value_type),
            incarnation: first.incarnation,
            until: first.deadline,
        })
    }

    /// Returns the key's state at `now`, merged into one `Version`. `version` is the key's stored
    /// PUT or DELETE, and the result's ID is at least `id`. The callback `merge` gets the value's
    /// fingerprint as a cache key, and must return the same value as [`KeyCells::merge`].
    pub(crate) fn read(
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
        let mut observe = |id: WriteId| writes.clock.raise(id.writer, id.timestamp);
        self.incarnations.visit_ids(&mut observe);
        self.incarnations.version_id().into_iter().for_each(observe);
        let mut deps = self.deps();
        if let Some(version) = version {
            deps.merge(&version.deps);
        }
        deps.merge(&writes);
        let lead = self.lead(now);
        let ends = self.ends_after(now);
        let saved = self
            .later_box_field(now)
            .map(StoredCell::id)
            .or(self.incarnations.value_id());
        let live_version = self.incarnations.value_at(now).and(saved);
        let cells_hash = self.parts_hash_of(now.next()..=Timestamp::MAX);
        let fingerprint = fingerprint(key, live_version).wrapping_add(cells_hash);
        let value =
            |lead| (self.ready_value(lead, now, detail)).unwrap_or_else(|| merge(fingerprint));
        let merged = Merged {
            value: lead.map(value),
            deadline: lead.map(|it| it.until).filter(|it| *it < Timestamp::MAX),
            changes_at: Some(ends.first).filter(|first| *first < ends.last),
            expired_upto: self.expired_upto(now),
            fingerprint,
            writes,
        };
        let newest = self.newest().max(self.incarnations.version_id());
        Version {
            id: newest.map_or(id, |it| it.max(id)),
            deps: Arc::new(deps),
            content: Content::Merged(Arc::new(merged)),
        }
    }

    /// Returns the key's value at `now` and that value's deadline, unless the key is absent.
    pub(crate) fn value_at(&self, now: Timestamp) -> Option<(Value, Timestamp)> {
        let lead = self.lead(now)?;
        let ready = self.ready_value(lead, now, Detail::Value);
        Some((ready.unwrap_or_else(|| self.merge(now)), lead.until))
    }

    /// See [`Counter::named_increments`]. The list is empty unless the key is an integer counter.
    pub(crate) fn increments_at(&self, now: Timestamp) -> Vec<(&str, i128)> {
        match (self.live_parts(now), self.lead(now)) {
            (Some(live), Some(lead))
                if lead.value_type(live.parts) == ValueType::Counter
                    && Number(live).sum(lead.value_type(live.parts)).is_none() =>
            {
                Counter(live).named_increments()
            }
            _ => Vec::new(),
        }
    }

    /// Returns whether the key is a list or a stream at `now`, or `None` if it is neither.
    pub(crate) fn element_kind_at(&self, now: Timestamp) -> Option<ElementKind> {
        match self.lead(now)?.cell_type? {
            ValueType::Elements(kind) => Some(kind),
            _ => None,
        }
    }

    /// Returns the latest deadline among the parts that have expired at `now`, or zero if no part
    /// has.
    fn expired_upto(&self, now: Timestamp) -> Timestamp {
        let lifetime = self.incarnations.lifetime();
        let of_version = (lifetime.live_until() <= now).then_some(lifetime.deadline);
        let of_parts = self
            .parts
            .as_ref()
            .map(|it| it.expired_upto().max(it.buckets().expired_upto(now)));
        of_version.max(of_parts).unwrap_or_default()
    }

    /// Returns the earliest and the latest deadline among the parts that a reader at `now` sees.
    fn ends_after(&self, now: Timestamp) -> TimeBounds {
        let mut ends = TimeBounds::default();
        let of_version = Some(self.incarnations.lifetime().live_until()).filter(|end| now < *end);
        for end in self
            .live_buckets(now)
            .map(ExpiryBucket::live_until)
            .chain(of_version)
        {
            ends.include(end);
        }
        ends
    }

    /// Returns the field cell, if any, that holds a newer value of the key's Redis string. Storage
    /// format 4 stores a SET as such a field, in the JSON object that wraps the string. The field
    /// overrides the string cell, because the last SET must win.
    pub(super) fn later_box_field(&self, now: Timestamp) -> Option<&StoredCell> {
        let leader = self.incarnations.leader()?;
        let cells = self
            .incarnations
            .value_at(now)
            .and(self.live_parts(now))?
            .cells();
        let mut boxed = cells.take_while(|it| is_box_name(it.name().label()));
        boxed.find(|it| it.incarnation() == leader.incarnation && it.id() > leader.cell.id)
    }

    /// Returns the value of the key, unless computing the value needs a [merge](Self::merge).
    fn ready_value(&self, lead: Lead, now: Timestamp, detail: Detail) -> Option<Value> {
        let Some(live) = self.live_parts(now) else {
            return self.incarnations.value_at(now).cloned();
        };
        if let Some(field) = self.later_box_field(now) {
            let content = str::from_utf8(field.json()).unwrap_or("null");
            return Some(Value::from_trusted(&format!(
                r#"{{"{}":{content}}}"#,
                field.label()
            )));
        }
        if let Some(sum) = Number(live).sum(lead.value_type(live.parts)) {
            return Some(Value::from_trusted(&sum.text()));
        }
        let value_type = lead.value_type(live.parts);
        let has_cells = live.buckets().any(|it| it.key.value_type == value_type);
        // If no cell affects the value, the version's text is returned byte for byte. A merge could
        // reformat the text, and the text would then change again when an irrelevant tombstone is
        // collected.
        if let Some(version) = live
            .version()
            .filter(|_| !has_cells && live.parts.hidden().count == 0)
        {
            return Some(version.clone());
        }
        match (value_type, detail) {
            (ValueType::Counter, _) => Some(Value::from_trusted(
                Counter(live).sum().format_into(&mut NumBuffer::new()),
            )),
            (ValueType::Object | ValueType::Set | ValueType::Elements(_), Detail::Value) => None,
            _ => Some(Value::from_trusted("null")),
        }
    }

    /// Returns the value of a collection that has cells. Takes time in proportion to the
    /// collection's size.
    pub(crate) fn merge(&self, now: Timestamp) -> Value {
        let (Some(live), Some(lead)) = (self.live_parts(now), self.lead(now)) else {
            return Value::from_trusted("null");
        };
        Value::from_trusted(&match lead.value_type(live.parts) {
            ValueType::Object => Object(live).merge(),
            value_type @ ValueType::Elements(kind) => Elements(Collection {
                value_type,
                version: None,
                cells: Some(live),
            })
            .merge(kind),
            _ => Set(live).merge(),
        })
    }

    /// Returns the bytes that a merge at `now` reads, from both the key's version and its cells.
    pub(crate) fn merge_bytes_at(&self, now: Timestamp) -> usize {
        self.incarnations.value().map_or(0, Value::size) + self.cell_bytes(now)
    }

    /// Returns the bytes of the key's version and of all its cells, including tombstones.
    pub(crate) fn merge_bytes(&self) -> usize {
        self.incarnations.value().map_or(0, Value::size)
            + self.parts.as_ref().map_or(0, |parts| parts.bytes())
    }
}

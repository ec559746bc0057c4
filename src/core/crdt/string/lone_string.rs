//! The compact form of a key that holds only one Redis string, as nearly every web session does.
//!
//! Invariant: unpacking gives back exactly the state that was packed. Applying a SET or a deadline
//! change directly to the compact form gives the same state as applying it to the unpacked
//! [`KeyCells`]. A property test checks this.

use std::sync::Arc;

use crate::core::accounting::summary::StoreSummary;
use crate::core::accounting::weights;
use crate::core::clock::watermark::Watermark;
use crate::core::crdt::KeyCells;
use crate::core::crdt::incarnations::Incarnations;
use crate::core::crdt::incarnations::strings::WinningString;
use crate::core::crdt::incarnations::ttl_overrides::{TtlOverride, ValueCopy};
use crate::core::crdt::parts::causes::Causes;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::write::cell::{Cell, CellChange, CellContent, CellName};
use crate::core::write::incarnation::Incarnation;
use crate::core::write::{Content, Dependencies, Merged, Value, Version, fingerprint};

/// A write ID that points to a shared copy of its writer, which saves memory in each key.
#[derive(Debug, Clone)]
struct SharedId {
    timestamp: Timestamp,
    writer: Arc<Writer>,
}

impl SharedId {
    fn get(&self) -> WriteId {
        WriteId {
            timestamp: self.timestamp,
            writer: *self.writer,
        }
    }
}

/// The heap part of a [`LoneString`].
#[derive(Debug, Clone)]
struct StringRecord {
    value: Value,
    origin: SharedId,
    save: SharedId,
    /// The deadline that the string's SET wrote, ignoring any later TTL override.
    deadline: Timestamp,
    deps: Causes,
    /// The write ID and the deadline of the TTL override. `None` if there is no override, or if its
    /// write ID and deadline equal `save` and `deadline`.
    touch: Option<Box<(SharedId, Timestamp)>>,
}

/// The compact form of a key that has one Redis string cell and no other cell, except possibly that
/// string's TTL override. The flags are stored outside the boxed record, because they would push
/// the record into a larger size class of the allocator.
#[derive(Debug, Clone)]
pub(crate) struct LoneString {
    record: Box<StringRecord>,
    is_rewrite: bool,
    is_removed: bool,
    has_ttl_override: bool,
}

fn contents(cells: &KeyCells) -> Option<(&WinningString, Option<&TtlOverride>)> {
    cells
        .incarnations
        .lone_string()
        .filter(|_| cells.parts.is_none())
}

/// Returns the TTL override if its write ID or deadline differs from the string's. Such an override
/// must be stored separately.
fn separate_touch<'a>(
    leader: &WinningString,
    ttl_override: Option<&'a TtlOverride>,
) -> Option<&'a TtlOverride> {
    let cell = &leader.cell;
    ttl_override
        .filter(|it| it.id != cell.id || it.deadline != cell.deadline.unwrap_or(Timestamp::MAX))
}

/// Packing and changes.
impl LoneString {
    /// Packs `cells`. Returns `None` if the key has other cells, or a version that the string does
    /// not replace.
    pub(crate) fn of(
        cells: &KeyCells,
        mut share: impl FnMut(Writer) -> Arc<Writer>,
    ) -> Option<Self> {
        let (leader, ttl_override) = contents(cells)?;
        let cell = &leader.cell;
        let mut shared = |id: WriteId| SharedId {
            timestamp: id.timestamp,
            writer: share(id.writer),
        };
        let record = StringRecord {
            value: cell.value()?.clone(),
            origin: shared(cell.name.string_origin()?),
            deadline: cell.deadline.unwrap_or(Timestamp::MAX),
            deps: cells.deps.clone(),
            save: shared(cell.id),
            touch: separate_touch(leader, ttl_override)
                .map(|it| Box::new((shared(it.id), it.deadline))),
        };
        Some(Self {
            record: Box::new(record),
            is_rewrite: matches!(cell.name, CellName::Rewrite(_)),
            is_removed: leader.is_removed,
            has_ttl_override: ttl_override.is_some(),
        })
    }

    /// Returns the memory that `cells` would take as a [`LoneString`], without the value and the
    /// clock. Returns `None` if the key cannot be stored in this form.
    pub(crate) fn weight_for(cells: &KeyCells) -> Option<usize> {
        let (leader, ttl_override) = contents(cells)?;
        Some(
            weights::LONE_STRING
                + separate_touch(leader, ttl_override).map_or(0, |_| weights::SEPARATE_TOUCH),
        )
    }

    pub(crate) fn unpack(&self) -> KeyCells {
        let origin = self.record.origin.get();
        let cell = Cell {
            name: if self.is_rewrite {
                CellName::Rewrite(origin)
            } else {
                CellName::String(origin)
            },
            id: self.record.save.get(),
            deadline: Some(self.record.deadline).filter(|it| *it < Timestamp::MAX),
            content: CellContent::Field(self.record.value.clone()),
            tag: None,
        };
        let ttl_override = self.touch().map(|(id, deadline)| TtlOverride {
            incarnation: Incarnation::begun_by(origin),
            id: id.get(),
            deadline,
            copy: ValueCopy::Missing,
        });
        let mut incarnations = Incarnations::of_lone_string(cell, ttl_override);
        if self.is_removed {
            incarnations.expire(self.deadline());
        }
        KeyCells {
            incarnations,
            parts: None,
            deps: self.record.deps.clone(),
        }
    }

    /// Applies a SET or a touch without unpacking the key. The effect and the return value are the
    /// same as for [`KeyCells::apply`]. The write must have a deadline, belong to this string's
    /// incarnation, and be later than the key's cells. For any other write, this method returns
    /// `None` and changes nothing.
    pub(crate) fn apply(
        &mut self,
        changes: &[CellChange],
        deps: &Dependencies,
        share: impl FnOnce(Writer) -> Arc<Writer>,
    ) -> Option<Timestamp> {
        let (value, ttl_override) = self.continuation(changes)?;
        let deadline = ttl_override.deadline.filter(|it| *it < Timestamp::MAX)?;
        let old_deadline = self.deadline();
        let record = &mut *self.record;
        let id = SharedId {
            timestamp: ttl_override.id.timestamp,
            writer: share(ttl_override.id.writer),
        };
        self.has_ttl_override = true;
        record.deps.merge_for(changes, deps);
        if let Some(value) = value {
            record.value = value.clone();
            record.save = id;
            record.deadline = deadline;
            record.touch = None;
            return Some(Timestamp::ZERO);
        }
        record.touch = Some(Box::new((id, deadline)));
        Some(if deadline == old_deadline {
            Timestamp::MAX
        } else {
            deadline.min(old_deadline)
        })
    }

    /// Extracts the new value, if any, and the TTL override from `changes`. Returns `None` if
    /// [`LoneString::apply`] cannot handle the write.
    fn continuation<'c>(&self, changes: &'c [CellChange]) -> Option<(Option<&'c Value>, &'c Cell)> {
        let origin = self.record.origin.get();
        let (value, ttl_override) = match changes {
            [CellChange::Set(ttl_override)] => (None, ttl_override),
            [string, CellChange::Set(ttl_override)] => {
                let string = string.cell().filter(|it| {
                    it.name == CellName::String(origin)
                        && it.id == ttl_override.id
                        && it.deadline == ttl_override.deadline
                })?;
                (Some(string.value()?), ttl_override)
            }
            _ => return None,
        };
        let is_continued = self.is_session()
            && ttl_override.name == CellName::TtlOverride(Incarnation::begun_by(origin))
            && ttl_override.content == CellContent::TtlOverride(None)
            && ttl_override.id > self.record.save.get()
            && self
                .touch()
                .is_none_or(|(id, _)| ttl_override.id > id.get());
        is_continued.then_some((value, ttl_override))
    }

    /// See [`KeyCells::prune`].
    pub(crate) fn prune(&mut self, gc_horizon: Timestamp, stable: &Watermark) -> usize {
        self.record.deps.prune(gc_horizon, stable)
    }

    /// Moves the string to new allocations, and returns the number of copied bytes.
    pub(crate) fn reallocate(&mut self) -> usize {
        *self = Self::clone(self);
        self.record.value.reallocate()
    }
}

/// Queries. Each returns the same result as the [`KeyCells`] method of the same name.
impl LoneString {
    /// Returns the state of the key at `now`, or `None` if the key is absent or has a version.
    pub(crate) fn read(&self, key: &Key, now: Timestamp) -> Option<Version> {
        if self.is_rewrite || self.live_until() <= now {
            return None;
        }
        let save = self.record.save.get();
        let touch = self.touch().map_or(save, |(id, _)| id.get());
        let mut writes = Dependencies::default();
        writes.clock.raise(save.writer, save.timestamp);
        if self.record.touch.is_some() {
            writes.clock.raise(touch.writer, touch.timestamp);
        }
        let mut deps = self.record.deps.to_dependencies();
        deps.merge(&writes);
        let merged = Merged {
            value: Some(self.record.value.clone()),
            deadline: Some(self.deadline()).filter(|it| *it < Timestamp::MAX),
            changes_at: None,
            expired_upto: Timestamp::ZERO,
            fingerprint: fingerprint(key, Some(save)),
            writes,
        };
        Some(Version {
            id: save.max(touch),
            deps: Arc::new(deps),
            content: Content::Merged(Arc::new(merged)),
        })
    }

    /// Returns the counts, bytes and hash that the key adds to its slot's summary. Returns `None`
    /// unless the string is live and has a deadline, and the key has no PUT or DELETE.
    pub(crate) fn summary(&self, key: &Key, cutoff: Timestamp) -> Option<StoreSummary> {
        if !self.is_session() {
            return None;
        }
        let record = &self.record;
        let bytes = weights::LONE_STRING
            + record.touch.as_ref().map_or(0, |_| weights::SEPARATE_TOUCH)
            + weights::text(key.as_bytes().len())
            + record.deps.weight()
            + weights::allocation(record.value.size());
        let hash = (self.deadline() >= cutoff).then(|| fingerprint(key, Some(record.save.get())));
        Some(StoreSummary {
            keys: 1,
            cells: self.len() as u64,
            bytes: bytes as u64,
            expiring_hash: hash.unwrap_or(0),
            ..StoreSummary::default()
        })
    }

    pub(crate) fn len(&self) -> usize {
        1 + usize::from(self.touch().is_some())
    }

    pub(crate) fn newest(&self) -> Timestamp {
        let touched_at = self.touch().map(|(id, _)| id.timestamp);
        self.record
            .save
            .timestamp
            .max(touched_at.unwrap_or_default())
    }

    pub(crate) fn live_until(&self) -> Timestamp {
        if self.is_removed {
            Timestamp::ZERO
        } else {
            self.deadline()
        }
    }

    pub(crate) fn has_unpruned(&self) -> bool {
        self.record.deps.has_entries()
    }

    pub(crate) fn original_content(&self) -> Option<Content> {
        self.is_rewrite
            .then(|| Content::Expired(self.record.origin.timestamp))
    }

    /// True if the key has the shape of a typical web session: the string has a deadline and is not
    /// marked as expired, and the key has no PUT or DELETE.
    fn is_session(&self) -> bool {
        !self.is_rewrite && !self.is_removed && self.deadline() < Timestamp::MAX
    }

    fn touch(&self) -> Option<(&SharedId, Timestamp)> {
        match self.record.touch.as_deref() {
            Some((id, deadline)) => Some((id, *deadline)),
            None => self
                .has_ttl_override
                .then_some((&self.record.save, self.record.deadline)),
        }
    }

    fn deadline(&self) -> Timestamp {
        self.touch().map_or(self.record.deadline, |(_, it)| it)
    }
}

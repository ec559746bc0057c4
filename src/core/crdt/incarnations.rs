//! Decides which incarnation gives a key its whole value, and when each part of the key expires.
//!
//! An *incarnation* is the parts of a key that share one deadline. A PUT begins one, and so does a
//! patch or a Redis SET that creates the key. Concurrent creations leave a key with several.
//!
//! The whole value comes from the key's version (its last PUT), unless one of the Redis [`Strings`]
//! *leads*, that is, was set or touched last. The parts then treat the leading string as the key's
//! version.
//!
//! A *TTL override* replaces the deadline of its incarnation, and is a last-writer-wins register.
//! An override extends the version's deadline only if the override has a copy of the version's
//! value, and reads then use that copy. Replicas thus agree, whether or not the version's own value
//! had already expired when the override arrived.
//!
//! Start with `Incarnations::value` and `Incarnations::deadline_of`. The modules `strings` and
//! `ttl_overrides` hold the two kinds of cell.

pub(super) mod strings;
pub(super) mod ttl_overrides;

use std::sync::Arc;

use self::strings::{StringIncarnation, Strings, WinningString};
use self::ttl_overrides::{TtlOverride, TtlOverrides, ValueCopy};
use super::CellHeader;
use super::stored::StoredCell;
use crate::core::accounting::weights;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::write::cell::{Cell, CellContent, CellName, NameRef};
use crate::core::write::incarnation::Incarnation;
use crate::core::write::value::OptionalValue;
use crate::core::write::{Content, Value, Version};

/// The key's last PUT or DELETE as it was written, ignoring TTL overrides. A PUT's value is dropped
/// at the PUT's deadline.
#[derive(Debug, Clone)]
struct OwnVersion {
    id: WriteId,
    /// The deadline that the PUT wrote. It is [`Timestamp::MAX`] if the value never expires, and
    /// zero for a DELETE.
    deadline: Timestamp,
    value: OptionalValue,
}

impl OwnVersion {
    /// Returns a placeholder version that has no value. It stands for a PUT whose value a Redis
    /// string has replaced.
    fn rewritten(id: WriteId) -> Self {
        Self {
            id,
            deadline: id.timestamp,
            value: OptionalValue::new(None),
        }
    }
}

/// The effective deadline of the key's whole value (its version or winning Redis string), and
/// whether that value is still stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ValueLifetime {
    /// The time at which the value expires. It is [`Timestamp::MAX`] if the value never expires,
    /// and zero if the key was deleted or has no whole value.
    pub(super) deadline: Timestamp,
    pub(super) has_value: bool,
}

impl ValueLifetime {
    /// Returns the time from which the key's whole value is absent, or zero if no value is stored.
    pub(super) fn live_until(self) -> Timestamp {
        if self.has_value {
            self.deadline
        } else {
            Timestamp::ZERO
        }
    }

    /// True if the key had a whole value that has expired and been removed.
    pub(super) fn is_removed(self) -> bool {
        !self.has_value && self.deadline > Timestamp::ZERO
    }
}

/// The source of a cell's deadline.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DeadlineSource {
    /// The cell expires with the key's version, because the cell's patch required the key to exist.
    VersionByBasis,
    /// The cell expires with the key's version, because the cell was first written before the
    /// version's deadline.
    VersionByDate,
    /// The cell expires with its own incarnation.
    Incarnation,
}

/// The state that decides a key's whole value and its deadlines: the last PUT or DELETE (the
/// version), the TTL overrides, and the Redis string cells.
#[derive(Debug, Clone, Default)]
pub(super) struct Incarnations {
    version: Option<OwnVersion>,
    ttl_overrides: TtlOverrides,
    /// `None` while the key has no string cell.
    strings: Option<Box<Strings>>,
}

/// The methods that change the state.
impl Incarnations {
    /// Builds the state of a key that has only this string cell and `ttl_override`. It is the
    /// inverse of [`Incarnations::lone_string`].
    pub(super) fn of_lone_string(cell: Cell, ttl_override: Option<TtlOverride>) -> Self {
        let mut incarnations = Self {
            version: match cell.name {
                CellName::Rewrite(id) => Some(OwnVersion::rewritten(id)),
                _ => None,
            },
            ttl_overrides: ttl_override.map_or_else(TtlOverrides::default, TtlOverrides::One),
            strings: None,
        };
        incarnations.insert(cell.into());
        incarnations
    }

    /// Adopts the key's new version, and erases the cells that are older than that version.
    pub(super) fn set_version(&mut self, version: Option<&Version>) {
        self.version = version.map(|version| OwnVersion {
            id: version.id,
            deadline: match version.content {
                Content::Tombstone => Timestamp::ZERO,
                _ => version.absent_from().unwrap_or(Timestamp::MAX),
            },
            value: OptionalValue::new(version.content.value().cloned()),
        });
        if let Some(version) = version.filter(|_| self.ttl_overrides.len() > 0) {
            self.ttl_overrides.erase_before(version.id);
        }
        if let Some(mut strings) = self.strings.take() {
            strings.retain_admitted(|cell| self.admits(cell));
            self.strings = Some(strings);
            self.review_strings();
        }
    }

    /// Stores a TTL override or a string, in place of any cell with the same name.
    pub(super) fn insert(&mut self, cell: Arc<Cell>) {
        match cell.name {
            CellName::TtlOverride(incarnation) => self.set_ttl_override(incarnation, &cell),
            _ => self.strings.get_or_insert_default().insert(cell),
        }
        self.review_strings();
    }

    /// Removes a TTL override or a string.
    pub(super) fn remove(&mut self, name: &CellName) {
        if let CellName::TtlOverride(incarnation) = name {
            self.ttl_overrides.remove(*incarnation);
        } else if let Some(strings) = &mut self.strings {
            strings.remove(name);
        }
        self.review_strings();
    }

    /// See [`TtlOverrides::set_used`].
    pub(super) fn set_ttl_override_used(&mut self, incarnation: Incarnation, is_used: bool) {
        self.ttl_overrides.set_used(incarnation, is_used);
    }

    /// Determines which string gives the key's value. Also frees the version's value if a `Rewrite`
    /// cell has replaced that value.
    fn review_strings(&mut self) {
        let Some(mut strings) = self.strings.take().filter(|it| it.len() > 0) else {
            return;
        };
        if let Some(version) = self.version.as_mut().filter(|_| strings.has_rewrite()) {
            *version = OwnVersion::rewritten(version.id);
            self.ttl_overrides
                .set_copy(Incarnation::begun_by(version.id), ValueCopy::Missing);
        }
        strings.elect(
            &self.ttl_overrides,
            self.version_ttl_override().map(|it| it.id),
        );
        self.strings = Some(strings);
    }

    /// Stores the TTL override in `cell`, in place of any other override of this incarnation.
    fn set_ttl_override(&mut self, incarnation: Incarnation, cell: &Cell) {
        // All copies of a version's value are equal, so the override reuses the buffer that the key
        // already has.
        let present = self
            .version_value()
            .filter(|_| self.version_incarnation() == Some(incarnation));
        let ttl_override = TtlOverride {
            incarnation,
            id: cell.id,
            deadline: cell.deadline.unwrap_or(Timestamp::MAX),
            copy: match &cell.content {
                CellContent::TtlOverride(Some(copy)) => {
                    ValueCopy::Held(present.unwrap_or(copy).clone())
                }
                CellContent::Expired => ValueCopy::Removed,
                _ => ValueCopy::Missing,
            },
        };
        self.ttl_overrides.set(ttl_override);
    }

    /// Drops the value of the key's last PUT if the PUT's own deadline is at most `upto`. Also
    /// drops each TTL override's copy of that value if the override's deadline is at most `upto`.
    /// The PUT's value stays even if an override has set an earlier deadline, because a later
    /// override may arrive without a copy.
    pub(super) fn expire(&mut self, upto: Timestamp) {
        let is_due = |deadline| deadline <= upto && deadline < Timestamp::MAX;
        if let Some(version) = self.version.as_mut().filter(|it| is_due(it.deadline)) {
            version.value = OptionalValue::new(None);
        }
        if let Some(strings) = &mut self.strings {
            strings.expire(is_due);
        }
        let due = self
            .ttl_overrides
            .with_copies()
            .filter(|it| is_due(it.deadline));
        for incarnation in due.map(|it| it.incarnation).collect::<Vec<_>>() {
            self.ttl_overrides.set_copy(incarnation, ValueCopy::Removed);
        }
    }
}

/// The methods that only read the state.
impl Incarnations {
    pub(super) fn is_empty(&self) -> bool {
        self.version.is_none() && self.cell_count() == 0
    }

    pub(super) fn version_id(&self) -> Option<WriteId> {
        self.version.as_ref().map(|it| it.id)
    }

    /// Returns the incarnation of the key's last PUT. Returns `None` if the key has no version, or
    /// if the version is a DELETE.
    pub(super) fn version_incarnation(&self) -> Option<Incarnation> {
        let put = self.version.as_ref();
        let put = put.filter(|it| it.deadline > Timestamp::ZERO)?;
        Some(Incarnation::begun_by(put.id))
    }

    /// True if the key's last PUT or DELETE is later than a cell with this first write ID.
    pub(super) fn erases(&self, first_id: WriteId) -> bool {
        self.version_id() > Some(first_id)
    }

    /// True if the key's version does not erase `cell`. A `Rewrite` cell survives only with the
    /// version that the cell names.
    pub(super) fn admits(&self, cell: &Cell) -> bool {
        match cell.name {
            CellName::Rewrite(id) => self.version_id() == Some(id),
            _ => !self.erases(cell.first_id()),
        }
    }

    pub(super) fn ttl_overrides(&self) -> &TtlOverrides {
        &self.ttl_overrides
    }

    pub(super) fn ttl_override(&self, incarnation: Incarnation) -> Option<&TtlOverride> {
        self.ttl_overrides.get(incarnation)
    }

    /// Returns the TTL override that replaces the deadline of the key's last PUT. An override
    /// counts only if it was written with a copy of the PUT's value.
    fn version_ttl_override(&self) -> Option<&TtlOverride> {
        let ttl_override = self.ttl_override(self.version_incarnation()?);
        ttl_override.filter(|it| !matches!(it.copy, ValueCopy::Missing))
    }

    /// Returns the incarnation that gives the key its whole value: that of the winning Redis
    /// string, or else that of the last PUT.
    pub(super) fn leading_incarnation(&self) -> Option<Incarnation> {
        self.leader()
            .map(|it| it.incarnation)
            .or_else(|| self.version_incarnation())
    }

    /// Returns the ID of the write that has set [`Incarnations::value`].
    pub(super) fn value_id(&self) -> Option<WriteId> {
        self.leader()
            .map(|it| it.cell.id)
            .or_else(|| self.version_id())
    }

    /// Returns the value of the winning Redis string, or else the value of the key's last PUT. A
    /// value that is still stored is returned even after its deadline.
    pub(super) fn value(&self) -> Option<&Value> {
        match self.leader() {
            Some(leader) => leader.cell.value().filter(|_| !leader.is_removed),
            None => self.version_value(),
        }
    }

    fn version_value(&self) -> Option<&Value> {
        match self.version_ttl_override() {
            Some(ttl_override) => ttl_override.held(),
            None => self.version.as_ref()?.value.get(),
        }
    }

    /// Like [`Incarnations::value`], unless the value has expired at `now`.
    pub(super) fn value_at(&self, now: Timestamp) -> Option<&Value> {
        self.value().filter(|_| now < self.lifetime().deadline)
    }

    pub(super) fn lifetime(&self) -> ValueLifetime {
        match self.leader() {
            Some(leader) => ValueLifetime {
                deadline: leader.deadline,
                has_value: !leader.is_removed,
            },
            None => self.version_lifetime(),
        }
    }

    /// Returns the time that the GC horizon must reach before the expired version can be collected.
    /// After that, no concurrent write can extend its deadline.
    pub(super) fn version_due_at(&self) -> Option<Timestamp> {
        let id = self.version_id()?;
        // The GC horizon must also pass the TTL override's own write. The override may have
        // shortened the deadline, and a concurrent touch could still undo the shortening.
        let written = self
            .ttl_override(Incarnation::begun_by(id))
            .map_or(id, |ttl_override| ttl_override.id);
        let written = self
            .version_removal()
            .map_or(written, |it| it.id.max(written));
        let own = written.timestamp.max(self.version_lifetime().deadline);
        let rewrite = self.string_incarnations().find(|it| it.is_rewrite());
        Some(rewrite.map_or(own, StringIncarnation::due_at))
    }

    /// Returns the tombstone by which an observed remove has ended the key's version.
    pub(super) fn version_removal(&self) -> Option<&Arc<Cell>> {
        let rewrite = self.strings()?.get(&CellName::Rewrite(self.version_id()?));
        rewrite.filter(|it| it.is_tombstone())
    }

    fn version_lifetime(&self) -> ValueLifetime {
        let (deadline, has_value) = match (self.version_ttl_override(), &self.version) {
            (Some(ttl_override), _) => (ttl_override.deadline, ttl_override.held().is_some()),
            (None, Some(version)) => (version.deadline, version.value.get().is_some()),
            (None, None) => (Timestamp::ZERO, false),
        };
        ValueLifetime {
            deadline,
            has_value,
        }
    }

    /// Returns the value and the deadline that the store's record of the key shows, or `None`
    /// unless the key's version is a PUT. The value in the pair is `None` once it has expired.
    pub(super) fn record_content(&self) -> Option<(Option<&Value>, Timestamp)> {
        self.version_incarnation()
            .map(|_| (self.value(), self.lifetime().deadline))
    }

    /// Returns the content that the key's last PUT wrote, if a TTL override or a Redis string
    /// overrides that content.
    pub(super) fn original_content(&self) -> Option<Content> {
        let is_overridden = self.version_ttl_override().is_some() || self.leader().is_some();
        let version = self
            .version_incarnation()
            .and(self.version.as_ref())
            .filter(|_| is_overridden)?;
        Some(match (version.value.get().cloned(), version.deadline) {
            (Some(value), Timestamp::MAX) => Content::Value(value),
            (Some(value), deadline) => Content::Expiring(value, deadline),
            (None, deadline) => Content::Expired(deadline),
        })
    }

    /// Returns whether `cell` expires with the key's version or with the cell's own incarnation.
    /// `cell` must not be a tombstone.
    pub(super) fn source(&self, cell: &StoredCell) -> DeadlineSource {
        match cell.tag() {
            Some(tag) if tag.basis.binds_to(self.version_id()) => DeadlineSource::VersionByBasis,
            Some(_) if cell.first_id().timestamp < self.lifetime().deadline => {
                DeadlineSource::VersionByDate
            }
            _ => DeadlineSource::Incarnation,
        }
    }

    /// Returns the time at which a part expires. `own` is the deadline that the part would have
    /// without a TTL override.
    pub(super) fn deadline_of(
        &self,
        incarnation: Incarnation,
        follows_version: bool,
        own: Timestamp,
    ) -> Timestamp {
        if follows_version {
            self.lifetime().deadline
        } else {
            self.ttl_override(incarnation)
                .map_or(own, |ttl_override| ttl_override.deadline)
        }
    }

    /// Returns the memory of the key's Redis string cells and TTL overrides, not counting their
    /// values. A single override is stored inline, and adds nothing.
    pub(super) fn structure_weight(&self) -> usize {
        self.ttl_overrides.weight() + self.strings.as_deref().map_or(0, Strings::weight)
    }

    /// Returns the memory of the values in the key's last PUT, Redis strings and TTL overrides. The
    /// value in the store's record of the key is left out, because the record already counts it.
    pub(super) fn value_weight(&self) -> usize {
        let weight = |value: &Value| weights::allocation(value.size());
        let own = self.version.as_ref().and_then(|it| it.value.get());
        let mut sum = self.version_value().or(own).map_or(0, weight);
        for ttl_override in self
            .ttl_overrides
            .with_copies()
            .filter(|it| Some(it.incarnation) != self.version_incarnation())
        {
            sum += ttl_override.held().map_or(0, weight);
        }
        for string in self.string_incarnations() {
            sum += string.cell.value().map_or(0, weight);
        }
        sum - self.record_content().and_then(|it| it.0).map_or(0, weight)
    }
}

/// Queries about the key's Redis string cells.
impl Incarnations {
    pub(super) fn strings(&self) -> Option<&Strings> {
        self.strings.as_deref()
    }

    pub(super) fn string_incarnations(&self) -> impl Iterator<Item = StringIncarnation<'_>> {
        self.strings
            .iter()
            .flat_map(|it| it.incarnations(&self.ttl_overrides))
    }

    /// See [`Strings::rivals`].
    pub(super) fn rivals(&self, now: Timestamp) -> impl Iterator<Item = &CellName> {
        self.strings
            .iter()
            .flat_map(move |it| it.rivals(&self.ttl_overrides, now))
    }

    pub(super) fn leader(&self) -> Option<&WinningString> {
        self.strings.as_ref()?.leader()
    }

    /// True if a Redis string gives the key its value, and that string does not belong to the
    /// incarnation of the key's version.
    pub(super) fn is_version_outvoted(&self) -> bool {
        self.leader()
            .is_some_and(|it| matches!(it.cell.name, CellName::String(_)))
    }

    /// True if the key's value is a Redis string other than an integer: a string cell, or a PUT of
    /// raw bytes in place of JSON.
    pub(super) fn has_string_value(&self) -> bool {
        self.leader().is_some_and(|it| !it.is_counter()) || self.value().is_some_and(Value::is_raw)
    }

    /// Returns the key's Redis string and that string's TTL override, if any. Returns `None` if the
    /// key has another string or override, or has a version whose value the string has not
    /// replaced.
    pub(super) fn lone_string(&self) -> Option<(&WinningString, Option<&TtlOverride>)> {
        let leader = self.leader()?;
        let ttl_override = self
            .ttl_override(leader.incarnation)
            .filter(|it| matches!(it.copy, ValueCopy::Missing));
        let is_alone = self.cell_count() == 1 + usize::from(ttl_override.is_some())
            && self.version.is_none() == self.is_version_outvoted();
        is_alone.then_some((leader, ttl_override))
    }
}

/// Access to the TTL overrides and the strings as cells, in the order of their names.
impl Incarnations {
    pub(super) fn cell_count(&self) -> usize {
        self.ttl_overrides.len() + self.strings().map_or(0, Strings::len)
    }

    /// Iterates over the TTL overrides and strings whose names sort after `after`. As an
    /// optimization, cells that were written at or before `since` may be skipped.
    pub(super) fn written_since<'a>(
        &'a self,
        after: Option<NameRef<'a>>,
        since: Option<Timestamp>,
    ) -> impl Iterator<Item = Arc<Cell>> {
        let start = after.map_or(0, |it| self.ttl_overrides.count_upto(it));
        let strings = self
            .strings
            .iter()
            .flat_map(move |it| it.written_since(after, since));
        let ttl_overrides = self.ttl_overrides.written_since(start, since);
        ttl_overrides
            .map(TtlOverride::to_cell)
            .chain(strings.cloned())
    }

    pub(super) fn headers_after<'a>(
        &'a self,
        after: Option<NameRef<'a>>,
    ) -> impl Iterator<Item = CellHeader<'a>> {
        let start = after.map_or(0, |it| self.ttl_overrides.count_upto(it));
        let strings = self
            .strings
            .iter()
            .flat_map(move |it| it.written_since(after, None));
        let strings = strings.map(|it| CellHeader {
            name: (&it.name).into(),
            first_id: it.first_id(),
        });
        self.ttl_overrides
            .written_since(start, None)
            .map(TtlOverride::header)
            .chain(strings)
    }

    /// Calls `visit` with the latest write ID of each writer among these cells, and perhaps with
    /// earlier IDs too.
    pub(super) fn visit_ids(&self, mut visit: impl FnMut(WriteId)) {
        self.ttl_overrides.visit_ids(&mut visit);
        if let Some(strings) = &self.strings {
            strings.visit_ids(visit);
        }
    }

    pub(super) fn get(&self, name: &CellName) -> Option<Arc<Cell>> {
        match name {
            CellName::TtlOverride(incarnation) => Some(self.ttl_override(*incarnation)?.to_cell()),
            _ => self.strings()?.get(name).cloned(),
        }
    }

    pub(super) fn id_of(&self, name: &CellName) -> Option<WriteId> {
        match name {
            CellName::TtlOverride(incarnation) => Some(self.ttl_override(*incarnation)?.id),
            _ => self.get(name).map(|it| it.id),
        }
    }
}

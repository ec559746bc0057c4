//! Decides which cells of a key can be garbage-collected, and when (protocol §22). The rules are:
//!
//! - The parts of an incarnation are collected together, once all have expired. Otherwise a late
//!   touch would restore some of them, and different ones at each replica. In a large key, the
//!   collection takes several steps.
//! - The cells that expire with the key's version (its last PUT) are collected together with that
//!   version. They would otherwise reappear under their own deadlines.
//! - A cell stays while it may hide a field or member of the version. A touch can restore an
//!   expired value, so no cell is collected before an expired version is.
//! - A TTL override is collected after the last part of its incarnation.
//! - An expired string or version that does not give the key's value is collected alone. The string
//!   or version that does give the value is collected together with all the others, which would
//!   otherwise reappear.

use super::incarnations::{DeadlineSource, Incarnations};
use super::parts::Parts;
use super::parts::buckets::{ExpiryBucket, ExpiryBuckets, last_time};
use super::parts::cell_list::IncarnationFilter;
use super::stored::StoredCell;
use crate::core::accounting::schedule::{ByCleanup, Cleanup};
use crate::core::accounting::summary::StoreSummary;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::request::PARTS_PER_STEP;
use crate::core::write::cell::CellName;
use crate::core::write::incarnation::Incarnation;

/// A set of one key's cells, perhaps with its version, that are garbage-collected together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Garbage {
    /// The key's whole value, if any: the version or the winning Redis string. Collecting this
    /// value also removes the cells that expire with it, all other strings, and any superseded PUT.
    Value,
    /// The key's version, when a Redis string of another incarnation has superseded it. If a patch
    /// with `if-exists` was accepted because that version existed, the patch's cells are collected
    /// too.
    OutvotedVersion,
    /// The expired cells of an incarnation.
    Incarnation(Incarnation),
    /// A tombstone, an unused TTL override, or a string that does not give the key's value.
    Cell(CellName),
}

impl Garbage {
    /// True if all cells of `bucket` belong to the garbage.
    fn includes(&self, bucket: &ExpiryBucket) -> bool {
        let key = bucket.key;
        match self {
            Self::Value => key.follows_version,
            Self::Incarnation(incarnation) => {
                !key.follows_version && key.incarnation == *incarnation && !key.hides
            }
            Self::OutvotedVersion | Self::Cell(_) => false,
        }
    }
}

type NamedIds = Vec<(CellName, WriteId)>;

/// The result of one step of the incremental search for garbage in a large key.
#[derive(Debug)]
pub(crate) struct Sweep {
    pub(crate) found: NamedIds,
    pub(crate) examined: usize,
    /// The cell name after which the next step resumes; `None` if that step starts from the
    /// beginning.
    pub(super) last: Option<CellName>,
}

/// A read-only view of one key, used to find the key's garbage and the time when each item can be
/// collected.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyGarbage<'a> {
    pub(super) incarnations: &'a Incarnations,
    pub(super) parts: Option<&'a Parts>,
}

impl<'a> KeyGarbage<'a> {
    /// Returns, for each kind of cleanup, a lower bound on the time at which the key first has
    /// garbage to collect.
    pub(super) fn collection_times(self) -> ByCleanup<Timestamp> {
        self.times_where(|_| true)
    }

    /// Returns the garbage of one kind that can be collected by `upto`, each item with its due
    /// time. `includes` selects garbage by its creation time, as in [`Self::first_collection`].
    /// `count_max` applies separately to string tombstones, expired incarnations, TTL overrides and
    /// other tombstones.
    pub(crate) fn due(
        self,
        cleanup: Cleanup,
        upto: Timestamp,
        includes: impl Fn(Option<Timestamp>) -> bool + Copy,
        count_max: usize,
    ) -> Vec<(Timestamp, Garbage)> {
        let mut due = Vec::new();
        if let Some(strings) = self
            .incarnations
            .strings()
            .filter(|_| cleanup == Cleanup::CollectDeleted && includes(None))
        {
            let ended = strings.ended_upto(upto).take(count_max);
            due.extend(ended.map(|it| (it.id.timestamp, Garbage::Cell(it.name.clone()))));
        }
        for (kind, due_at, garbage) in self.ended_values() {
            if kind == cleanup && due_at <= upto && includes(self.began(&garbage)) {
                due.push((due_at, garbage));
            }
        }
        if self.awaits_version() {
            return due;
        }
        if let Some(buckets) = self
            .buckets()
            .filter(|_| cleanup == Cleanup::CollectExpired)
        {
            let incarnations = buckets
                .due_incarnations(upto, move |began| includes(Some(began)))
                .take(count_max);
            due.extend(
                incarnations
                    .map(|(due_at, incarnation)| (due_at, Garbage::Incarnation(incarnation))),
            );
        }
        if cleanup == Cleanup::CollectExpired && includes(None) {
            let ttl_overrides = self
                .incarnations
                .ttl_overrides()
                .unused_upto(upto, |it| self.uses(it))
                .take(count_max);
            due.extend(ttl_overrides.map(|it| {
                (
                    it.id.timestamp,
                    Garbage::Cell(CellName::TtlOverride(it.incarnation)),
                )
            }));
        }
        if let Some(parts) = self.parts.filter(|_| includes(None)) {
            let tombstones = parts
                .cells()
                .garbage(cleanup, upto, parts.base())
                .take(count_max);
            due.extend(tombstones.map(|it| (it.due_at(), Garbage::Cell(it.to_name()))));
        }
        due
    }

    /// Returns when the version or incarnation in `garbage` was created, or `None` if `garbage`
    /// belongs to neither.
    fn began(self, garbage: &Garbage) -> Option<Timestamp> {
        match garbage {
            // The start of the key's oldest incarnation is returned, because an unreachable node
            // may have extended the deadline of any of the key's incarnations.
            Garbage::Value => {
                let version = self
                    .incarnations
                    .version_id()
                    .filter(|_| self.includes_version(garbage));
                let strings = self
                    .incarnations
                    .string_incarnations()
                    .map(|it| it.incarnation.began());
                strings.chain(version.map(|id| id.timestamp)).min()
            }
            Garbage::OutvotedVersion => self.incarnations.version_id().map(|id| id.timestamp),
            Garbage::Incarnation(incarnation) => Some(incarnation.began()),
            Garbage::Cell(name) => name.string_origin().map(|id| id.timestamp),
        }
    }

    /// True if collecting `garbage` also removes the key's version. The tombstone of a DELETE is
    /// never collected together with a string.
    pub(crate) fn includes_version(self, garbage: &Garbage) -> bool {
        match garbage {
            Garbage::Value => {
                self.incarnations.version_incarnation().is_some()
                    || self.incarnations.leader().is_none()
            }
            Garbage::OutvotedVersion => true,
            Garbage::Incarnation(_) | Garbage::Cell(_) => false,
        }
    }

    /// Returns a lower bound on the time at which the key first has garbage of the kind `cleanup`.
    /// Only garbage whose [creation time](Self::began) satisfies `includes` counts. For tombstones
    /// and TTL overrides, `includes` is called with `None`. The predicate must be monotonic in the
    /// time.
    pub(crate) fn first_collection(
        self,
        cleanup: Cleanup,
        includes: impl Fn(Option<Timestamp>) -> bool,
    ) -> Timestamp {
        self.times_where(includes)[cleanup]
    }

    fn times_where(self, includes: impl Fn(Option<Timestamp>) -> bool) -> ByCleanup<Timestamp> {
        let frees_cells = !self.awaits_version();
        let parts = self.parts.filter(|_| frees_cells);
        let mut times = parts
            .filter(|_| includes(None))
            .map_or(ByCleanup::NEVER, |it| it.tombstones().due);
        let mut add =
            |cleanup: Cleanup, due_at: Timestamp| times[cleanup] = due_at.min(times[cleanup]);
        if let Some(parts) = parts {
            let incarnations = parts.buckets().ended(|began| includes(Some(began)));
            add(Cleanup::CollectExpired, incarnations.due.first);
        }
        if frees_cells && includes(None) {
            let ttl_overrides = self.incarnations.ttl_overrides().unused(|it| self.uses(it));
            add(Cleanup::CollectExpired, ttl_overrides.written.first);
        }
        if let Some(strings) = self.incarnations.strings().filter(|_| includes(None)) {
            add(Cleanup::CollectDeleted, strings.ended().written.first);
        }
        for (cleanup, due_at, garbage) in self.ended_values() {
            if includes(self.began(&garbage)) {
                add(cleanup, due_at);
            }
        }
        times
    }

    /// Returns the names and write IDs of the cells that make up `garbage`.
    pub(crate) fn cells_of(self, garbage: &Garbage) -> NamedIds {
        let mut cells = Vec::new();
        if let Some(incarnations) = self.incarnations_in(garbage) {
            cells.extend(self.parts_where(incarnations, |bucket, _| garbage.includes(bucket)));
        }
        match garbage {
            Garbage::Cell(name) => {
                let part = || Some(self.parts?.cells().get(name.into())?.id());
                let id = self.incarnations.id_of(name).or_else(part);
                cells.extend(id.map(|id| (name.clone(), id)));
            }
            Garbage::Incarnation(_) => {}
            Garbage::Value => {
                for string in self.incarnations.string_incarnations() {
                    cells.push((string.cell.name.clone(), string.cell.id));
                    let ttl_override = self
                        .incarnations
                        .ttl_override(string.incarnation)
                        .filter(|_| !string.is_rewrite());
                    cells.extend(
                        ttl_override.map(|it| (CellName::TtlOverride(it.incarnation), it.id)),
                    );
                }
            }
            Garbage::OutvotedVersion => {
                let incarnations =
                    IncarnationFilter::of(self.followers().map(|it| it.key.incarnation));
                cells.extend(self.parts_where(incarnations, |_, cell| {
                    self.incarnations.source(cell) == DeadlineSource::VersionByBasis
                }));
                let rewrite = self
                    .incarnations
                    .string_incarnations()
                    .find(|it| it.is_rewrite());
                cells.extend(rewrite.map(|it| (it.cell.name.clone(), it.cell.id)));
            }
        }
        if self.includes_version(garbage) {
            let removal = self.incarnations.version_removal();
            cells.extend(removal.map(|it| (it.name.clone(), it.id)));
        }
        cells
    }

    /// Examines the next cells of a large key for those that belong to `garbage`. Returns `None` if
    /// no incremental search is needed, because [`Self::cells_of`] can find all such cells quickly.
    pub(super) fn next_cells_of(self, garbage: &Garbage) -> Option<Sweep> {
        let parts = self.parts.filter(|it| it.is_large())?;
        let incarnations = self.incarnations_in(garbage)?;
        let after = parts.swept_upto.as_deref().map(Into::into);
        let examined: Vec<_> = parts
            .cells()
            .around(after, incarnations)
            .take(PARTS_PER_STEP)
            .collect();
        let found = examined.iter().filter(|cell| {
            incarnations.passes(cell)
                && parts
                    .bucket_of(cell, self.incarnations)
                    .is_some_and(|it| garbage.includes(it))
        });
        Some(Sweep {
            found: found.map(|it| (it.to_name(), it.id())).collect(),
            examined: examined.len(),
            last: examined.get(PARTS_PER_STEP - 1).map(|it| it.to_name()),
        })
    }

    /// Returns the incarnations of the buckets that belong to `garbage`, if there are any.
    fn incarnations_in(self, garbage: &Garbage) -> Option<IncarnationFilter> {
        match garbage {
            Garbage::Value => {
                self.followers().next()?;
                Some(IncarnationFilter::of(
                    self.followers().map(|it| it.key.incarnation),
                ))
            }
            Garbage::Incarnation(incarnation) => {
                self.buckets()?
                    .of_incarnation(*incarnation)
                    .find(|it| garbage.includes(it))?;
                Some(IncarnationFilter::of([*incarnation]))
            }
            Garbage::OutvotedVersion | Garbage::Cell(_) => None,
        }
    }

    /// Returns the names and write IDs of the parts that pass `incarnations` and satisfy
    /// `includes`.
    fn parts_where(
        self,
        incarnations: IncarnationFilter,
        includes: impl Fn(&ExpiryBucket, &StoredCell) -> bool,
    ) -> impl Iterator<Item = (CellName, WriteId)> {
        let cells = self
            .parts
            .into_iter()
            .flat_map(move |it| it.cells().around(None, incarnations));
        cells
            .filter(move |it| incarnations.passes(it))
            .filter_map(move |cell| {
                let bucket = self.parts?.bucket_of(cell, self.incarnations)?;
                includes(bucket, cell).then(|| (cell.to_name(), cell.id()))
            })
    }

    /// Returns the counts and bytes of the key's garbage: tombstones, expired cells and unused TTL
    /// overrides. Garbage that cannot be freed while the key has a live value is left out.
    pub(super) fn tombstone_summary(self) -> StoreSummary {
        let mut summary = StoreSummary::default();
        if let Some(strings) = self.incarnations.strings() {
            summary.deletes = strings.ended().count as u64;
            summary.tombstones = if self.incarnations.lifetime().has_value {
                summary.deletes
            } else {
                strings.len() as u64
            };
        }
        if self.incarnations.lifetime().has_value && self.awaits_version() {
            return summary;
        }
        if let Some(sums) = self.parts.map(Parts::tombstones) {
            summary.tombstones += sums.count as u64;
            summary.deletes += sums.removals as u64;
            summary.tombstone_bytes = sums.weight as u64;
        }
        if let Some(buckets) = self.buckets() {
            let ended = buckets.ended(|_| true);
            summary.tombstones += ended.cells as u64;
            summary.tombstone_bytes += ended.weight as u64;
            if buckets.followers().all(|bucket| bucket.is_expired) {
                for bucket in buckets.followers().filter(|bucket| !bucket.key.hides) {
                    summary.tombstones += bucket.sums.count as u64;
                    summary.tombstone_bytes += bucket.sums.weight as u64;
                }
            }
        }
        summary.tombstones += self
            .incarnations
            .ttl_overrides()
            .unused(|it| self.uses(it))
            .count as u64;
        summary
    }

    /// True if `incarnation` includes the key's version or any cell that is not a tombstone. An
    /// expired version or cell counts too.
    pub(super) fn uses(self, incarnation: Incarnation) -> bool {
        self.incarnations.version_incarnation() == Some(incarnation)
            || self
                .incarnations
                .strings()
                .is_some_and(|it| it.has_incarnation(incarnation))
            || self
                .buckets()
                .is_some_and(|it| it.has_incarnation(incarnation))
    }

    fn buckets(self) -> Option<&'a ExpiryBuckets> {
        self.parts.map(Parts::buckets)
    }

    /// True if the key's parts and TTL overrides must not be garbage-collected before the key's
    /// version.
    fn awaits_version(self) -> bool {
        self.incarnations.lifetime().is_removed()
            || self.incarnations.is_version_outvoted()
                && self.incarnations.version_incarnation().is_some()
    }

    /// Returns each whole value of the key (its version or a Redis string) that has expired, was
    /// deleted or is superseded. Each comes with its kind of cleanup and the time from which it can
    /// be collected.
    fn ended_values(self) -> impl Iterator<Item = (Cleanup, Timestamp, Garbage)> {
        self.outvoted_strings()
            .chain(self.ended_value())
            .chain(self.outvoted_version())
    }

    fn outvoted_strings(self) -> impl Iterator<Item = (Cleanup, Timestamp, Garbage)> {
        let leading = self.incarnations.leading_incarnation();
        let others = self
            .incarnations
            .string_incarnations()
            .filter(move |it| Some(it.incarnation) != leading && !it.is_rewrite());
        others.map(|it| {
            (
                Cleanup::CollectExpired,
                it.due_at(),
                Garbage::Cell(it.cell.name.clone()),
            )
        })
    }

    fn outvoted_version(self) -> Option<(Cleanup, Timestamp, Garbage)> {
        if !self.incarnations.is_version_outvoted() {
            return None;
        }
        let cleanup = match self.incarnations.version_incarnation() {
            Some(_) => Cleanup::CollectExpired,
            None => Cleanup::CollectDeleted,
        };
        let due_at = self
            .followers()
            .map(|it| it.latest)
            .fold(self.incarnations.version_due_at()?, Timestamp::max);
        Some((cleanup, due_at, Garbage::OutvotedVersion))
    }

    fn followers(self) -> impl Iterator<Item = &'a ExpiryBucket> {
        self.buckets()
            .into_iter()
            .flat_map(ExpiryBuckets::followers)
    }

    fn ended_value(self) -> Option<(Cleanup, Timestamp, Garbage)> {
        let lifetime = self.incarnations.lifetime();
        if lifetime.has_value {
            return None;
        }
        let followed_upto = last_time(self.followers());
        let (cleanup, due_at) = match (self.incarnations.leader(), self.incarnations.version_id()) {
            (Some(leader), _) => (Cleanup::CollectExpired, leader.due_at),
            _ if lifetime.is_removed() => {
                (Cleanup::CollectExpired, self.incarnations.version_due_at()?)
            }
            (None, Some(id)) => (Cleanup::CollectDeleted, id.timestamp),
            _ if followed_upto > Timestamp::ZERO => (Cleanup::CollectExpired, followed_upto),
            _ => return None,
        };
        Some((cleanup, due_at.max(followed_upto), Garbage::Value))
    }
}

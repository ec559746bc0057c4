//! The fields, members, elements and increments of one key, and the sums over them.
//!
//! A request must not visit all cells of a large key. Each change therefore updates running sums,
//! from which a counter's value, a collection's length and the key's hash follow. A cell that
//! overwrites or removes a field or member of the key's version is said to *hide* that field or
//! member.
//!
//! Invariant: each cell is counted in one place. A cell with a value is counted in its *bucket*,
//! the sums over the cells that expire together. A tombstone is counted as garbage, unless it hides
//! a part of the version. A method that takes the [`Incarnations`] must get the same state under
//! which the cells were counted.
//!
//! Start with `Parts::count`, and then `live`, the view that readers get. The other modules are:
//!
//! - `cell_list` holds the cells, `buckets` their sums, and `base` the parsed version.
//! - `sum` adds per-writer increments (shares) to a field, and `tally` indexes the results.
//! - `ranking` orders sorted sets and lists; `overlaps` counts the fields with several copies.
//! - `causes` is a compact set of writes, and `codec` encodes small keys.

mod base;
pub(super) mod buckets;
pub(super) mod causes;
pub(super) mod cell_list;
pub(super) mod codec;
mod live;
mod overlaps;
pub(super) mod ranking;
pub(super) mod sum;
mod tally;

use std::collections::BTreeSet;

use self::base::Base;
use self::buckets::{BucketKey, ExpiryBucket, ExpiryBuckets};
use self::causes::Causes;
use self::cell_list::{CellList, IncarnationFilter};
use self::codec::{Packer, Unpacker};
pub(super) use self::live::LiveParts;
use self::overlaps::{COUNTED_BUCKETS_MAX, Holder, OverlapState, Overlaps};
use self::tally::{Tally, TallyEntry, TallySlot, has_field_shares};
use super::incarnations::{DeadlineSource, Incarnations, ValueLifetime};
use super::stored::StoredCell;
use crate::core::accounting::schedule::{ByCleanup, Cleanup};
use crate::core::accounting::weights;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::request::PARTS_PER_STEP;
use crate::core::write::cell::{
    CellName, FIXED_BYTES, FieldCopy, NameRef, SHARE_BYTES, ValueType, WRITE_ID_BYTES,
};
use crate::core::write::incarnation::Incarnation;
use crate::core::write::score::has_marker;

/// The store packs (encodes) a key only if the key has at most this many cells and at most
/// `SMALL_BYTES_MAX` bytes. The limits are low, because each request unpacks the whole key.
pub(crate) const SMALL_CELLS_MAX: usize = 16;
pub(crate) const SMALL_BYTES_MAX: usize = 3 << 10;

/// Sums over the fields or members of the key's last PUT that cells have overwritten or removed.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Hidden {
    pub(super) count: usize,
    pub(super) hash: u64,
    /// The bytes that the overridden fields or members take in the version's JSON text.
    pub(super) bytes: usize,
}

/// Sums over the tombstone cells that can be garbage-collected. A tombstone that hides a field or
/// member of the key's last PUT must stay, and is left out.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tombstones {
    pub(super) count: usize,
    /// The number of tombstones that a removal has left, as opposed to an expiry.
    pub(super) removals: usize,
    pub(super) weight: usize,
    /// For each kind of cleanup, a lower bound on the time at which a tombstone can be collected.
    pub(super) due: ByCleanup<Timestamp>,
}

impl Default for Tombstones {
    fn default() -> Self {
        Self {
            count: 0,
            removals: 0,
            weight: 0,
            due: ByCleanup::NEVER,
        }
    }
}

/// The range in which the version's deadline can move without changing any cell's
/// [`DeadlineSource`]. If the deadline moves outside this range, all sums over the cells must be
/// recomputed.
#[derive(Debug, Clone, Copy)]
struct SourceBounds {
    /// The deadline must stay above this time. No cell whose source is `VersionByDate` was first
    /// written later.
    above: Timestamp,
    /// The deadline must stay at or below this time. No cell that has an incarnation tag and the
    /// source `Incarnation` was first written earlier.
    upto: Timestamp,
}

impl Default for SourceBounds {
    fn default() -> Self {
        Self {
            above: Timestamp::ZERO,
            upto: Timestamp::MAX,
        }
    }
}

/// All cells of a key except its TTL overrides and strings, with running sums over them.
#[derive(Debug, Clone, Default)]
pub(super) struct Parts {
    base: Base,
    cells: CellList,
    buckets: ExpiryBuckets,
    overlaps: OverlapState,
    /// The cached index of the fields that have per-writer increments (shares). `None` until a
    /// field has had a share.
    tally: Option<Box<TallySlot>>,
    hidden: Hidden,
    tombstones: Tombstones,
    bounds: SourceBounds,
    /// The encoded size of all cells in a message to a peer, in bytes.
    bytes: usize,
    /// The memory of all cells.
    cell_weight: usize,
    /// The latest deadline among the expired cells that have become tombstones. Only data from
    /// storage format 3 has such tombstones.
    expired_upto: Timestamp,
    /// The write IDs of the patches that were applied, even if their cells have been overwritten
    /// since.
    pub(super) writes: Causes,
    pub(super) newest: Option<WriteId>,
    /// The name after which the incremental garbage search of a large key resumes.
    pub(super) swept_upto: Option<Box<CellName>>,
}

fn adjust(sum: &mut usize, part: usize, is_added: bool) {
    *sum = if is_added { *sum + part } else { *sum - part };
}

/// The methods that change the state.
impl Parts {
    /// Returns empty parts on top of the key's version. Takes time in proportion to the size of the
    /// version's value.
    pub(super) fn over(incarnations: &Incarnations) -> Self {
        Self {
            base: Base::of(incarnations),
            ..Self::default()
        }
    }

    /// Stores a cell in place of any cell with the same name, and returns the replaced cell.
    pub(super) fn insert(
        &mut self,
        cell: StoredCell,
        incarnations: &Incarnations,
    ) -> Option<StoredCell> {
        cell.ids().for_each(|id| self.writes.add(id));
        self.newest = self.newest.max(Some(cell.id()));
        self.store(cell, incarnations)
    }

    fn store(&mut self, cell: StoredCell, incarnations: &Incarnations) -> Option<StoredCell> {
        self.note_share(&cell);
        if self.tally.is_none() {
            return self.store_in_buckets(cell, incarnations);
        }
        if cell.is_share() && !cell.is_tombstone() {
            self.prepare_tally(cell.id().timestamp, incarnations);
        }
        self.with_tally(cell.name(), incarnations, |parts| {
            parts.store_in_buckets(cell.clone(), incarnations)
        })
    }

    fn store_in_buckets(
        &mut self,
        cell: StoredCell,
        incarnations: &Incarnations,
    ) -> Option<StoredCell> {
        if let (NameRef::Field(_, FieldCopy::OfIncarnation(_)), OverlapState::Impossible) =
            (cell.name(), &self.overlaps)
        {
            self.overlaps = OverlapState::Counted(Box::default());
        }
        let contested = self.contested_label(cell.name());
        self.count_overlap(contested.as_deref(), incarnations, false);
        self.count(&cell, incarnations, true);
        let old = self
            .cells
            .insert(cell, &self.base)
            .inspect(|it| self.count(it, incarnations, false));
        self.count_overlap(contested.as_deref(), incarnations, true);
        self.review_overlaps(incarnations);
        old
    }

    pub(super) fn remove(
        &mut self,
        name: NameRef<'_>,
        incarnations: &Incarnations,
    ) -> Option<StoredCell> {
        self.with_tally(name, incarnations, |parts| {
            parts.remove_from_buckets(name, incarnations)
        })
    }

    fn remove_from_buckets(
        &mut self,
        name: NameRef<'_>,
        incarnations: &Incarnations,
    ) -> Option<StoredCell> {
        let contested = self.contested_label(name);
        self.count_overlap(contested.as_deref(), incarnations, false);
        let old = self
            .cells
            .remove(name, &self.base)
            .inspect(|it| self.count(it, incarnations, false));
        self.count_overlap(contested.as_deref(), incarnations, true);
        self.review_overlaps(incarnations);
        old
    }

    fn review_overlaps(&mut self, incarnations: &Incarnations) {
        match self.overlaps {
            OverlapState::Counted(_) if self.buckets.len() > COUNTED_BUCKETS_MAX => {
                self.overlaps = OverlapState::Uncounted;
            }
            OverlapState::Uncounted if self.buckets.len() <= COUNTED_BUCKETS_MAX / 2 => {
                let has_version = self.base.value_type == ValueType::Object;
                let overlaps =
                    self.find_overlaps(self.buckets.iter().collect(), has_version, incarnations);
                self.overlaps = OverlapState::Counted(overlaps.into());
            }
            _ => {}
        }
    }

    fn count_overlap(&mut self, label: Option<&[u8]>, incarnations: &Incarnations, is_added: bool) {
        match (
            label.map(|it| self.holders(it, IncarnationFilter::ALL, incarnations)),
            &mut self.overlaps,
        ) {
            (Some(holders), OverlapState::Counted(overlaps)) if is_added => overlaps.add(holders),
            (Some(holders), OverlapState::Counted(overlaps)) => overlaps.subtract(&holders),
            _ => {}
        }
    }

    /// Returns a copy of these parts without the cells that the key's version erases, and with all
    /// sums recomputed. Takes time in proportion to the number of cells.
    pub(super) fn recounted(&self, incarnations: &Incarnations) -> Self {
        let mut new = Self::over(incarnations);
        let erased_before = incarnations
            .version_id()
            .map_or(Timestamp::ZERO, |it| it.timestamp);
        for cell in self.cells.written_from(erased_before) {
            if !incarnations.erases(cell.first_id()) {
                new.store(cell.clone(), incarnations);
            }
        }
        new.buckets.expire_like(&self.buckets);
        new.review_tally(incarnations);
        new.expired_upto = self.expired_upto;
        new.writes = self.writes.clone();
        new.newest = self.newest;
        new
    }

    /// Updates the parts after the key's version was removed. The parts must be
    /// [independent](Self::is_independent_of_version) of that version.
    pub(super) fn forget_version(&mut self) {
        self.base = Base::default();
    }

    /// Updates the sums after the `overridden` incarnation has got a new TTL override, or the key's
    /// value has expired. `before` is the value's lifetime before that change. Returns the earliest
    /// time at which a reader sees a difference.
    pub(super) fn follow(
        &mut self,
        before: ValueLifetime,
        overridden: Option<Incarnation>,
        incarnations: &Incarnations,
    ) -> Timestamp {
        let lifetime = incarnations.lifetime();
        let SourceBounds { above, upto } = self.bounds;
        let keeps_sources = lifetime.deadline == before.deadline
            || above < lifetime.deadline && lifetime.deadline <= upto;
        // Once the key's value is removed, the cells that expired with it are identified by having
        // the same deadline. Their sums must therefore be recomputed if that deadline changes.
        let keeps_base = lifetime == before || lifetime.has_value && before.has_value;
        // A large key keeps the parsed form of its last PUT (`Base`) after the PUT has expired, to
        // avoid recomputing all sums. This is safe, because no cell is garbage-collected before the
        // expired PUT is.
        let outlasts_value =
            self.is_large() && lifetime.is_removed() && lifetime.deadline == before.deadline;
        if !(keeps_sources && keeps_base || outlasts_value) {
            *self = self.recounted(incarnations);
            return Timestamp::ZERO;
        }
        if let OverlapState::Counted(overlaps) = &mut self.overlaps {
            overlaps.retime(incarnations);
        }
        let visible_from = self.buckets.retime(overridden, incarnations);
        self.review_tally(incarnations);
        if keeps_base {
            return visible_from;
        }
        self.buckets.expire_at(lifetime.deadline);
        self.review_tally(incarnations);
        Timestamp::ZERO
    }

    /// Marks the cells whose deadline is at most `upto` as expired. One call handles a bounded
    /// number of expiry buckets, so some buckets may be left for the next call.
    pub(super) fn expire(&mut self, upto: Timestamp, incarnations: &Incarnations) {
        self.buckets.expire(upto);
        self.review_tally(incarnations);
    }

    /// Recomputes when the remaining tombstones can be garbage-collected, after some were removed.
    pub(super) fn refresh_collection_times(&mut self) {
        self.tombstones.due = self.cells.collection_times(&self.base);
    }

    /// Adds a cell to all sums, or subtracts the cell from all sums.
    fn count(&mut self, cell: &StoredCell, incarnations: &Incarnations, is_added: bool) {
        adjust(&mut self.bytes, cell.bytes(), is_added);
        adjust(&mut self.cell_weight, cell.weight(), is_added);
        let hidden = self.base.part(cell.name());
        if let Some(part) = hidden {
            adjust(&mut self.hidden.count, 1, is_added);
            adjust(&mut self.hidden.bytes, part.bytes, is_added);
            let sign = if is_added { 1 } else { u64::MAX };
            self.hidden.hash = self.hidden.hash.wrapping_add(part.hash.wrapping_mul(sign));
        }
        match cell.cleanup() {
            Some(cleanup) => {
                self.expired_upto = self.expired_upto.max(cell.deadline().unwrap_or_default());
                if hidden.is_none() {
                    self.count_tombstone(cell, cleanup, is_added);
                }
            }
            None => self.count_value(cell, hidden.is_some(), incarnations, is_added),
        }
    }

    fn count_tombstone(&mut self, cell: &StoredCell, cleanup: Cleanup, is_added: bool) {
        let sums = &mut self.tombstones;
        let is_removal = cleanup == Cleanup::CollectDeleted;
        adjust(&mut sums.count, 1, is_added);
        adjust(&mut sums.removals, is_removal.into(), is_added);
        adjust(&mut sums.weight, cell.weight(), is_added);
        if is_added {
            sums.due[cleanup] = sums.due[cleanup].min(cell.due_at());
        }
    }

    fn count_value(
        &mut self,
        cell: &StoredCell,
        hides: bool,
        incarnations: &Incarnations,
        is_added: bool,
    ) {
        let source = incarnations.source(cell);
        let key = bucket_key(cell, source, hides, incarnations);
        if !is_added {
            return self.buckets.subtract(key, cell);
        }
        self.buckets.add(key, cell, incarnations.lifetime());
        let date = cell.first_id().timestamp;
        match source {
            DeadlineSource::VersionByDate => self.bounds.above = self.bounds.above.max(date),
            DeadlineSource::Incarnation if cell.tag().is_some() => {
                self.bounds.upto = self.bounds.upto.min(date);
            }
            DeadlineSource::Incarnation | DeadlineSource::VersionByBasis => {}
        }
    }
}

/// Maintenance of the tally, an index of the fields that have per-writer increments (shares).
impl Parts {
    fn note_share(&mut self, cell: &StoredCell) {
        if let NameRef::Field(label, FieldCopy::Share(_)) = cell.name() {
            self.tally.get_or_insert_default().has_scores |= has_marker(label);
        }
    }

    /// Builds the tally (the index of incremented fields) before the key's first live share is
    /// stored. At that point, building the tally is cheap, because no field has to be examined.
    /// Does nothing if the key already has a live share at `now`.
    fn prepare_tally(&mut self, now: Timestamp, incarnations: &Incarnations) {
        if !self.buckets.live_at(now).any(has_field_shares) {
            let old = self.swap_tally(None);
            let live = LiveParts::at(now, self, incarnations);
            let tally = old
                .filter(|it| it.serves(live))
                .unwrap_or_else(|| Tally::of(live));
            self.swap_tally(Some(tally));
        }
    }

    /// Runs `change`, which changes the cell `name`, and updates the tally to match.
    fn with_tally<T>(
        &mut self,
        name: NameRef<'_>,
        incarnations: &Incarnations,
        change: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let Some(mut tally) = self.swap_tally(None) else {
            return change(self);
        };
        let label = str::from_utf8(name.label())
            .ok()
            .filter(|_| name.value_type() == ValueType::Object);
        let field = label.map(|it| {
            (
                it,
                TallyEntry::of(
                    it.as_bytes(),
                    LiveParts::at(tally.as_of, self, incarnations),
                ),
            )
        });
        let result = change(self);
        if tally.follow(field, LiveParts::at(tally.as_of, self, incarnations)) {
            self.swap_tally(Some(tally));
        }
        result
    }

    /// Drops the cached tally if it is stale: an expiry or a TTL override has changed which cells
    /// are live at the time for which the tally was built.
    fn review_tally(&mut self, incarnations: &Incarnations) {
        let tally = self.swap_tally(None);
        self.swap_tally(tally.filter(|it| it.serves(LiveParts::at(it.as_of, self, incarnations))));
    }

    fn swap_tally(&mut self, new: Option<Tally>) -> Option<Tally> {
        std::mem::replace(self.tally.as_mut()?.get_mut(), new)
    }
}

fn bucket_key(
    cell: &StoredCell,
    source: DeadlineSource,
    hides: bool,
    incarnations: &Incarnations,
) -> BucketKey {
    let follows_version = source != DeadlineSource::Incarnation;
    let incarnation = cell.incarnation();
    let own_deadline = cell.deadline().unwrap_or(Timestamp::MAX);
    BucketKey {
        follows_version,
        incarnation,
        deadline: incarnations.deadline_of(incarnation, follows_version, own_deadline),
        value_type: cell.name().value_type(),
        hides,
    }
}

/// Conversion to and from the packed form, in which a small key's cells lie in one buffer.
impl Parts {
    pub(super) fn is_small(&self) -> bool {
        self.stays_small(0, 0)
    }

    /// True if the key is still small enough to pack after gaining `cells` more cells, which take
    /// `bytes` in a message.
    pub(super) fn stays_small(&self, cells: usize, bytes: usize) -> bool {
        self.cells.len() + cells <= SMALL_CELLS_MAX
            && self.bytes + self.base.weight() + bytes <= SMALL_BYTES_MAX
    }

    /// Encodes the parts, except for `writes` and for the sums, which unpacking recomputes.
    pub(super) fn pack(&self, packer: &mut Packer) {
        self.base.pack(packer);
        packer.put(&self.cells.len());
        self.cells.iter().for_each(|cell| packer.put_cell(cell));
        self.buckets.pack(packer);
        for cleanup in Cleanup::ALL {
            packer.put_time(self.tombstones.due[cleanup]);
        }
        packer.put_time(self.bounds.above);
        packer.put_time(self.bounds.upto);
        packer.put_time(self.expired_upto);
        packer.put_id(self.newest.expect("parts begin with a cell"));
    }

    pub(super) fn unpack(unpacker: &mut Unpacker, incarnations: &Incarnations) -> Self {
        let mut parts = Self {
            base: Base::unpack(unpacker, incarnations),
            ..Self::default()
        };
        for _ in 0..unpacker.take::<usize>() {
            let cell = unpacker.take_cell();
            // The tally (the index of incremented fields) is not rebuilt here. A packed key is
            // small, so the first reader can build the tally cheaply.
            parts.note_share(&cell);
            parts.store_in_buckets(cell, incarnations);
        }
        parts.buckets.unpack(unpacker);
        for cleanup in Cleanup::ALL {
            parts.tombstones.due[cleanup] = unpacker.take_time();
        }
        parts.bounds.above = unpacker.take_time();
        parts.bounds.upto = unpacker.take_time();
        parts.expired_upto = unpacker.take_time();
        parts.newest = Some(unpacker.take_id());
        parts
    }

    /// Returns the memory that the parts take in packed form.
    pub(super) fn packed_weight(&self) -> usize {
        self.writes.weight() + self.base.weight() + self.packed_cells_weight()
    }

    /// Estimates the memory, once packed, of cells that take `weight` bytes unpacked.
    pub(super) fn packed_share(&self, weight: u64) -> u64 {
        weight * self.packed_cells_weight() as u64 / self.cell_weight.max(1) as u64
    }

    fn packed_cells_weight(&self) -> usize {
        let saved = self.cells.iter().map(|cell| match cell.shared.name {
            CellName::Total(_) => WRITE_ID_BYTES - weights::PACKED_TOTAL,
            _ if cell.is_share() => SHARE_BYTES - weights::PACKED_SHARE,
            _ => 0,
        });
        self.bytes - saved.sum::<usize>() - self.cells.len() * (FIXED_BYTES - weights::PACKED_CELL)
    }
}

/// The methods that only read the state.
impl Parts {
    pub(super) fn base(&self) -> &Base {
        &self.base
    }

    pub(super) fn cells(&self) -> &CellList {
        &self.cells
    }

    pub(super) fn buckets(&self) -> &ExpiryBuckets {
        &self.buckets
    }

    /// True if the key has more cells than one step of the store may visit.
    pub(super) fn is_large(&self) -> bool {
        self.cells.len() > PARTS_PER_STEP
    }

    /// True if removing the key's version would change none of the sums over the cells.
    pub(super) fn is_independent_of_version(&self) -> bool {
        self.hidden.count == 0
            && self.buckets.followers().next().is_none()
            && !matches!(&self.overlaps, OverlapState::Counted(it) if it.involve_version())
    }

    /// See [`Overlaps::surplus`].
    pub(super) fn surplus_copies(&self, incarnations: &Incarnations, now: Timestamp) -> usize {
        let is_live = |holder| match holder {
            Holder::Version => incarnations.value_at(now).is_some(),
            Holder::Bucket(key) => self
                .buckets
                .get(key)
                .is_some_and(|it| now < it.live_until()),
        };
        match &self.overlaps {
            OverlapState::Impossible => 0,
            OverlapState::Counted(overlaps) => overlaps.surplus(is_live),
            OverlapState::Uncounted => {
                let buckets = self.buckets.live_at(now).collect();
                self.find_overlaps(buckets, is_live(Holder::Version), incarnations)
                    .surplus(is_live)
            }
        }
    }

    /// Counts the fields that have a copy in more than one place. The places are `buckets` and, if
    /// `has_version` is true, the key's version. Takes time in proportion to the fields outside the
    /// largest bucket.
    fn find_overlaps(
        &self,
        mut buckets: Vec<&ExpiryBucket>,
        has_version: bool,
        incarnations: &Incarnations,
    ) -> Overlaps {
        buckets.retain(|it| it.key.value_type == ValueType::Object && it.sums.plain() > 0);
        buckets.sort_unstable_by_key(|it| it.sums.plain());
        let all = IncarnationFilter::of(buckets.iter().map(|it| it.key.incarnation));
        // The largest bucket need not be scanned if any duplicate of its fields can only be in
        // another bucket, and not in the key's version. The scan of that other bucket then finds
        // the field.
        buckets
            .pop_if(|it| it.sums.copies == 0 || it.sums.copies == it.sums.plain() && !has_version);
        let mut labels = BTreeSet::new();
        for bucket in buckets {
            let incarnation = IncarnationFilter::of([bucket.key.incarnation]);
            let cells = self
                .cells
                .around(None, incarnation)
                .filter(|it| incarnation.passes(it));
            labels.extend(cells.map(|it| it.name().label()));
        }
        let mut overlaps = Overlaps::default();
        for label in labels {
            overlaps.add(self.holders(label, all, incarnations));
        }
        overlaps
    }

    /// Returns the places that have a copy of the field `label`: the key's version, and the buckets
    /// whose incarnations pass `filter`.
    fn holders(
        &self,
        label: &[u8],
        filter: IncarnationFilter,
        incarnations: &Incarnations,
    ) -> Vec<Holder> {
        let shared = NameRef::Field(label, FieldCopy::Common);
        let is_visible = self.base.part(shared).is_some() && self.cells.get(shared).is_none();
        let buckets = self
            .cells
            .copies_of(label, filter)
            .filter(|it| filter.passes(it) && !it.is_share())
            .filter_map(|it| self.bucket_of(it, incarnations));
        let buckets = buckets.map(|it| Holder::Bucket(it.key));
        buckets
            .chain(is_visible.then_some(Holder::Version))
            .collect()
    }

    /// Returns the label of the cell `name` if the same field also has another copy, in the key's
    /// version or in another cell. Only then can a change of this cell affect the counts of
    /// duplicated fields.
    fn contested_label(&self, name: NameRef<'_>) -> Option<Vec<u8>> {
        let (
            OverlapState::Counted(_),
            NameRef::Field(label, FieldCopy::Common | FieldCopy::OfIncarnation(_)),
        ) = (&self.overlaps, name)
        else {
            return None;
        };
        let is_contested = self
            .base
            .part(NameRef::Field(label, FieldCopy::Common))
            .is_some()
            || self
                .cells
                .copies_of(label, IncarnationFilter::ALL)
                .any(|it| it.name() != name);
        is_contested.then(|| label.to_vec())
    }

    pub(super) fn tally(&self) -> Option<&TallySlot> {
        self.tally.as_deref()
    }

    pub(super) fn hidden(&self) -> Hidden {
        self.hidden
    }

    pub(super) fn tombstones(&self) -> &Tombstones {
        &self.tombstones
    }

    pub(super) fn expired_upto(&self) -> Timestamp {
        self.expired_upto
    }

    /// Returns the encoded size of all cells in a message to a peer, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the expiry bucket that counts `cell`, or `None` if the cell is a tombstone.
    pub(super) fn bucket_of(
        &self,
        cell: &StoredCell,
        incarnations: &Incarnations,
    ) -> Option<&ExpiryBucket> {
        if cell.is_tombstone() {
            return None;
        }
        let hides = self.base.part(cell.name()).is_some();
        (self.buckets).get(bucket_key(
            cell,
            incarnations.source(cell),
            hides,
            incarnations,
        ))
    }

    /// Returns the cells that can affect the key's value: the cells that hold a value, and the
    /// tombstones that hide a field or member of the key's version.
    pub(super) fn effective_cells(&self) -> impl Iterator<Item = &StoredCell> {
        self.cells
            .effective(None, None, IncarnationFilter::ALL, &self.base)
    }

    /// Returns the memory of the cells, their sums and their indexes.
    pub(super) fn weight(&self) -> usize {
        let tally = self.tally().map_or(0, |it| {
            size_of::<TallySlot>() + usize::from(it.has_scores) * self.cells.len() * weights::RANK
        });
        weights::PARTS
            + tally
            + self.writes.weight()
            + self.base.weight()
            + self.buckets.weight()
            + self.cells.templates().weight()
            + self.cell_weight
    }
}

//! The conflict-free replicated data types (CRDTs) of one key: counters, objects, sets and lists.
//!
//! Replicas change such a key concurrently, and must agree without coordination. The key is
//! therefore its *version* (the last PUT or DELETE) plus a map of *cells*, one for each field,
//! member, element or writer's running total. A patch carries only the cells that it changes, as in
//! a delta-state CRDT (Almeida, Shoker and Baquero, 2018), and merging them is commutative,
//! associative and idempotent: of two cells with one name, the larger write ID wins. Redis *shares*
//! (one writer's total for a field) are the exception: the later first write wins, then a
//! tombstone, and only then the larger write ID. A count and its reset are merged. Unlike in the
//! textbook types, a version erases all older cells, and cells can expire. Protocol §22 has the
//! rules. For example, if A adds 5 to a counter of 10 while B adds 3, each writes a cell of its
//! own. Once they have exchanged these cells, both read 10 + 5 + 3 = 18.
//!
//! `KeyCells` has three kinds of state:
//!
//! - The `Incarnations` are the key's version, TTL overrides and Redis strings. They decide which
//!   whole value counts, and when each part expires. An *incarnation* is all that shares one
//!   deadline, and a *TTL override* is the cell by which a touch, such as EXPIRE, moves that
//!   deadline.
//! - The `Parts` are the other cells, and sums over them. The sums make a patch cost only as much
//!   as it changes. A key that has only been touched has no parts, and its value is never parsed.
//! - The merged causal dependencies of all the key's patches and touches.
//!
//! There are three invariants. First, the sums over the parts agree with the incarnations, so every
//! change of the incarnations is followed by `Parts::follow` or `Parts::recounted`. Second,
//! each TTL override records whether any value still belongs to its incarnation. Third, no request
//! and no background step visits all expired incarnations, because their number grows without bound
//! while an outage delays garbage collection (ADR 53).
//!
//! Start with `counter`, which has a longer example, and `KeyCells::apply`, which is the merge. The
//! child modules are:
//!
//! - `counter`, `object`, `set`, `list` and `string` have the rules of each type. The first four
//!   see the parts through `LiveParts`, which decides what has expired.
//! - `plan` checks a write, given a `query`; `read` computes the value; `repair` selects the cells
//!   for a peer; `garbage` finds what can be collected.
//! - `key_view` and `collection` let the Redis port read and edit single parts, and `removal`
//!   empties a key without harm to concurrent writes.
//! - `stored`, `packed` and `sequence` are the layouts in memory.

mod collection;
mod counter;
mod garbage;
mod incarnations;
mod key_view;
pub(crate) mod list;
mod object;
mod packed;
mod parts;
mod plan;
mod query;
mod read;
mod removal;
mod repair;
mod sequence;
mod set;
mod stored;
mod string;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::Arc;

pub(crate) use self::collection::version_parts::PartRanges;
pub(crate) use self::counter::adding::CheckedAddition;
pub(crate) use self::garbage::Garbage;
use self::garbage::{KeyGarbage, Sweep};
use self::incarnations::Incarnations;
pub use self::key_view::KeyView;
pub(crate) use self::key_view::answering::AnswerBudget;
pub use self::key_view::editing::ResolvedEdit;
pub(crate) use self::packed::PackedCells;
use self::parts::Parts;
use self::parts::buckets::{ExpiryBucket, ExpiryBuckets};
use self::parts::causes::Causes;
pub(crate) use self::parts::{SMALL_BYTES_MAX, SMALL_CELLS_MAX};
pub(crate) use self::plan::Planner;
pub use self::query::{PatchContext, PatchQuery};
pub use self::read::Detail;
pub use self::read::form::PatchedForm;
pub(crate) use self::repair::{CellQuery, ListedCells};
use self::sequence::time_bounds::TimeBounds;
pub use self::sequence::visits::take_cell_visits;
pub(crate) use self::string::lone_string::LoneString;
pub(crate) use self::string::save::{Save, SaveKind};
use super::accounting::schedule::{ByCleanup, Cleanup};
use super::accounting::summary::StoreSummary;
use super::accounting::weights;
use super::clock::watermark::Watermark;
use super::id::Key;
use super::id::timestamp::Timestamp;
use super::id::writer::{Member, WriteId};
use super::write::cell::{Cell, CellChange, CellName, NameRef, ValueType};
use super::write::incarnation::Incarnation;
use super::write::patch::WHOLE_BYTES_MAX;
use super::write::{Content, Dependencies, Value, Version, Write, fingerprint};

/// The most cells in each write that [`KeyCells::to_writes`] returns.
const CELLS_PER_WRITE_MAX: usize = 1_000;

/// The most cells that [`KeyCells::contributors`] examines, which keeps its step short.
const CONTRIBUTIONS_EXAMINED_MAX: usize = 10_000;

/// The CRDT state of one key: its last PUT or DELETE (the version), and the cells that patches have
/// written since. A clone shares the cells with the original until either changes them.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyCells {
    incarnations: Incarnations,
    /// `None` while the key has no cell other than TTL overrides and strings.
    parts: Option<Arc<Parts>>,
    /// The merged dependencies of all patches and touches. The dependencies are kept when a cell is
    /// overwritten, because a counter's total depends on the dependencies of all its increments.
    deps: Causes,
}

/// A cell's name and first write ID, by which a repair compares the cell between replicas.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CellHeader<'a> {
    pub(crate) name: NameRef<'a>,
    pub(crate) first_id: WriteId,
}

/// The methods that change the state.
impl KeyCells {
    /// Returns the state of a key with this version and no cells.
    pub(crate) fn over(version: Option<&Version>) -> Self {
        let mut cells = Self::default();
        cells.incarnations.set_version(version);
        cells
    }

    /// Merges the changes of one write into the key. Returns the earliest time at which readers see
    /// a difference, or `None` if no change had an effect. That time is zero for a new value, which
    /// is visible at once, and [`Timestamp::MAX`] for a TTL override that affects no value.
    pub(crate) fn apply(
        &mut self,
        changes: &[CellChange],
        deps: &Dependencies,
    ) -> Option<Timestamp> {
        let mut visible_from: Option<Timestamp> = None;
        for change in changes {
            if let Some(cell) = self.merged(change) {
                let from = self.insert(cell);
                visible_from = Some(visible_from.map_or(from, |it| it.min(from)));
            }
        }
        if visible_from.is_some() {
            self.deps.merge_for(changes, deps);
        }
        visible_from
    }

    /// The merge rule: returns the cell to store for `change`, or `None` if the stored cell wins or
    /// the key's version erases the new one. The larger write ID wins, except between counts. A
    /// `Continue` change only updates an existing cell, so it is rejected if the key has no cell
    /// with that name.
    fn merged(&self, change: &CellChange) -> Option<Arc<Cell>> {
        let cell = change.cell().filter(|it| self.incarnations.admits(it))?;
        let is_later = if matches!(cell.name, CellName::Total(_) | CellName::Share(..)) {
            let parts = self.parts.as_ref();
            if let Some(old) = parts.and_then(|it| it.cells().get((&cell.name).into())) {
                return counter::merged(old, cell);
            }
            None
        } else {
            self.id_of(&cell.name).map(|old| old < cell.id)
        };
        is_later
            .unwrap_or(!matches!(change, CellChange::Continue(_)))
            .then(|| cell.clone())
    }

    /// Stores a cell in place of any cell with the same name. Returns the earliest time at which a
    /// reader sees a difference.
    pub(crate) fn insert(&mut self, cell: Arc<Cell>) -> Timestamp {
        if cell.name.is_part() {
            let cell = stored::StoredCell::from(cell);
            let incarnation = cell.incarnation();
            let incarnations = &self.incarnations;
            let parts = self
                .parts
                .get_or_insert_with(|| Parts::over(incarnations).into());
            let old = Arc::make_mut(parts).insert(cell, incarnations);
            self.review_ttl_override(Some(incarnation));
            self.review_ttl_override(
                old.map(|it| it.incarnation())
                    .filter(|it| *it != incarnation),
            );
            return Timestamp::ZERO;
        }
        let overridden = match cell.name {
            CellName::TtlOverride(incarnation) => Some(incarnation),
            _ => None,
        };
        let incarnation = overridden.or(cell.name.string_origin().map(Incarnation::begun_by));
        let ttl_override_count = self.incarnations.ttl_overrides().len();
        let before = self.incarnations.lifetime();
        let value_id = self.incarnations.value_id();
        self.incarnations.insert(cell);
        if ttl_override_count == 1 {
            self.review_ttl_overrides();
        } else {
            self.review_ttl_override(incarnation);
        }
        if value_id != self.incarnations.value_id() {
            self.recount();
            return Timestamp::ZERO;
        }
        let after = self.incarnations.lifetime();
        let mut visible_from = Timestamp::MAX;
        if before != after {
            visible_from = before.live_until().min(after.live_until());
        }
        if let Some(parts) = &mut self.parts {
            visible_from = visible_from.min(Arc::make_mut(parts).follow(
                before,
                overridden,
                &self.incarnations,
            ));
        }
        visible_from
    }

    /// Removes a cell without leaving a tombstone.
    pub(crate) fn remove(&mut self, name: &CellName) {
        if let CellName::TtlOverride(incarnation) = name {
            self.incarnations.remove(name);
            if self.garbage().uses(*incarnation) {
                self.recount();
            }
        } else if let Some(origin) = name.string_origin() {
            let before = (self.incarnations.value_id(), self.incarnations.lifetime());
            self.incarnations.remove(name);
            self.review_ttl_override(Some(Incarnation::begun_by(origin)));
            if before != (self.incarnations.value_id(), self.incarnations.lifetime()) {
                self.follow_value();
            }
        } else if let Some(parts) = &mut self.parts {
            let old = Arc::make_mut(parts).remove(name.into(), &self.incarnations);
            self.review_ttl_override(old.map(|it| it.incarnation()));
        }
    }

    /// Updates the `is_used` flag of the TTL override of `incarnation`, which tells whether any
    /// value still belongs to that incarnation.
    fn review_ttl_override(&mut self, incarnation: Option<Incarnation>) {
        if let Some(incarnation) =
            incarnation.filter(|_| self.incarnations.ttl_overrides().len() > 1)
        {
            self.incarnations
                .set_ttl_override_used(incarnation, self.garbage().uses(incarnation));
        }
    }

    fn review_ttl_overrides(&mut self) {
        if self.incarnations.ttl_overrides().len() > 1 {
            let incarnations: Vec<_> = self
                .incarnations
                .ttl_overrides()
                .iter()
                .map(|it| it.incarnation)
                .collect();
            for incarnation in incarnations {
                self.review_ttl_override(Some(incarnation));
            }
        }
    }

    /// Adopts the key's new version, and erases the cells that are older than that version. Returns
    /// the number of cells whose sums were recomputed.
    pub(crate) fn set_version(&mut self, version: Option<&Version>) -> usize {
        let former = self.incarnations.version_id().map(Incarnation::begun_by);
        self.incarnations.set_version(version);
        let recounted = self.follow_value();
        if version.is_none() {
            self.review_ttl_override(former);
            return recounted;
        }
        self.review_ttl_overrides();
        self.len()
    }

    /// Updates the sums over the parts after the key's whole value (its version or Redis string)
    /// has changed or been removed. Returns the number of parts whose sums were recomputed.
    fn follow_value(&mut self) -> usize {
        // A large key skips the recount if no sum depends on the removed version. This happens when
        // the tombstone of a DELETE is collected while its key is being filled again.
        if let Some(parts) = &mut self.parts
            && self.incarnations.value_id().is_none()
            && parts.is_large()
            && parts.is_independent_of_version()
        {
            Arc::make_mut(parts).forget_version();
            return 0;
        }
        self.recount();
        self.len() - self.incarnations.cell_count()
    }

    /// Runs one step of the incremental search for the cells of `garbage` in a large key. The step
    /// may find no cell. Returns `None` if no incremental search is needed, because the remaining
    /// garbage can be collected at once.
    pub(crate) fn sweep(&mut self, garbage: &Garbage) -> Option<Sweep> {
        let mut sweep = self.garbage().next_cells_of(garbage)?;
        Arc::make_mut(self.parts.as_mut()?).swept_upto = sweep.last.take().map(Box::new);
        Some(sweep)
    }

    /// Expires the values whose deadline is at most `upto`. Expired cells count as tombstones but
    /// keep their content, because a concurrent touch or PUT may still move their deadline.
    pub(crate) fn expire(&mut self, upto: Timestamp) {
        let before = self.incarnations.lifetime();
        self.incarnations.expire(upto);
        if let Some(parts) = &mut self.parts {
            let parts = Arc::make_mut(parts);
            parts.follow(before, None, &self.incarnations);
            parts.expire(upto, &self.incarnations);
        }
    }

    fn recount(&mut self) {
        if let Some(parts) = &mut self.parts {
            *parts = parts.recounted(&self.incarnations).into();
        }
    }

    /// Recomputes when the remaining tombstones can be garbage-collected, after some were removed.
    pub(crate) fn refresh_collection_times(&mut self) {
        if let Some(parts) = &mut self.parts {
            Arc::make_mut(parts).refresh_collection_times();
        }
    }

    /// Frees the key's [`Parts`] if that structure holds no cells.
    pub(crate) fn shrink(&mut self) {
        self.parts.take_if(|parts| parts.cells().len() == 0);
    }

    /// Drops the dependency clock entries that are stable and at most `gc_horizon`, and raises the
    /// `base` timestamp of the dependencies to cover the dropped entries. Returns the freed bytes.
    pub(crate) fn prune(&mut self, gc_horizon: Timestamp, stable: &Watermark) -> usize {
        let unpruned = self.parts.as_mut().filter(|it| it.writes.has_entries());
        let parts = unpruned.map(Arc::make_mut);
        self.deps.prune(gc_horizon, stable)
            + parts.map_or(0, |it| it.writes.prune(gc_horizon, stable))
    }
}

/// The methods that only read the state.
impl KeyCells {
    /// Returns the number of cells, including TTL overrides.
    pub(crate) fn len(&self) -> usize {
        self.incarnations.cell_count() + self.parts.as_ref().map_or(0, |it| it.cells().len())
    }

    /// Returns the names and IDs of all cells.
    pub(crate) fn headers(&self) -> impl Iterator<Item = CellHeader<'_>> {
        self.incarnations
            .headers_after(None)
            .chain(self.stored_cells().map(stored::StoredCell::header))
    }

    pub(crate) fn version_id(&self) -> Option<WriteId> {
        self.incarnations.version_id()
    }

    /// True if a touch (such as EXPIRE) or a Redis SET has given the key a new deadline.
    pub(crate) fn has_ttl_override(&self) -> bool {
        self.incarnations.ttl_overrides().len() > 0
    }

    /// True if the key's value at `now` is too large for one response.
    pub(crate) fn is_oversized(&self, now: Timestamp) -> bool {
        self.cell_bytes(now) > WHOLE_BYTES_MAX
    }

    /// Returns the encoded size in bytes of the key's parts that are live at `now`.
    pub(crate) fn cell_bytes(&self, now: Timestamp) -> usize {
        self.live_parts(now).map_or(0, parts::LiveParts::cell_bytes)
    }

    /// Returns the nodes that have written the key's list or stream elements. In a large key, only
    /// the first cells are examined.
    pub(crate) fn contributors(&self) -> BTreeSet<Member> {
        let cells = self.stored_cells().take(CONTRIBUTIONS_EXAMINED_MAX);
        let elements =
            cells.filter(|it| matches!(it.name(), NameRef::Element(..)) && !it.is_tombstone());
        elements.map(|it| it.id().writer.member).collect()
    }

    /// True if a PUT gives the key its value, and that value has no deadline.
    pub(crate) fn has_lasting_version(&self) -> bool {
        self.incarnations.lifetime().live_until() == Timestamp::MAX
    }

    fn stored_cells(&self) -> impl Iterator<Item = &stored::StoredCell> {
        self.parts.iter().flat_map(|parts| parts.cells().iter())
    }

    pub(crate) fn get(&self, name: &CellName) -> Option<Arc<Cell>> {
        let part = || Some(self.parts.as_ref()?.cells().get(name.into())?.to_cell());
        self.incarnations.get(name).or_else(part)
    }

    fn id_of(&self, name: &CellName) -> Option<WriteId> {
        let part = || Some(self.parts.as_ref()?.cells().get(name.into())?.id());
        self.incarnations.id_of(name).or_else(part)
    }

    /// Returns the largest write ID among the key's TTL overrides, Redis strings and applied
    /// patches.
    pub(crate) fn newest(&self) -> Option<WriteId> {
        let mut newest = self.parts.as_ref().and_then(|it| it.newest);
        self.incarnations
            .visit_ids(|id| newest = newest.max(Some(id)));
        newest
    }

    /// See [`Incarnations::record_content`].
    pub(crate) fn record_content(&self) -> Option<(Option<&Value>, Timestamp)> {
        self.incarnations.record_content()
    }

    /// Returns the content that the key's last PUT wrote, if a TTL override or a Redis string takes
    /// precedence over that content.
    pub(crate) fn original_content(&self) -> Option<Content> {
        self.incarnations.original_content()
    }

    pub(crate) fn garbage(&self) -> KeyGarbage<'_> {
        KeyGarbage {
            incarnations: &self.incarnations,
            parts: self.parts.as_deref(),
        }
    }

    /// Returns when each kind of cleanup is next due: the key's first deadline, and the
    /// [times](KeyGarbage::collection_times) at which its tombstones can be collected.
    pub(crate) fn cleanup_times(&self) -> ByCleanup<Timestamp> {
        let mut times = self.garbage().collection_times();
        times[Cleanup::Expire] = self.ends().first;
        times
    }

    /// True if any value that the key still stores has a deadline in the range (`after`, `upto`].
    pub(crate) fn expires_between(&self, after: Timestamp, upto: Timestamp) -> bool {
        let deadlines = after.next()..=upto.min(Timestamp::MAX.previous());
        deadlines.contains(&self.incarnations.lifetime().live_until())
            || self
                .buckets()
                .is_some_and(|it| it.ending_in(deadlines).next().is_some())
    }

    /// Returns the earliest and the latest deadline among the key's version and its expiry buckets.
    /// Values that are already removed do not count.
    fn ends(&self) -> TimeBounds {
        let mut ends = self.buckets().map_or_default(ExpiryBuckets::ends);
        let until = self.incarnations.lifetime().live_until();
        if until > Timestamp::ZERO {
            ends.include(until);
        }
        ends
    }

    fn buckets(&self) -> Option<&ExpiryBuckets> {
        self.parts.as_deref().map(Parts::buckets)
    }

    fn live_buckets(&self, now: Timestamp) -> impl Iterator<Item = &ExpiryBucket> {
        self.buckets()
            .into_iter()
            .flat_map(move |it| it.live_at(now))
    }

    /// Returns the longest time to live among the values that [`KeyCells::expire`] would remove at
    /// `upto`.
    pub(crate) fn longest_ttl_ms(&self, upto: Timestamp) -> u64 {
        let version = self
            .incarnations
            .leading_incarnation()
            .zip(Some(self.incarnations.lifetime().live_until()));
        let buckets = self.buckets().into_iter().flat_map(|it| it.expiring(upto));
        let ends = buckets
            .filter(|it| !it.follows_version)
            .map(|it| (it.incarnation, it.deadline))
            .chain(version);
        let ttls = ends
            .filter(|(_, end)| *end <= upto)
            .map(|(incarnation, end)| {
                let given_at = self
                    .incarnations
                    .ttl_override(incarnation)
                    .map_or(incarnation.began(), |it| it.id.timestamp);
                end.ms().saturating_sub(given_at.ms())
            });
        ttls.max().unwrap_or(0)
    }

    /// Returns the time from which the key is absent.
    pub(crate) fn live_until(&self) -> Timestamp {
        self.ends().last
    }

    /// Returns the sum of the hashes of the cells whose deadline is in `ends`. If cells override
    /// fields or members of the last PUT, the hashes of those fields or members are added too. TTL
    /// overrides have no hash, so moving a deadline changes no hash of a value.
    pub(crate) fn hash_of(&self, key: &Key, ends: RangeInclusive<Timestamp>) -> u64 {
        let leader = self
            .incarnations
            .leader()
            .filter(|it| !it.is_removed && ends.contains(&it.deadline));
        let string = leader.map_or(0, |it| {
            // The store adds a hash for the key's last PUT, which is subtracted here because the
            // string replaces the PUT's value. Replicas must agree on the hash even if one of them
            // has already garbage-collected the PUT.
            let put = self
                .incarnations
                .version_incarnation()
                .and(self.version_id());
            let record = put.map_or(0, |id| fingerprint(key, Some(id)));
            fingerprint(key, Some(it.cell.id)).wrapping_sub(record)
        });
        string.wrapping_add(self.parts_hash_of(ends))
    }

    /// Like [`KeyCells::hash_of`], but leaves out the hash of the key's Redis string.
    fn parts_hash_of(&self, ends: RangeInclusive<Timestamp>) -> u64 {
        let Some(parts) = &self.parts else {
            return 0;
        };
        let is_selected = |end| end > Timestamp::ZERO && ends.contains(&end);
        let mut sum = parts.buckets().hash_of(&ends);
        if is_selected(self.incarnations.lifetime().live_until()) {
            sum = sum.wrapping_add(parts.hidden().hash);
        }
        // Cells that a Redis string hides are taken out of the hash, because another replica may
        // have collected them. Only the increments of the string's own incarnation stay visible.
        if let Some(leader) = self.incarnations.leader() {
            let is_unseen = |it: &&ExpiryBucket| {
                let is_count = leader.is_counter() && it.key.value_type == ValueType::Counter;
                it.sums.shares == 0 && !is_count || it.key.incarnation != leader.incarnation
            };
            for bucket in parts
                .buckets()
                .followers()
                .filter(is_unseen)
                .filter(|it| is_selected(it.live_until()))
            {
                sum = sum.wrapping_sub(bucket.sums.hash);
            }
        }
        sum
    }

    /// Returns the counts, bytes and hashes that the cells add to their slot's summary.
    /// `expiring_hash` includes only the values that expire at or after `cutoff`.
    pub(crate) fn summary(&self, key: &Key, cutoff: Timestamp) -> StoreSummary {
        if self.len() == 0 {
            return StoreSummary::default();
        }
        // If the key has a version, the store's record of that version already counts the bytes of
        // the key's name.
        let own_key = self.incarnations.version_id().is_none().then_some(key);
        let bytes = self.structure_weight()
            + own_key.map_or(0, |key| weights::text(key.as_bytes().len()))
            + self.deps.weight()
            + self.incarnations.value_weight();
        let has_value = self.live_until() > Timestamp::ZERO;
        let mut tombstones = self.garbage().tombstone_summary();
        if !has_value {
            // All bytes of a key without a value count as tombstone bytes, because garbage
            // collection will free all those bytes.
            tombstones.tombstone_bytes = bytes as u64;
        } else if let Some(parts) = self.parts.as_ref().filter(|parts| parts.is_small()) {
            tombstones.tombstone_bytes = parts.packed_share(tombstones.tombstone_bytes);
        }
        StoreSummary {
            keys: u64::from(has_value && self.record_content().is_none_or(|it| it.0.is_none())),
            cells: self.len() as u64,
            bytes: bytes as u64,
            hash: self.hash_of(key, Timestamp::MAX..=Timestamp::MAX),
            expiring_hash: self.hash_of(key, cutoff..=Timestamp::MAX.previous()),
            ..tombstones
        }
    }

    /// True if the key is small enough for the store to keep it in a compact (packed) form while it
    /// is idle. A key that has only TTL overrides is not packed, because packing would not shrink
    /// the key.
    pub(crate) fn is_small(&self) -> bool {
        match &self.parts {
            Some(parts) => parts.is_small(),
            None => self.is_lone_string(),
        }
    }

    /// True if the key has one Redis string cell and no other cell, except possibly that string's
    /// TTL override.
    pub(crate) fn is_lone_string(&self) -> bool {
        self.parts.is_none() && self.incarnations.lone_string().is_some()
    }

    /// Returns the memory of the key's parts and fixed structures, while the key is unpacked.
    pub(crate) fn working_weight(&self) -> usize {
        let parts = self.parts.as_deref().map_or(0, Parts::weight);
        weights::KEY_CELLS + parts + self.incarnations.structure_weight()
    }

    /// Returns the memory of the key's parts and fixed structures while the key is idle. An idle
    /// key is packed if it is small.
    fn structure_weight(&self) -> usize {
        if let Some(weight) = LoneString::weight_for(self) {
            return weight;
        }
        let Some(parts) = self.parts.as_ref().filter(|it| it.is_small()) else {
            return self.working_weight();
        };
        let incarnations =
            usize::from(!self.incarnations.is_empty()) * weights::PACKED_INCARNATIONS;
        weights::PACKED_KEY
            + incarnations
            + parts.packed_weight()
            + self.incarnations.structure_weight()
    }

    /// Returns the dependencies of the key's patches and touches, apart from the dependencies that
    /// every owner has applied.
    pub(crate) fn deps(&self) -> Dependencies {
        self.deps.to_dependencies()
    }

    /// True while the key's dependency clocks have entries that [`KeyCells::prune`] may drop later.
    pub(crate) fn has_unpruned(&self) -> bool {
        self.deps.has_entries() || (self.parts.as_ref()).is_some_and(|it| it.writes.has_entries())
    }

    /// Wraps `changes` in a write for another replica or for the log. Returns `None` if there are
    /// no changes.
    pub(crate) fn write_of(&self, key: &Key, changes: Vec<CellChange>) -> Option<Write> {
        let version = Version {
            id: self.newest().filter(|_| !changes.is_empty())?,
            deps: Arc::new(self.deps()),
            content: Content::Patch(changes.into()),
        };
        Some(Write {
            key: key.clone(),
            version: Arc::new(version),
        })
    }

    /// Returns writes that together recreate all cells of the key. Each write has few cells,
    /// because a set's member takes far more memory in a write than in the store.
    pub(crate) fn to_writes(&self, key: &Key) -> impl Iterator<Item = Write> {
        let parts = self.stored_cells().map(stored::StoredCell::to_cell);
        let mut changes = self
            .incarnations
            .written_since(None, None)
            .chain(parts)
            .map(CellChange::Set);
        std::iter::from_fn(move || {
            self.write_of(key, changes.by_ref().take(CELLS_PER_WRITE_MAX).collect())
        })
    }
}

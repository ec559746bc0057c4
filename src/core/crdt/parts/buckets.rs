//! Expiry buckets: sums over a key's cells that hold a value and expire together.
//!
//! Most keys have one bucket. Reads, digests and deadline changes use the buckets' sums, so they
//! need not visit the cells. While an outage delays garbage collection, a key keeps a bucket for
//! each of its expired incarnations. Searches use the summaries in the [`Sequence`] to skip these
//! buckets.

use std::ops::{Range, RangeInclusive};

use super::codec::{Packer, Unpacker};
use super::ranking::ScoreList;
use crate::core::crdt::incarnations::{Incarnations, ValueLifetime};
use crate::core::crdt::sequence::time_bounds::TimeBounds;
use crate::core::crdt::sequence::{Portion, Sequence, Summary};
use crate::core::crdt::stored::StoredCell;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::cell::{CellName, ValueType};
use crate::core::write::incarnation::Incarnation;

/// One step stops marking a key's buckets as expired after this many, once it has finished the
/// current incarnation. The limit keeps the step short, because a repair or a log replay can add
/// any number of buckets.
const EXPIRED_AT_ONCE: usize = 256;

/// The properties that all cells of an expiry bucket share. The sort order keeps each incarnation's
/// buckets adjacent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BucketKey {
    /// True if the cells expire with the key's version, whichever incarnation the cells name.
    pub(crate) follows_version: bool,
    pub(crate) incarnation: Incarnation,
    /// The time at which the cells expire. Zero if they expire with a version that is deleted or
    /// gone.
    pub(crate) deadline: Timestamp,
    pub(crate) value_type: ValueType,
    /// True if the cells override fields or members of the key's last PUT.
    pub(crate) hides: bool,
}

impl BucketKey {
    pub(super) fn deadline_under(self, incarnations: &Incarnations) -> Timestamp {
        incarnations.deadline_of(self.incarnation, self.follows_version, self.deadline)
    }
}

/// The count, hash, size and counter amount of a set of cells.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sums {
    pub(crate) count: usize,
    /// The number of `FieldOf` cells: copies of a field that belong to one incarnation.
    pub(crate) copies: usize,
    pub(crate) shares: usize,
    pub(crate) hash: u64,
    /// The encoded size of the cells in a message to a peer, in bytes.
    pub(crate) bytes: usize,
    /// The memory of the cells.
    pub(crate) weight: usize,
    pub(crate) amount: i128,
}

impl Sums {
    /// Returns the number of cells other than shares (per-writer increments).
    pub(crate) fn plain(&self) -> usize {
        self.count - self.shares
    }

    fn of(cell: &StoredCell) -> Self {
        Self {
            count: 1,
            copies: matches!(cell.shared.name, CellName::FieldOf(..)).into(),
            shares: cell.is_share().into(),
            hash: cell.fingerprint(),
            bytes: cell.bytes(),
            weight: cell.weight(),
            amount: cell.amount(),
        }
    }

    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.copies += other.copies;
        self.shares += other.shares;
        self.hash = self.hash.wrapping_add(other.hash);
        self.bytes += other.bytes;
        self.weight += other.weight;
        self.amount = self.amount.wrapping_add(other.amount);
    }

    fn subtract(&mut self, other: Self) {
        self.count -= other.count;
        self.copies -= other.copies;
        self.shares -= other.shares;
        self.hash = self.hash.wrapping_sub(other.hash);
        self.bytes -= other.bytes;
        self.weight -= other.weight;
        self.amount = self.amount.wrapping_sub(other.amount);
    }
}

/// The sums over those cells of a key that have one [`BucketKey`], and so expire together.
#[derive(Debug, Clone)]
pub(crate) struct ExpiryBucket {
    pub(crate) key: BucketKey,
    pub(crate) sums: Sums,
    /// An upper bound of the timestamps of the cells.
    pub(crate) latest: Timestamp,
    /// True once the store has marked the cells as expired. They then stay hidden even from a
    /// reader whose clock is before the deadline.
    pub(crate) is_expired: bool,
    /// The time from which the bucket's incarnation can be garbage-collected. It is
    /// [`Timestamp::MAX`] until all buckets of the incarnation have expired. It is always
    /// [`Timestamp::MAX`] for a bucket that expires with the key's version.
    pub(crate) due_at: Timestamp,
    /// The rank index of the bucket's sorted-set members, or list or stream elements. `None` until
    /// the bucket has such a member or element.
    pub(crate) scores: Option<Box<ScoreList>>,
}

impl ExpiryBucket {
    /// Returns the time from which the bucket contributes no value: zero if it has expired.
    pub(crate) fn live_until(&self) -> Timestamp {
        if self.is_expired {
            Timestamp::ZERO
        } else {
            self.key.deadline
        }
    }

    /// True if the bucket's cells await garbage collection: all buckets of their incarnation have
    /// expired, and the cells hide no field or member of the key's last PUT.
    fn is_garbage(&self) -> bool {
        self.due_at < Timestamp::MAX && !self.key.hides
    }

    fn absorb(&mut self, other: Self) {
        self.sums.add(other.sums);
        self.latest = self.latest.max(other.latest);
        self.is_expired |= other.is_expired;
        if let Some(scores) = other.scores {
            self.scores.get_or_insert_default().absorb(*scores);
        }
    }
}

/// True if cells with this deadline must count as expired because the version's value is gone.
/// Without that value, the cells would show only a fragment of the key.
fn ends_with(lifetime: ValueLifetime, deadline: Timestamp) -> bool {
    !lifetime.has_value && deadline == lifetime.deadline || deadline == Timestamp::ZERO
}

/// Returns the latest write timestamp or deadline in any of the buckets, or zero if there are no
/// buckets.
pub(crate) fn last_time<'a>(buckets: impl Iterator<Item = &'a ExpiryBucket>) -> Timestamp {
    let times = buckets.map(|bucket| bucket.latest.max(bucket.key.deadline));
    times.max().unwrap_or_default()
}

/// Sums over the cells of fully expired incarnations, which await garbage collection.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EndedIncarnations {
    pub(crate) cells: usize,
    pub(crate) weight: usize,
    pub(crate) due: TimeBounds,
    began: TimeBounds,
}

/// Bounds and sums over adjacent buckets, which let a search skip all those buckets.
#[derive(Debug, Clone, Copy, Default)]
struct BucketSummary {
    /// The deadlines of the buckets that have not expired.
    ends: TimeBounds,
    /// The sum of the hashes of the buckets that have not expired.
    hash: u64,
    /// The deadlines of the expired buckets.
    passed: TimeBounds,
    ended: EndedIncarnations,
}

impl Summary<ExpiryBucket> for BucketSummary {
    const ITEMS_MAX: usize = 16;
    type Context = ();

    fn add_item(&mut self, bucket: &ExpiryBucket, (): &()) {
        if bucket.is_expired {
            self.passed.include(bucket.key.deadline);
        } else {
            self.ends.include(bucket.key.deadline);
            self.hash = self.hash.wrapping_add(bucket.sums.hash);
        }
        if bucket.is_garbage() {
            self.ended.cells += bucket.sums.count;
            self.ended.weight += bucket.sums.weight;
            self.ended.due.include(bucket.due_at);
            self.ended.began.include(bucket.key.incarnation.began());
        }
    }

    fn add(&mut self, other: &Self) {
        self.ends.add(other.ends);
        self.hash = self.hash.wrapping_add(other.hash);
        self.passed.add(other.passed);
        self.ended.cells += other.ended.cells;
        self.ended.weight += other.ended.weight;
        self.ended.due.add(other.ended.due);
        self.ended.began.add(other.ended.began);
    }
}

/// All expiry buckets of one stored key, sorted by [`BucketKey`].
#[derive(Debug, Clone, Default)]
pub(crate) struct ExpiryBuckets(Sequence<ExpiryBucket, BucketSummary>);

/// The methods that change the state.
impl ExpiryBuckets {
    pub(crate) fn add(&mut self, key: BucketKey, cell: &StoredCell, lifetime: ValueLifetime) {
        let found = self.search(key);
        let at = found.unwrap_or_else(|at| {
            let bucket = ExpiryBucket {
                key,
                sums: Sums::default(),
                latest: Timestamp::ZERO,
                is_expired: ends_with(lifetime, key.deadline),
                due_at: Timestamp::MAX,
                scores: None,
            };
            self.0.insert(at, bucket, &());
            at
        });
        let is_expired = self.0.update(at, |bucket| {
            bucket.sums.add(Sums::of(cell));
            bucket.latest = bucket.latest.max(cell.id().timestamp);
            if let Some((score, text)) = cell.score() {
                bucket
                    .scores
                    .get_or_insert_default()
                    .insert(score, text.into_owned());
            }
            bucket.is_expired
        });
        if is_expired || found.is_err() && self.len() > 1 {
            self.review(key.incarnation);
        }
    }

    pub(super) fn subtract(&mut self, key: BucketKey, cell: &StoredCell) {
        let at = self
            .search(key)
            .expect("every cell with a value has its bucket");
        if self.0[at].sums.count == 1 {
            self.0.remove(at, &());
            return self.review(key.incarnation);
        }
        self.0.update(at, |bucket| {
            bucket.sums.subtract(Sums::of(cell));
            if let Some(scores) = &mut bucket.scores
                && let Some((score, text)) = cell.score()
            {
                scores.remove(score, text.label());
            }
        });
    }

    /// Copies the current deadlines from `incarnations` into two groups of buckets: those that
    /// expire with the key's version, and those of the `overridden` incarnation. Returns the
    /// earliest time at which a reader sees a difference.
    pub(super) fn retime(
        &mut self,
        overridden: Option<Incarnation>,
        incarnations: &Incarnations,
    ) -> Timestamp {
        let mut visible_from = self.retime_in(self.follower_indexes(), incarnations);
        if let Some(incarnation) = overridden {
            let indexes = self.indexes_of(incarnation);
            let count = indexes.len();
            visible_from = visible_from.min(self.retime_in(indexes.clone(), incarnations));
            if count > 1 {
                // The TTL override has given all buckets of the incarnation the same deadline. That
                // can change the buckets' order and make their keys equal, so the buckets are
                // reinserted, and those with equal keys are merged.
                let buckets: Vec<_> = indexes.rev().map(|at| self.0.remove(at, &())).collect();
                for bucket in buckets {
                    match self.search(bucket.key) {
                        Ok(at) => self.0.update(at, |it| it.absorb(bucket)),
                        Err(at) => self.0.insert(at, bucket, &()),
                    }
                }
            }
            self.review(incarnation);
        }
        visible_from
    }

    fn retime_in(&mut self, indexes: Range<usize>, incarnations: &Incarnations) -> Timestamp {
        let mut visible_from = Timestamp::MAX;
        for at in indexes {
            let key = self.0[at].key;
            let deadline = key.deadline_under(incarnations);
            if deadline != key.deadline {
                self.0.update(at, |bucket| {
                    visible_from = visible_from.min(bucket.live_until()).min(deadline);
                    bucket.key.deadline = deadline;
                    bucket.is_expired = ends_with(incarnations.lifetime(), deadline);
                });
            }
        }
        visible_from
    }

    /// Marks [one batch](Self::expiring) of the buckets whose deadline is at most `upto` as
    /// expired.
    pub(crate) fn expire(&mut self, upto: Timestamp) {
        self.mark_expired(&self.expiring(upto));
    }

    /// Marks the buckets with exactly this deadline as expired.
    pub(super) fn expire_at(&mut self, deadline: Timestamp) {
        let keys: Vec<_> = self
            .ending_in(deadline..=deadline)
            .map(|it| it.key)
            .collect();
        self.mark_expired(&keys);
    }

    /// Marks a bucket as expired if `earlier` has an expired bucket with the same deadline.
    pub(super) fn expire_like(&mut self, earlier: &Self) {
        let has_passed = |key: &BucketKey| {
            let mut buckets = earlier.0.search(|it| it.passed.encloses(key.deadline));
            buckets.any(|it| it.is_expired && it.key.deadline == key.deadline)
        };
        let keys: Vec<_> = self.iter().map(|it| it.key).filter(has_passed).collect();
        self.mark_expired(&keys);
    }

    fn mark_expired(&mut self, keys: &[BucketKey]) {
        for of_incarnation in keys.chunk_by(|one, other| one.incarnation == other.incarnation) {
            for key in of_incarnation {
                let at = self.position(*key);
                self.0.update(at, |bucket| bucket.is_expired = true);
            }
            self.review(of_incarnation[0].incarnation);
        }
    }

    /// Sets [`ExpiryBucket::due_at`] after a change of the buckets of `incarnation`.
    fn review(&mut self, incarnation: Incarnation) {
        let indexes = self.indexes_of(incarnation);
        let buckets = || self.0.range(indexes.clone());
        let has_ended = buckets().all(|bucket| bucket.is_expired);
        let due_at = if has_ended {
            last_time(buckets())
        } else {
            Timestamp::MAX
        };
        // All buckets of the incarnation except a new one have the same `due_at`, so it is enough
        // to check two buckets.
        if has_ended || buckets().take(2).any(|it| it.due_at != due_at) {
            for at in indexes {
                self.0.update(at, |bucket| bucket.due_at = due_at);
            }
        }
    }
}

/// The methods that only read the state.
impl ExpiryBuckets {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &ExpiryBucket> {
        self.0.iter()
    }

    pub(crate) fn get(&self, key: BucketKey) -> Option<&ExpiryBucket> {
        self.0.get(self.position(key)).filter(|it| it.key == key)
    }

    /// Iterates over the buckets that have a value at `now`.
    pub(crate) fn live_at(&self, now: Timestamp) -> impl Iterator<Item = &ExpiryBucket> {
        let buckets = self.0.search(move |it| now < it.ends.last);
        buckets.filter(move |it| now < it.live_until())
    }

    /// Iterates over the buckets that have not expired, and have one of these deadlines.
    pub(crate) fn ending_in(
        &self,
        ends: RangeInclusive<Timestamp>,
    ) -> impl Iterator<Item = &ExpiryBucket> {
        let wanted = ends.clone();
        let buckets = self
            .0
            .search(move |it| it.ends.portion_in(&wanted) != Portion::Nothing);
        buckets.filter(move |it| !it.is_expired && ends.contains(&it.key.deadline))
    }

    /// Returns the buckets to expire in one step, among those whose deadline is at most `upto`. The
    /// result has all such buckets that expire with the key's version, and about `EXPIRED_AT_ONCE`
    /// other buckets at most. The limit never splits an incarnation.
    pub(crate) fn expiring(&self, upto: Timestamp) -> Vec<BucketKey> {
        let upto = upto.min(Timestamp::MAX.previous());
        let mut keys: Vec<BucketKey> = Vec::new();
        for key in self.ending_in(Timestamp::ZERO..=upto).map(|it| it.key) {
            let is_next_incarnation = keys
                .last()
                .is_some_and(|it| it.incarnation != key.incarnation);
            if key.follows_version || keys.len() >= EXPIRED_AT_ONCE && is_next_incarnation {
                break;
            }
            keys.push(key);
        }
        let followers = self
            .followers()
            .filter(|it| !it.is_expired && it.key.deadline <= upto);
        keys.extend(followers.map(|it| it.key));
        keys
    }

    /// Iterates over the buckets that expire with the key's version.
    pub(crate) fn followers(&self) -> impl Iterator<Item = &ExpiryBucket> {
        self.0.range(self.follower_indexes())
    }

    /// Iterates over the buckets that expire with `incarnation`.
    pub(crate) fn of_incarnation(
        &self,
        incarnation: Incarnation,
    ) -> impl Iterator<Item = &ExpiryBucket> {
        self.0.range(self.indexes_of(incarnation))
    }

    /// True if a bucket names `incarnation`, even if the bucket expires with the key's version.
    pub(crate) fn has_incarnation(&self, incarnation: Incarnation) -> bool {
        [false, true].into_iter().any(|follows_version| {
            let at = self.0.partition_point(|it| {
                (it.key.follows_version, it.key.incarnation) < (follows_version, incarnation)
            });
            self.0
                .get(at)
                .is_some_and(|it| it.key.incarnation == incarnation)
        })
    }

    /// Returns the earliest and the latest deadline of the buckets that are not marked as expired.
    pub(crate) fn ends(&self) -> TimeBounds {
        self.total().ends
    }

    /// Sums the hashes of the buckets that are not marked as expired, and whose deadline is in
    /// `ends`.
    pub(crate) fn hash_of(&self, ends: &RangeInclusive<Timestamp>) -> u64 {
        self.0.sum_where(|it| it.ends.portion_in(ends)).hash
    }

    /// Returns the latest deadline among the buckets that have expired at `now`, or zero if no
    /// bucket has.
    pub(crate) fn expired_upto(&self, now: Timestamp) -> Timestamp {
        let hidden = self
            .0
            .sum_where(|it| it.ends.portion_where(|end| end <= now));
        hidden.ends.last.max(self.total().passed.last)
    }

    /// Returns the sums over the fully expired incarnations whose start time satisfies `includes`.
    pub(crate) fn ended(&self, includes: impl Fn(Timestamp) -> bool) -> EndedIncarnations {
        self.0
            .sum_where(|it| it.ended.began.portion_where(&includes))
            .ended
    }

    /// Iterates over the fully expired incarnations that can be collected by `upto` and whose start
    /// time satisfies `includes`. Each comes with the time from which it can be collected.
    pub(crate) fn due_incarnations(
        &self,
        upto: Timestamp,
        includes: impl Fn(Timestamp) -> bool + Copy,
    ) -> impl Iterator<Item = (Timestamp, Incarnation)> {
        let buckets = self.0.search(move |it| {
            it.ended.due.first <= upto && it.ended.began.portion_where(includes) != Portion::Nothing
        });
        let mut previous = None;
        buckets
            .filter(move |it| {
                it.is_garbage() && it.due_at <= upto && includes(it.key.incarnation.began())
            })
            .map(|it| (it.due_at, it.key.incarnation))
            .filter(move |(_, incarnation)| previous.replace(*incarnation) != Some(*incarnation))
    }

    /// Returns the memory of the buckets.
    pub(crate) fn weight(&self) -> usize {
        self.len() * size_of::<ExpiryBucket>()
    }

    fn total(&self) -> BucketSummary {
        let of_items = || BucketSummary::of(self.0.unsummarized(), &());
        self.0.summary().copied().unwrap_or_else(of_items)
    }

    fn position(&self, key: BucketKey) -> usize {
        self.0.partition_point(|bucket| bucket.key < key)
    }

    fn search(&self, key: BucketKey) -> Result<usize, usize> {
        let at = self.position(key);
        self.0
            .get(at)
            .filter(|it| it.key == key)
            .map(|_| at)
            .ok_or(at)
    }

    fn indexes_of(&self, incarnation: Incarnation) -> Range<usize> {
        let start = self
            .0
            .partition_point(|it| !it.key.follows_version && it.key.incarnation < incarnation);
        start
            ..self
                .0
                .partition_point(|it| !it.key.follows_version && it.key.incarnation <= incarnation)
    }

    fn follower_indexes(&self) -> Range<usize> {
        self.0.partition_point(|it| !it.key.follows_version)..self.len()
    }
}

/// Conversion to and from the packed form, in which a small key's cells lie in one buffer.
impl ExpiryBuckets {
    /// Encodes, for each bucket, the state that cannot be recomputed from the cells.
    pub(crate) fn pack(&self, packer: &mut Packer) {
        for bucket in self.iter() {
            packer.put_time(bucket.latest);
            packer.put(&bucket.is_expired);
        }
    }

    /// Restores the state that [`Self::pack`] wrote. All cells must have been added first.
    pub(crate) fn unpack(&mut self, unpacker: &mut Unpacker) {
        for at in 0..self.len() {
            let needs_review = self.0.update(at, |bucket| {
                bucket.latest = unpacker.take_time();
                std::mem::replace(&mut bucket.is_expired, unpacker.take()) || bucket.is_expired
            });
            if needs_review {
                self.review(self.0[at].key.incarnation);
            }
        }
    }
}

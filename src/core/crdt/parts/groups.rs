//! Sums over the cells of a key that have a value and expire together.
//!
//! Most keys have one group. A read, a digest and a touch go through the groups, and not through
//! the cells. In an outage, a key keeps a group for each of its ended lives, and they skip those by
//! the summaries of the [`Sequence`].

use std::ops::{Range, RangeInclusive};

use super::codec::{Packer, Unpacker};
use super::ranking::ScoreList;
use crate::core::crdt::lives::{Lives, Term};
use crate::core::crdt::sequence::time_bounds::TimeBounds;
use crate::core::crdt::sequence::{Sequence, Share, Summary};
use crate::core::crdt::stored::StoredCell;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::cell::{CellName, ValueType};
use crate::core::write::life::Life;

/// One step expires no more lives of a key. A repair or a replay can bring any number.
const EXPIRED_AT_ONCE: usize = 256;

/// The properties that all cells of a group share. The order keeps each life's groups together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupKey {
    /// True if the cells expire with the version, whichever life they name.
    pub(crate) follows_version: bool,
    pub(crate) life: Life,
    /// Zero if the cells follow a version that is deleted or gone.
    pub(crate) deadline: Timestamp,
    pub(crate) value_type: ValueType,
    /// True if the cells override fields or members of the version.
    pub(crate) hides: bool,
}

impl GroupKey {
    pub(super) fn deadline_under(self, lives: &Lives) -> Timestamp {
        lives.deadline_of(self.life, self.follows_version, self.deadline)
    }
}

/// Sums over some cells.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Sums {
    pub(crate) count: usize,
    /// The number of the fields that are named after their life.
    pub(crate) copies: usize,
    pub(crate) shares: usize,
    pub(crate) hash: u64,
    /// The size of the cells in a message.
    pub(crate) bytes: usize,
    /// Their memory.
    pub(crate) weight: usize,
    pub(crate) amount: i128,
}

impl Sums {
    /// Returns the number of the cells that are no shares.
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

#[derive(Debug, Clone)]
pub(crate) struct Group {
    pub(crate) key: GroupKey,
    pub(crate) sums: Sums,
    /// An upper bound of the timestamps of the cells.
    pub(crate) latest: Timestamp,
    /// True once the cells count as removed. They are then hidden even from a slow clock.
    pub(crate) is_expired: bool,
    /// Once all groups of the life have expired, the time from which it can be collected. Otherwise
    /// [`Timestamp::MAX`], as always for the groups that follow the version.
    pub(crate) due_at: Timestamp,
    /// The cells that are members of a sorted set, or elements; `None` until there is one.
    pub(crate) scores: Option<Box<ScoreList>>,
}

impl Group {
    /// Returns the time from which the group contributes no value: zero if it has expired.
    pub(crate) fn live_until(&self) -> Timestamp {
        if self.is_expired {
            Timestamp::ZERO
        } else {
            self.key.deadline
        }
    }

    /// True if the cells go with their ended life.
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

/// True if cells with this deadline have ended with the version. Showing them without its value
/// would show a fragment.
fn ends_with(term: Term, deadline: Timestamp) -> bool {
    !term.has_value && deadline == term.deadline || deadline == Timestamp::ZERO
}

/// Returns the latest write or deadline of the groups, or zero if there are none.
pub(crate) fn last_time<'a>(groups: impl Iterator<Item = &'a Group>) -> Timestamp {
    let times = groups.map(|group| group.latest.max(group.key.deadline));
    times.max().unwrap_or_default()
}

/// Sums over the cells that go with their ended lives.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct EndedLives {
    pub(crate) cells: usize,
    pub(crate) weight: usize,
    pub(crate) due: TimeBounds,
    began: TimeBounds,
}

#[derive(Debug, Clone, Copy, Default)]
struct GroupSummary {
    /// The deadlines of the groups that have not expired.
    ends: TimeBounds,
    /// The sum of their hashes.
    hash: u64,
    /// The deadlines of the other groups.
    passed: TimeBounds,
    ended: EndedLives,
}

impl Summary<Group> for GroupSummary {
    const ITEMS_MAX: usize = 16;
    type Context = ();

    fn add_item(&mut self, group: &Group, (): &()) {
        if group.is_expired {
            self.passed.include(group.key.deadline);
        } else {
            self.ends.include(group.key.deadline);
            self.hash = self.hash.wrapping_add(group.sums.hash);
        }
        if group.is_garbage() {
            self.ended.cells += group.sums.count;
            self.ended.weight += group.sums.weight;
            self.ended.due.include(group.due_at);
            self.ended.began.include(group.key.life.began());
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

/// The groups of one key, in the order of their keys.
#[derive(Debug, Clone, Default)]
pub(crate) struct Groups(Sequence<Group, GroupSummary>);

/// Changes.
impl Groups {
    pub(crate) fn add(&mut self, key: GroupKey, cell: &StoredCell, term: Term) {
        let found = self.search(key);
        let at = found.unwrap_or_else(|at| {
            let group = Group {
                key,
                sums: Sums::default(),
                latest: Timestamp::ZERO,
                is_expired: ends_with(term, key.deadline),
                due_at: Timestamp::MAX,
                scores: None,
            };
            self.0.insert(at, group, &());
            at
        });
        let is_expired = self.0.update(at, |group| {
            group.sums.add(Sums::of(cell));
            group.latest = group.latest.max(cell.id().timestamp);
            if let Some((score, text)) = cell.score() {
                group
                    .scores
                    .get_or_insert_default()
                    .insert(score, text.into_owned());
            }
            group.is_expired
        });
        if is_expired || found.is_err() && self.len() > 1 {
            self.review(key.life);
        }
    }

    pub(super) fn subtract(&mut self, key: GroupKey, cell: &StoredCell) {
        let at = self
            .search(key)
            .expect("every cell with a value has its group");
        if self.0[at].sums.count == 1 {
            self.0.remove(at, &());
            return self.review(key.life);
        }
        self.0.update(at, |group| {
            group.sums.subtract(Sums::of(cell));
            if let Some(scores) = &mut group.scores
                && let Some((score, text)) = cell.score()
            {
                scores.remove(score, text.label());
            }
        });
    }

    /// Gives the groups that follow the version, and those of the `leased` life, the deadline that
    /// `lives` has for them now. Returns the earliest time at which a reader can tell.
    pub(super) fn retime(&mut self, leased: Option<Life>, lives: &Lives) -> Timestamp {
        let mut visible_from = self.retime_in(self.follower_indexes(), lives);
        if let Some(life) = leased {
            let indexes = self.indexes_of(life);
            let count = indexes.len();
            visible_from = visible_from.min(self.retime_in(indexes.clone(), lives));
            if count > 1 {
                // With equal deadlines, the groups have another order, and some have one key.
                let groups: Vec<_> = indexes.rev().map(|at| self.0.remove(at, &())).collect();
                for group in groups {
                    match self.search(group.key) {
                        Ok(at) => self.0.update(at, |it| it.absorb(group)),
                        Err(at) => self.0.insert(at, group, &()),
                    }
                }
            }
            self.review(life);
        }
        visible_from
    }

    fn retime_in(&mut self, indexes: Range<usize>, lives: &Lives) -> Timestamp {
        let mut visible_from = Timestamp::MAX;
        for at in indexes {
            let key = self.0[at].key;
            let deadline = key.deadline_under(lives);
            if deadline != key.deadline {
                self.0.update(at, |group| {
                    visible_from = visible_from.min(group.live_until()).min(deadline);
                    group.key.deadline = deadline;
                    group.is_expired = ends_with(lives.term(), deadline);
                });
            }
        }
        visible_from
    }

    /// Marks the groups that [expire next](Self::expiring).
    pub(crate) fn expire(&mut self, upto: Timestamp) {
        self.mark_expired(&self.expiring(upto));
    }

    /// Marks the groups with exactly this deadline.
    pub(super) fn expire_at(&mut self, deadline: Timestamp) {
        let keys: Vec<_> = self
            .ending_in(deadline..=deadline)
            .map(|it| it.key)
            .collect();
        self.mark_expired(&keys);
    }

    /// Marks the groups whose deadline is that of an expired group of `earlier`.
    pub(super) fn expire_like(&mut self, earlier: &Self) {
        let has_passed = |key: &GroupKey| {
            let mut groups = earlier.0.search(|it| it.passed.encloses(key.deadline));
            groups.any(|it| it.is_expired && it.key.deadline == key.deadline)
        };
        let keys: Vec<_> = self.iter().map(|it| it.key).filter(has_passed).collect();
        self.mark_expired(&keys);
    }

    fn mark_expired(&mut self, keys: &[GroupKey]) {
        for of_life in keys.chunk_by(|one, other| one.life == other.life) {
            for key in of_life {
                let at = self.position(*key);
                self.0.update(at, |group| group.is_expired = true);
            }
            self.review(of_life[0].life);
        }
    }

    /// Sets [`Group::due_at`] after a change of the groups of `life`.
    fn review(&mut self, life: Life) {
        let indexes = self.indexes_of(life);
        let groups = || self.0.range(indexes.clone());
        let has_ended = groups().all(|group| group.is_expired);
        let due_at = if has_ended {
            last_time(groups())
        } else {
            Timestamp::MAX
        };
        // All groups but a new one have the same time.
        if has_ended || groups().take(2).any(|it| it.due_at != due_at) {
            for at in indexes {
                self.0.update(at, |group| group.due_at = due_at);
            }
        }
    }
}

/// Queries.
impl Groups {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Group> {
        self.0.iter()
    }

    pub(crate) fn get(&self, key: GroupKey) -> Option<&Group> {
        self.0.get(self.position(key)).filter(|it| it.key == key)
    }

    /// Iterates over the groups that have a value at `now`.
    pub(crate) fn live_at(&self, now: Timestamp) -> impl Iterator<Item = &Group> {
        let groups = self.0.search(move |it| now < it.ends.last);
        groups.filter(move |it| now < it.live_until())
    }

    /// Iterates over the groups that have not expired, and have one of these deadlines.
    pub(crate) fn ending_in(
        &self,
        ends: RangeInclusive<Timestamp>,
    ) -> impl Iterator<Item = &Group> {
        let wanted = ends.clone();
        let groups = self
            .0
            .search(move |it| it.ends.share_in(&wanted) != Share::Nothing);
        groups.filter(move |it| !it.is_expired && ends.contains(&it.key.deadline))
    }

    /// Returns the groups that one step expires, of those whose deadline is at most `upto`: all
    /// that follow the version, and those of the first lives.
    pub(crate) fn expiring(&self, upto: Timestamp) -> Vec<GroupKey> {
        let upto = upto.min(Timestamp::MAX.previous());
        let mut keys: Vec<GroupKey> = Vec::new();
        for key in self.ending_in(Timestamp::ZERO..=upto).map(|it| it.key) {
            let is_next_life = keys.last().is_some_and(|it| it.life != key.life);
            if key.follows_version || keys.len() >= EXPIRED_AT_ONCE && is_next_life {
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

    /// Iterates over the groups that expire with the version.
    pub(crate) fn followers(&self) -> impl Iterator<Item = &Group> {
        self.0.range(self.follower_indexes())
    }

    /// Iterates over the groups that expire with `life`.
    pub(crate) fn of_life(&self, life: Life) -> impl Iterator<Item = &Group> {
        self.0.range(self.indexes_of(life))
    }

    /// True if a group names `life`, even if it follows the version.
    pub(crate) fn has_life(&self, life: Life) -> bool {
        [false, true].into_iter().any(|follows_version| {
            let at = self.0.partition_point(|it| {
                (it.key.follows_version, it.key.life) < (follows_version, life)
            });
            self.0.get(at).is_some_and(|it| it.key.life == life)
        })
    }

    /// Returns the bounds of the deadlines that have not been processed.
    pub(crate) fn ends(&self) -> TimeBounds {
        self.total().ends
    }

    /// Sums the hashes of the groups that [end](Self::ending_in) at these times.
    pub(crate) fn hash_of(&self, ends: &RangeInclusive<Timestamp>) -> u64 {
        self.0.sum_where(|it| it.ends.share_in(ends)).hash
    }

    /// Returns the latest deadline of a group that has no value at `now`, or zero.
    pub(crate) fn expired_upto(&self, now: Timestamp) -> Timestamp {
        let hidden = self.0.sum_where(|it| it.ends.share_where(|end| end <= now));
        hidden.ends.last.max(self.total().passed.last)
    }

    /// Returns the sums of the ended lives whose beginning satisfies `includes`.
    pub(crate) fn ended(&self, includes: impl Fn(Timestamp) -> bool) -> EndedLives {
        self.0
            .sum_where(|it| it.ended.began.share_where(&includes))
            .ended
    }

    /// Iterates over those of them that are due by `upto`, each with its time.
    pub(crate) fn due_lives(
        &self,
        upto: Timestamp,
        includes: impl Fn(Timestamp) -> bool + Copy,
    ) -> impl Iterator<Item = (Timestamp, Life)> {
        let groups = self.0.search(move |it| {
            it.ended.due.first <= upto && it.ended.began.share_where(includes) != Share::Nothing
        });
        let mut previous = None;
        groups
            .filter(move |it| it.is_garbage() && it.due_at <= upto && includes(it.key.life.began()))
            .map(|it| (it.due_at, it.key.life))
            .filter(move |(_, life)| previous.replace(*life) != Some(*life))
    }

    /// Returns the memory of the groups.
    pub(crate) fn weight(&self) -> usize {
        self.len() * size_of::<Group>()
    }

    fn total(&self) -> GroupSummary {
        let of_items = || GroupSummary::of(self.0.unsummarized(), &());
        self.0.summary().copied().unwrap_or_else(of_items)
    }

    fn position(&self, key: GroupKey) -> usize {
        self.0.partition_point(|group| group.key < key)
    }

    fn search(&self, key: GroupKey) -> Result<usize, usize> {
        let at = self.position(key);
        self.0
            .get(at)
            .filter(|it| it.key == key)
            .map(|_| at)
            .ok_or(at)
    }

    fn indexes_of(&self, life: Life) -> Range<usize> {
        let start = self
            .0
            .partition_point(|it| !it.key.follows_version && it.key.life < life);
        start
            ..self
                .0
                .partition_point(|it| !it.key.follows_version && it.key.life <= life)
    }

    fn follower_indexes(&self) -> Range<usize> {
        self.0.partition_point(|it| !it.key.follows_version)..self.len()
    }
}

/// The packed form.
impl Groups {
    /// Writes the state that does not follow from the cells.
    pub(crate) fn pack(&self, packer: &mut Packer) {
        for group in self.iter() {
            packer.put_time(group.latest);
            packer.put(&group.is_expired);
        }
    }

    /// Restores that state, once all cells are added.
    pub(crate) fn unpack(&mut self, unpacker: &mut Unpacker) {
        for at in 0..self.len() {
            let needs_review = self.0.update(at, |group| {
                group.latest = unpacker.take_time();
                std::mem::replace(&mut group.is_expired, unpacker.take()) || group.is_expired
            });
            if needs_review {
                self.review(self.0[at].key.life);
            }
        }
    }
}

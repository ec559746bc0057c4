//! Sums over the cells of a key that have a value and expire together.
//!
//! Most keys have one group. A read, a digest and a touch go through the groups, and not through
//! the cells.

use super::codec::{Packer, Unpacker};
use super::lives::{Lives, Term};
use super::ranking::ScoreList;
use super::stored::StoredCell;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::cell::ValueType;
use crate::core::write::life::Life;

/// The properties that all cells of a group share. The order keeps each life's groups together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct GroupKey {
    /// True if the cells expire with the version, whichever life they name.
    pub(super) follows_version: bool,
    pub(super) life: Life,
    /// Zero if the cells follow a version that is deleted or gone.
    pub(super) deadline: Timestamp,
    pub(super) value_type: ValueType,
    /// True if the cells override fields or members of the version.
    pub(super) hides: bool,
}

impl GroupKey {
    pub(super) fn deadline_under(self, lives: &Lives) -> Timestamp {
        lives.deadline_of(self.life, self.follows_version, self.deadline)
    }
}

/// Sums over some cells.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sums {
    pub(super) count: usize,
    pub(super) hash: u64,
    /// The size of the cells in a message.
    pub(super) bytes: usize,
    /// Their memory.
    pub(super) weight: usize,
    pub(super) amount: i128,
}

impl Sums {
    fn of(cell: &StoredCell) -> Self {
        Self {
            count: 1,
            hash: cell.fingerprint(),
            bytes: cell.bytes(),
            weight: cell.weight(),
            amount: cell.amount(),
        }
    }

    fn add(&mut self, other: Self) {
        self.count += other.count;
        self.hash = self.hash.wrapping_add(other.hash);
        self.bytes += other.bytes;
        self.weight += other.weight;
        self.amount = self.amount.wrapping_add(other.amount);
    }

    fn subtract(&mut self, other: Self) {
        self.count -= other.count;
        self.hash = self.hash.wrapping_sub(other.hash);
        self.bytes -= other.bytes;
        self.weight -= other.weight;
        self.amount = self.amount.wrapping_sub(other.amount);
    }
}

#[derive(Debug, Clone)]
pub(super) struct Group {
    pub(super) key: GroupKey,
    pub(super) sums: Sums,
    /// An upper bound of the timestamps of the cells.
    pub(super) latest: Timestamp,
    /// True once the cells count as removed. They are then hidden even from a slow clock.
    pub(super) is_expired: bool,
    /// The cells that are members of a sorted set; `None` until there is one.
    pub(super) scores: Option<Box<ScoreList>>,
}

impl Group {
    /// Returns the time from which the group contributes no value: zero if it has expired.
    pub(super) fn live_until(&self) -> Timestamp {
        if self.is_expired {
            Timestamp::ZERO
        } else {
            self.key.deadline
        }
    }
}

/// True if cells with this deadline have ended with the version. Showing them without its value
/// would show a fragment.
fn ends_with(term: Term, deadline: Timestamp) -> bool {
    !term.has_value && deadline == term.deadline || deadline == Timestamp::ZERO
}

/// The groups of one key, in the order of their keys.
#[derive(Debug, Clone, Default)]
pub(super) struct Groups(Vec<Group>);

impl Groups {
    pub(super) fn as_slice(&self) -> &[Group] {
        &self.0
    }

    pub(super) fn get(&self, key: GroupKey) -> Option<&Group> {
        self.search(key).ok().map(|at| &self.0[at])
    }

    fn search(&self, key: GroupKey) -> Result<usize, usize> {
        self.0.binary_search_by(|group| group.key.cmp(&key))
    }

    pub(super) fn add(&mut self, key: GroupKey, cell: &StoredCell, term: Term) {
        let at = self.search(key).unwrap_or_else(|at| {
            let group = Group {
                key,
                sums: Sums::default(),
                latest: Timestamp::ZERO,
                is_expired: ends_with(term, key.deadline),
                scores: None,
            };
            self.0.reserve_exact(self.0.len() / 8 + 1);
            self.0.insert(at, group);
            at
        });
        let group = &mut self.0[at];
        group.sums.add(Sums::of(cell));
        group.latest = group.latest.max(cell.id().timestamp);
        if let Some((score, text)) = cell.score() {
            group
                .scores
                .get_or_insert_default()
                .insert(score, text.clone());
        }
    }

    pub(super) fn subtract(&mut self, key: GroupKey, cell: &StoredCell) {
        let at = self
            .search(key)
            .expect("every cell with a value has its group");
        self.0[at].sums.subtract(Sums::of(cell));
        if let Some(scores) = &mut self.0[at].scores
            && let Some((score, text)) = cell.score()
        {
            scores.remove(score, text.label());
        }
        if self.0[at].sums.count == 0 {
            self.0.remove(at);
            if self.0.len() <= self.0.capacity() / 4 {
                self.0.shrink_to_fit();
            }
        }
    }

    /// Gives each group the deadline that `lives` has for it now. Returns the earliest time at
    /// which a reader can tell.
    pub(super) fn retime(&mut self, lives: &Lives) -> Timestamp {
        let mut visible_from = Timestamp::MAX;
        for group in &mut self.0 {
            let key = group.key;
            let deadline = key.deadline_under(lives);
            if deadline != key.deadline {
                visible_from = visible_from.min(group.live_until()).min(deadline);
                group.key.deadline = deadline;
                group.is_expired = ends_with(lives.term(), deadline);
            }
        }
        self.0.sort_unstable_by_key(|group| group.key);
        self.0.dedup_by(|second, first| {
            if first.key == second.key {
                first.sums.add(second.sums);
                first.latest = first.latest.max(second.latest);
                first.is_expired |= second.is_expired;
                if let Some(scores) = second.scores.take() {
                    first.scores.get_or_insert_default().absorb(*scores);
                }
            }
            first.key == second.key
        });
        visible_from
    }

    /// Marks the groups whose deadline satisfies `has_passed`.
    pub(super) fn expire(&mut self, has_passed: impl Fn(Timestamp) -> bool) {
        for group in &mut self.0 {
            group.is_expired |= has_passed(group.key.deadline);
        }
    }

    /// Writes the state that does not follow from the cells.
    pub(super) fn pack(&self, packer: &mut Packer) {
        for group in &self.0 {
            packer.put_time(group.latest);
            packer.put(&group.is_expired);
        }
    }

    /// Restores that state, once all cells are added.
    pub(super) fn unpack(&mut self, unpacker: &mut Unpacker) {
        for group in &mut self.0 {
            group.latest = unpacker.take_time();
            group.is_expired = unpacker.take();
        }
    }

    /// Returns the memory of the groups.
    pub(super) fn weight(&self) -> usize {
        size_of_val(&*self.0)
    }
}

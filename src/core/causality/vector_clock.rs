//! A replica's vector clock: the only proof that the replica has applied a write.
//!
//! The clock keeps one entry for each writer that ever wrote, so it grows with every restart. To
//! keep requests and heartbeats independent of that size, it has two parts:
//!
//! - the *recent* part is small, changes with every write, and is sent in full;
//! - the *stable* part holds writers that have ended and whose writes all members have. It is
//!   immutable and shared, and messages and checkpoints name it by a [`StableId`].
//!
//! A writer's entry is the larger of the two. A decoded clock knows only the ID of its stable part
//! until it is [resolved](VectorClock::resolve). Until then it covers only its recent part, and no
//! other clock can be shown to cover it.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::core::causality::clock::Clock;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId, Writer};
use crate::core::sharding::slots::SlotSet;

/// A content-based ID for the stable part of a vector clock (the entries of ended writers). The
/// default is the ID of the empty part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct StableId {
    hash: u64,
    /// The number of entries in the stable part.
    pub len: usize,
    /// The largest timestamp of any entry.
    highest: Timestamp,
}

/// The stable part of a vector clock: the entries of writers that have ended and whose writes all
/// members have. Cheap to clone and to compare.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(from = "StableId", into = "StableId")]
pub struct StableClock {
    id: StableId,
    /// The entries, or an empty clock while only their ID is known.
    entries: Arc<Clock>,
}

impl StableClock {
    /// Creates a stable part with these entries and computes its ID.
    pub fn new(entries: Clock) -> Self {
        if entries.is_empty() {
            return Self::default();
        }
        let bytes = postcard::to_stdvec(&entries).unwrap_or_default();
        let id = StableId {
            hash: xxh3_64(&bytes),
            len: entries.len(),
            highest: entries.highest(),
        };
        let entries = Arc::new(entries);
        Self { id, entries }
    }

    /// Returns the ID that messages carry instead of the entries.
    pub fn id(&self) -> StableId {
        self.id
    }

    /// Returns the entries, which are empty while only their ID is known.
    pub fn entries(&self) -> &Arc<Clock> {
        &self.entries
    }

    /// True if the entries are known, not only their ID.
    pub fn is_resolved(&self) -> bool {
        self.entries.len() == self.id.len
    }

    fn merge(&mut self, other: &Self) {
        if self == other || self.entries.dominates(&other.entries) {
            return;
        }
        *self = if other.entries.dominates(&self.entries) {
            other.clone()
        } else {
            let mut entries = Clock::clone(&self.entries);
            entries.merge(&other.entries);
            Self::new(entries)
        };
    }
}

impl From<StableId> for StableClock {
    fn from(id: StableId) -> Self {
        let entries = Arc::default();
        Self { id, entries }
    }
}

impl From<StableClock> for StableId {
    fn from(stable: StableClock) -> Self {
        stable.id
    }
}

impl PartialEq for StableClock {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for StableClock {}

impl fmt::Debug for StableClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)
    }
}

/// For each writer, the timestamp up to which its writes were applied.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct VectorClock {
    /// The entries that are newer than the same writer's entry in the stable part.
    recent: Clock,
    stable: StableClock,
}

impl From<Clock> for VectorClock {
    fn from(recent: Clock) -> Self {
        let stable = StableClock::default();
        Self { recent, stable }
    }
}

impl VectorClock {
    /// Returns the writer's entry, or zero if it has none.
    pub fn get(&self, writer: &Writer) -> Timestamp {
        match self.recent.get(writer) {
            Timestamp::ZERO => self.stable.entries.get(writer),
            recent => recent,
        }
    }

    /// True if the write was applied, although it may have been overwritten or deleted since.
    pub fn covers(&self, write: &WriteId) -> bool {
        self.get(&write.writer) >= write.timestamp
    }

    /// Raises the writer's entry, unless it is higher already.
    pub fn raise(&mut self, writer: Writer, to: Timestamp) {
        if to > self.get(&writer) {
            self.recent.raise(writer, to);
        }
    }

    /// Returns the entries that may still change: those not yet moved into the stable part, which
    /// holds ended writers.
    pub fn recent(&self) -> &Clock {
        &self.recent
    }

    /// Returns the stable part: the ended writers whose writes all members have.
    pub fn stable(&self) -> &StableClock {
        &self.stable
    }

    /// Returns the number of entries in the recent and the stable part together.
    pub fn len(&self) -> usize {
        self.recent.len() + self.stable.id.len
    }

    /// True if the clock covers no write.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the writers that are further ahead in `entries` than in this clock. Writers whose
    /// shard range contains none of `slots` are left out: they cannot have written there.
    pub fn behind_on<'a>(
        &'a self,
        entries: &'a Clock,
        slots: &'a SlotSet,
    ) -> impl Iterator<Item = Writer> + 'a {
        let mut writes_here = cache_last(|range| slots.intersects_range(range));
        let ahead = entries.iter().filter(|(writer, to)| self.get(writer) < *to);
        let writers = ahead.map(|(writer, _)| writer);
        writers.filter(move |writer| writes_here(writer.range))
    }

    /// True if this clock covers every write in `slots` that `entries` covers.
    pub fn covers_entries(&self, entries: &Clock, slots: &SlotSet) -> bool {
        self.behind_on(entries, slots).next().is_none()
    }

    /// True if this clock covers every write in `slots` that `stable`, the ended writers' part of
    /// another clock, covers.
    pub fn covers_stable(&self, stable: &StableClock, slots: &SlotSet) -> bool {
        self.stable == *stable
            || stable.is_resolved() && self.covers_entries(&stable.entries, slots)
    }

    /// True if this clock covers every write in `slots` that `other` covers.
    pub fn covers_clock(&self, other: &Self, slots: &SlotSet) -> bool {
        self.covers_entries(&other.recent, slots) && self.covers_stable(&other.stable, slots)
    }

    /// Merges `other` by taking the larger entry of each writer. Both clocks must be resolved: the
    /// entries of their stable parts must be known, not only the IDs.
    pub fn merge(&mut self, other: &Self) {
        debug_assert!(self.stable.is_resolved() && other.stable.is_resolved());
        self.stable.merge(&other.stable);
        self.recent.merge(&other.recent);
        let stable = &self.stable.entries;
        self.recent.retain(|writer, to| to > stable.get(writer));
    }

    /// Moves the recent entries that `is_stable` selects into the stable part, which messages carry
    /// only as an ID.
    pub fn stabilize(&mut self, is_stable: impl Fn(&Writer, Timestamp) -> bool) {
        let moved = self.recent.iter();
        let moved: Clock = moved.filter(|(it, to)| is_stable(it, *to)).collect();
        if !moved.is_empty() {
            self.merge(&Self {
                recent: Clock::default(),
                stable: StableClock::new(moved),
            });
        }
    }

    /// Drops the writers whose shard range contains none of `slots`, so that owners with different
    /// reshard histories arrive at the same stable part.
    pub fn restrict_to(&mut self, slots: &SlotSet) {
        let mut writes_here = cache_last(|range| slots.intersects_range(range));
        self.recent.retain(|writer, _| writes_here(writer.range));
        let mut entries = Clock::clone(&self.stable.entries);
        entries.retain(|writer, _| writes_here(writer.range));
        if entries.len() < self.stable.id.len {
            self.stable = StableClock::new(entries);
        }
    }

    /// Returns a lower bound of this clock for `slots`, to send to the node whose clock is `peer`.
    /// That node must know the result's stable part, so the result uses the stable part of `peer`
    /// if this clock covers it, and otherwise an empty one.
    #[must_use]
    pub fn relative_to(&self, peer: &Self, slots: &SlotSet) -> Self {
        let mut relative = Self::default();
        if self.covers_stable(&peer.stable, slots) {
            relative.stable = peer.stable.clone();
        }
        for (writer, _) in self.recent.iter().chain(peer.recent.iter()) {
            relative.raise(writer, self.get(&writer));
        }
        relative
    }

    /// Tries to compute the stable part of `peer`, which arrived only as an ID, from this clock's
    /// entries. This succeeds if the two clocks differ only in recent writes and in which entries
    /// they have moved into their stable parts so far.
    pub fn derive_stable_of(&self, peer: &Self) -> Option<StableClock> {
        let mut entries = Clock::clone(&self.stable.entries);
        entries.merge(&self.recent);
        let highest = peer.stable.id.highest;
        entries.retain(|writer, to| to <= highest && peer.recent.get(writer) == Timestamp::ZERO);
        Some(StableClock::new(entries)).filter(|derived| *derived == peer.stable)
    }

    /// Fills in the entries of the stable part from `lookup`, if only their ID is known. Returns
    /// true if the entries are known afterwards.
    pub fn resolve(&mut self, lookup: impl FnOnce(StableId) -> Option<StableClock>) -> bool {
        if !self.stable.is_resolved()
            && let Some(stable) = lookup(self.stable.id)
        {
            debug_assert_eq!(stable, self.stable);
            self.stable = stable;
        }
        self.stable.is_resolved()
    }
}

/// Wraps `test` so that it caches its last result. Clock entries are sorted by shard range, so
/// `test` runs once for each range.
fn cache_last(test: impl Fn(ShardRange) -> bool) -> impl FnMut(ShardRange) -> bool {
    let mut last: Option<(ShardRange, bool)> = None;
    move |range| {
        let known = last.filter(|(known, _)| *known == range);
        last.insert(known.unwrap_or_else(|| (range, test(range)))).1
    }
}

#[cfg(test)]
mod tests;

//! Clocks and floors: up to where the writes of each stream, and of each member, are covered.
//!
//! Both are sorted vectors, a handful of entries, and form a join semilattice under `merge`: commutative, associative, idempotent, never
//! going back. Schwarz & Mattern, "Detecting causal relationships in distributed computations" (1994).

use serde::{Deserialize, Serialize};

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, Writer};

/// Of each stream the stamp up to which all of it is covered.
pub type Clock = TimestampMap<Writer>;

/// A watermark: for each member, the timestamp up to which none of its writes is awaited.
pub type Watermark = TimestampMap<Member>;

/// A stamp for each of some. None is zero; who is not named is at zero.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "Vec<(K, Timestamp)>")]
#[serde(bound(deserialize = "K: Ord + Deserialize<'de>"))]
pub struct TimestampMap<K>(Vec<(K, Timestamp)>);

/// Entries on the wire that are not sorted, or are zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a clock is not sorted, or has an entry at zero")]
pub struct NonCanonicalClock;

impl<K: Ord> TryFrom<Vec<(K, Timestamp)>> for TimestampMap<K> {
    type Error = NonCanonicalClock;

    fn try_from(entries: Vec<(K, Timestamp)>) -> Result<Self, NonCanonicalClock> {
        let sorted = entries.is_sorted_by(|a, b| a.0 < b.0);
        let counted = entries
            .iter()
            .all(|(_, timestamp)| *timestamp > Timestamp::ZERO);
        (sorted && counted)
            .then_some(Self(entries))
            .ok_or(NonCanonicalClock)
    }
}

impl<K> Default for TimestampMap<K> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K: Copy + Ord> TimestampMap<K> {
    /// The stamp of this one.
    pub fn get(&self, key: &K) -> Timestamp {
        self.position(key)
            .map_or(Timestamp::ZERO, |at| self.0[at].1)
    }

    /// Raises the stamp of this one, unless it is higher already.
    pub fn raise(&mut self, key: K, to: Timestamp) {
        if to == Timestamp::ZERO {
            return;
        }
        match self.position(&key) {
            Ok(at) => self.0[at].1 = self.0[at].1.max(to),
            Err(at) => self.0.insert(at, (key, to)),
        }
    }

    /// The higher stamp of each.
    pub fn merge(&mut self, other: &Self) {
        if !self.dominates(other) {
            *self = self.combine(other, Timestamp::max);
        }
    }

    /// The lower stamp of each.
    #[must_use]
    pub fn meet(&self, other: &Self) -> Self {
        if self == other {
            return self.clone();
        }
        self.combine(other, Timestamp::min)
    }

    /// In one pass over both.
    fn combine(&self, other: &Self, choose: fn(Timestamp, Timestamp) -> Timestamp) -> Self {
        let mut zipped = Vec::with_capacity(self.0.len().max(other.0.len()));
        let (mut ours, mut theirs) = (self.0.iter().peekable(), other.0.iter().peekable());
        loop {
            let (our, their) = (ours.peek().map(|e| e.0), theirs.peek().map(|e| e.0));
            let Some(key) = our.into_iter().chain(their).min() else {
                return Self(zipped);
            };
            let next = |entries: &mut std::iter::Peekable<std::slice::Iter<'_, (K, Timestamp)>>| {
                let entry = entries.next_if(|entry| entry.0 == key);
                entry.map_or(Timestamp::ZERO, |entry| entry.1)
            };
            let timestamp = choose(next(&mut ours), next(&mut theirs));
            if timestamp > Timestamp::ZERO {
                zipped.push((key, timestamp));
            }
        }
    }

    /// Whether each is as high here as there.
    pub fn dominates(&self, other: &Self) -> bool {
        self.0 == other.0
            || other
                .0
                .iter()
                .all(|(key, timestamp)| self.get(key) >= *timestamp)
    }

    /// The lowest of them.
    pub fn lowest(&self) -> Timestamp {
        let timestamps = self.0.iter().map(|(_, timestamp)| *timestamp);
        timestamps.min().unwrap_or_default()
    }

    /// The highest of them.
    pub fn highest(&self) -> Timestamp {
        let timestamps = self.0.iter().map(|(_, timestamp)| *timestamp);
        timestamps.max().unwrap_or_default()
    }

    /// Keeps these entries alone.
    pub fn retain(&mut self, mut keep: impl FnMut(&K, Timestamp) -> bool) {
        self.0.retain(|(key, timestamp)| keep(key, *timestamp));
    }

    /// The entries, sorted.
    pub fn iter(&self) -> impl Iterator<Item = (K, Timestamp)> + '_ {
        self.0.iter().copied()
    }

    /// Number of entries.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn position(&self, key: &K) -> Result<usize, usize> {
        self.0.binary_search_by(|(known, _)| known.cmp(key))
    }
}

impl<K: Copy + Ord> FromIterator<(K, Timestamp)> for TimestampMap<K> {
    fn from_iter<I: IntoIterator<Item = (K, Timestamp)>>(entries: I) -> Self {
        let mut up_to = Self::default();
        for (key, timestamp) in entries {
            up_to.raise(key, timestamp);
        }
        up_to
    }
}

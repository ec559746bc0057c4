//! Watermarks: for each member, the timestamp up to which a replica no longer waits for that
//! member's writes.
//!
//! Every heartbeat carries several watermarks, and each has an entry for every member. Normally all
//! entries have the same timestamp. Such a watermark is kept as that timestamp and a shared list of
//! the members, so that the cost of decoding, copying and comparing it does not grow with the
//! cluster.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

use crate::core::clock::TimestampMap;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;

/// A sorted list of distinct members. Clones share the list, and are compared in constant time.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct MemberList(Arc<Vec<Member>>);

impl FromIterator<Member> for MemberList {
    fn from_iter<I: IntoIterator<Item = Member>>(members: I) -> Self {
        let mut members = Vec::from_iter(members);
        members.sort_unstable();
        members.dedup();
        Self(Arc::new(members))
    }
}

/// Maps each member to a timestamp, like a [`TimestampMap`], and is serialized as such a map.
#[derive(Clone, PartialEq, Eq, Hash, Deserialize)]
#[serde(from = "TimestampMap<Member>")]
pub struct Watermark(Entries);

/// The storage of a [`Watermark`]. Equal watermarks always use the same variant, so the derived
/// equality is correct.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Entries {
    /// One or more members, all with the same timestamp, which is not zero.
    Uniform(MemberList, Timestamp),
    /// No entry, or entries with different timestamps.
    Mixed(TimestampMap<Member>),
}

impl Watermark {
    /// Returns the watermark in which each of `members` has `timestamp`.
    pub fn uniform(members: MemberList, timestamp: Timestamp) -> Self {
        if members.0.is_empty() || timestamp == Timestamp::ZERO {
            return Self::default();
        }
        Self(Entries::Uniform(members, timestamp))
    }

    /// Returns the common timestamp if this watermark has entries for exactly `members`, and all
    /// entries are equal. Otherwise returns `None`.
    pub fn uniform_over(&self, members: &MemberList) -> Option<Timestamp> {
        match &self.0 {
            Entries::Uniform(own, timestamp) if own == members => Some(*timestamp),
            _ => None,
        }
    }

    /// Returns the member's timestamp, or zero if it has no entry.
    pub fn get(&self, member: &Member) -> Timestamp {
        match &self.0 {
            Entries::Uniform(members, timestamp) => {
                (members.0.binary_search(member)).map_or(Timestamp::ZERO, |_| *timestamp)
            }
            Entries::Mixed(map) => map.get(member),
        }
    }

    /// Raises the member's timestamp to `to`, unless it is higher already.
    pub fn raise(&mut self, member: Member, to: Timestamp) {
        let mut map = self.to_map().into_owned();
        map.raise(member, to);
        *self = map.into();
    }

    /// Raises each entry to the corresponding entry of `other` (the pointwise maximum).
    pub fn merge(&mut self, other: &Self) {
        *self = self.combine_uniform(other, Ord::max).unwrap_or_else(|| {
            let mut map = self.to_map().into_owned();
            map.merge(&other.to_map());
            map.into()
        });
    }

    /// Returns the pointwise minimum of the two watermarks. It has only the members that both have.
    #[must_use]
    pub fn meet(&self, other: &Self) -> Self {
        let uniform = self.combine_uniform(other, Ord::min);
        uniform.unwrap_or_else(|| self.to_map().meet(&other.to_map()).into())
    }

    /// True if every entry of `other` is at or below the corresponding entry of this watermark.
    pub fn dominates(&self, other: &Self) -> bool {
        match self.combine_uniform(other, Ord::max) {
            Some(larger) => larger.highest() == self.highest(),
            None => other.iter().all(|(member, it)| self.get(&member) >= it),
        }
    }

    /// Returns the smallest timestamp of any entry, or zero if there is none.
    pub fn lowest(&self) -> Timestamp {
        match &self.0 {
            Entries::Uniform(_, timestamp) => *timestamp,
            Entries::Mixed(map) => map.lowest(),
        }
    }

    /// Returns the largest timestamp of any entry, or zero if there is none.
    pub fn highest(&self) -> Timestamp {
        match &self.0 {
            Entries::Uniform(_, timestamp) => *timestamp,
            Entries::Mixed(map) => map.highest(),
        }
    }

    /// Iterates over the entries in member order.
    pub fn iter(&self) -> impl Iterator<Item = (Member, Timestamp)> + '_ {
        let (members, timestamp, mixed) = match &self.0 {
            Entries::Uniform(members, timestamp) => (&members.0[..], *timestamp, None),
            Entries::Mixed(map) => (&[][..], Timestamp::ZERO, Some(map)),
        };
        let uniform = members.iter().map(move |member| (*member, timestamp));
        uniform.chain(mixed.into_iter().flat_map(TimestampMap::iter))
    }

    /// True if the watermark has no entries.
    pub fn is_empty(&self) -> bool {
        self.highest() == Timestamp::ZERO
    }

    /// Combines two watermarks that each give one timestamp to the same members. Returns `None` for
    /// any other pair. The result shares the member list of `other`. A fold over watermarks that
    /// share one list therefore compares the members only once.
    fn combine_uniform(
        &self,
        other: &Self,
        choose: fn(Timestamp, Timestamp) -> Timestamp,
    ) -> Option<Self> {
        let Entries::Uniform(members, theirs) = &other.0 else {
            return None;
        };
        let timestamp = choose(self.uniform_over(members)?, *theirs);
        Some(Self(Entries::Uniform(members.clone(), timestamp)))
    }

    fn to_map(&self) -> Cow<'_, TimestampMap<Member>> {
        match &self.0 {
            Entries::Uniform(..) => {
                let map = TimestampMap::try_from(self.iter().collect::<Vec<_>>());
                Cow::Owned(map.expect("the members are sorted, and the timestamp is not zero"))
            }
            Entries::Mixed(map) => Cow::Borrowed(map),
        }
    }
}

impl Default for Watermark {
    fn default() -> Self {
        Self(Entries::Mixed(TimestampMap::default()))
    }
}

impl From<TimestampMap<Member>> for Watermark {
    fn from(map: TimestampMap<Member>) -> Self {
        let timestamp = map.highest();
        if map.lowest() == timestamp {
            Self::uniform(map.iter().map(|(member, _)| member).collect(), timestamp)
        } else {
            Self(Entries::Mixed(map))
        }
    }
}

impl FromIterator<(Member, Timestamp)> for Watermark {
    fn from_iter<I: IntoIterator<Item = (Member, Timestamp)>>(entries: I) -> Self {
        TimestampMap::from_iter(entries).into()
    }
}

impl Serialize for Watermark {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_map().serialize(serializer)
    }
}

impl fmt::Debug for Watermark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

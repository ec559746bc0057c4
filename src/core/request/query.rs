//! The questions about a key of the Redis port that its owner answers (ADR 47).
//!
//! A *collection* is a hash, a set, a sorted set, a list or a stream, and a *part* is one of its
//! fields, members or elements. Parts are named by their stored labels.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::write::Value;
use crate::core::write::element::ElementKind;
use crate::core::write::score::Score;

/// The types of Redis that the port has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedisType {
    /// Any value that is not a collection.
    String,
    /// A JSON object, unless it represents a Redis string (a box) or a sorted set.
    Hash,
    /// A JSON array.
    Set,
    /// An object that has scores, and no other field.
    SortedSet,
    /// A list. Lists and streams need level 5.
    List,
    /// A stream, which exists even without an entry.
    Stream,
}

impl From<ElementKind> for RedisType {
    fn from(kind: ElementKind) -> Self {
        match kind {
            ElementKind::List => Self::List,
            ElementKind::Stream => Self::Stream,
        }
    }
}

impl RedisType {
    /// Returns `None` unless the type consists of elements.
    pub fn element_kind(self) -> Option<ElementKind> {
        match self {
            Self::List => Some(ElementKind::List),
            Self::Stream => Some(ElementKind::Stream),
            Self::String | Self::Hash | Self::Set | Self::SortedSet => None,
        }
    }

    /// Returns the reply of TYPE.
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash => "hash",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::List => "list",
            Self::Stream => "stream",
        }
    }
}

/// A question about one key. Every answer has the key's type, length and deadline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyQuery {
    /// Asks only for the type, the length and the deadline.
    Outline,
    /// The memory of the key, as the answer's number.
    Memory,
    /// The stored bytes of a string, as the content of the only part.
    String,
    /// Asks for these fields or members. The answer has one part for each, in order and without its
    /// label, or `None` if the key lacks it.
    Named {
        /// The fields or members to look up. A label may occur more than once.
        labels: Vec<Arc<str>>,
        /// False leaves the contents empty.
        has_contents: bool,
    },
    /// Parts in the order of their labels.
    Page {
        /// `None` starts at the first part.
        after: Option<Arc<str>>,
        /// The most parts to return. A small collection is returned whole regardless, as in Redis.
        limit: usize,
        /// False leaves the contents empty.
        has_contents: bool,
    },
    /// Random members of a set.
    Sample {
        /// Decides the choice.
        seed: u64,
        /// The most members.
        count: usize,
        /// True if a member may be chosen again.
        may_repeat: bool,
    },
    /// The rank of a member of a sorted set, as the answer's number.
    Rank(Arc<str>),
    /// The number of members in a range, as the answer's number.
    Count(MemberRange),
    /// The members or elements in a range.
    Range {
        /// The range to read. Its ranks count from the lowest score, even if the answer is
        /// reversed.
        range: MemberRange,
        /// True if the highest score comes first.
        is_reversed: bool,
        /// The number of members to skip.
        offset: usize,
        /// The most members.
        limit: usize,
    },
    /// Like `Sample`, for any collection, and with contents. It needs level 5.
    PartSample {
        /// Decides the choice.
        seed: u64,
        /// The most parts.
        count: usize,
        /// True if a part may be chosen again.
        may_repeat: bool,
    },
    /// The elements of a list that equal a given value. The content of each is its index, in
    /// digits. This query and `GreatestId` need level 5.
    Find(ElementSearch),
    /// The greatest ID that a stream has had: its last entry without the content, or the mark that
    /// the removal of that entry has left.
    GreatestId,
}

/// A search in a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElementSearch {
    /// The value to find, in its stored form.
    pub value: Value,
    /// True if the search begins at the tail.
    pub is_reversed: bool,
    /// The number of matches to skip.
    pub offset: usize,
    /// The most matches.
    pub limit: usize,
    /// The most elements to compare.
    pub length_max: usize,
}

impl KeyQuery {
    /// Estimates the size of the query on the wire, in bytes.
    pub fn weight(&self) -> usize {
        const FIXED_BYTES: usize = 32;
        FIXED_BYTES
            + match self {
                Self::Outline
                | Self::Memory
                | Self::String
                | Self::Sample { .. }
                | Self::PartSample { .. }
                | Self::GreatestId => 0,
                Self::Find(search) => search.value.size(),
                Self::Named { labels, .. } => labels.iter().map(|it| it.len() + 2).sum(),
                Self::Page { after, .. } => after.as_deref().map_or(0, str::len),
                Self::Rank(label) => label.len(),
                Self::Count(range) | Self::Range { range, .. } => range.weight(),
            }
    }
}

/// A range of a sorted set, a list or a stream. The elements of a list or a stream all count as
/// having the same score.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberRange {
    /// The first and the last rank. -1 is that of the highest score.
    Ranks(i64, i64),
    /// The members between two scores.
    Scores(RangeBound<Score>, RangeBound<Score>),
    /// The members between two labels, given that all have the same score.
    Labels(RangeBound<Arc<str>>, RangeBound<Arc<str>>),
}

impl MemberRange {
    pub(super) fn weight(&self) -> usize {
        let bytes = |edge: &RangeBound<Arc<str>>| match edge {
            RangeBound::Before(label) | RangeBound::After(label) => label.len(),
            RangeBound::Start | RangeBound::End => 0,
        };
        match self {
            Self::Labels(start, end) => bytes(start) + bytes(end),
            Self::Ranks(..) | Self::Scores(..) => 0,
        }
    }

    /// Returns the rest of the range after its first `count` members were removed.
    pub fn after_removal(self, count: u32) -> Option<Self> {
        let Self::Ranks(first, last) = self else {
            return Some(self);
        };
        let count = i64::from(count);
        let rest = Self::Ranks(
            if first < 0 { first + count } else { first },
            if last < 0 { last } else { last - count },
        );
        (!(-count..0).contains(&first) && !(0..count).contains(&last)).then_some(rest)
    }
}

/// A position between two members of a sorted set.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RangeBound<T> {
    /// Before all members.
    Start,
    /// Before the members with this score or label.
    Before(T),
    /// After the members with this score or label.
    After(T),
    /// After all members.
    End,
}

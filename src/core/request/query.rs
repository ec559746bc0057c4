//! The questions that the Redis port asks about a key, and that the key's owner answers (ADR 47).
//!
//! A *collection* is a hash, a set, a sorted set, a list or a stream, and a *part* is one of its
//! fields, members or elements. Parts are named by their stored labels.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::write::Value;
use crate::core::write::element::ElementKind;
use crate::core::write::score::Score;

/// The Redis data types that the Redis port supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RedisType {
    /// Any value that is not a collection.
    String,
    /// A JSON object, unless it represents a Redis string or a sorted set.
    Hash,
    /// A JSON array.
    Set,
    /// A JSON object in which every field holds the score of one member.
    SortedSet,
    /// A list.
    List,
    /// A stream. Unlike the other collections, a stream exists even when it is empty.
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
    /// Returns the element kind of a list or a stream, and `None` for any other type.
    pub fn element_kind(self) -> Option<ElementKind> {
        match self {
            Self::List => Some(ElementKind::List),
            Self::Stream => Some(ElementKind::Stream),
            Self::String | Self::Hash | Self::Set | Self::SortedSet => None,
        }
    }

    /// Returns the name with which the Redis command TYPE replies.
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
    /// Asks for the key's memory in bytes, which the owner returns in its answer's `number` field.
    Memory,
    /// Asks for the stored bytes of a string, which the owner returns as the only part of its
    /// answer.
    String,
    /// Asks for these fields or members. The owner's answer has one part for each requested label,
    /// in order and without the label. The part is `None` if the key lacks that field or member.
    Named {
        /// The fields or members to look up. A label may occur more than once.
        labels: Vec<Arc<str>>,
        /// True if the owner's answer must include the values, and not only tell which parts exist.
        /// It always includes a value that consists of increments alone.
        has_contents: bool,
    },
    /// Asks for one page of the fields or members, in the order of their labels.
    Page {
        /// The label after which the page starts. `None` starts at the first part.
        after: Option<Arc<str>>,
        /// The most parts to return. A small collection is returned whole regardless, as in Redis.
        limit: usize,
        /// True if the owner's answer must include the values, and not only the labels.
        has_contents: bool,
    },
    /// Asks for random members of a set.
    Sample {
        /// The seed for the random choice.
        seed: u64,
        /// The most members to return.
        count: usize,
        /// True if a member may be chosen again.
        may_repeat: bool,
    },
    /// Asks for the rank of a member of a sorted set, which the owner returns in its answer's
    /// `number` field.
    Rank(Arc<str>),
    /// Asks for the number of members in a range, which the owner returns in its answer's `number`
    /// field.
    Count(MemberRange),
    /// Asks for the members or elements in a range.
    Range {
        /// The range to read. Its ranks count from the lowest score, even if `is_reversed` is set.
        range: MemberRange,
        /// True if the highest score comes first.
        is_reversed: bool,
        /// The number of members to skip.
        offset: usize,
        /// The most members to return.
        limit: usize,
    },
    /// Like `Sample`, but for any collection, and the owner's answer includes the values.
    PartSample {
        /// The seed for the random choice.
        seed: u64,
        /// The most parts to return.
        count: usize,
        /// True if a part may be chosen again.
        may_repeat: bool,
    },
    /// Asks for the elements of a list that equal a given value. The owner's answer has the index
    /// of each match, as decimal text.
    Find(ElementSearch),
    /// Asks for the greatest ID that a stream has had, even if that entry was removed. The owner's
    /// answer has the label with that ID, and no content.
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
    /// The most matches to return.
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
    /// The members from the first to the last rank, inclusive. Negative ranks count from the end,
    /// so -1 is the highest score.
    Ranks(i64, i64),
    /// The members between two scores.
    Scores(RangeBound<Score>, RangeBound<Score>),
    /// The members between two labels, in lexicographic order. All members must have the same
    /// score.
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

    /// Returns the range that selects the remaining members, after the first `count` members of
    /// this range were removed. Returns `None` if this is a range of ranks, and all its members
    /// were removed.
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

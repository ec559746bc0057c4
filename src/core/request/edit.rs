//! A change of a Redis collection, for which the key's owner chooses the write (ADR 47).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::query::{MemberRange, RedisType};
use crate::core::write::Value;
use crate::core::write::cell::FIXED_BYTES;
use crate::core::write::score::Score;

/// So many parts fit into one step of the store. An edit removes no more of a range.
pub const PARTS_PER_STEP: usize = 1_000;

/// A change of a collection. Labels may repeat, and then take effect in order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Edit {
    /// Sets fields of a hash, and counts the new ones.
    SetFields(Vec<(Arc<str>, Value)>),
    /// Adds members to a set, and counts the new ones.
    AddMembers(Vec<Arc<str>>),
    /// Sets scores in a sorted set, and counts the new members.
    SetScores(Vec<(Arc<str>, Score)>, ScoreOptions),
    /// Removes parts, and counts those that existed.
    Remove(RedisType, Vec<Arc<str>>),
    /// Removes and counts the first [`PARTS_PER_STEP`] members of a range.
    RemoveRange(MemberRange),
}

/// The options of ZADD.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ScoreOptions {
    /// XX is `Some(true)`, and NX `Some(false)`.
    pub must_exist: Option<bool>,
    /// GT is `Some(true)`, and LT `Some(false)`.
    pub must_rise: Option<bool>,
    /// True if changed scores count too.
    pub counts_changes: bool,
}

impl ScoreOptions {
    /// True if a member with the score `old` may get the score `new`.
    pub fn allow(self, old: Option<Score>, new: Score) -> bool {
        let moves = |(old, must_rise)| new != old && (new > old) == must_rise;
        self.must_exist.is_none_or(|it| it == old.is_some())
            && old.zip(self.must_rise).is_none_or(moves)
    }
}

impl Edit {
    /// Returns the type that an existing key must have.
    pub fn kind(&self) -> RedisType {
        match self {
            Self::SetFields(_) => RedisType::Hash,
            Self::AddMembers(_) => RedisType::Set,
            Self::SetScores(..) | Self::RemoveRange(_) => RedisType::SortedSet,
            Self::Remove(kind, _) => *kind,
        }
    }

    /// True if the edit needs no room.
    pub fn only_removes(&self) -> bool {
        matches!(self, Self::Remove(..) | Self::RemoveRange(_))
    }

    /// Returns the number of parts that the edit names.
    pub fn part_count(&self) -> usize {
        match self {
            Self::SetFields(fields) => fields.len(),
            Self::AddMembers(labels) | Self::Remove(_, labels) => labels.len(),
            Self::SetScores(scores, _) => scores.len(),
            Self::RemoveRange(_) => 0,
        }
    }

    /// Estimates the size of the named parts as cells, in bytes.
    pub fn bytes(&self) -> usize {
        self.part_count() * FIXED_BYTES
            + match self {
                Self::SetFields(fields) => fields
                    .iter()
                    .map(|(label, it)| label.len() + it.size())
                    .sum(),
                Self::AddMembers(labels) | Self::Remove(_, labels) => {
                    labels.iter().map(|it| it.len()).sum()
                }
                Self::SetScores(scores, _) => scores.iter().map(|(label, _)| label.len()).sum(),
                Self::RemoveRange(range) => range.weight(),
            }
    }
}

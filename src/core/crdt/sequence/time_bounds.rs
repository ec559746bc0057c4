//! The earliest and the latest of some times, for the summaries of sequences.

use std::ops::RangeInclusive;

use super::Portion;
use crate::core::id::timestamp::Timestamp;

/// The earliest and the latest of a set of times. For the empty set, `first` lies after `last`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TimeBounds {
    pub(crate) first: Timestamp,
    pub(crate) last: Timestamp,
}

impl Default for TimeBounds {
    fn default() -> Self {
        Self {
            first: Timestamp::MAX,
            last: Timestamp::ZERO,
        }
    }
}

impl TimeBounds {
    pub(crate) fn include(&mut self, time: Timestamp) {
        self.first = self.first.min(time);
        self.last = self.last.max(time);
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.first = self.first.min(other.first);
        self.last = self.last.max(other.last);
    }

    pub(crate) fn is_empty(self) -> bool {
        self.first > self.last
    }

    pub(crate) fn encloses(self, time: Timestamp) -> bool {
        self.first <= time && time <= self.last
    }

    /// Returns whether none, all or an unknown portion of the times lie in `range`.
    pub(crate) fn portion_in(self, range: &RangeInclusive<Timestamp>) -> Portion {
        if self.is_empty() || self.last < *range.start() || self.first > *range.end() {
            Portion::Nothing
        } else if range.contains(&self.first) && range.contains(&self.last) {
            Portion::All
        } else {
            Portion::Unknown
        }
    }

    /// Returns whether none, all or an unknown portion of the times meet a condition, which must
    /// change at most once as the time grows.
    pub(crate) fn portion_where(self, condition: impl Fn(Timestamp) -> bool) -> Portion {
        match (condition(self.first), condition(self.last)) {
            _ if self.is_empty() => Portion::Nothing,
            (false, false) => Portion::Nothing,
            (true, true) => Portion::All,
            _ => Portion::Unknown,
        }
    }
}

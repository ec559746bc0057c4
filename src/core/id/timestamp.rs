//! Stamps: readings of a hybrid logical clock. They order all writes, and extend happens-before.
//!
//! Kulkarni et al., "Logical Physical Clocks" (2014). A reading is raised above everything seen, so a write is stamped above all that it
//! depends on, whatever the wall clocks of two nodes say.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Wall-clock milliseconds since the Unix epoch times 1,024, and a count. Below 2^53, so that every JSON library can hold it.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(try_from = "u64")]
pub struct Timestamp(u64);

/// A number that no replica ever gave out as a stamp; what it came with changed nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0} is no stamp")]
pub struct InvalidTimestamp(u64);

impl TryFrom<u64> for Timestamp {
    type Error = InvalidTimestamp;

    fn try_from(number: u64) -> Result<Self, InvalidTimestamp> {
        if number <= Self::MAX.0 {
            Ok(Self(number))
        } else {
            Err(InvalidTimestamp(number))
        }
    }
}

impl Timestamp {
    /// Before every write.
    pub const ZERO: Self = Self(0);
    /// The last one there is, in the year 2248.
    pub const MAX: Self = Self((1 << 53) - 1);
    const COUNT_BITS: u32 = 10;

    /// The first one of this millisecond.
    pub fn from_ms(ms: u64) -> Self {
        Self(ms.saturating_mul(1 << Self::COUNT_BITS)).min(Self::MAX)
    }

    /// The wall clock that it was read at, or later.
    pub fn ms(self) -> u64 {
        self.0 >> Self::COUNT_BITS
    }

    /// The number that stands for it in JSON.
    pub fn as_u64(self) -> u64 {
        self.0
    }

    /// The next larger one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1).min(Self::MAX)
    }

    /// The reading for an event now: above `self` and `seen`, and not below the wall clock.
    #[must_use]
    pub fn tick(self, seen: Self, wall_ms: u64) -> Self {
        Self::from_ms(wall_ms).max(self.max(seen).next())
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_is_above_all_that_was_seen_and_not_below_the_wall_clock() {
        let (early, late) = (Timestamp::from_ms(5), Timestamp::from_ms(9));
        assert_eq!(early.tick(late, 7), late.next());
        assert_eq!(late.tick(early, 7), late.next());
        assert_eq!(early.tick(Timestamp::ZERO, 7), Timestamp::from_ms(7));
    }

    #[test]
    fn every_json_library_can_hold_a_stamp() {
        assert!(Timestamp::try_from(1 << 53).is_err());
        assert_eq!(Timestamp::from_ms(u64::MAX), Timestamp::MAX);
        assert_eq!(Timestamp::MAX.next(), Timestamp::MAX);
    }
}

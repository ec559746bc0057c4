//! Packs a record's next cleanup (expiry or tombstone collection) and its time into one 64-bit
//! word.

use crate::core::accounting::schedule::Cleanup;
use crate::core::id::timestamp::Timestamp;

/// The number of low bits that hold the kind of cleanup. The timestamp fits above them, because it
/// needs only 53 bits.
const KIND_BITS: u32 = 2;

/// A record's kind of cleanup and its time, packed into one word. The time is the value's deadline,
/// or the timestamp of a DELETE. The default marks a value that never expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct CleanupMark(u64);

impl CleanupMark {
    pub(super) fn new(cleanup: Cleanup, time: Timestamp) -> Self {
        Self(time.as_u64() << KIND_BITS | Self::kind(cleanup))
    }

    fn kind(cleanup: Cleanup) -> u64 {
        cleanup as u64 + 1
    }

    pub(super) fn is_set(self) -> bool {
        self != Self::default()
    }

    pub(super) fn is_for(self, cleanup: Cleanup) -> bool {
        self.0 % (1 << KIND_BITS) == Self::kind(cleanup)
    }

    pub(super) fn time(self) -> Timestamp {
        Timestamp::try_from(self.0 >> KIND_BITS).unwrap_or(Timestamp::MAX)
    }
}

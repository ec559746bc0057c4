//! Bounds the time by which any node can judge expiry, from the clocks and the jumps in a plan.

use causet::core::id::timestamp::Timestamp;

use crate::clock::EPOCH_MS;
use crate::plan::Plan;

/// The default of `--max-drift-ms`. A node overrules no clock and ignores no `stamp` that is
/// closer to its time.
const DRIFT_MS: i64 = 60_000;
/// Many writes in one millisecond can carry a hybrid logical clock this far beyond its wall clock.
const TICKS_MS: i64 = 5;

/// The least and the greatest offset from virtual time that the time of a node can have.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TimeBounds {
    lowest_ms: i64,
    highest_ms: i64,
}

impl TimeBounds {
    pub(crate) fn of(plan: &Plan) -> Self {
        let lowest_ms = plan.lowest_offset_ms();
        let highest_ms = plan.highest_offset_ms();
        // An overruled node takes its time from heartbeats, which a fault may have delayed.
        let may_overrule = highest_ms - lowest_ms >= DRIFT_MS;
        Self {
            lowest_ms: lowest_ms - if may_overrule { DRIFT_MS } else { 0 },
            highest_ms: highest_ms + TICKS_MS,
        }
    }

    /// Returns the greatest offset.
    pub(crate) fn highest_ms(self) -> i64 {
        self.highest_ms
    }

    /// Returns the earliest time of a request that was sent at `sent_ms` with this `stamp`.
    pub(crate) fn earliest_ms(self, sent_ms: u64, stamp: Timestamp) -> u64 {
        let slowest_ms = (EPOCH_MS + self.lowest_ms).unsigned_abs() + sent_ms;
        let is_near = stamp.ms() <= slowest_ms + DRIFT_MS.unsigned_abs();
        slowest_ms.max(if is_near { stamp.ms() } else { 0 })
    }

    /// Returns the latest time of a request that was answered at `at_ms`.
    pub(crate) fn latest_ms(self, at_ms: u64) -> u64 {
        (EPOCH_MS + self.highest_ms).unsigned_abs() + at_ms
    }
}

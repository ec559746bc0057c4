//! Keeps the replies of TIME distinct, because sliding-window rate limiters use those replies as
//! the members of a sorted set.

use std::sync::{Mutex, PoisonError};

/// The most that replies of TIME may run ahead of the clock. A larger difference means that the
/// clock was set back, and TIME then follows the clock.
const LEAD_MAX_US: u64 = 1_000_000;

#[derive(Debug, Default)]
pub(crate) struct DistinctTimes {
    latest_us: Mutex<u64>,
}

impl DistinctTimes {
    /// Returns `now_us`, or the microsecond after the previous result if the clock has not passed
    /// that result.
    pub(crate) fn next(&self, now_us: u64) -> u64 {
        let mut latest = self
            .latest_us
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let is_taken = (now_us..now_us + LEAD_MAX_US).contains(&latest);
        *latest = if is_taken { *latest + 1 } else { now_us };
        *latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_rise_unless_the_clock_is_set_back() {
        let times = DistinctTimes::default();
        assert_eq!(
            [7, 7, 5, 20, 3_000_000, 30].map(|it| times.next(it)),
            [7, 8, 9, 20, 3_000_000, 30]
        );
    }
}

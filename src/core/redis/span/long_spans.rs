//! Records the time that a node spends in long spans, and the cooldown after each.

use super::LONG_SPAN_US;

/// The long spans of one process. Times are in microseconds of its uptime.
///
/// A *cooldown* follows each long span, and lasts as long. Meanwhile no group that is known to be
/// long may open. A client that repeats a slow script thus leaves half of the time to other writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LongSpans {
    /// The time at which the open span became long; `None` if there is no such span.
    open_since: Option<u64>,
    /// The total time that the node has spent in long spans that have ended.
    ended_us: u64,
    cooldown_until: u64,
}

impl LongSpans {
    pub(super) fn begin(&mut self, now_us: u64) {
        self.open_since.get_or_insert(now_us);
    }

    /// Records the end of any span. Its `age_us` excludes pauses of the process.
    pub(super) fn end(&mut self, age_us: u64, now_us: u64) {
        if let Some(since_us) = self.open_since.take() {
            self.ended_us += now_us - since_us;
        }
        if age_us >= LONG_SPAN_US {
            self.cooldown_until = self.cooldown_until.max(now_us + age_us);
        }
    }

    /// True while a long span is open.
    pub fn is_open(self) -> bool {
        self.open_since.is_some()
    }

    /// Returns the rest of the cooldown, which is zero outside one.
    pub fn cooldown_us(self, now_us: u64) -> u64 {
        self.cooldown_until.saturating_sub(now_us)
    }

    /// Returns the reading of a clock that stands still during long spans.
    pub fn time_outside_us(self, now_us: u64) -> u64 {
        let until_us = self.open_since.unwrap_or(now_us);
        until_us.saturating_sub(self.ended_us)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_span_stops_the_clock_and_is_followed_by_a_cooldown_of_its_age() {
        let mut spans = LongSpans::default();
        spans.end(LONG_SPAN_US - 1, 500_000);
        assert_eq!(spans, LongSpans::default());

        spans.begin(1_000_000);
        spans.begin(1_500_000);
        assert_eq!(spans.time_outside_us(2_000_000), 1_000_000);
        spans.end(300_000, 2_000_000);
        assert_eq!(spans.time_outside_us(2_000_007), 1_000_007);
        assert_eq!(spans.cooldown_us(2_100_000), 200_000);
        assert_eq!(spans.cooldown_us(2_400_000), 0);
    }
}

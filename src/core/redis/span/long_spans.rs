//! Records the time that a node spends in long spans (slow Redis transactions and scripts), and the
//! cooldown after each.

use super::LONG_SPAN_US;

/// Tracks the time that this process spends in long spans (slow Redis transactions and scripts).
/// Times are in microseconds of uptime.
///
/// A *cooldown* of the same length follows each long span. During the cooldown, no transaction or
/// script that is known to be slow may start. A client that repeats a slow script therefore leaves
/// half of the time to other writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LongSpans {
    /// The time at which the open span began to count as long. `None` if no long span is open.
    open_since: Option<u64>,
    /// The total time that the node has spent in long spans that have ended.
    ended_us: u64,
    cooldown_until: u64,
}

impl LongSpans {
    pub(super) fn begin(&mut self, now_us: u64) {
        self.open_since.get_or_insert(now_us);
    }

    /// Records the end of a span, whether long or short. A long span starts a cooldown. `age_us` is
    /// the span's duration without pauses of the process.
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

    /// Returns the remaining time of the cooldown after a long span, or zero if no cooldown is
    /// running.
    pub fn cooldown_us(self, now_us: u64) -> u64 {
        self.cooldown_until.saturating_sub(now_us)
    }

    /// Returns the process's uptime minus the time that it has spent in long spans.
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

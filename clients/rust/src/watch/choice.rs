//! Decides when a watch looks for a better node, and how long it waits before it reconnects.
//!
//! A node that reports unreachable replicas may be isolated, or a member may be down, which every
//! node reports. A survey tells the cases apart: it asks the other nodes for their counts. The
//! watch moves only to a node with a lower count. It then accepts that count until the count rises
//! or a growing pause has passed, so a long outage causes few surveys and no further moves.

use std::ops::RangeInclusive;
use std::time::Duration;

use tokio::time::Instant;

/// A survey starts after this many bad reports in a row. A single one may be a passing fault.
const BAD_REPORTS_MIN: u32 = 2;
/// The first and the longest pause between surveys while the count does not rise.
const SURVEY_PAUSES: RangeInclusive<Duration> = Duration::from_secs(30)..=Duration::from_secs(600);
/// The first and the longest pause between connections that fail or do not last.
const RECONNECT_PAUSES: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(2);
/// After a stream that lasted this long, the watch reconnects without a pause.
const LASTING: Duration = Duration::from_secs(2);

/// Returns the pause that follows `previous`, which is zero at first.
fn doubled(previous: Duration, pauses: RangeInclusive<Duration>) -> Duration {
    (previous * 2).clamp(*pauses.start(), *pauses.end())
}

/// The number of unreachable replicas that a node reports. Better reports are ordered first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Report {
    pub(super) unreachable: u64,
    pub(super) node: usize,
}

/// Judges the reports of the watch's current node.
#[derive(Debug, Default)]
pub(super) struct NodeChoice {
    /// The count of the latest report.
    latest: u64,
    /// The count that needs no survey before `accepted_until`.
    accepted: u64,
    accepted_until: Option<Instant>,
    bad_reports: u32,
    pause: Duration,
}

impl NodeChoice {
    /// Records the count of a `synced` event. Returns true if a survey is due.
    pub(super) fn reported(&mut self, unreachable: u64, now: Instant) -> bool {
        if unreachable == 0 {
            *self = Self::default();
            return false;
        }
        self.latest = unreachable;
        self.accepted = self.accepted.min(unreachable);
        let is_in_pause = self.accepted_until.is_some_and(|until| now < until);
        self.bad_reports = if is_in_pause && unreachable == self.accepted {
            0
        } else {
            self.bad_reports.saturating_add(1)
        };
        self.bad_reports >= BAD_REPORTS_MIN
    }

    /// Records the best report of a survey; `None` if no other node served the watch. Returns the
    /// node to move to, if any.
    pub(super) fn surveyed(&mut self, best: Option<Report>, now: Instant) -> Option<usize> {
        self.pause = doubled(self.pause, SURVEY_PAUSES);
        self.accepted = self.latest;
        self.accepted_until = Some(now + self.pause);
        self.bad_reports = 0;
        let better = best.filter(|best| best.unreachable < self.latest);
        better.map(|better| better.node)
    }
}

/// The pauses before reconnecting.
#[derive(Debug, Default)]
pub(super) struct Backoff(Duration);

impl Backoff {
    /// Returns the pause after a stream that lasted for `lifetime`, which is zero if none opened.
    pub(super) fn after(&mut self, lifetime: Duration) -> Duration {
        self.0 = if lifetime < LASTING {
            doubled(self.0, RECONNECT_PAUSES)
        } else {
            Duration::ZERO
        };
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reports one count each second, and returns the seconds at which surveys start. No survey
    /// finds another node.
    fn surveys(counts: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let mut choice = NodeChoice::default();
        let start = Instant::now();
        let mut seconds = Vec::new();
        for (second, count) in (0..).zip(counts) {
            let now = start + Duration::from_secs(second);
            if choice.reported(count, now) {
                assert_eq!(choice.surveyed(None, now), None);
                seconds.push(second);
            }
        }
        seconds
    }

    #[test]
    fn a_survey_needs_two_bad_reports_in_a_row() {
        assert_eq!(surveys([0, 1, 0, 2, 0, 1, 1]), [6]);
    }

    #[test]
    fn during_a_long_outage_the_pause_between_surveys_grows_to_a_limit() {
        let expected = [1, 32, 93, 214, 455, 936, 1_537, 2_138];
        assert_eq!(surveys(vec![1; 2_200]), expected);
    }

    #[test]
    fn a_count_that_rises_or_returns_after_a_recovery_starts_a_survey_early() {
        assert_eq!(surveys([1, 1, 1, 2, 1, 2, 2, 2]), [1, 6]);
        assert_eq!(surveys([2, 2, 1, 1, 2, 2]), [1, 5]);
        assert_eq!(surveys([1, 1, 0, 1, 1]), [1, 4]);
    }

    #[test]
    fn the_watch_moves_only_to_a_node_with_a_lower_count() {
        for (unreachable, expected) in [(0, Some(7)), (1, Some(7)), (2, None), (3, None)] {
            let mut choice = NodeChoice::default();
            let now = Instant::now();
            let node = 7;
            choice.reported(2, now);
            let best = Report { unreachable, node };
            assert_eq!(choice.surveyed(Some(best), now), expected);
        }
    }

    #[test]
    fn the_pause_before_reconnecting_grows_until_a_stream_lasts() {
        let mut backoff = Backoff::default();
        let mut pause = |lifetime_s| backoff.after(Duration::from_secs(lifetime_s)).as_millis();
        let pauses = [9, 0, 0, 1, 0, 0, 0, 0, 9, 0].map(&mut pause);
        assert_eq!(pauses, [0, 100, 200, 400, 800, 1_600, 2_000, 2_000, 0, 100]);
    }
}

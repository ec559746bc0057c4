//! Detects that this process was recently paused, for example by `SIGSTOP` or a suspended VM.
//!
//! Requests that are waiting when the process resumes may be old. Their clients may have timed out
//! and written again through another node, so applying an old write could overwrite a newer one.

use crate::core::Millis;

/// A gap between ticks counts as a pause if it is longer than this. The detector also keeps
/// reporting a pause for this long afterwards, while the node handles the requests that queued up.
const PAUSE_MS: Millis = 1_000;

/// Detects process pauses from the gaps between heartbeat ticks.
#[derive(Debug)]
pub(super) struct PauseDetector {
    period: Millis,
    last_tick: Millis,
    /// The end and the length of the latest pause, if any.
    last_pause: Option<(Millis, Millis)>,
}

impl PauseDetector {
    /// Returns a detector that expects a tick every `period` milliseconds.
    pub(super) fn new(period: Millis, now: Millis) -> Self {
        Self {
            period,
            last_tick: now,
            last_pause: None,
        }
    }

    /// Records a heartbeat tick.
    pub(super) fn tick(&mut self, now: Millis) {
        let before = std::mem::replace(&mut self.last_tick, now);
        if now - before > PAUSE_MS {
            self.last_pause = Some((now, now - before));
        }
    }

    /// True if the process has just resumed from a pause that was longer than both `ms` and one
    /// second. This works even if no tick has been recorded since the pause.
    pub(super) fn was_paused(&self, ms: Millis, now: Millis) -> bool {
        let pause_ms = self.last_pause.filter(|(end, _)| now - end < PAUSE_MS);
        let pause_ms = pause_ms.map_or(0, |(_, pause_ms)| pause_ms);
        pause_ms.max(now - self.last_tick) > ms.max(PAUSE_MS) + self.period
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_reported_from_its_end_until_a_second_later() {
        let mut detector = PauseDetector::new(250, 0);
        assert!(detector.was_paused(2_000, 3_000), "before the next tick");
        for now in [3_000, 3_250, 3_500, 3_750] {
            detector.tick(now);
        }
        assert!(detector.was_paused(2_000, 3_999));
        assert!(!detector.was_paused(2_000, 4_000));
    }

    #[test]
    fn a_pause_must_exceed_both_the_limit_and_one_second() {
        let detector = PauseDetector::new(250, 0);
        assert!(!detector.was_paused(0, 1_250) && detector.was_paused(0, 1_251));
        assert!(!detector.was_paused(2_000, 2_250) && detector.was_paused(2_000, 2_251));
    }
}

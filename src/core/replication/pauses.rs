//! Whether this process stood still a moment ago: what it finds waiting then may be from before, and its client may have written anew.

use crate::core::Millis;

/// A shorter pause is none, and after so long nothing is left of what had waited.
const PAUSE_MS: Millis = 1_000;

/// What can be told by heartbeats that come late.
#[derive(Debug)]
pub struct PauseDetector {
    period: Millis,
    last_tick: Millis,
    /// When there was one that came late, and how long after the one before.
    last_pause: Option<(Millis, Millis)>,
}

impl PauseDetector {
    /// Heartbeats come every `period`.
    pub fn new(period: Millis, now: Millis) -> Self {
        Self {
            period,
            last_tick: now,
            last_pause: None,
        }
    }

    /// There is a heartbeat.
    pub fn tick(&mut self, now: Millis) {
        let before = std::mem::replace(&mut self.last_tick, now);
        if now - before > PAUSE_MS {
            self.last_pause = Some((now, now - before));
        }
    }

    /// Whether it stood still for longer than that.
    pub fn was_paused(&self, ms: Millis, now: Millis) -> bool {
        let still = self.last_pause.filter(|(end, _)| now - end < PAUSE_MS);
        let still = still.map_or(0, |(_, still)| still);
        still.max(now - self.last_tick) > ms.max(PAUSE_MS) + self.period
    }
}

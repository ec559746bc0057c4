//! Detects pauses of the process, as by SIGSTOP, from the gaps between ticks.

use super::TICK_MS;
use crate::core::Millis;

/// A gap of this length between two ticks counts as a stall of the process. Clients may time out
/// during such a stall, even if it is too short to break a link.
const STALL_MS: Millis = 1_000;

/// After a stall, requests from before it may still turn up for this long.
const WAKING_MS: Millis = 2_000;

/// The latest pause and the latest stall of this process.
#[derive(Debug, Clone)]
pub struct Pauses {
    /// A longer gap between two ticks is a pause, which breaks the node's links.
    pause_ms: Millis,
    /// `None` before the first tick.
    ticked_at: Option<Millis>,
    /// The time at which the process resumed after its latest pause.
    woke_at: Option<Millis>,
    /// Like `woke_at`, but also set after a stall that was too short to break a link.
    resumed_at: Option<Millis>,
}

impl Pauses {
    pub(super) fn new(link_break_ms: Millis) -> Self {
        Self {
            pause_ms: link_break_ms + TICK_MS,
            ticked_at: None,
            woke_at: None,
            resumed_at: None,
        }
    }

    pub(super) fn tick(&mut self, now: Millis) {
        self.ticked_at = Some(now);
    }

    /// Returns true once after each pause.
    pub(super) fn detect(&mut self, now: Millis) -> bool {
        if self.has_stalled(now) {
            self.resumed_at = Some(now);
        }
        let was_paused = self.is_outdated(now);
        if was_paused {
            self.woke_at = Some(now);
            self.tick(now);
        }
        was_paused
    }

    /// True if the process has been paused, and the state has not been updated since.
    pub fn is_outdated(&self, now: Millis) -> bool {
        self.ticked_at.is_some_and(|it| now > it + self.pause_ms)
    }

    /// True if the process has been paused after `time`.
    pub fn has_paused_since(&self, time: Millis, now: Millis) -> bool {
        self.is_outdated(now) || self.woke_at > Some(time)
    }

    /// True just after a pause or a stall, when a waiting command's client may have given up.
    pub fn is_waking(&self, now: Millis) -> bool {
        self.has_stalled(now) || self.resumed_at.is_some_and(|it| now < it + WAKING_MS)
    }

    fn has_stalled(&self, now: Millis) -> bool {
        (self.ticked_at).is_some_and(|it| now > it + self.pause_ms.min(STALL_MS))
    }
}

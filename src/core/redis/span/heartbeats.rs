//! Keeps a node's links alive while a span holds back its ticks.

use crate::core::Millis;
use crate::core::wire::Heartbeat;

/// Repeats the last heartbeat from before a span. A new one would report writes of the span, and
/// its time would let the peers close their timestamps.
#[derive(Debug)]
pub struct HeartbeatRepeater {
    period_ms: Millis,
    /// The latest heartbeat, and the time at which it was last sent.
    last: Option<(Heartbeat, Millis)>,
}

impl HeartbeatRepeater {
    /// Returns a repeater for heartbeats at this interval.
    pub fn new(period_ms: Millis) -> Self {
        Self {
            period_ms,
            last: None,
        }
    }

    /// Records a heartbeat that the replica has sent.
    pub fn record(&mut self, heartbeat: Heartbeat, now: Millis) {
        self.last = Some((heartbeat, now));
    }

    /// Returns the heartbeat if the next is due. Only its reading of the wall clock is new.
    pub fn repeat(&mut self, raw_wall_ms: u64, now: Millis) -> Option<Heartbeat> {
        let (heartbeat, sent_at) = self.last.as_mut()?;
        (now >= *sent_at + self.period_ms).then(|| {
            *sent_at = now;
            Heartbeat {
                raw_wall_ms,
                ..heartbeat.clone()
            }
        })
    }
}

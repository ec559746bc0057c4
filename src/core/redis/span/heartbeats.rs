//! Keeps a node's links alive during a span (running Redis transactions and scripts). The span
//! defers the replica's ticks, so the replica sends no heartbeats.

use crate::core::Millis;
use crate::core::wire::Heartbeat;

/// Resends the last heartbeat from before a span, while the span's transactions and scripts run. A
/// fresh heartbeat would report writes that the span has not released yet. The time in a fresh
/// heartbeat would also let the peers advance their closed timestamps, at or below which they
/// accept no pushed writes.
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

    /// Returns a copy of the last heartbeat if a heartbeat is due. Only the wall clock reading in
    /// the copy is updated.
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

//! Logs and exports clock skew: wall clocks and timestamps that disagree with the time that this
//! node uses (protocol §15).

use std::time::Duration;

use super::Causality;
use crate::core::clock::wall_time::WallTime;
use crate::core::id::writer::Member;
use crate::metrics::as_gauge;

impl Causality {
    /// Reports whether this node uses the time of a majority of members instead of its own clock.
    /// Sets a gauge to the difference between the two times. Logs when the node switches between
    /// them.
    pub(super) fn report_clock_overruled(&self, wall: WallTime) {
        let ahead_ms = wall.overruled_by_ms();
        let seconds = ahead_ms.signum() * (ahead_ms.abs() / 1_000).max(1);
        let was_overruled = self.parts.metrics.clock_overruled.get() != 0;
        self.parts.metrics.clock_overruled.set(seconds);
        if seconds != 0 && !was_overruled {
            let direction = if seconds > 0 { "ahead of" } else { "behind" };
            log::warn!(
                "this node's clock is {} s {direction} most members' clocks; using their time",
                seconds.abs()
            );
        } else if seconds == 0 && was_overruled {
            log::info!("this node uses its own clock again");
        }
    }

    /// Reports timestamps that are further in the future than the tolerated clock skew allows. Such
    /// timestamps come from a clock that was wrong, and make values expire early (protocol §15).
    pub(super) fn report_timestamps_ahead(&self, ahead_ms: Option<u64>) {
        let seconds = ahead_ms.map_or(0, |ms| ms.div_ceil(1_000));
        let gauge = &self.parts.metrics.timestamps_ahead;
        if ahead_ms.is_some() && gauge.get() == 0 {
            log::warn!("timestamps are {seconds} s ahead of the clock; values may expire early");
        }
        gauge.set(as_gauge(seconds));
    }

    /// Records the largest amount by which a peer's wall clock has been ahead of this node's. Logs
    /// a warning when that amount first exceeds `max-drift-ms`.
    pub(super) fn update_clock_gauges(&mut self, peer: Member, peer_wall_ms: u64) {
        let ahead_ms = peer_wall_ms.saturating_sub(self.parts.wall.now_ms());
        let reported = &mut self.reported.clock_ahead_ms;
        if reported.get(&peer).is_some_and(|most| ahead_ms <= *most) {
            return;
        }
        reported.insert(peer, ahead_ms);
        let gauges = &self.parts.metrics.clock_ahead;
        let gauge = gauges.with_label_values(&[&peer.to_string()]);
        let seconds = |ms| Duration::from_millis(ms).as_secs_f64();
        let rise = gauge.get()..seconds(ahead_ms);
        if rise.contains(&seconds(self.parts.config.replica.max_drift_ms)) {
            log::warn!(
                "the clock of {peer} is {ahead_ms} ms ahead of this node's, more than max-drift-ms allows"
            );
        }
        gauge.set(rise.start.max(rise.end));
    }
}

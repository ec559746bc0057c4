//! Reads the wall time that the node goes by, and holds requests back while it is pending.

use super::Causality;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::wall_time::{TimeSupport, WallTime};
use crate::core::id::timestamp::Timestamp;
use crate::messages::causality::{ClientRefusal, ClientRequest};

impl Causality {
    pub(super) fn wall_time(&mut self) -> WallTime {
        self.replica.wall_time(self.parts.wall.now_ms(), self.now())
    }

    /// Returns the time by which values count as expired for a reader without metadata.
    pub(super) fn expiry_time(&mut self) -> Timestamp {
        match self.wall_time() {
            wall if wall.support == TimeSupport::Pending => Timestamp::ZERO,
            wall => self.replica.time_for(&Metadata::default(), wall),
        }
    }

    /// Holds a request back until the wall time is known, which takes at most 500 ms.
    pub(super) fn await_time(&mut self, request: ClientRequest) {
        if self.awaiting_time.len() >= self.parts.config.parked_max {
            return self.refuse(request.reply, ClientRefusal::Overloaded);
        }
        self.awaiting_time.push(request);
        self.update_parked_gauge();
    }

    pub(super) fn release_awaiting_time(&mut self) {
        if self.awaiting_time.is_empty() || self.wall_time().support == TimeSupport::Pending {
            return;
        }
        for request in std::mem::take(&mut self.awaiting_time) {
            // A client that has disconnected may have written again since.
            if !request.reply.is_closed() {
                self.handle_request(request);
            }
        }
        self.update_parked_gauge();
    }

    /// Shows whether a majority overrules this node's clock.
    pub(super) fn report_clock_overruled(&self, wall: WallTime) {
        let ahead_ms = wall.overruled_by_ms();
        let seconds = ahead_ms.signum() * (ahead_ms.abs() / 1_000).max(1);
        let was_overruled = self.parts.metrics.clock_overruled.get() != 0;
        self.parts.metrics.clock_overruled.set(seconds);
        if seconds != 0 && !was_overruled {
            let direction = if seconds > 0 { "ahead of" } else { "behind" };
            log::warn!(
                "this node's clock is {} s {direction} most members' clocks; it goes by their time",
                seconds.abs()
            );
        } else if seconds == 0 && was_overruled {
            log::info!("this node goes by its own clock again");
        }
    }
}

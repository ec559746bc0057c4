//! The rules that depend on wall time: the closed timestamp, and when values expire.
//!
//! Hiding an expired value is reversible and follows the node's own view of time. Removing it is
//! not, so it needs the other members' clocks: no minority of wrong clocks can remove a value.

use super::Replica;
use crate::core::Millis;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::wall_time::{TimeSupport, WallTime};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;

impl Replica {
    /// Returns the wall time to use, given the reading `raw_ms` of the node's own clock.
    pub fn wall_time(&mut self, raw_ms: u64, now: Millis) -> WallTime {
        self.clock_vote.read(raw_ms, now)
    }

    /// If the wall time is pending (not yet checked against the peers after a start or a clock
    /// jump), returns the deadline for that check.
    pub fn wall_time_pending_until(&self) -> Option<Millis> {
        self.clock_vote.pending_until()
    }

    /// Lets only the current members vote on the wall time.
    pub(super) fn update_voters(&mut self, now: Millis) {
        let members: Vec<Member> = self.cluster.members().collect();
        self.clock_vote.set_members(&members, now);
    }

    /// Returns the time at which a request is evaluated: values that expire by then are hidden, and
    /// new TTLs count from then. This time is not before the client's timestamp or the replica's
    /// closed timestamp, so a client that saw a key expire never sees that value again.
    ///
    /// Two majorities overlap, so the clocks that they confirm are at most twice the drift apart. A
    /// timestamp further ahead stems from a wrong clock and is ignored.
    pub fn time_for(&self, metadata: &Metadata, wall: WallTime) -> Timestamp {
        let limit = match wall.support {
            TimeSupport::Majority => {
                Timestamp::from_ms(wall.ms.saturating_add(2 * self.config.max_drift_ms))
            }
            TimeSupport::OwnClock | TimeSupport::Pending => Timestamp::MAX,
        };
        let seen = [self.hlc, self.closed_timestamp, metadata.timestamp].into_iter();
        let plausible = seen.filter(|timestamp| *timestamp <= limit);
        plausible.fold(Timestamp::from_ms(wall.ms), Timestamp::max)
    }

    /// Advances the closed timestamp (up to which this node makes no more writes) to the slowest
    /// member's wall clock minus the margin. This cannot be undone, so nothing happens while no
    /// other member has checked this node's clock.
    pub(super) fn advance_closed_timestamp(&mut self, wall: WallTime) {
        let mut others = self.cluster.members().filter(|it| *it != self.own);
        let is_checked = match wall.support {
            TimeSupport::Majority => true,
            TimeSupport::OwnClock => {
                others.all(|it| self.stability.peer(it, &self.cluster).is_some())
            }
            TimeSupport::Pending => false,
        };
        if is_checked {
            let closed = self
                .slowest_clock_ms(wall.ms)
                .saturating_sub(self.config.margin_ms);
            self.closed_timestamp = self.closed_timestamp.max(Timestamp::from_ms(closed));
        }
    }

    /// Returns the earliest wall time that any member, up or down, has last reported.
    pub(super) fn slowest_clock_ms(&self, own_ms: u64) -> u64 {
        let slowest = self.stability.slowest_clock_ms();
        slowest.map_or(own_ms, |slowest| slowest.min(own_ms))
    }

    /// Returns the time up to which expired values may be removed. This is the later of the stable
    /// watermark and, if a majority of the members is reachable, the slowest wall clock among them.
    pub(super) fn expired_upto(&self, now: Millis, wall: WallTime) -> Timestamp {
        if wall.support == TimeSupport::Pending {
            return Timestamp::ZERO;
        }
        let peers = self.reachable(now).map(|peer| peer.latest.report.wall_ms);
        let clocks: Vec<u64> = peers.chain([wall.ms]).collect();
        let is_majority = 2 * clocks.len() > self.cluster.members().count();
        let slowest = clocks.into_iter().min().filter(|_| is_majority);
        // The watermark stays ahead after the clock of a whole cluster has been corrected.
        let watermark = self.stable_watermark().min(Timestamp::from_ms(wall.ms));
        watermark.max(Timestamp::from_ms(slowest.unwrap_or_default()))
    }
}

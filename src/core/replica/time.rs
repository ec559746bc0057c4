//! The rules that depend on wall time: the closed timestamp, and when values expire.
//!
//! A node first hides an expired value and later removes it. Hiding is reversible, so the node
//! decides by its own time. Removal is permanent, so the node also checks the other members'
//! clocks. A minority of members with wrong clocks therefore cannot cause a removal.

use super::Replica;
use crate::core::Millis;
use crate::core::clock::wall_time::{TimeSupport, WallTime};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::metadata::Metadata;
use crate::core::replica::stability::PeerReports;

/// The round trips that the closed timestamp's margin allows for retransmissions of a push.
const MARGIN_ROUND_TRIPS: u64 = 4;

impl Replica {
    /// Returns the wall time that this node should use. This is `raw_ms`, the reading of its own
    /// clock, unless a majority of the members agrees on a very different time.
    pub fn wall_time(&mut self, raw_ms: u64, now: Millis) -> WallTime {
        self.clock_vote.read(raw_ms, now)
    }

    /// After a start or a clock jump, the node waits to compare its clock with its peers' clocks.
    /// Returns the time at which that wait ends at the latest, or `None` if the node is not
    /// waiting.
    pub fn wall_time_pending_until(&self) -> Option<Millis> {
        self.clock_vote.pending_until()
    }

    /// Updates the set of members whose clocks this node compares to choose its wall time.
    pub(super) fn update_voters(&mut self, now: Millis) {
        let members: Vec<Member> = self.cluster.members().collect();
        self.clock_vote.set_members(&members, now);
    }

    /// Returns the time at which to evaluate a request. Values that expire by then are hidden, and
    /// new TTLs count from then. It is normally no earlier than the client's timestamp or the
    /// replica's closed timestamp. A client that saw a value expire therefore does not see it
    /// again.
    ///
    /// If a majority confirms `wall`, this function ignores timestamps more than twice
    /// `max_drift_ms` ahead of it. Any two majorities overlap, so such a timestamp must come from a
    /// wrong clock.
    pub fn time_for(&self, metadata: &Metadata, wall: WallTime) -> Timestamp {
        let limit = self.time_limit(wall);
        let seen = [self.hlc, self.closed_timestamp, metadata.timestamp].into_iter();
        let plausible = seen.filter(|timestamp| *timestamp <= limit);
        plausible.fold(Timestamp::from_ms(wall.ms), Timestamp::max)
    }

    /// Returns the latest timestamp that a correct clock can have produced.
    pub(super) fn time_limit(&self, wall: WallTime) -> Timestamp {
        match wall.support {
            TimeSupport::Majority => {
                Timestamp::from_ms(wall.ms.saturating_add(2 * self.config.max_drift_ms))
            }
            TimeSupport::OwnClock | TimeSupport::Pending => Timestamp::MAX,
        }
    }

    /// Advances the closed timestamp as far as the clocks and the links allow. This node makes no
    /// more writes at or below that timestamp, and can never lower it. The function therefore does
    /// nothing unless a majority supports `wall` or every peer has reported its time.
    pub(super) fn advance_closed_timestamp(&mut self, wall: WallTime) {
        let is_checked = match wall.support {
            TimeSupport::Majority => true,
            TimeSupport::OwnClock => {
                (self.stability).all(self.other_members(), &self.cluster, |_| true)
            }
            TimeSupport::Pending => false,
        };
        if is_checked {
            let closed = Timestamp::from_ms(self.closable_ms(wall.ms));
            self.closed_timestamp = self.closed_timestamp.max(closed);
        }
    }

    /// Returns the slowest member's wall time minus the margin, or less if that would make a
    /// delayed push too late.
    fn closable_ms(&self, wall_ms: u64) -> u64 {
        let distance_ms = MARGIN_ROUND_TRIPS.saturating_mul(self.largest_round_trip_ms());
        let margin_ms = self.config.margin_ms.saturating_add(distance_ms);
        let by_clocks = self.slowest_clock_ms(wall_ms).saturating_sub(margin_ms);
        let delayed = self.arriving.values().map(|it| it.first.timestamp);
        let open = delayed.filter(|first| *first > self.closed_timestamp);
        (open.map(|first| first.ms().saturating_sub(1))).fold(by_clocks, u64::min)
    }

    /// Returns the minimum of `own_ms` and the wall time that each peer last reported. Peers that
    /// are down count too.
    pub(super) fn slowest_clock_ms(&self, own_ms: u64) -> u64 {
        let slowest = self.stability.slowest_clock_ms();
        slowest.map_or(own_ms, |slowest| slowest.min(own_ms))
    }

    /// Returns the minimum of `own_ms` and the wall times of the reachable peers.
    pub(super) fn slowest_reachable_clock_ms(&self, own_ms: u64, now: Millis) -> u64 {
        let clocks = self.reachable(now).map(|peer| peer.latest.report.wall_ms);
        clocks.fold(own_ms, u64::min)
    }

    /// Returns the time up to which this node may remove expired values; zero while the wall time
    /// is pending.
    ///
    /// If a majority of the members is reachable, that is the slowest wall time among them. Without
    /// one, the last checked time advances with the monotonic clock, which no wrong setting can
    /// move, but never past a reachable wall clock. The stable watermark is a checked time too.
    pub(super) fn expired_upto(&mut self, now: Millis, wall: WallTime) -> Timestamp {
        if wall.support == TimeSupport::Pending {
            return Timestamp::ZERO;
        }
        let slowest_ms = self.slowest_reachable_clock_ms(wall.ms, now);
        // The watermark stays ahead after the clock of a whole cluster has been corrected.
        let watermark = self.stable_watermark().min(Timestamp::from_ms(wall.ms));
        let checked_ms = if 2 * (self.reachable(now).count() + 1) > self.cluster.members().count() {
            // A peer counts as reachable for some time after its last report. That lag must not
            // enter the checked time, where it would last for a whole outage.
            let aged = |peer: &PeerReports| {
                let age_ms = now - peer.received_at;
                peer.latest.report.wall_ms.saturating_add(age_ms)
            };
            self.reachable(now).map(aged).fold(wall.ms, u64::min)
        } else {
            let advanced_ms = self.checked_time.map_or(0, |(ms, at)| ms + (now - at));
            // A node that has started empty knows a stable watermark only from its copy.
            advanced_ms.max(watermark.max(self.gc_horizon()).ms().min(wall.ms))
        };
        self.checked_time = (checked_ms > 0).then_some((checked_ms, now));
        watermark.max(Timestamp::from_ms(checked_ms.min(slowest_ms)))
    }
}

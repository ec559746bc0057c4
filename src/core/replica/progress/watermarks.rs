//! The closed timestamp, the watermarks and the stable watermark (protocol §6).
//!
//! Invariants:
//! - None of the three ever decreases.
//! - This node makes no more writes at or below its *closed timestamp*.
//! - The *watermark* rises to the least closed timestamp of all members, once the replica has all
//!   writes that they have reported. The replica stops waiting for writes at or below it. Only the
//!   vector clock proves that it has applied them.
//! - All owners have the writes at or below the *stable watermark*.

use std::sync::Arc;

use crate::core::clock::wall_time::{TimeSupport, WallTime};
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::membership::cluster::ClusterState;
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::Peers;

/// The closed timestamp trails the wall time by this many extra round trips, so that a
/// retransmitted push still arrives in time.
const MARGIN_ROUND_TRIPS: u64 = 4;

/// The closed timestamp and the stable watermark of a replica. The watermark of each slot is in
/// [`HeldSlots`].
#[derive(Debug)]
pub(crate) struct Watermarks {
    closed_timestamp: Timestamp,
    /// The stable watermark: all owners have the writes at or below it. The `Arc` lets each request
    /// hold the watermark without a copy.
    stable: Arc<Watermark>,
    margin_ms: u64,
}

impl Watermarks {
    pub(crate) fn new(margin_ms: u64) -> Self {
        Self {
            closed_timestamp: Timestamp::ZERO,
            stable: Arc::default(),
            margin_ms,
        }
    }

    /// Restores the state that a checkpoint has saved, after a restart.
    pub(crate) fn resume(&mut self, closed_timestamp: Timestamp, stable: Arc<Watermark>) {
        self.closed_timestamp = closed_timestamp;
        self.stable = stable;
    }

    /// Advances the closed timestamp, the watermarks, the stable watermark and the GC horizons, in
    /// this order, as far as the peers' reports allow.
    pub(crate) fn advance(&mut self, peers: &mut Peers, slots: &mut HeldSlots, wall: WallTime) {
        self.advance_closed_timestamp(peers, wall);
        self.raise_watermarks(peers, slots);
        self.raise_stable(peers, slots);
        slots.raise_horizons(&self.stable);
    }

    /// Advances the closed timestamp as far as the clocks and the links allow. This node makes no
    /// more writes at or below that timestamp, and can never lower it. The function therefore does
    /// nothing unless a majority of the members' clocks agrees with `wall`, or every peer has
    /// reported its time.
    fn advance_closed_timestamp(&mut self, peers: &Peers, wall: WallTime) {
        let is_checked = match wall.support {
            TimeSupport::Majority => true,
            TimeSupport::OwnClock => peers.have_all_reported(),
            TimeSupport::Pending => false,
        };
        if is_checked {
            let closed = Timestamp::from_ms(self.closable_ms(peers, wall.ms));
            self.closed_timestamp = self.closed_timestamp.max(closed);
        }
    }

    /// Returns the time up to which the closed timestamp may advance: the slowest member's wall
    /// time minus the margin. The result also stays below any push that is delayed on a link,
    /// because the replica would otherwise drop that push.
    fn closable_ms(&self, peers: &Peers, wall_ms: u64) -> u64 {
        let distance_ms = MARGIN_ROUND_TRIPS.saturating_mul(peers.largest_round_trip_ms());
        let margin_ms = self.margin_ms.saturating_add(distance_ms);
        let by_clocks = peers.slowest_clock_ms(wall_ms).saturating_sub(margin_ms);
        let delayed = peers.arriving().values().map(|it| it.first.timestamp);
        let open = delayed.filter(|first| *first > self.closed_timestamp);
        (open.map(|first| first.ms().saturating_sub(1))).fold(by_clocks, u64::min)
    }

    fn raise_watermarks(&self, peers: &mut Peers, slots: &mut HeldSlots) {
        let timestamp = peers.closed_and_covered(self.closed_timestamp, slots.assigned());
        if timestamp == Timestamp::ZERO {
            return;
        }
        // `origin` marks the time at which slots started empty, so that older dependencies are
        // reported as lost. It must be later than the loss of the data even if this node's clock is
        // slow. It is therefore raised above all known watermarks.
        let earlier = peers.highest_watermark(slots.assigned());
        let origin = timestamp.max(earlier.next());
        slots.raise_watermarks(&uniform(peers, timestamp), origin);
    }

    fn raise_stable(&mut self, peers: &mut Peers, slots: &HeldSlots) {
        let watermark = self.watermark(peers, slots);
        let stable = peers.raise_stable(&watermark, slots.assigned());
        if *stable != *self.stable {
            self.stable = Arc::new(stable.clone());
        }
    }

    pub(crate) fn closed_timestamp(&self) -> Timestamp {
        self.closed_timestamp
    }

    /// Returns the least time by which the closed timestamp trails the wall time.
    pub(crate) fn margin_ms(&self) -> u64 {
        self.margin_ms
    }

    /// Returns this node's watermark: the node no longer waits for any write at or below that
    /// watermark. The result is the minimum over the slots that the node owns. A node without slots
    /// uses its closed timestamp instead, which is the time up to which the node makes no more
    /// writes.
    pub(crate) fn watermark(&self, peers: &Peers, slots: &HeldSlots) -> Watermark {
        let watermarks = slots
            .assigned()
            .iter()
            .map(|range_state| range_state.coverage.watermark.clone());
        let least = watermarks.reduce(|one, other| one.meet(&other));
        least.unwrap_or_else(|| uniform(peers, self.closed_timestamp))
    }

    pub(crate) fn stable(&self) -> &Arc<Watermark> {
        &self.stable
    }

    /// Returns the timestamp up to which all owners have every member's writes. This is the
    /// smallest entry of the stable watermark.
    pub(crate) fn stable_upto(&self, cluster: &ClusterState) -> Timestamp {
        let watermarks = cluster.members().map(|it| self.stable.get(&it));
        watermarks.min().unwrap_or_default()
    }
}

fn uniform(peers: &Peers, timestamp: Timestamp) -> Watermark {
    Watermark::uniform(peers.cluster().known_members().collect(), timestamp)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::testing::{heartbeat, wall};

    #[test]
    fn the_closed_timestamp_trails_a_checked_wall_time_and_never_falls() {
        let mut replica = bootstrapped(1, &[2]);
        let mut watermarks = Watermarks::new(100);
        let mut closed_ms = |ms, support| {
            let wall = WallTime {
                support,
                ..wall(ms)
            };
            watermarks.advance(&mut replica.peers, &mut replica.slots, wall);
            watermarks.closed_timestamp().ms()
        };
        assert_eq!(closed_ms(500, TimeSupport::Pending), 0);
        assert_eq!(
            closed_ms(500, TimeSupport::OwnClock),
            0,
            "a peer has not reported"
        );
        assert_eq!(closed_ms(500, TimeSupport::Majority), 400);
        assert_eq!(closed_ms(300, TimeSupport::Majority), 400);
    }

    #[test]
    fn tombstones_are_collected_only_up_to_the_watermark_of_every_member() {
        let mut one = bootstrapped(1, &[2]);
        let mut other = bootstrapped(2, &[1]);
        other.tick(10, wall(10));
        one.receive_heartbeat(heartbeat(&other, 10), 10);
        one.tick(10, wall(10));
        other.receive_heartbeat(heartbeat(&one, 10), 10);
        other.tick(20, wall(20));
        one.receive_heartbeat(heartbeat(&other, 20), 20);
        assert_eq!(one.tick(20, wall(20)).collect_upto, Timestamp::ZERO);
        other.receive_heartbeat(heartbeat(&one, 20), 20);
        other.tick(20, wall(20));
        one.receive_heartbeat(heartbeat(&other, 20), 20);
        for now in [20, 500] {
            assert_eq!(
                one.tick(now, wall(now)).collect_upto,
                Timestamp::from_ms(20)
            );
        }
    }
}

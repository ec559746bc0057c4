//! The periodic work of a replica, and the heartbeats that report its result (protocol §6).
//!
//! Each tick advances the closed timestamp, the watermarks and the GC horizon, in this order. It
//! then returns the [`Maintenance`] that has become safe: collecting tombstones, releasing handoff
//! copies and activating a pending shard map (protocol §10).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Replica;
use crate::core::Millis;
use crate::core::clock::range_state::RangeState;
use crate::core::clock::wall_time::WallTime;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::replica::stability::{PeerReports, includes_all};
use crate::core::sharding::map::MapId;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::DeleteRetention;
use crate::core::wire::{DigestScope, Heartbeat, ProgressReport, ServingStatus};

/// The work that the caller has to perform after a [`Replica::tick`].
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Maintenance {
    /// Values whose deadline is at most this time can be removed.
    pub expire_upto: Timestamp,
    /// The writers that may still write, or whose last write is recent. The store must remember the
    /// latest tombstone that it has collected for each of them.
    pub recent_writers: BTreeSet<Writer>,
    /// If set, the store must hash the values in these slots. The `DigestScope` says which expiring
    /// values to omit.
    pub digest: Option<(DigestScope, SlotSet)>,
    /// True if the replica has just finished comparing all its data with the other owners, after
    /// old data returned to the cluster.
    pub has_merged: bool,
    /// Tombstones at or below this timestamp can be collected.
    pub collect_upto: Timestamp,
    /// Whether the tombstones of DELETEs are exempt from `collect_upto`.
    pub delete_retention: DeleteRetention,
    /// Slots that this node no longer owns and that the store can drop, because their new owners
    /// have them.
    pub released_slots: SlotSet,
    /// The slots that the store must keep until their new owners have them.
    pub handoff_copies: SlotSet,
    /// The shard map that the caller must activate. It is set once all members that are up have
    /// copied the slots that this map assigns to them.
    pub activate_map: Option<MapId>,
}

impl Replica {
    /// Advances the replica's progress as far as the peers' reports allow, and returns the work
    /// that is now due. Call this once per heartbeat interval.
    ///
    /// It raises the closed timestamp, up to which this node makes no more writes. It also raises
    /// the watermarks, up to which this node no longer waits for writes.
    pub fn tick(&mut self, now: Millis, wall: WallTime) -> Maintenance {
        self.update_voters(now);
        self.advance_closed_timestamp(wall);
        self.buffer.discard_upto(self.closed_timestamp);
        self.raise_watermarks();
        self.raise_horizons();
        self.compact_clocks();
        self.register_own_clocks(now);
        // A page names the stable clocks of the time when it was read, however long it travels.
        let oldest_request = self.requests.oldest_sent_at();
        self.stable_clocks.prune(oldest_request.unwrap_or(now));
        let recent = self
            .held_states()
            .flat_map(|it| it.coverage.clock.recent().iter());
        Maintenance {
            recent_writers: recent.map(|(writer, _)| writer).collect(),
            expire_upto: self.expired_upto(now, wall),
            has_merged: self.settle_merge(),
            digest: (self.digest_due(now, wall.ms)).map(|scope| (scope, self.range_states.slots())),
            collect_upto: self.gc_horizon(),
            delete_retention: self.delete_retention(now, wall.ms),
            released_slots: self.release_handoff_copies(now),
            handoff_copies: self.handoff_copies.slots(),
            activate_map: self.map_to_activate(),
        }
    }

    fn raise_watermarks(&mut self) {
        let own = (self.own, self.closed_timestamp);
        let timestamp = self
            .stability
            .closed_and_covered(own, &self.range_states, &self.cluster);
        if timestamp == Timestamp::ZERO {
            return;
        }
        let watermark = self.uniform_watermark(timestamp);
        // A slow clock can put the first watermark of slots before the loss of their data.
        let earlier = self.stability.highest_watermark(&self.range_states);
        for range_state in self.range_states.iter_mut() {
            if range_state.coverage.watermark.is_empty() {
                range_state.history.origin = timestamp.max(earlier.next());
            }
            range_state.coverage.watermark.merge(&watermark);
        }
    }

    /// Raises the stable watermark, up to which all owners have all writes. Then raises the GC
    /// horizons, up to which the store may collect tombstones.
    fn raise_horizons(&mut self) {
        let own = (self.own, self.watermark());
        let origins = self.range_states.iter().map(|it| it.history.origin);
        let stable = (self.stability).stable(own, origins.max().unwrap_or_default(), &self.cluster);
        if *stable != *self.stable {
            self.stable = Arc::new(stable.clone());
        }
        for range_state in self
            .range_states
            .iter_mut()
            .chain(self.handoff_copies.iter_mut())
        {
            let RangeState {
                coverage,
                gc_horizon,
                ..
            } = range_state;
            gc_horizon.merge(&coverage.watermark.meet(&self.stable));
        }
    }

    /// Compacts the vector clocks. A writer's entry moves to the clock's stable part once the
    /// writer has stopped writing and its last write is old enough for tombstone collection. Groups
    /// of slots whose states have become equivalent are then merged.
    fn compact_clocks(&mut self) {
        if std::mem::take(&mut self.has_foreign_writers) {
            let slots = self.range_states.slots();
            for range_state in self.range_states.iter_mut() {
                range_state.coverage.clock.restrict_to(&slots);
            }
        }
        let cluster = &self.cluster;
        let is_current = |writer: &Writer| {
            cluster.is_member(writer.member)
                && writer.generation >= cluster.generation(writer.member)
                && cluster.active_map().range_of(writer.member) == Some(writer.range)
        };
        let horizon = self.gc_horizon();
        for range_state in self.range_states.iter_mut() {
            let clock = &mut range_state.coverage.clock;
            // A node that returns to a shard range in the same generation is a new writer there.
            let writers: Vec<Writer> = clock.recent().iter().map(|(writer, _)| writer).collect();
            let has_successor = |old: &Writer| {
                let mut later = writers.iter().filter(|new| new.generation > old.generation);
                later.any(|new| (new.range, new.member) == (old.range, old.member))
            };
            clock.stabilize(|it, last| last <= horizon && (!is_current(it) || has_successor(it)));
        }
        self.range_states.unite();
        self.handoff_copies.unite();
    }

    /// Returns this node's watermark: the node no longer waits for any write at or below it. This
    /// is the minimum over the slots that the node owns. A node without slots uses its closed
    /// timestamp instead, the time up to which it makes no more writes.
    fn watermark(&self) -> Watermark {
        let watermarks = self
            .range_states
            .iter()
            .map(|range_state| range_state.coverage.watermark.clone());
        let least = watermarks.reduce(|one, other| one.meet(&other));
        least.unwrap_or_else(|| self.uniform_watermark(self.closed_timestamp))
    }

    fn uniform_watermark(&self, timestamp: Timestamp) -> Watermark {
        Watermark::uniform(self.cluster.known_members().collect(), timestamp)
    }

    /// Returns the timestamp up to which tombstones can be collected. All owners have all writes up
    /// to it, so no member has an older write that could restore a deleted key.
    pub(super) fn gc_horizon(&self) -> Timestamp {
        let horizons = self.held_states().flat_map(|range_state| {
            self.cluster
                .members()
                .map(|it| range_state.gc_horizon.get(&it))
        });
        horizons.min().unwrap_or_default()
    }

    /// Drops slots that this node no longer owns, and returns them. A slot is dropped once all its
    /// new owners are reachable and have all its writes. Nothing is dropped while a peer's repair
    /// request may still be reading from the store.
    fn release_handoff_copies(&mut self, now: Millis) -> SlotSet {
        let may_be_in_progress = |served_at| now - served_at < self.config.handoff_hold_ms;
        let mut released = self.handoff_copies.slots();
        if released.is_empty() || self.last_repair_served_at.is_some_and(may_be_in_progress) {
            return SlotSet::empty();
        }
        let mut assigned = SlotSet::empty();
        for owner in self.cluster.members() {
            let owned = self.cluster.newest_map().slots_of(owner);
            assigned = assigned.union(&owned);
            let missing = match self.reachable_peer(owner, now) {
                Some(reports) => self.handoff_slots_missing_at(reports),
                None => released.clone(),
            };
            released = released.difference(&missing.intersection(&owned));
        }
        released = released.intersection(&assigned);
        self.handoff_copies.remove_slots(&released);
        released
    }

    /// Returns the slots that this node no longer owns and whose writes the peer may still lack,
    /// according to the peer's `reports`.
    fn handoff_slots_missing_at(&self, reports: &PeerReports) -> SlotSet {
        let mut missing = self.handoff_copies.slots();
        for copy in self.handoff_copies.iter() {
            let theirs = reports.latest.report.range_states.iter();
            for state in theirs.filter(|it| it.bootstrapped && it.includes(copy)) {
                missing = missing.difference(&state.slots.intersection(&copy.slots));
            }
        }
        missing
    }

    /// Returns the ID of the pending shard map if it is ready to become active. It is ready once
    /// every member that is up has copied the slots that the map assigns to that member, and each
    /// slot that changes owners has such a member.
    fn map_to_activate(&self) -> Option<MapId> {
        let next = self.cluster.newest_map().id();
        let is_ready = |reports: &PeerReports| {
            reports.latest.report.ready && reports.latest.cluster.newest_map().id() == next
        };
        let pending = next != self.cluster.active_map().id() && self.is_ready();
        (pending && self.all_up(is_ready) && self.stranded_slots().is_empty()).then_some(next)
    }

    /// Returns the slots whose owners the pending map changes, and none of whose owners in that map
    /// is up. No node would serve them if the map became active.
    pub(super) fn stranded_slots(&self) -> SlotSet {
        let active = self.cluster.active_map();
        let pending = self.cluster.newest_map();
        let mut moving = SlotSet::empty();
        let mut served = SlotSet::empty();
        if active.id() == pending.id() {
            return moving;
        }
        for member in self.cluster.known_members() {
            let before = active.slots_of(member);
            let after = pending.slots_of(member);
            moving = moving
                .union(&before.difference(&after))
                .union(&after.difference(&before));
            if self.up.contains(&member) {
                served = served.union(&after);
            }
        }
        moving.difference(&served)
    }

    /// True once the node has copied all slots that the newest shard map assigns to it. If that map
    /// is not active yet, the node must also have fetched the writes that peers made before they
    /// learned of the map. It does not wait for a peer that only other nodes can reach.
    pub(super) fn is_ready(&self) -> bool {
        let next = self.cluster.newest_map().id();
        let is_caught_up = |reports: &PeerReports| {
            let latest = &reports.latest;
            let has_writes = includes_all(self.range_states.iter(), &latest.report.range_states);
            latest.cluster.newest_map().id() == next && has_writes
        };
        let is_pending = next != self.cluster.active_map().id();
        self.range_states
            .iter()
            .all(|range_state| range_state.bootstrapped)
            && (!is_pending || self.all_up_and_linked(is_caught_up))
    }

    /// Builds the heartbeat to send to all peers. If the node has a data directory, the heartbeat
    /// reports only the state that is already on disk.
    pub fn heartbeat(&self, status: ServingStatus, wall: WallTime) -> Heartbeat {
        let wall_ms = wall.ms;
        let report = match &self.persisted_report {
            Some(persisted) => ProgressReport {
                status,
                wall_ms,
                // The persisted flag may refer to an earlier shard map.
                ready: self.is_ready(),
                ..ProgressReport::clone(persisted)
            },
            None => self.report(status, wall_ms),
        };
        Heartbeat {
            from: self.identity(),
            cluster: self.cluster.clone(),
            report: Arc::new(report),
            raw_wall_ms: wall.raw_ms,
            digest: self.comparisons.own_digest(),
            merge_mark: self.merge_marks.latest,
            level: self.announced_level(),
        }
    }

    /// Returns a report of the current in-memory state.
    pub(super) fn report(&self, status: ServingStatus, wall_ms: u64) -> ProgressReport {
        ProgressReport {
            status,
            wall_ms,
            closed_timestamp: self.closed_timestamp,
            watermark: self.watermark(),
            range_states: self.held_states().cloned().collect(),
            ready: self.is_ready(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::membership::cluster::ClusterState;
    use crate::core::sharding::map::MapOrigin;
    use crate::core::testing::{
        batch, bootstrapped, heartbeat, member, replica, wall, write_after,
    };

    #[test]
    fn a_map_is_activated_once_all_members_that_are_up_have_their_slots() {
        let mut one = bootstrapped(1, &[2]);
        let mut other = replica(2, &[1]);
        let both = [1, 2].map(member);
        let mut cluster = ClusterState::clone(one.cluster());
        let origin = MapOrigin {
            author: member(1),
            wall_ms: 1,
        };
        let map = cluster.active_map().resharded(both, 1, origin).unwrap();
        cluster.merge_map(&map);
        for replica in [&mut one, &mut other] {
            replica.set_cluster(Arc::new(cluster.clone()), both.into(), 0);
        }
        one.next_repair(20);
        one.receive_heartbeat(heartbeat(&other, 20), 20);
        assert_eq!(one.tick(20, wall(20)).activate_map, None);

        other.range_states.mark_bootstrapped(&SlotSet::all());
        other.receive_heartbeat(heartbeat(&one, 20), 20);
        one.receive_heartbeat(heartbeat(&other, 20), 20);
        assert_eq!(one.tick(20, wall(20)).activate_map, Some(map.id()));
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

    #[test]
    fn a_handoff_copy_stays_until_all_new_owners_report_its_writes() {
        let [mut old, mut two, mut three] = [1, 2, 3].map(|n| bootstrapped(n, &[1, 2, 3]));
        let push = batch(0, vec![write_after(2, 5, &[])]);
        old.deliver(push.clone());
        two.deliver(push.clone());
        let mut cluster = ClusterState::clone(old.cluster());
        let origin = MapOrigin {
            author: member(1),
            wall_ms: 1,
        };
        let map = cluster
            .active_map()
            .resharded([2, 3].map(member), 1, origin)
            .unwrap();
        cluster.merge_map(&map);
        cluster.activate_map(map.id());
        old.set_cluster(Arc::new(cluster), BTreeSet::new(), 20);
        assert_eq!(old.writer(), None);
        let mut tick_after = |peer: &Replica| {
            old.receive_heartbeat(heartbeat(peer, 20), 20);
            let due = old.tick(20, wall(20));
            (due.released_slots, due.handoff_copies)
        };
        let kept = (SlotSet::empty(), SlotSet::all());
        assert_eq!(tick_after(&two), kept, "member 3 is silent");
        assert_eq!(tick_after(&three), kept, "member 3 lacks the write");
        three.deliver(push);
        assert_eq!(tick_after(&three), (SlotSet::all(), SlotSet::empty()));
    }
}

//! What is done with every heartbeat: promise, raise the floors, let go what nobody needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Replica;
use crate::core::Millis;
use crate::core::causality::clock::Watermark;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::wall_time::WallTime;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::replication::stability::{PeerReports, includes_all};
use crate::core::sharding::map::MapId;
use crate::core::sharding::slots::SlotSet;
use crate::core::wire::{DigestScope, Heartbeat, ProgressReport, ServingStatus};

/// What is due after a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Maintenance {
    /// Values whose deadline is at most this time can be removed.
    pub expire_upto: Timestamp,
    /// The writers whose collected tombstones the store has to remember.
    pub recent_writers: BTreeSet<Writer>,
    /// The store has to compute a digest of these slots.
    pub digest: Option<(DigestScope, SlotSet)>,
    /// True if the full repairs of a merge have just completed.
    pub has_merged: bool,
    /// Tombstones up to there can go.
    pub collect_upto: Timestamp,
    /// These slots can go: those who keep them have them.
    pub released_slots: SlotSet,
    /// These have to stay, until those who keep them have them.
    pub handoff_copies: SlotSet,
    /// This map is in force: all who are up have what is theirs by it.
    pub activate_map: Option<MapId>,
}

impl Replica {
    /// Raises floors as far as the others have got, and says what is due.
    pub fn tick(&mut self, now: Millis, wall: WallTime) -> Maintenance {
        self.update_voters(now);
        self.advance_closed_timestamp(wall);
        self.buffer.discard_upto(self.closed_timestamp);
        self.raise_watermarks();
        self.raise_horizons();
        self.compact_clocks();
        self.register_own_clocks(now);
        self.stable_clocks.prune(now);
        let recent = self
            .held_states()
            .flat_map(|it| it.coverage.clock.recent().iter());
        Maintenance {
            recent_writers: recent.map(|(writer, _)| writer).collect(),
            expire_upto: self.expired_upto(now, wall),
            has_merged: self.settle_merge(),
            digest: (self.digest_due(now, wall.ms)).map(|scope| (scope, self.range_states.slots())),
            collect_upto: self.gc_horizon(),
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
        let watermark: Watermark = self
            .cluster
            .known_members()
            .map(|member| (member, timestamp))
            .collect();
        for range_state in self
            .range_states
            .iter_mut()
            .filter(|range_state| range_state.bootstrapped)
        {
            if range_state.coverage.watermark.is_empty() {
                range_state.history.origin = timestamp;
            }
            range_state.coverage.watermark.merge(&watermark);
        }
    }

    /// Raises the stable watermark, and the GC horizons with it.
    fn raise_horizons(&mut self) {
        let own = (self.own, self.watermark());
        let stable = self.stability.stable(own, &self.cluster);
        if *stable != *self.stable {
            self.stable = Arc::new(stable.clone());
        }
        for range_state in self
            .range_states
            .iter_mut()
            .chain(self.handoff_copies.iter_mut())
        {
            let RangeState {
                coverage: covered,
                gc_horizon: cut,
                ..
            } = range_state;
            cut.merge(&covered.watermark.meet(&self.stable));
        }
    }

    /// Moves ended writers below the GC horizon into the stable part of each clock, and unites the
    /// range states that have become alike.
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

    /// It has everything up to there, of all that it keeps. Who keeps nothing lacks nothing.
    fn watermark(&self) -> Watermark {
        let watermarks = self
            .range_states
            .iter()
            .map(|range_state| range_state.coverage.watermark.clone());
        let least = watermarks.reduce(|one, other| one.meet(&other));
        let nothing = || {
            self.cluster
                .known_members()
                .map(|it| (it, self.closed_timestamp))
                .collect()
        };
        least.unwrap_or_else(nothing)
    }

    /// Everybody has everything up to there, whoever has written it: no older write can come, and bring back what was deleted.
    fn gc_horizon(&self) -> Timestamp {
        let cuts = self.held_states().flat_map(|range_state| {
            self.cluster
                .members()
                .map(|it| range_state.gc_horizon.get(&it))
        });
        cuts.min().unwrap_or_default()
    }

    /// The slots that it keeps no longer, and that all have who do.
    fn release_handoff_copies(&mut self, now: Millis) -> SlotSet {
        let is_read = |answered| now - answered < self.config.repair_timeout_ms;
        let mut released = self.handoff_copies.slots();
        if released.is_empty() || self.last_repair_served_at.is_some_and(is_read) {
            return SlotSet::empty();
        }
        let mut kept = SlotSet::empty();
        for owner in self.cluster.members() {
            let its = self.cluster.newest_map().slots_of(owner);
            kept = kept.union(&its);
            let heard = self.stability.peer(owner, &self.cluster);
            let heard = heard.filter(|heard| now - heard.received_at < self.config.silence_ms);
            let lacking = match heard {
                Some(heard) => self.handoff_slots_missing_at(heard),
                None => released.clone(),
            };
            released = released.difference(&lacking.intersection(&its));
        }
        released = released.intersection(&kept);
        self.handoff_copies.remove_slots(&released);
        released
    }

    /// The leftovers that this one does not have all of.
    fn handoff_slots_missing_at(&self, heard: &PeerReports) -> SlotSet {
        let mut lacking = self.handoff_copies.slots();
        for left in self.handoff_copies.iter() {
            let theirs = heard.latest.report.range_states.iter();
            for has in theirs.filter(|it| it.bootstrapped && it.includes(left)) {
                lacking = lacking.difference(&has.slots.intersection(&left.slots));
            }
        }
        lacking
    }

    /// The pending map, if all who are up have what is theirs by it.
    fn map_to_activate(&self) -> Option<MapId> {
        let next = self.cluster.newest_map().id();
        let is_ready = |heard: &PeerReports| {
            heard.latest.report.ready && heard.latest.cluster.newest_map().id() == next
        };
        let pending = next != self.cluster.active_map().id() && self.is_ready();
        (pending && self.all_up(is_ready)).then_some(next)
    }

    /// Whether it has what is its by the newest map: while that is pending, also what the others had written before they knew whom to push
    /// to.
    pub(super) fn is_ready(&self) -> bool {
        let next = self.cluster.newest_map().id();
        let is_here = |heard: &PeerReports| {
            let latest = &heard.latest;
            let has_all = includes_all(self.range_states.iter(), &latest.report.range_states);
            latest.cluster.newest_map().id() == next && has_all
        };
        let is_pending = next != self.cluster.active_map().id();
        self.range_states
            .iter()
            .all(|range_state| range_state.bootstrapped)
            && (!is_pending || self.all_up(is_here))
    }

    /// What it says to everybody.
    pub fn heartbeat(&self, status: ServingStatus, wall: WallTime) -> Heartbeat {
        let wall_ms = wall.ms;
        let report = match &self.persisted_report {
            Some(saved) => ProgressReport {
                status,
                wall_ms,
                // What was saved may speak of an earlier map.
                ready: self.is_ready(),
                ..ProgressReport::clone(saved)
            },
            None => self.report(status, wall_ms),
        };
        Heartbeat {
            from: self.identity(),
            cluster: self.cluster.clone(),
            report: Arc::new(report),
            raw_wall_ms: wall.raw_ms,
            digest: self.comparisons.own_digest(),
        }
    }

    /// What it has and promises now.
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
    use crate::core::testing::{member, replica, wall};

    #[test]
    fn a_map_is_in_force_once_all_who_are_up_have_their_slots() {
        let (mut one, mut other) = (replica(1, &[2]), replica(2, &[1]));
        let (both, mut cluster) = ([1, 2].map(member), ClusterState::clone(one.cluster()));
        let made = MapOrigin {
            author: member(1),
            wall_ms: 1,
        };
        let map = cluster.active_map().resharded(both, 1, made).unwrap();
        cluster.merge_map(&map);
        for replica in [&mut one, &mut other] {
            replica.set_cluster(Arc::new(cluster.clone()), both.into(), 0);
        }
        let beat =
            |replica: &Replica| Arc::new(replica.heartbeat(ServingStatus::Serving, wall(20)));
        one.next_repair(20);
        one.receive_heartbeat(beat(&other), 20);
        assert_eq!(one.tick(20, wall(20)).activate_map, None);

        other.next_repair(20);
        other.receive_heartbeat(beat(&one), 20);
        one.receive_heartbeat(beat(&other), 20);
        assert_eq!(one.tick(20, wall(20)).activate_map, Some(map.id()));
    }
}

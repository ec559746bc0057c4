//! What is done with every heartbeat: promise, raise the floors, let go what nobody needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Replica;
use crate::core::Millis;
use crate::core::causality::clock::Watermark;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::wall_time::WallTime;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Stream;
use crate::core::replication::stability::{Heard, has_all};
use crate::core::sharding::map::MapId;
use crate::core::sharding::slots::Slots;
use crate::core::wire::{DigestScope, Heartbeat, Report, Status};

/// What is due after a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Due {
    /// Values whose deadline is at most this time can be removed.
    pub expire: Timestamp,
    /// The writers whose collected tombstones the store has to remember.
    pub recent_writers: BTreeSet<Stream>,
    /// The store has to compute a digest of these slots.
    pub digest: Option<(DigestScope, Slots)>,
    /// True if the full repairs of a merge have just completed.
    pub has_merged: bool,
    /// Tombstones up to there can go.
    pub collect: Timestamp,
    /// These slots can go: those who keep them have them.
    pub release: Slots,
    /// These have to stay, until those who keep them have them.
    pub handoff_copies: Slots,
    /// This map is in force: all who are up have what is theirs by it.
    pub in_force: Option<MapId>,
}

impl Replica {
    /// Raises floors as far as the others have got, and says what is due.
    pub fn progress(&mut self, now: Millis, wall: WallTime) -> Due {
        self.update_voters(now);
        self.advance_closed_timestamp(wall);
        self.buffer.drop_upto(self.promise);
        self.raise_watermarks();
        self.raise_horizons();
        self.compact_clocks();
        self.register_own_clocks(now);
        self.stable_clocks.prune(now);
        let recent = self.held().flat_map(|it| it.covered.clock.recent().iter());
        Due {
            recent_writers: recent.map(|(writer, _)| writer).collect(),
            expire: self.expired_upto(now, wall),
            has_merged: self.settle_merge(),
            digest: (self.digest_due(now, wall.ms)).map(|scope| (scope, self.range_states.slots())),
            collect: self.collectable(),
            release: self.releasable(now),
            handoff_copies: self.handoff_copies.slots(),
            in_force: self.map_in_force(),
        }
    }

    fn raise_watermarks(&mut self) {
        let own = (self.own, self.promise);
        let timestamp = self
            .everybody
            .promised(own, &self.range_states, &self.cluster);
        if timestamp == Timestamp::ZERO {
            return;
        }
        let watermark: Watermark = self
            .cluster
            .known()
            .map(|member| (member, timestamp))
            .collect();
        for range_state in self
            .range_states
            .iter_mut()
            .filter(|range_state| range_state.joined)
        {
            if range_state.covered.watermark.is_empty() {
                range_state.history.origin = timestamp;
            }
            range_state.covered.watermark.merge(&watermark);
        }
    }

    /// Raises the stable watermark, and the GC horizons with it.
    fn raise_horizons(&mut self) {
        let own = (self.own, self.watermark());
        let stable = self.everybody.stable(own, &self.cluster);
        if *stable != *self.stable {
            self.stable = Arc::new(stable.clone());
        }
        for range_state in self
            .range_states
            .iter_mut()
            .chain(self.handoff_copies.iter_mut())
        {
            let RangeState { covered, cut, .. } = range_state;
            cut.merge(&covered.watermark.common(&self.stable));
        }
    }

    /// Moves ended writers below the GC horizon into the stable part of each clock, and unites the
    /// range states that have become alike.
    fn compact_clocks(&mut self) {
        if std::mem::take(&mut self.has_foreign_writers) {
            let slots = self.range_states.slots();
            for range_state in self.range_states.iter_mut() {
                range_state.covered.clock.restrict_to(&slots);
            }
        }
        let cluster = &self.cluster;
        let is_current = |writer: &Stream| {
            cluster.has(writer.member)
                && writer.since >= cluster.generation(writer.member)
                && cluster.map().group_of(writer.member) == Some(writer.group)
        };
        let horizon = self.collectable();
        for range_state in self.range_states.iter_mut() {
            let clock = &mut range_state.covered.clock;
            // A node that returns to a shard range in the same generation is a new writer there.
            let writers: Vec<Stream> = clock.recent().iter().map(|(writer, _)| writer).collect();
            let has_successor = |old: &Stream| {
                let mut later = writers.iter().filter(|new| new.since > old.since);
                later.any(|new| (new.group, new.member) == (old.group, old.member))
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
            .map(|range_state| range_state.covered.watermark.clone());
        let least = watermarks.reduce(|one, other| one.common(&other));
        let nothing = || self.cluster.known().map(|it| (it, self.promise)).collect();
        least.unwrap_or_else(nothing)
    }

    /// Everybody has everything up to there, whoever has written it: no older write can come, and bring back what was deleted.
    fn collectable(&self) -> Timestamp {
        let cuts = self
            .held()
            .flat_map(|range_state| self.cluster.members().map(|it| range_state.cut.get(&it)));
        cuts.min().unwrap_or_default()
    }

    /// The slots that it keeps no longer, and that all have who do.
    fn releasable(&mut self, now: Millis) -> Slots {
        let is_read = |answered| now - answered < self.rules.answer_ms;
        let mut released = self.handoff_copies.slots();
        if released.is_empty() || self.answered.is_some_and(is_read) {
            return Slots::none();
        }
        let mut kept = Slots::none();
        for owner in self.cluster.members() {
            let its = self.cluster.next().slots_of(owner);
            kept = kept.or(&its);
            let heard = self.everybody.heard(owner, &self.cluster);
            let heard = heard.filter(|heard| now - heard.at < self.rules.silence_ms);
            let lacking = match heard {
                Some(heard) => self.lacked_by(heard),
                None => released.clone(),
            };
            released = released.without(&lacking.and(&its));
        }
        released = released.and(&kept);
        self.handoff_copies.release(&released);
        released
    }

    /// The leftovers that this one does not have all of.
    fn lacked_by(&self, heard: &Heard) -> Slots {
        let mut lacking = self.handoff_copies.slots();
        for left in self.handoff_copies.iter() {
            let theirs = heard.latest.report.range_states.iter();
            for has in theirs.filter(|it| it.joined && it.has_all_of(left)) {
                lacking = lacking.without(&has.slots.and(&left.slots));
            }
        }
        lacking
    }

    /// The pending map, if all who are up have what is theirs by it.
    fn map_in_force(&self) -> Option<MapId> {
        let next = self.cluster.next().id();
        let is_ready =
            |heard: &Heard| heard.latest.report.ready && heard.latest.cluster.next().id() == next;
        let pending = next != self.cluster.map().id() && self.is_ready();
        (pending && self.all_up(is_ready)).then_some(next)
    }

    /// Whether it has what is its by the newest map: while that is pending, also what the others had written before they knew whom to push
    /// to.
    pub(super) fn is_ready(&self) -> bool {
        let next = self.cluster.next().id();
        let is_here = |heard: &Heard| {
            let latest = &heard.latest;
            let has_all = has_all(self.range_states.iter(), &latest.report.range_states);
            latest.cluster.next().id() == next && has_all
        };
        let is_pending = next != self.cluster.map().id();
        self.range_states
            .iter()
            .all(|range_state| range_state.joined)
            && (!is_pending || self.all_up(is_here))
    }

    /// What it says to everybody.
    pub fn heartbeat(&self, status: Status, wall: WallTime) -> Heartbeat {
        let wall_ms = wall.ms;
        let report = match &self.saved {
            Some(saved) => Report {
                status,
                wall_ms,
                // What was saved may speak of an earlier map.
                ready: self.is_ready(),
                ..Report::clone(saved)
            },
            None => self.report(status, wall_ms),
        };
        Heartbeat {
            from: self.stranger(),
            cluster: self.cluster.clone(),
            report: Arc::new(report),
            raw_wall_ms: wall.raw_ms,
            digest: self.comparisons.own_digest(),
        }
    }

    /// What it has and promises now.
    pub(super) fn report(&self, status: Status, wall_ms: u64) -> Report {
        Report {
            status,
            wall_ms,
            promise: self.promise,
            watermark: self.watermark(),
            range_states: self.held().cloned().collect(),
            ready: self.is_ready(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::membership::cluster::Cluster;
    use crate::core::sharding::map::Made;
    use crate::core::testing::{member, replica, wall};

    #[test]
    fn a_map_is_in_force_once_all_who_are_up_have_their_slots() {
        let (mut one, mut other) = (replica(1, &[2]), replica(2, &[1]));
        let (both, mut cluster) = ([1, 2].map(member), Cluster::clone(one.cluster()));
        let made = Made {
            by: member(1),
            wall_ms: 1,
        };
        let map = cluster.map().dealt_anew(both, 1, made).unwrap();
        cluster.take_map(&map);
        for replica in [&mut one, &mut other] {
            replica.set_cluster(Arc::new(cluster.clone()), both.into(), 0);
        }
        let beat = |replica: &Replica| Arc::new(replica.heartbeat(Status::Serving, wall(20)));
        one.next_join(20);
        one.hear(beat(&other), 20);
        assert_eq!(one.progress(20, wall(20)).in_force, None);

        other.next_join(20);
        other.hear(beat(&one), 20);
        one.hear(beat(&other), 20);
        assert_eq!(one.progress(20, wall(20)).in_force, Some(map.id()));
    }
}

//! What is done with every heartbeat: promise, raise the floors, let go what nobody needs.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Replica;
use crate::core::Millis;
use crate::core::clock::Floor;
use crate::core::everybody::{Heard, has_all};
use crate::core::holding::Holding;
use crate::core::name::Stream;
use crate::core::sharding::map::MapId;
use crate::core::slots::Slots;
use crate::core::stamp::Stamp;
use crate::core::wall_time::WallTime;
use crate::core::wire::{DigestScope, Heartbeat, Report, Status};

/// What is due after a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Due {
    /// Values whose deadline is at most this time can be removed.
    pub expire: Stamp,
    /// The writers whose collected tombstones the store has to remember.
    pub recent_writers: BTreeSet<Stream>,
    /// The store has to compute a digest of these slots.
    pub digest: Option<(DigestScope, Slots)>,
    /// True if the full repairs of a merge have just completed.
    pub has_merged: bool,
    /// Tombstones up to there can go.
    pub collect: Stamp,
    /// These slots can go: those who keep them have them.
    pub release: Slots,
    /// These have to stay, until those who keep them have them.
    pub leftovers: Slots,
    /// This map is in force: all who are up have what is theirs by it.
    pub in_force: Option<MapId>,
}

impl Replica {
    /// Raises floors as far as the others have got, and says what is due.
    pub fn progress(&mut self, now: Millis, wall: WallTime) -> Due {
        self.update_voters(now);
        self.advance_closed_timestamp(wall);
        self.buffer.drop_upto(self.promise);
        self.raise_floors();
        self.raise_horizons();
        self.compact_clocks();
        self.register_own_clocks(now);
        self.stable_clocks.prune(now);
        let recent = self.held().flat_map(|it| it.covered.clock.recent().iter());
        Due {
            recent_writers: recent.map(|(writer, _)| writer).collect(),
            expire: self.expired_upto(now, wall),
            has_merged: self.settle_merge(),
            digest: (self.digest_due(now, wall.ms)).map(|scope| (scope, self.holdings.slots())),
            collect: self.collectable(),
            release: self.releasable(now),
            leftovers: self.leftovers.slots(),
            in_force: self.map_in_force(),
        }
    }

    fn raise_floors(&mut self) {
        let own = (self.own, self.promise);
        let stamp = self.everybody.promised(own, &self.holdings, &self.cluster);
        if stamp == Stamp::ZERO {
            return;
        }
        let floor: Floor = self.cluster.known().map(|member| (member, stamp)).collect();
        for holding in self.holdings.iter_mut().filter(|holding| holding.joined) {
            if holding.covered.floor.is_empty() {
                holding.history.origin = stamp;
            }
            holding.covered.floor.merge(&floor);
        }
    }

    /// Raises the stable watermark, and the GC horizons with it.
    fn raise_horizons(&mut self) {
        let own = (self.own, self.floor());
        let stable = self.everybody.stable(own, &self.cluster);
        if *stable != *self.stable {
            self.stable = Arc::new(stable.clone());
        }
        for holding in self.holdings.iter_mut().chain(self.leftovers.iter_mut()) {
            let Holding { covered, cut, .. } = holding;
            cut.merge(&covered.floor.common(&self.stable));
        }
    }

    /// Moves ended writers below the GC horizon into the stable part of each clock, and unites the
    /// range states that have become alike.
    fn compact_clocks(&mut self) {
        if std::mem::take(&mut self.has_foreign_writers) {
            let slots = self.holdings.slots();
            for holding in self.holdings.iter_mut() {
                holding.covered.clock.restrict_to(&slots);
            }
        }
        let cluster = &self.cluster;
        let is_current = |writer: &Stream| {
            cluster.has(writer.member)
                && writer.since >= cluster.life(writer.member)
                && cluster.map().group_of(writer.member) == Some(writer.group)
        };
        let horizon = self.collectable();
        for holding in self.holdings.iter_mut() {
            let clock = &mut holding.covered.clock;
            // A node that returns to a shard range in the same generation is a new writer there.
            let writers: Vec<Stream> = clock.recent().iter().map(|(writer, _)| writer).collect();
            let has_successor = |old: &Stream| {
                let mut later = writers.iter().filter(|new| new.since > old.since);
                later.any(|new| (new.group, new.member) == (old.group, old.member))
            };
            clock.stabilize(|it, last| last <= horizon && (!is_current(it) || has_successor(it)));
        }
        self.holdings.unite();
        self.leftovers.unite();
    }

    /// It has everything up to there, of all that it keeps. Who keeps nothing lacks nothing.
    fn floor(&self) -> Floor {
        let floors = self
            .holdings
            .iter()
            .map(|holding| holding.covered.floor.clone());
        let least = floors.reduce(|one, other| one.common(&other));
        let nothing = || self.cluster.known().map(|it| (it, self.promise)).collect();
        least.unwrap_or_else(nothing)
    }

    /// Everybody has everything up to there, whoever has written it: no older write can come, and bring back what was deleted.
    fn collectable(&self) -> Stamp {
        let cuts = self
            .held()
            .flat_map(|holding| self.cluster.members().map(|it| holding.cut.get(&it)));
        cuts.min().unwrap_or_default()
    }

    /// The slots that it keeps no longer, and that all have who do.
    fn releasable(&mut self, now: Millis) -> Slots {
        let is_read = |answered| now - answered < self.rules.answer_ms;
        let mut released = self.leftovers.slots();
        if released.is_empty() || self.answered.is_some_and(is_read) {
            return Slots::none();
        }
        let mut kept = Slots::none();
        for keeper in self.cluster.members() {
            let its = self.cluster.next().slots_of(keeper);
            kept = kept.or(&its);
            let heard = self.everybody.heard(keeper, &self.cluster);
            let heard = heard.filter(|heard| now - heard.at < self.rules.silence_ms);
            let lacking = match heard {
                Some(heard) => self.lacked_by(heard),
                None => released.clone(),
            };
            released = released.without(&lacking.and(&its));
        }
        released = released.and(&kept);
        self.leftovers.release(&released);
        released
    }

    /// The leftovers that this one does not have all of.
    fn lacked_by(&self, heard: &Heard) -> Slots {
        let mut lacking = self.leftovers.slots();
        for left in self.leftovers.iter() {
            let theirs = heard.latest.report.holdings.iter();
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
            let has_all = has_all(self.holdings.iter(), &latest.report.holdings);
            latest.cluster.next().id() == next && has_all
        };
        let is_pending = next != self.cluster.map().id();
        self.holdings.iter().all(|holding| holding.joined) && (!is_pending || self.all_up(is_here))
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
            floor: self.floor(),
            holdings: self.held().cloned().collect(),
            ready: self.is_ready(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::cluster::Cluster;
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

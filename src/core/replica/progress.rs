//! What is done with every heartbeat: promise, raise the floors, let go what nobody needs.

use std::sync::Arc;

use super::Replica;
use crate::core::Millis;
use crate::core::clock::Floor;
use crate::core::everybody::{Heard, has_all};
use crate::core::holding::Holding;
use crate::core::sharding::map::MapId;
use crate::core::slots::Slots;
use crate::core::stamp::Stamp;
use crate::core::wire::{Heartbeat, Report, Status};

/// What is due after a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Due {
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
    pub fn progress(&mut self, now: Millis, wall_ms: u64) -> Due {
        let slowest = self
            .everybody
            .slowest_clock()
            .unwrap_or(wall_ms)
            .min(wall_ms);
        let promise = Stamp::at(slowest.saturating_sub(self.rules.margin_ms));
        self.promise = self.promise.max(promise);
        self.buffer.drop_upto(self.promise);
        self.raise_floors();
        self.cut_clocks();
        if self.losses.is_too_much(wall_ms) {
            Arc::make_mut(&mut self.losses).limit(wall_ms);
        }
        Due {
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
                Arc::make_mut(&mut self.losses).note_nothing_before(stamp);
            }
            holding.covered.floor.merge(&floor);
        }
    }

    /// What everybody has is named no more.
    fn cut_clocks(&mut self) {
        let own = (self.own, self.floor());
        let stable = self.everybody.stable(own, &self.cluster);
        if *stable != *self.stable {
            self.stable = Arc::new(stable.clone());
        }
        for holding in self.holdings.iter_mut().chain(self.leftovers.iter_mut()) {
            let Holding { covered, cut, .. } = holding;
            cut.merge(&covered.floor.common(&self.stable));
            covered.clock.retain(|stream, last| {
                let stays = last > cut.get(&stream.member);
                if !stays {
                    Arc::make_mut(&mut self.losses).note(*stream, last);
                }
                stays
            });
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
    pub fn heartbeat(&self, status: Status, wall_ms: u64) -> Heartbeat {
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
    use crate::core::testing::{member, replica};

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
        let beat = |replica: &Replica| Arc::new(replica.heartbeat(Status::Serving, 20));
        one.next_join(20);
        one.hear(beat(&other), 20);
        assert_eq!(one.progress(20, 20).in_force, None);

        other.next_join(20);
        other.hear(beat(&one), 20);
        one.hear(beat(&other), 20);
        assert_eq!(one.progress(20, 20).in_force, Some(map.id()));
    }
}

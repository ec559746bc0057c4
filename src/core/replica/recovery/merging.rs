//! Makes replicas agree again after old data returns, for example when a forgotten node rejoins, or
//! a node starts from an old disk or snapshot (protocol §8).
//!
//! An old write may arrive after its key was deleted. One replica may still hold the tombstone and
//! reject the write, while another has collected the tombstone and accepts it. The two then have
//! equal vector clocks but different values. Only a *full repair*, which compares all data, finds
//! this.
//!
//! A replica therefore records the time as its *merge mark* when a repair shows that one side has
//! stopped waiting for a write of the other, or that the replica has missed deletes. Repairs
//! and heartbeats pass the mark to the other owners. Once the stable watermark has passed the mark,
//! all replicas have applied the same writes. Each replica that knows the mark then makes one full
//! repair with each other owner of its slots.
//!
//! Invariant: a mark counts as settled only after full repairs that began after the stable
//! watermark had reached the mark.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::clock::range_state::RangeState;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, WriteId, Writer};
use crate::core::membership::cluster::ClusterState;
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::Peers;
use crate::core::replica::peers::stability::PeerReports;
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::SlotSet;
use crate::core::wire::{Heartbeat, RepairPage, RepairPart};
use crate::core::write::Write;
use crate::core::write::cell::CellChange;

/// Records whether a replica still has to compare all its data with the other owners. The replica
/// must do so after old data returns to the cluster, for example from a disk. Checkpoints store
/// this record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MergeMarks {
    /// The latest time at which old data returned, as far as this replica knows; zero if none has.
    pub latest: Timestamp,
    /// The value that `latest` had when the replica began its last completed comparison with the
    /// other owners.
    pub settled: Timestamp,
}

/// The progress, at one tick, of the data comparison that follows the return of old data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MergeStep {
    None,
    /// The full repairs with the other owners begin. Pages that are still in flight must not count
    /// towards these repairs, because the pages were read before all owners had the returned data.
    Began,
    /// The last full repair has ended.
    Completed,
}

/// The reason why the other owners may have collected keys without waiting for this replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RejoinKind {
    /// The replica has started from a checkpoint, which may be an old one.
    FromDisk,
    /// The other members had forgotten the node.
    Forgotten,
}

/// Tracks the comparison of all data with the other owners, which is needed after old data returns
/// to the cluster: when the data returned, and which full repairs remain.
#[derive(Debug, Default)]
pub(crate) struct Merging {
    marks: MergeMarks,
    /// The value of `marks.latest` for which full repairs are in progress, if any.
    settling: Option<Timestamp>,
    /// For each peer, the slots whose whole content this replica still has to compare with that
    /// peer.
    full_repairs: BTreeMap<Member, SlotSet>,
    /// How this replica has rejoined the cluster. `Some` while the rejoin may still require the
    /// owners to compare all their data.
    unmarked_return: Option<RejoinKind>,
}

impl Merging {
    pub(crate) fn resumed(marks: MergeMarks) -> Self {
        Self {
            marks,
            unmarked_return: Some(RejoinKind::FromDisk),
            ..Self::default()
        }
    }

    pub(crate) fn record_return(&mut self, kind: RejoinKind) {
        self.unmarked_return = self.unmarked_return.max(Some(kind));
    }

    /// Records that the replica's slots have changed, and stops checking whether the replica has
    /// restarted from an outdated checkpoint. That check looks for a peer whose GC horizon is ahead
    /// of this replica, which is normal for new slots.
    pub(crate) fn record_new_slots(&mut self) {
        self.unmarked_return
            .take_if(|it| *it == RejoinKind::FromDisk);
    }

    /// Schedules a comparison of all data (sets the merge mark) if the cluster had stopped waiting
    /// for this replica, or if the replica has restarted below the GC horizon of the heartbeat's
    /// sender. The replica may then hold a key that the peer has collected. `closed` is an upper
    /// bound on the watermarks of all members.
    pub(crate) fn inspect_return(
        &mut self,
        slots: &HeldSlots,
        heartbeat: &Heartbeat,
        closed: Timestamp,
    ) {
        let Some(kind) = self.unmarked_return else {
            return;
        };
        let states = &heartbeat.report.range_states;
        let was_passed = |theirs: &RangeState| {
            slots.assigned().within(&theirs.slots).any(|own| {
                let is_behind = own.coverage.watermark.highest() < theirs.gc_horizon.highest();
                own.bootstrapped
                    && !own.coverage.clock.is_empty()
                    && (is_behind || kind == RejoinKind::Forgotten)
            })
        };
        if states.iter().any(was_passed) {
            let mark = self.new_mark(slots.iter().chain(states), closed);
            self.marks.latest = self.marks.latest.max(mark);
            self.unmarked_return = None;
        } else if kind == RejoinKind::Forgotten {
            self.unmarked_return = None;
        }
    }

    pub(crate) fn marks(&self) -> MergeMarks {
        self.marks
    }

    /// Returns the time at which old data last returned to the cluster, if this replica has not
    /// finished comparing its data with the other owners since. Returns `None` if no such
    /// comparison is pending.
    pub(crate) fn pending(&self) -> Option<Timestamp> {
        let MergeMarks { latest, settled } = self.marks;
        (latest > settled).then_some(latest)
    }

    /// Schedules a comparison of all data (raises the merge mark) if a repair page shows that
    /// either side has missed old writes or deletes. Call this before applying the page, which must
    /// hold only writes that are new to this replica.
    ///
    /// `has_missed_deletes` is true if the peer may have collected tombstones that this replica
    /// never applied. A new mark is later than `closed`, which is an upper bound on the watermarks
    /// of all members.
    pub(super) fn inspect_page(
        &mut self,
        peers: &Peers,
        slots: &HeldSlots,
        page: &RepairPage,
        has_missed_deletes: bool,
        closed: Timestamp,
    ) {
        let mut mark = self.marks.latest.max(page.merge_mark);
        if has_missed_deletes
            || page.writes.iter().any(|write| is_late(slots, write))
            || has_late_staged_cell(slots, page)
            || page
                .parts
                .iter()
                .any(|part| self.holds_late_write(peers, slots, &part.range_state))
        {
            let states = page.parts.iter().map(|part| &part.range_state);
            mark = mark.max(self.new_mark(slots.iter().chain(states), closed));
        }
        self.marks.latest = mark;
    }

    /// Schedules a comparison of all data (sets the merge mark) if another owner has stopped
    /// waiting for a write that only this replica has. That owner would set the mark itself when it
    /// fetches the write, but may stop before it tells the other owners.
    ///
    /// The heartbeat's clocks must have all their entries. `closed` is an upper bound on the
    /// watermarks of all members.
    pub(crate) fn inspect_heartbeat(
        &mut self,
        peers: &Peers,
        slots: &HeldSlots,
        heartbeat: &Heartbeat,
        closed: Timestamp,
    ) {
        let owned = peers.cluster().slots_of(heartbeat.from.member);
        let states = &heartbeat.report.range_states;
        let mut served =
            (states.iter()).filter(|it| it.bootstrapped && it.slots.intersects(&owned));
        if self.pending().is_none() && served.any(|it| self.holds_late_write(peers, slots, it)) {
            self.marks.latest = self.new_mark(slots.iter().chain(states), closed);
        }
    }

    /// Adopts another owner's merge mark, the time at which old data returned. A full repair
    /// corrects only the replica that requests it, so every owner must learn the mark.
    ///
    /// Heartbeats keep the mark after the repairs have ended. A mark is therefore ignored if the
    /// stable watermark has passed the mark, or if this replica has no stable watermark yet.
    pub(crate) fn adopt_mark(
        &mut self,
        slots: &HeldSlots,
        stable: &Watermark,
        heartbeat: &Heartbeat,
    ) {
        let mark = heartbeat.merge_mark;
        if mark > self.marks.latest
            && !stable.is_empty()
            && mark > stable.highest()
            && slots.overlaps(&heartbeat.report.range_states)
        {
            self.marks.latest = mark;
        }
    }

    /// Returns a new merge mark: a time after `closed` and after every watermark in `states`. Those
    /// watermarks can exceed `closed`, because a peer that stopped waiting for the slowest member
    /// has followed a faster clock.
    fn new_mark<'a>(
        &self,
        states: impl Iterator<Item = &'a RangeState>,
        closed: Timestamp,
    ) -> Timestamp {
        let watermarks = states.map(|it| it.coverage.watermark.highest());
        watermarks
            .fold(self.marks.settled.max(closed), Timestamp::max)
            .next()
    }

    /// True if the peer may have stopped waiting for a write that only this replica has, and the
    /// current merge mark does not cover that yet. This replica must detect the case itself,
    /// because a peer that is handing its slots off never fetches the write.
    fn holds_late_write(&self, peers: &Peers, held: &HeldSlots, theirs: &RangeState) -> bool {
        let RangeState {
            slots,
            coverage,
            history,
            ..
        } = theirs;
        let cluster = peers.cluster();
        let watermark = coverage.watermark.highest();
        let is_passed = |own: &RangeState, writer: Writer| {
            let last = own.coverage.clock.get(&writer);
            let precedes_history = cluster.generation(writer.member) != writer.generation
                && own.coverage.watermark.highest() < history.origin;
            // A vector clock shows only a writer's last write. If the peer has not waited for this
            // writer, the peer may lack earlier writes too, so the test uses the first write that
            // the peer may lack.
            let first =
                if precedes_history || cluster.was_forgotten(writer.member, writer.generation) {
                    let covered = coverage.clock.get(&writer);
                    covered.max(history.untracked_upto).next()
                } else {
                    last
                };
            history.untracked_upto < last && first <= watermark
        };
        self.marks.latest <= watermark
            && held.assigned().within(slots).any(|own| {
                let mut ahead = own.coverage.clock.ahead_of(&coverage.clock, &own.slots);
                ahead.any(|writer| is_passed(&own, writer))
            })
    }

    /// Schedules a full repair with each other owner if old data has returned, and reports when
    /// those repairs have ended. The repairs begin once `stable_upto` has reached the time of the
    /// return, because all owners have then applied the same old writes.
    pub(crate) fn settle(
        &mut self,
        peers: &Peers,
        slots: &HeldSlots,
        stable_upto: Timestamp,
    ) -> MergeStep {
        let own = slots.assigned().slots();
        let cluster = peers.cluster();
        self.full_repairs.retain(|owner, due| {
            *due = due
                .intersection(&own)
                .intersection(&cluster.slots_of(*owner));
            cluster.is_member(*owner) && !due.is_empty()
        });
        if let Some(mark) = self.settling.take_if(|_| self.full_repairs.is_empty()) {
            self.marks.settled = mark;
            return MergeStep::Completed;
        }
        let is_due = |mark: &Timestamp| *mark <= stable_upto && self.settling.is_none();
        let Some(mark) = self.pending().filter(is_due) else {
            return MergeStep::None;
        };
        self.settling = Some(mark);
        self.full_repairs = peers.others().map(|owner| (owner, own.clone())).collect();
        MergeStep::Began
    }

    /// Schedules a full repair of `slots` with `peer`, as after a mismatch of their digests.
    pub(crate) fn start_full_repair(&mut self, peer: Member, slots: SlotSet) {
        self.full_repairs.insert(peer, slots);
    }

    pub(crate) fn has_full_repair_with(&self, peer: Member) -> bool {
        self.full_repairs
            .get(&peer)
            .is_some_and(|it| !it.is_empty())
    }

    /// Returns the slots whose whole content this replica still has to compare with the peer. Omits
    /// slots that the peer does not own, or has not finished copying.
    pub(crate) fn full_repair_slots(&self, cluster: &ClusterState, peer: &PeerReports) -> SlotSet {
        let owner = peer.latest.from.member;
        let due = self.full_repairs.get(&owner);
        due.map_or_else(SlotSet::empty, |due| {
            due.intersection(&cluster.slots_of(owner))
                .intersection(&peer.bootstrapped_slots())
        })
    }

    /// Records that `slots` have been compared with `peer`. Returns true if that ends a full
    /// repair.
    pub(crate) fn record_full_repair(
        &mut self,
        cluster: &ClusterState,
        peer: Member,
        slots: &SlotSet,
    ) -> bool {
        self.full_repairs.get_mut(&peer).is_some_and(|due| {
            *due = due.difference(slots);
            !due.intersects(&cluster.slots_of(peer))
        })
    }
}

fn is_late(slots: &HeldSlots, write: &Write) -> bool {
    let range_state = slots.assigned().get(slot_of(&write.key));
    let watermark = range_state.map(|it| it.coverage.watermark.highest());
    let is_late = |id: WriteId| Some(id.timestamp) <= watermark;
    match write.version.content.cell_changes() {
        None => is_late(write.id()),
        // A cell is late if its first write is late, even if its last write is recent. For example,
        // a counter's first increment decides whether a PUT or DELETE erases the running total.
        Some(changes) => (changes.iter())
            .any(|change| matches!(change, CellChange::Set(cell) if is_late(cell.first_id()))),
    }
}

fn has_late_staged_cell(slots: &HeldSlots, page: &RepairPage) -> bool {
    page.staged
        .zip(page.parts.first())
        .is_some_and(|(staged, part)| {
            let mut own = slots.assigned().within(&part.range_state.slots);
            own.any(|it| staged.oldest <= it.coverage.watermark.highest())
        })
}

/// True if the peer may have collected tombstones that this replica has never applied.
pub(super) fn has_missed_deletes(
    slots: &HeldSlots,
    provisional: &SlotSet,
    part: &RepairPart,
) -> bool {
    slots.assigned().within(&part.range_state.slots).any(|own| {
        let clock = &own.coverage.clock;
        let has_served = own.bootstrapped || own.slots.intersects(provisional);
        let is_bootstrap = !has_served || clock.is_empty();
        !is_bootstrap && part.has_collected_beyond(clock, &own.slots)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::testing::member;

    fn at(ms: u64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    #[test]
    fn a_mark_settles_once_it_is_stable_and_every_owner_has_been_compared() {
        let replica = bootstrapped(1, &[2, 3]);
        let peers = &replica.peers;
        let slots = &replica.slots;
        let mut merging = Merging::resumed(MergeMarks {
            latest: at(10),
            settled: at(0),
        });
        assert_eq!(merging.settle(peers, slots, at(9)), MergeStep::None);
        assert!(!merging.has_full_repair_with(member(2)));
        assert_eq!(merging.settle(peers, slots, at(10)), MergeStep::Began);

        let some = SlotSet::between(0, 99);
        assert!(merging.record_full_repair(peers.cluster(), member(2), &SlotSet::all()));
        assert!(!merging.record_full_repair(peers.cluster(), member(3), &some));
        assert_eq!(merging.settle(peers, slots, at(10)), MergeStep::None);
        assert_eq!(merging.pending(), Some(at(10)));
        assert!(merging.record_full_repair(peers.cluster(), member(3), &SlotSet::all()));
        assert_eq!(merging.settle(peers, slots, at(10)), MergeStep::Completed);
        assert_eq!(merging.pending(), None);
    }
}

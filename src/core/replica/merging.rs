//! Makes replicas agree again after old data returns, for example with a forgotten node, a disk or
//! a snapshot (protocol §8).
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

use serde::{Deserialize, Serialize};

use super::Replica;
use super::repair::bootstrapped_slots;
use super::requests::Purpose;
use crate::core::Millis;
use crate::core::clock::range_state::RangeState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, WriteId, Writer};
use crate::core::replica::stability::PeerReports;
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::SlotSet;
use crate::core::wire::{Heartbeat, RepairPage, RepairPart};
use crate::core::write::Write;
use crate::core::write::cell::CellChange;

/// Records whether a replica still has to compare all its data with the other owners. It must do so
/// after old data returns to the cluster, for example from a disk. Checkpoints store this record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MergeMarks {
    /// The latest time at which old data returned, as far as this replica knows; zero if none has.
    pub latest: Timestamp,
    /// The value that `latest` had when the replica began its last completed comparison with the
    /// other owners.
    pub settled: Timestamp,
}

impl Replica {
    /// Returns the time at which old data last returned to the cluster, if this replica has not
    /// finished comparing its data with the other owners since. Otherwise returns `None`, so a peer
    /// that copies this replica's data does not repeat the comparison.
    pub fn pending_merge(&self) -> Option<Timestamp> {
        let MergeMarks { latest, settled } = self.merge_marks;
        (latest > settled).then_some(latest)
    }

    /// Updates the time at which old data last returned to the cluster, based on a page of writes
    /// fetched from a peer. Call it before applying the page. The page must hold only writes that
    /// are new to this replica.
    pub(super) fn update_merge_mark(&mut self, page: &RepairPage, now: Millis) {
        let mut mark = self.merge_marks.latest.max(page.merge_mark);
        let differs = |part| self.has_missed_deletes(part) || self.holds_late_write(part);
        if page.writes.iter().any(|write| self.is_late(write)) || page.parts.iter().any(differs) {
            mark = mark.max(self.new_merge_mark(page, now));
        }
        self.merge_marks.latest = mark;
    }

    /// Joins the merge of another owner. A full repair corrects only the replica that requests it,
    /// so a replica must learn the mark even if it has no write to fetch from that owner.
    ///
    /// A heartbeat also has the mark of a completed merge. The stable watermark has passed such a
    /// mark, unless the replica is too new to have a stable watermark.
    pub(super) fn adopt_merge_mark(&mut self, heartbeat: &Heartbeat) {
        let mark = heartbeat.merge_mark;
        if mark > self.merge_marks.latest
            && !self.stable.is_empty()
            && mark > self.stable.highest()
            && self.shares_slots(&heartbeat.report)
        {
            self.merge_marks.latest = mark;
        }
    }

    /// Returns a time that no watermark has reached yet.
    fn new_merge_mark(&self, page: &RepairPage, now: Millis) -> Timestamp {
        // Watermarks trail the slowest member's clock. A peer that had forgotten that member has
        // followed a faster clock, and repairs copy its watermark.
        let slowest_ms = self.slowest_clock_ms(self.clock_vote.extrapolated_ms(now));
        let states = (self.held_states()).chain(page.parts.iter().map(|it| &it.range_state));
        let watermarks = states.map(|it| it.coverage.watermark.highest());
        let passed = self.stable_watermark().max(self.merge_marks.settled);
        let closed = self.closed_timestamp.max(Timestamp::from_ms(slowest_ms));
        watermarks.fold(passed.max(closed), Timestamp::max).next()
    }

    fn is_late(&self, write: &Write) -> bool {
        let range_state = self.range_states.get(slot_of(&write.key));
        let watermark = range_state.map(|it| it.coverage.watermark.highest());
        let is_late = |id: WriteId| Some(id.timestamp) <= watermark;
        match write.version.content.cell_changes() {
            None => is_late(write.id()),
            // A version erases a total by its first increment, however recent its last one is.
            Some(changes) => (changes.iter())
                .any(|change| matches!(change, CellChange::Set(cell) if is_late(cell.first_id()))),
        }
    }

    /// True if the peer's watermark may have passed a write that only this replica has, and the
    /// merge mark is not above that watermark yet. The peer cannot be relied on to notice: if it is
    /// handing the slots off, it never fetches the write.
    fn holds_late_write(&self, part: &RepairPart) -> bool {
        let RangeState {
            slots,
            coverage,
            history,
            ..
        } = &part.range_state;
        let watermark = coverage.watermark.highest();
        let is_late = |writer: Writer, last: Timestamp| {
            // The clock shows only the last write. A forgotten writer may have made earlier ones.
            let first = if self.cluster.was_forgotten(writer.member, writer.generation) {
                coverage
                    .clock
                    .get(&writer)
                    .max(history.untracked_upto)
                    .next()
            } else {
                last
            };
            history.untracked_upto < last && first <= watermark
        };
        self.merge_marks.latest <= watermark
            && self.range_states.within(slots).any(|own| {
                let clock = &own.coverage.clock;
                let mut ahead = clock.ahead_of(&coverage.clock, &own.slots);
                ahead.any(|writer| is_late(writer, clock.get(&writer)))
            })
    }

    /// True if the peer may have collected tombstones that this replica has never applied.
    pub(super) fn has_missed_deletes(&self, part: &RepairPart) -> bool {
        self.range_states
            .within(&part.range_state.slots)
            .any(|own| {
                let clock = &own.coverage.clock;
                let has_served =
                    own.bootstrapped || own.slots.intersects(&self.bootstrap.provisional);
                let is_bootstrap = !has_served || clock.is_empty();
                !is_bootstrap && part.has_collected_beyond(clock, &own.slots)
            })
    }

    /// Schedules a full comparison of data with each other owner after old data has returned to the
    /// cluster. Waits until all owners have all writes up to the time of that return. Returns true
    /// once, when the last comparison has completed.
    pub(super) fn settle_merge(&mut self) -> bool {
        let own = self.range_states.slots();
        self.full_repairs.retain(|owner, slots| {
            *slots = slots
                .intersection(&own)
                .intersection(&self.cluster.slots_of(*owner));
            self.cluster.is_member(*owner) && !slots.is_empty()
        });
        if let Some(mark) = self.settling.take_if(|_| self.full_repairs.is_empty()) {
            self.merge_marks.settled = mark;
            return true;
        }
        let is_due = |mark: &Timestamp| *mark <= self.stable_watermark() && self.settling.is_none();
        if let Some(mark) = self.pending_merge().filter(is_due) {
            self.settling = Some(mark);
            let others = self.cluster.members().filter(|it| *it != self.own);
            self.full_repairs = others.map(|owner| (owner, own.clone())).collect();
            // A page in flight was read before the mark became stable, so it must not count.
            self.requests.cancel(|it| it.purpose == Purpose::Compare);
        }
        false
    }

    /// Returns the slots whose whole content this replica still has to compare with the peer. Omits
    /// slots that the peer does not own, or has not finished copying.
    pub(super) fn full_repair_slots(&self, peer: &PeerReports) -> SlotSet {
        let owner = peer.latest.from.member;
        let due = self.full_repairs.get(&owner);
        due.map_or_else(SlotSet::empty, |due| {
            due.intersection(&self.cluster.slots_of(owner))
                .intersection(&bootstrapped_slots(peer))
        })
    }

    pub(super) fn record_full_repair(&mut self, peer: Member, slots: &SlotSet) {
        if let Some(due) = self.full_repairs.get_mut(&peer) {
            *due = due.difference(slots);
            if !due.intersects(&self.cluster.slots_of(peer)) {
                self.comparisons.mark_repaired(peer);
            }
        }
    }
}

//! Settles the merge of returning data: a forgotten node, a disk or a snapshot (protocol §8).
//!
//! A write that arrives below the watermark may meet its key's tombstone on one replica and miss it
//! on another, which has collected it already. Both then have the same clock and different values,
//! which a repair by difference cannot see. So a replica that applies such a write, or makes a full
//! repair other than a bootstrap, sets its *merge mark*, and repairs pass the mark on. Once the
//! stable watermark has passed the mark, all replicas cover the same writes. Each replica that
//! knows the mark then makes one full repair with each other owner of its slots.

use serde::{Deserialize, Serialize};

use super::Replica;
use super::repair::bootstrapped_slots;
use crate::core::Millis;
use crate::core::causality::write::Write;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::replication::stability::PeerReports;
use crate::core::sharding::placement::slot_of;
use crate::core::sharding::slots::SlotSet;
use crate::core::wire::{RepairPage, RepairPart};

/// The timestamps that record whether a replica still has to make full repairs because old data
/// returned to the cluster, for example from a disk. They are part of the checkpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct MergeMarks {
    /// The latest merge mark (a time at which old data returned) that the replica has set or
    /// received; zero if there is none.
    pub latest: Timestamp,
    /// The latest merge mark (a time at which old data returned) for which the replica has
    /// completed its full repairs.
    pub settled: Timestamp,
}

impl Replica {
    /// Returns the merge mark (the time at which old data returned), if the full repairs for it are
    /// not complete. After those repairs, the mark is not passed on: a replica that copies the
    /// repaired data need not repeat them.
    pub fn pending_merge(&self) -> Option<Timestamp> {
        let MergeMarks { latest, settled } = self.merge_marks;
        (latest > settled).then_some(latest)
    }

    /// Updates the merge mark (the time at which old data last returned) before a repair page is
    /// applied. The page must hold only writes that are new to this replica.
    pub(super) fn update_merge_mark(&mut self, page: &RepairPage, now: Millis) {
        let mut mark = self.merge_marks.latest.max(page.merge_mark);
        if page.writes.iter().any(|write| self.is_late(write))
            || page.parts.iter().any(|part| self.has_missed_deletes(part))
        {
            // Watermarks trail the slowest wall clock, so none has reached this time yet.
            let slowest =
                Timestamp::from_ms(self.slowest_clock_ms(self.clock_vote.extrapolated_ms(now)));
            let passed = self.stable_watermark().max(self.merge_marks.settled);
            mark = mark.max(slowest.max(self.closed_timestamp).max(passed).next());
        }
        self.merge_marks.latest = mark;
    }

    fn is_late(&self, write: &Write) -> bool {
        let range_state = self.range_states.get(slot_of(&write.key));
        range_state.is_some_and(|it| write.id().timestamp <= it.coverage.watermark.highest())
    }

    /// True if the peer may have collected tombstones that this replica has never applied.
    fn has_missed_deletes(&self, part: &RepairPart) -> bool {
        self.range_states
            .within(&part.range_state.slots)
            .any(|own| {
                let clock = &own.coverage.clock;
                let is_bootstrap = !own.bootstrapped || clock.is_empty();
                !is_bootstrap && part.has_collected_beyond(clock, &own.slots)
            })
    }

    /// Schedules the full repairs that follow a return of old data, once the stable watermark has
    /// passed the time of that return (the merge mark). Returns true when the last of these repairs
    /// has completed.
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
            self.repair_in_flight = None;
        }
        false
    }

    /// Returns the slots for which a full repair with this peer is scheduled and possible.
    pub(super) fn full_repair_slots(&self, peer: &PeerReports) -> SlotSet {
        let due = self.full_repairs.get(&peer.latest.from.member);
        due.map_or_else(SlotSet::empty, |due| {
            due.intersection(&bootstrapped_slots(peer))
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

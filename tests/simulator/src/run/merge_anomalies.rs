//! The anomalies that the final checks allow when old data returns and is merged (protocol §8).
//!
//! Readers may miss a write that was out of reach. If its value is seen again, it may also have
//! undone an expiry of its key. It may have undone a DELETE only if the replicas had no duty to
//! keep that tombstone: they keep it for a member that is away, as long as they have room.
//! Such a member may undo nothing in an evictable key.

use std::collections::BTreeSet;

use causet::checker::{FinalState, Held, Outcome};
use causet::core::id::writer::WriteId;

use super::super::clock::EPOCH_MS;
use super::super::ledger::RecordedWrite;
use super::super::reach::{Cause, MARGIN_MS, Separation};
use super::Run;

impl Run {
    /// Returns the periods in which the cluster did not wait for this write.
    pub(super) fn separations(&self, write: &RecordedWrite) -> Vec<Separation> {
        let backdated = self.backdating(write).map(|cause| Separation {
            cause,
            from_ms: write.at_ms,
            until_ms: None,
        });
        let observed = self.reach.separations(&write.id).iter().copied();
        observed.chain(backdated).collect()
    }

    /// Returns the reasons why the peers no longer expected a write with so old a timestamp. Each
    /// node promises its peers to make no more writes below some timestamp. A node can break that
    /// promise if it restarts in isolation with its clock set back. Peers that have forgotten a
    /// node do not wait for its promise, and the node learns their watermark only by its next
    /// repair.
    pub(super) fn backdating(&self, write: &RecordedWrite) -> impl Iterator<Item = Cause> {
        let closed_ms = |cause| {
            let node = self.cluster.index_of(write.id.writer.member.address())?;
            if cause != Cause::ClockSetBack {
                return self.reach.agreed_without_ms(node, cause, write.at_ms);
            }
            let ended_ms = self.losses.last_fault_ms(node, write.at_ms)?;
            let epoch_ms = (EPOCH_MS + self.plan.closed_offset_ms(node)).unsigned_abs();
            (self.clocks.was_set_back(node, write.at_ms)).then_some(epoch_ms + ended_ms)
        };
        let causes = [Cause::Away, Cause::Forgotten, Cause::ClockSetBack].into_iter();
        causes.filter(move |cause| Some(write.id.timestamp.ms() + MARGIN_MS) < closed_ms(*cause))
    }

    /// Returns the writes that may have been reverted because an older write of the same key came
    /// back: the removals that it may undo, and all writes between it and one of those.
    pub(super) fn undone(
        &self,
        writes: &[RecordedWrite],
        final_states: &[FinalState],
    ) -> BTreeSet<WriteId> {
        let mut undone = BTreeSet::new();
        for returned in writes {
            let is_later = |it: &&RecordedWrite| it.key == returned.key && it.id > returned.id;
            let later = || writes.iter().filter(is_later);
            for separation in self.separations(returned) {
                let seen_ms = self.last_seen_ms(returned, final_states);
                let removals = later().filter(|it| {
                    seen_ms >= Some(separation.from_ms.max(it.at_ms + MARGIN_MS))
                        && self.may_be_collected(it, separation)
                });
                let last = removals.map(|it| it.id).max();
                undone.extend(later().map(|it| it.id).filter(|id| Some(*id) <= last));
            }
        }
        undone
    }

    /// True if `write` leaves a tombstone that the replicas may collect during the separation.
    fn may_be_collected(&self, write: &RecordedWrite, separation: Separation) -> bool {
        let is_protected = self.plan.cluster.evictable().contains(&write.key)
            || write.is_delete() && !self.reach.was_over_budget(&write.id);
        write.is_removal() && separation.allows_collection(write.at_ms, is_protected)
    }

    /// Returns the time at which a client last read this write's value, or `None` if no client read
    /// it. Returns `u64::MAX` if a replica still holds the value at the end.
    fn last_seen_ms(&self, write: &RecordedWrite, states: &[FinalState]) -> Option<u64> {
        let value = write.value.clone()?;
        let mut held = states
            .iter()
            .filter_map(|it| it.held.get(write.key.as_str()));
        if held.any(|it| matches!(it, Held::Value(held) if *held == value)) {
            return Some(u64::MAX);
        }
        let clients = self.clients.borrow();
        let found = Outcome::Found { value };
        let reads = clients.operations().iter().filter(|it| it.outcome == found);
        reads.filter_map(|it| it.end_ms).max()
    }
}

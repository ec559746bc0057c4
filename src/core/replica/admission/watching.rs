//! Checks that a watch's cursor comes from the same history of writes as this replica's data
//! (protocol §19).
//!
//! Timestamps cannot show this: watermarks follow the wall clock, so even an unrelated cluster's
//! watermark passes a cursor's `since`. A cursor therefore names *witnesses*, which are runs
//! (generations) of each shard's owners. While a witness is a member, this replica's watermark
//! advances only over writes that the witness has reported. If the witness was still a member when
//! the watermark reached `since`, the replica therefore shares the cursor's history. A replica of
//! another cluster fails this test. So does a replica that was emptied or restored together with
//! the shard's other owners.
//!
//! Invariant: each ended run is recorded with a watermark that every slot had reached by its end.

use std::collections::VecDeque;

use super::Admission;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Generation;
use crate::core::membership::cluster::ClusterState;
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::watch::{Cursor, ResetReason, RunId};

/// The number of ended node runs that a replica remembers. A watch whose cursor names only older
/// runs is reset.
const ENDED_RUNS_MAX: usize = 1_024;

/// The history against which a replica checks the cursors of watches. It is not persisted.
#[derive(Debug, Default)]
pub(crate) struct WatchHistory {
    /// The runs that have ended, oldest first, each with this replica's watermark when the run
    /// ended.
    ended_runs: VecDeque<(RunId, Timestamp)>,
    /// The latest time at which old data returned to the cluster, according to any peer's
    /// heartbeat. Watches need this time even if this replica does not hold the data's slots.
    peers_merge_mark: Timestamp,
}

impl WatchHistory {
    pub(crate) fn record_merge_mark(&mut self, mark: Timestamp) {
        self.peers_merge_mark = self.peers_merge_mark.max(mark);
    }

    pub(crate) fn peers_merge_mark(&self) -> Timestamp {
        self.peers_merge_mark
    }

    /// Returns the reason why a watch cannot resume from `cursor` at this replica, if any.
    /// `admission` is the result of checking the cursor's dependencies for all slots.
    pub(crate) fn check_cursor(
        &self,
        cluster: &ClusterState,
        slots: &HeldSlots,
        cursor: &Cursor,
        admission: &Admission,
    ) -> Option<ResetReason> {
        let mut histories = slots.assigned().iter().map(|state| state.history);
        let is_witnessed = |runs: &[RunId]| {
            runs.iter()
                .any(|it| self.saw_run(cluster, *it, cursor.since))
        };
        if cursor.is_start() {
            None
        } else if !cursor.witnesses.iter().all(|runs| is_witnessed(runs)) {
            Some(ResetReason::OtherHistory)
        } else if !admission.lost.is_empty() || histories.any(|it| cursor.since < it.origin) {
            Some(ResetReason::Lost)
        } else {
            None
        }
    }

    /// True if the node run (generation) `run` was still a member when this replica's watermark
    /// reached `until`.
    fn saw_run(&self, cluster: &ClusterState, run: RunId, until: Timestamp) -> bool {
        let current = cluster.members().map(|it| cluster.generation(it));
        let mut ended = self.ended_runs.iter();
        current.map(RunId::from).any(|id| id == run)
            || ended.any(|(id, watermark)| *id == run && until <= *watermark)
    }

    /// Records each member's run (generation) that ends when `next` replaces the membership state
    /// `cluster`.
    pub(crate) fn record_ended_runs(
        &mut self,
        slots: &HeldSlots,
        stable: &Watermark,
        cluster: &ClusterState,
        next: &ClusterState,
    ) {
        for member in cluster.members() {
            let generation = cluster.generation(member);
            if !next.is_member(member) || next.generation(member) != generation {
                self.record_ended_run(slots, stable, generation);
            }
        }
    }

    /// Records that the run `generation` has ended, with the lowest watermark of the assigned
    /// slots. A higher watermark would be wrong for a slot that has not been copied yet, because
    /// that slot may start empty.
    pub(crate) fn record_ended_run(
        &mut self,
        slots: &HeldSlots,
        stable: &Watermark,
        generation: Generation,
    ) {
        let states = slots.assigned().iter();
        let least = states.map(|it| it.coverage.watermark.highest()).min();
        let watermark = least.unwrap_or_else(|| stable.highest());
        let ended = &mut self.ended_runs;
        if ended.len() == ENDED_RUNS_MAX {
            ended.pop_front();
        }
        ended.push_back((generation.into(), watermark));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::testing::{wall, writer};

    #[test]
    fn an_ended_run_witnesses_only_the_time_up_to_the_watermark_at_its_end() {
        let mut replica = bootstrapped(1, &[]);
        replica.tick(50, wall(50));
        let mut history = WatchHistory::default();
        history.record_ended_run(&replica.slots, replica.stable(), writer(2).generation);
        let saw = |n, ms| {
            history.saw_run(
                replica.cluster(),
                writer(n).generation.into(),
                Timestamp::from_ms(ms),
            )
        };
        assert!(saw(2, 50) && !saw(2, 51));
        assert!(saw(1, 51), "a current run");
        assert!(!saw(3, 1), "a run of another cluster");
    }
}

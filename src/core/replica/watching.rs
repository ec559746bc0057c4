//! The replica's part in watches: its progress for the feeds, and the check that its history
//! continues that of a cursor (protocol §19).
//!
//! A watermark passes a cursor's `since` in any cluster, so it proves nothing about the history. A
//! cursor therefore names *witnesses*: runs of each shard's owners. While a run is a member, this
//! replica's watermark advances only over writes that the run has reported. A replica that has seen
//! a witness run until `since` thus shares its history. No replica of another cluster has, and
//! neither has one that was emptied or restored together with the shard's other owners.

use std::collections::VecDeque;

use super::{Admission, Replica};
use crate::core::Millis;
use crate::core::clock::wall_time::{TimeSupport, WallTime};
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::ClusterState;
use crate::core::membership::liveness::Contact;
use crate::core::metadata::Metadata;
use crate::core::watch::{Cursor, FeedProgress, ResetReason, RunId};

/// The number of ended runs that a replica remembers. Cursors that name only older ones are reset.
const ENDED_RUNS_MAX: usize = 1_024;

/// The state that only watches need. It is not persisted.
#[derive(Debug, Default)]
pub(super) struct WatchHistory {
    /// The runs that have ended, oldest first, each with this replica's watermark at its end.
    ended_runs: VecDeque<(RunId, Timestamp)>,
    /// The latest merge mark in a peer's heartbeat. Watches need it even if this replica takes no
    /// part in that merge.
    peers_merge_mark: Timestamp,
}

impl WatchHistory {
    pub(super) fn record_merge_mark(&mut self, mark: Timestamp) {
        self.peers_merge_mark = self.peers_merge_mark.max(mark);
    }
}

impl Replica {
    /// Returns the progress for the feeds. The caller must have passed all applied writes to the
    /// store.
    pub fn feed_progress(&self, is_serving: bool, wall: WallTime, now: Millis) -> FeedProgress {
        let owners: Vec<Member> = self.other_owners().collect();
        let sends_writes = |owner: &Member| {
            self.link(*owner).contact == Contact::Steady
                && self.reachable_peer(*owner, now).is_some()
        };
        let generations = owners.iter().map(|owner| self.cluster.generation(*owner));
        let oldest = generations.filter(|it| *it != Generation::UNKNOWN).min();
        FeedProgress {
            writer: self.writer.filter(|_| is_serving),
            now: match wall.support {
                TimeSupport::Pending => Timestamp::ZERO,
                _ => self.time_for(&Metadata::default(), wall),
            },
            time_limit: self.time_limit(wall),
            stable: self.stable.clone(),
            merge_mark: (self.merge_marks.latest).max(self.watch_history.peers_merge_mark),
            horizon: match self.pending_merge() {
                Some(_) => Timestamp::ZERO,
                None => self.gc_horizon(),
            },
            witnesses: [self.generation, oldest.unwrap_or(self.generation)].map(RunId::from),
            unreachable: owners.iter().filter(|owner| !sends_writes(owner)).count(),
        }
    }

    /// Returns the reason why this replica's history does not continue that of `cursor`, if any.
    /// `admission` is the result of admitting the cursor's dependencies for all slots.
    pub fn check_cursor(&self, cursor: &Cursor, admission: &Admission) -> Option<ResetReason> {
        let mut histories = self.range_states.iter().map(|state| state.history);
        let is_witnessed = |runs: &[RunId]| runs.iter().any(|it| self.saw_run(*it, cursor.since));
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

    /// True if `run` was still a member when this replica's watermark reached `until`.
    fn saw_run(&self, run: RunId, until: Timestamp) -> bool {
        let current = self.cluster.members().map(|it| self.cluster.generation(it));
        let mut ended = self.watch_history.ended_runs.iter();
        current.map(RunId::from).any(|id| id == run)
            || ended.any(|(id, watermark)| *id == run && until <= *watermark)
    }

    /// Records the runs that end when `next` replaces the membership state.
    pub(super) fn record_ended_runs(&mut self, next: &ClusterState) {
        let cluster = self.cluster.clone();
        for member in cluster.members() {
            let generation = cluster.generation(member);
            if !next.is_member(member) || next.generation(member) != generation {
                self.record_ended_run(generation);
            }
        }
    }

    /// Records the least watermark of the slots: a slot that is not copied yet may start empty.
    pub(super) fn record_ended_run(&mut self, generation: Generation) {
        let states = self.range_states.iter();
        let least = states.map(|it| it.coverage.watermark.highest()).min();
        let watermark = least.unwrap_or_else(|| self.stable.highest());
        let ended = &mut self.watch_history.ended_runs;
        if ended.len() == ENDED_RUNS_MAX {
            ended.pop_front();
        }
        ended.push_back((generation.into(), watermark));
    }

    /// Returns the other members that own this node's shard under the active map.
    pub(super) fn other_owners(&self) -> impl Iterator<Item = Member> {
        let map = self.cluster.active_map();
        let range = self.writer.map(|it| it.range);
        let is_owner =
            move |it: &Member| range.is_some_and(|range| map.is_owner(*it, range.shard()));
        self.other_members().filter(is_owner)
    }
}

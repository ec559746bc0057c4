//! Notices that a shard has lost data, for the operator (protocol §7).
//!
//! When a peer's generation ends, this node keeps the peer's *final report*, which names writes
//! that the cluster once had. The report is dropped for the slots in which any member has these
//! writes. In the other slots, the writes are lost once an owner's watermark has passed them.
//!
//! A loss can also happen while this node is down. For each shard that it does not own, its
//! checkpoints therefore hold a *witness*: a clock that an owner has once reported. After a
//! restart, the witnesses count as final reports. Checkpoints also hold the losses, which are
//! reported until the operator dismisses them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::loss_reports::LostWriteReport;
use crate::core::Millis;
use crate::core::clock::range_state::RangeState;
use crate::core::clock::vector_clock::VectorClock;
use crate::core::id::ShardId;
use crate::core::id::writer::ShardRange;
use crate::core::membership::cluster::ClusterState;
use crate::core::replica::delivery::held_slots::HeldSlots;
use crate::core::replica::peers::Peers;
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::slots::SlotSet;

/// The node keeps at most this many final reports from peers whose runs have ended. Beyond this,
/// the oldest report is dropped.
const FINAL_REPORTS_MAX: usize = 256;

/// The writes that an ended generation of a peer last reported, and that may be lost.
#[derive(Debug)]
struct FinalReport {
    /// The slots in which no member is known to have the writes.
    slots: SlotSet,
    clock: VectorClock,
    /// When the writes were found to be lost, or `None` if they are not known to be lost.
    lost_at: Option<Discovery>,
}

/// The time at which a loss was noticed.
#[derive(Debug, Clone, Copy)]
struct Discovery {
    wall_ms: u64,
    /// The monotonic time since which this process has known of the loss.
    known_since: Millis,
    /// True if the loss was noticed before this process started, and was read from a checkpoint.
    is_restored: bool,
}

/// A shard's latest loss of data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardLoss {
    /// The time since the node noticed the loss.
    pub age_ms: Millis,
    /// The monotonic time at which the node noticed the loss; `None` if that was before the start
    /// of this process.
    pub found_at: Option<Millis>,
}

/// Detects lost writes. Keeps the last report of each peer's ended run, until some member turns out
/// to have the reported writes.
#[derive(Debug, Default)]
pub(crate) struct DataLosses {
    final_reports: VecDeque<FinalReport>,
    /// At most one for each slot that other nodes own. Their `found_wall_ms` is zero.
    witnesses: Vec<LostWriteReport>,
    /// The losses, the doubts about other shards and the witnesses as of the last review, in the
    /// form that checkpoints store.
    lost: Arc<[LostWriteReport]>,
}

impl DataLosses {
    /// Restores the reports of lost writes from a checkpoint, after a restart.
    pub(crate) fn resumed(lost: Arc<[LostWriteReport]>, now: Millis) -> Self {
        let restore = |writes: &LostWriteReport| FinalReport {
            slots: writes.slots.clone(),
            clock: writes.clock.clone(),
            lost_at: (writes.found_wall_ms > 0).then_some(Discovery {
                wall_ms: writes.found_wall_ms,
                known_since: now,
                is_restored: true,
            }),
        };
        let final_reports = lost.iter().map(restore).collect();
        Self {
            final_reports,
            witnesses: Vec::new(),
            lost,
        }
    }

    pub(crate) fn lost(&self) -> &Arc<[LostWriteReport]> {
        &self.lost
    }

    /// Stops reporting the known losses. Writes that are missing but not yet known to be lost may
    /// still cause a new report.
    pub(crate) fn dismiss(&mut self) {
        self.final_reports.retain(|it| it.lost_at.is_none());
        self.lost = Arc::default();
    }

    /// Keeps the last reports of the generations that have ended in `next`.
    pub(crate) fn record_ended_runs(&mut self, peers: &Peers, next: &ClusterState) {
        let reports = peers.others().filter_map(|peer| peers.reports(peer));
        let ended = reports.filter(|it| next.has_ended(it.latest.from));
        let states = ended.flat_map(|it| &it.latest.report.range_states);
        for state in states.filter(|it| !it.coverage.clock.is_empty()) {
            if self.final_reports.len() == FINAL_REPORTS_MAX {
                self.final_reports.pop_front();
            }
            self.final_reports.push_back(FinalReport {
                slots: state.slots.clone(),
                clock: state.coverage.clock.clone(),
                lost_at: None,
            });
        }
    }

    /// Checks whether any member has the writes that peers reported before their runs ended.
    /// Returns true if the list of losses has changed.
    pub(crate) fn review(
        &mut self,
        peers: &Peers,
        own: &HeldSlots,
        now: Millis,
        wall_ms: u64,
    ) -> bool {
        let states = || {
            let reports = peers.others().filter_map(|peer| peers.reports(peer));
            let reported = reports.flat_map(|it| &it.latest.report.range_states);
            reported.chain(own.iter())
        };
        let knows_all = || peers.have_all_reported() && peers.cluster().away_members().count() == 0;
        self.final_reports.retain_mut(|final_report| {
            states().for_each(|state| final_report.find_in(state));
            if knows_all() && states().any(|state| final_report.is_given_up_by(state)) {
                final_report.lost_at.get_or_insert(Discovery {
                    wall_ms,
                    known_since: now,
                    is_restored: false,
                });
            }
            !final_report.slots.is_empty()
        });
        let foreign =
            || states().filter(|state| own.iter().all(|it| !it.slots.intersects(&state.slots)));
        self.renew_witnesses(foreign);
        let is_stored = |report: &&FinalReport| {
            report.lost_at.is_some() || own.iter().all(|it| !it.slots.intersects(&report.slots))
        };
        let reports = self.final_reports.iter().filter(is_stored);
        let witnesses = self.witnesses.iter().cloned();
        let lost: Vec<_> = reports.map(FinalReport::stored).chain(witnesses).collect();
        let has_changed = *lost != *self.lost;
        if has_changed {
            self.lost = lost.into();
        }
        has_changed
    }

    /// Replaces the witnesses that none of `states` covers any more. A final report then has the
    /// same evidence, unless a reshard has merely moved the slots.
    fn renew_witnesses<'a, I: Iterator<Item = &'a RangeState>>(&mut self, states: impl Fn() -> I) {
        self.witnesses.retain(|witness| {
            states().any(|state| {
                witness.slots.difference(&state.slots).is_empty()
                    && state
                        .coverage
                        .clock
                        .may_cover(&witness.clock, &witness.slots)
            })
        });
        for state in states().filter(|it| !it.coverage.clock.is_empty()) {
            if !self
                .witnesses
                .iter()
                .any(|it| it.slots.intersects(&state.slots))
            {
                self.witnesses.push(LostWriteReport {
                    slots: state.slots.clone(),
                    clock: state.coverage.clock.clone(),
                    found_wall_ms: 0,
                });
            }
        }
    }

    /// Returns the latest loss of each shard that has one to report.
    pub(crate) fn by_shard(
        &self,
        map: &ShardMap,
        now: Millis,
        wall_ms: u64,
    ) -> BTreeMap<ShardId, ShardLoss> {
        let latest = |shard| {
            let range = ShardRange::new(shard, map.shard_count())?;
            let final_reports = self.final_reports.iter();
            let own =
                final_reports.filter(|it| it.lost_at.is_some() && it.slots.intersects_range(range));
            let losses = own.filter_map(|it| Some(it.lost_at?.report(now, wall_ms)));
            Some((shard, losses.min_by_key(|it| it.age_ms)?))
        };
        map.shards().filter_map(latest).collect()
    }
}

impl Discovery {
    /// Returns the loss to report. The wall clock can jump, so that clock determines the loss's age
    /// only across a restart.
    fn report(self, now: Millis, wall_ms: u64) -> ShardLoss {
        let mut age_ms = now - self.known_since;
        if self.is_restored {
            age_ms = age_ms.max(wall_ms.saturating_sub(self.wall_ms));
        }
        let found_at = (!self.is_restored).then_some(self.known_since);
        ShardLoss { age_ms, found_at }
    }
}

impl FinalReport {
    fn stored(&self) -> LostWriteReport {
        LostWriteReport {
            slots: self.slots.clone(),
            clock: self.clock.clone(),
            found_wall_ms: self.lost_at.map_or(0, |it| it.wall_ms.max(1)),
        }
    }

    fn find_in(&mut self, state: &RangeState) {
        let common = self.slots.intersection(&state.slots);
        let clock = &state.coverage.clock;
        // Once a loss is known, do not let a mere estimate cancel it. If a clock's old entries are
        // known only by their ID, `may_cover` assumes that they cover all writes up to their
        // largest timestamp. Writers that ended after the loss raise that timestamp, so the lost
        // writes would seem to be back.
        let is_evidence = self.lost_at.is_none()
            || clock.stable().is_resolved() && self.clock.stable().is_resolved()
            || clock.stable().highest() <= self.clock.highest();
        if is_evidence && !common.is_empty() && clock.may_cover(&self.clock, &common) {
            self.slots = self.slots.difference(&common);
        }
    }

    fn is_given_up_by(&self, state: &RangeState) -> bool {
        state.slots.intersects(&self.slots)
            && state.bootstrapped
            && state.coverage.watermark.lowest() >= self.clock.highest()
    }
}

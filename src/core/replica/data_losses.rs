//! Notices that a shard has lost data, for the operator (protocol §7).
//!
//! When a peer's generation ends, its last report is a *legacy*: writes that the cluster once had.
//! The legacy is dropped in the slots where any member has these writes. In the other slots they
//! are lost once an owner's watermark has passed them.
//!
//! Only a node that outlives the loss can tell, and its knowledge is not persisted.

use std::collections::{BTreeMap, VecDeque};

use super::held_slots::HeldSlots;
use super::peers::Peers;
use crate::core::Millis;
use crate::core::clock::range_state::RangeState;
use crate::core::clock::vector_clock::VectorClock;
use crate::core::id::ShardId;
use crate::core::id::writer::ShardRange;
use crate::core::membership::cluster::ClusterState;
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::slots::SlotSet;

/// A loss is reported for three days, which outlasts a weekend.
const REPORT_MS: Millis = 3 * 86_400_000;
/// Beyond this number of legacies, the oldest is dropped.
const LEGACIES_MAX: usize = 256;

#[derive(Debug)]
struct Legacy {
    /// The slots in which no member is known to have the writes.
    slots: SlotSet,
    clock: VectorClock,
    /// When the writes were found to be lost, if they are.
    lost_at: Option<Millis>,
}

#[derive(Debug, Default)]
pub(super) struct DataLosses {
    legacies: VecDeque<Legacy>,
}

impl DataLosses {
    /// Keeps the last reports of the generations that have ended in `next`.
    pub(super) fn record_ended_runs(&mut self, peers: &Peers, next: &ClusterState) {
        let reports = peers.others().filter_map(|peer| peers.reports(peer));
        let ended = reports.filter(|it| next.has_ended(it.latest.from));
        let states = ended.flat_map(|it| &it.latest.report.range_states);
        for state in states.filter(|it| !it.coverage.clock.is_empty()) {
            if self.legacies.len() == LEGACIES_MAX {
                self.legacies.pop_front();
            }
            self.legacies.push_back(Legacy {
                slots: state.slots.clone(),
                clock: state.coverage.clock.clone(),
                lost_at: None,
            });
        }
    }

    /// Compares the legacies with the latest state of each member.
    pub(super) fn review(&mut self, peers: &Peers, own: &HeldSlots, now: Millis) {
        let states = || {
            let reports = peers.others().filter_map(|peer| peers.reports(peer));
            let reported = reports.flat_map(|it| &it.latest.report.range_states);
            reported.chain(own.iter())
        };
        let knows_all = || peers.have_all_reported() && peers.cluster().away_members().count() == 0;
        self.legacies.retain_mut(|legacy| {
            states().for_each(|state| legacy.find_in(state));
            if knows_all() && states().any(|state| legacy.is_given_up_by(state)) {
                legacy.lost_at.get_or_insert(now);
            }
            !legacy.slots.is_empty() && legacy.lost_at.is_none_or(|at| now - at < REPORT_MS)
        });
    }

    /// Returns the time of the latest loss in each shard that has had one.
    pub(super) fn by_shard(&self, map: &ShardMap) -> BTreeMap<ShardId, Millis> {
        let latest = |shard| {
            let range = ShardRange::new(shard, map.shard_count())?;
            let legacies = self.legacies.iter();
            let own =
                legacies.filter(|it| it.lost_at.is_some() && it.slots.intersects_range(range));
            Some((shard, own.filter_map(|it| it.lost_at).max()?))
        };
        map.shards().filter_map(latest).collect()
    }
}

impl Legacy {
    fn find_in(&mut self, state: &RangeState) {
        let common = self.slots.intersection(&state.slots);
        let clock = &state.coverage.clock;
        // The writers that end after a loss make an unknown stable part look complete.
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

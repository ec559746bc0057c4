//! Tracks which writes a replica has applied, and which it still waits for, in each slot (part of
//! the key space).
//!
//! Slots in the same state share one [`RangeState`]. An idle node normally has a single range
//! state. It has several if some of its slots have lost writes and others have not.

use serde::{Deserialize, Serialize};

use crate::core::clock::losses::HistoryBounds;
use crate::core::clock::vector_clock::VectorClock;
use crate::core::clock::watermark::Watermark;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;

/// A vector clock and a watermark. Together they decide whether the replica still waits for a
/// write.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Coverage {
    /// For each member, a timestamp. The replica no longer waits for that member's writes up to it.
    /// The replica has not necessarily applied those writes. Such a write may exist only on an
    /// unmounted disk, or on a node that the cluster has stopped waiting for.
    pub watermark: Watermark,
    /// The writes that the replica has applied.
    pub clock: VectorClock,
}

impl Coverage {
    /// True if the replica still waits for the write: it was not applied, and it is above the
    /// watermark.
    pub fn awaits(&self, write: &WriteId) -> bool {
        !self.clock.covers(write) && self.watermark.get(&write.writer.member) < write.timestamp
    }
}

/// The replication state that a set of slots has in common.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RangeState {
    /// The slots that this state describes.
    pub slots: SlotSet,
    /// The vector clock and the watermark of the slots.
    pub coverage: Coverage,
    /// The garbage collection horizon: the replica may have discarded the tombstones at or below
    /// this watermark.
    pub gc_horizon: Watermark,
    /// True once the replica has copied the slots from a peer, or has found no peer that has them.
    pub bootstrapped: bool,
    /// How far back the replica's knowledge of writes to these slots reaches. These bounds decide
    /// which writes the replica reports to clients as lost.
    pub history: HistoryBounds,
}

impl RangeState {
    fn new(slots: SlotSet) -> Self {
        Self {
            slots,
            ..Self::default()
        }
    }

    /// True if this state is at least as up to date as `other` in the slots that both have. A
    /// repair (fetching missing writes) from `other` would then change nothing.
    pub fn includes(&self, other: &Self) -> bool {
        let Coverage { watermark, clock } = &self.coverage;
        !self.slots.intersects(&other.slots)
            || watermark.dominates(&other.gc_horizon)
                && clock.covers_clock(
                    &other.coverage.clock,
                    &self.slots.intersection(&other.slots),
                )
    }

    /// Returns the ID of each writer's last applied write. Omits the writes at or below
    /// `gc_horizon`, the limit up to which the replica may have discarded tombstones.
    pub fn unstable_writes(&self) -> impl Iterator<Item = WriteId> + '_ {
        let entries = self.coverage.clock.recent().iter();
        let writes = entries.map(|(writer, timestamp)| WriteId { timestamp, writer });
        writes.filter(|write| write.timestamp > self.gc_horizon.get(&write.writer.member))
    }

    /// Merges a peer's state of the same slots. The caller must also apply the writes that the peer
    /// has and this replica lacks.
    fn merge(&mut self, other: &Self) {
        self.coverage.watermark.merge(&other.coverage.watermark);
        self.coverage.clock.merge(&other.coverage.clock);
        self.gc_horizon.merge(&other.gc_horizon);
        self.bootstrapped |= other.bootstrapped;
        self.history.merge(other.history);
    }

    fn restricted_to(&self, slots: SlotSet) -> Self {
        Self {
            slots,
            ..self.clone()
        }
    }

    /// True if the two states can be combined into one. Their watermarks, GC horizons and
    /// `bootstrapped` flags must be equal. Their vector clocks must also cover the same writes,
    /// except that each clock may omit the writers that cannot have written to its own state's
    /// slots.
    fn can_unite_with(&self, other: &Self) -> bool {
        let ours = &self.coverage;
        let theirs = &other.coverage;
        (&ours.watermark, &self.gc_horizon, self.bootstrapped)
            == (&theirs.watermark, &other.gc_horizon, other.bootstrapped)
            && ours.clock.covers_clock(&theirs.clock, &self.slots)
            && theirs.clock.covers_clock(&ours.clock, &other.slots)
    }

    fn unite(&mut self, other: &Self) {
        self.slots = self.slots.union(&other.slots);
        self.coverage.clock.merge(&other.coverage.clock);
        self.history.unite(other.history);
    }
}

/// The replication state of all slots that a node holds. Slots in the same state share one range
/// state. No slot belongs to more than one range state.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RangeStates(Vec<RangeState>);

impl From<Vec<RangeState>> for RangeStates {
    fn from(range_states: Vec<RangeState>) -> Self {
        Self(range_states)
    }
}

impl RangeStates {
    /// Returns the range state that contains `slot`, or `None` if the node does not hold the slot.
    pub fn get(&self, slot: Slot) -> Option<&RangeState> {
        self.0
            .iter()
            .find(|range_state| range_state.slots.contains(slot))
    }

    /// Iterates over the range states.
    pub fn iter(&self) -> impl Iterator<Item = &RangeState> {
        self.0.iter()
    }

    /// Iterates mutably over the range states. A change applies to all slots of a state.
    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut RangeState> {
        self.0.iter_mut()
    }

    /// Returns all slots that the node holds.
    pub fn slots(&self) -> SlotSet {
        self.slots_where(|_| true)
    }

    /// Returns the slots of the range states that satisfy `predicate`.
    pub fn slots_where(&self, predicate: impl Fn(&RangeState) -> bool) -> SlotSet {
        let range_states = self.0.iter().filter(|range_state| predicate(range_state));
        range_states.fold(SlotSet::empty(), |slots, range_state| {
            slots.union(&range_state.slots)
        })
    }

    /// Returns copies of the range states that overlap `slots`, each restricted to those slots.
    pub fn within(&self, slots: &SlotSet) -> impl Iterator<Item = RangeState> {
        let parts = self
            .0
            .iter()
            .map(move |range_state| (range_state, range_state.slots.intersection(slots)));
        let parts = parts.filter(|(_, slots)| !slots.is_empty());
        parts.map(|(range_state, slots)| range_state.restricted_to(slots))
    }

    /// Adds an empty range state for the `slots` that the node does not hold yet. The new state is
    /// not bootstrapped: the node must still copy its data from a peer.
    pub fn add_slots(&mut self, slots: &SlotSet) {
        let gained = slots.difference(&self.slots());
        if !gained.is_empty() {
            self.0.push(RangeState::new(gained));
        }
    }

    /// Moves the state of `slots` from the collection `from` to `self`. `self` must not hold any of
    /// these slots yet.
    pub fn take_from(&mut self, from: &mut Self, slots: &SlotSet) {
        self.0.extend(from.within(slots));
        from.remove_slots(slots);
    }

    /// Discards the state of `slots`.
    pub fn remove_slots(&mut self, slots: &SlotSet) {
        for range_state in &mut self.0 {
            range_state.slots = range_state.slots.difference(slots);
        }
        self.0.retain(|range_state| !range_state.slots.is_empty());
    }

    /// Merges a peer's range state, for the slots that both nodes hold. The caller must also apply
    /// the writes to those slots that the peer has and this node lacks.
    pub fn merge(&mut self, other: &RangeState) {
        self.update(&other.slots, |range_state| range_state.merge(other));
    }

    /// Marks `slots` as bootstrapped, which means that the node no longer needs to copy their
    /// initial data from a peer.
    pub fn mark_bootstrapped(&mut self, slots: &SlotSet) {
        self.update(slots, |range_state| range_state.bootstrapped = true);
    }

    fn update(&mut self, slots: &SlotSet, change: impl Fn(&mut RangeState)) {
        let mut changed: Vec<RangeState> = self.within(slots).collect();
        self.remove_slots(slots);
        changed.iter_mut().for_each(change);
        self.0.append(&mut changed);
        self.unite();
    }

    /// Combines range states that describe different slots but are otherwise equivalent.
    pub fn unite(&mut self) {
        let mut united: Vec<RangeState> = Vec::with_capacity(self.0.len());
        for range_state in self.0.drain(..) {
            match united
                .iter_mut()
                .find(|known| known.can_unite_with(&range_state))
            {
                Some(known) => known.unite(&range_state),
                None => united.push(range_state),
            }
        }
        self.0 = united;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{member, write_id};

    fn slots(slots: &[Slot]) -> SlotSet {
        slots.iter().copied().collect()
    }

    #[test]
    fn merging_the_state_of_some_slots_leaves_the_others_unchanged() {
        let mut range_states = RangeStates::default();
        range_states.add_slots(&slots(&[1, 2, 3]));
        let mut other = RangeState::new(slots(&[2, 3, 4]));
        other.bootstrapped = true;
        other
            .coverage
            .clock
            .raise(write_id(1, 7).writer, write_id(1, 7).timestamp);
        range_states.merge(&other);
        assert!(!range_states.get(1).unwrap().bootstrapped && range_states.get(4).is_none());
        assert!(
            range_states
                .get(3)
                .unwrap()
                .coverage
                .clock
                .covers(&write_id(1, 7))
        );
        let rest = RangeState {
            slots: slots(&[1]),
            ..other
        };
        range_states.merge(&rest);
        assert_eq!(
            range_states.iter().count(),
            1,
            "the states are united again"
        );
    }

    #[test]
    fn a_watermark_does_not_prove_that_a_write_was_applied() {
        let mut one = RangeState::new(slots(&[1]));
        let mut other = RangeState::new(slots(&[1]));
        let write = write_id(1, 7);
        other.gc_horizon.raise(member(1), write.timestamp);
        assert!(!one.includes(&other));
        one.coverage.watermark.raise(member(1), write.timestamp);
        assert!(one.includes(&other));
        other.coverage.clock.raise(write.writer, write.timestamp);
        assert!(!one.coverage.awaits(&write) && !one.includes(&other));
    }

    #[test]
    fn slots_from_different_shards_unite_unless_one_lacks_a_writer_of_its_own() {
        let of_shard = |shard: u16| {
            let range = format!("{shard}/2").parse().unwrap();
            let mut range_state = RangeState::new(SlotSet::of_range(range));
            let mut write = write_id(shard + 1, 7);
            write.writer.range = range;
            range_state
                .coverage
                .clock
                .raise(write.writer, write.timestamp);
            range_state
        };
        let united = |range_states: Vec<RangeState>| {
            let mut range_states = RangeStates::from(range_states);
            range_states.unite();
            let clocks = range_states.iter().map(|it| it.coverage.clock.len());
            clocks.collect::<Vec<_>>()
        };
        assert_eq!(united(vec![of_shard(0), of_shard(1)]), [2]);
        let mut older = of_shard(0);
        let unsharded = write_id(3, 5);
        older
            .coverage
            .clock
            .raise(unsharded.writer, unsharded.timestamp);
        assert_eq!(united(vec![older, of_shard(1)]), [2, 1]);
    }

    #[test]
    fn slots_move_between_collections_with_their_state() {
        let mut owned = RangeStates::default();
        let mut handoff = RangeStates::default();
        owned.add_slots(&slots(&[1, 2]));
        owned.mark_bootstrapped(&slots(&[1, 2]));
        owned.add_slots(&slots(&[2, 3]));
        handoff.take_from(&mut owned, &slots(&[2, 3, 4]));
        assert_eq!(
            (owned.slots(), handoff.slots()),
            (slots(&[1]), slots(&[2, 3]))
        );
        assert_eq!(handoff.slots_where(|state| state.bootstrapped), slots(&[2]));
    }
}

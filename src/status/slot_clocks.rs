//! Compares the vector clocks of two nodes slot by slot.
//!
//! A copy or a repair raises the clock of a few slots at a time, so one merged clock would claim
//! writes that most slots still lack. Watermarks prove nothing here: they also pass the writes of a
//! member that was forgotten.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::clock::Clock;
use crate::core::clock::range_state::RangeState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::sharding::slots::SlotSet;

/// The clocks of all slots that a node holds. Empty if its release does not report them.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SlotClocks {
    /// The slots that the node serves. It holds the others for a reshard.
    owned: SlotSet,
    groups: Vec<SlotGroup>,
}

/// Slots that have the same clock.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct SlotGroup {
    slots: SlotSet,
    recent: Clock,
    /// Only the last entry of each member and shard range, because the stable part has no bound.
    stable: Clock,
}

impl SlotClocks {
    pub(crate) fn new(owned: SlotSet, states: &[RangeState]) -> Self {
        let groups = states.iter().map(SlotGroup::new).collect();
        Self { owned, groups }
    }

    /// Returns the writes that `other` has in some slot in which this node serves without them.
    /// Each comes with the timestamp of its writer's last write that this node has there.
    pub(super) fn missing_from(&self, other: &Self) -> Vec<(WriteId, Timestamp)> {
        let mut missing = Vec::new();
        for ours in &self.groups {
            let served = ours.slots.intersection(&self.owned);
            for theirs in other
                .groups
                .iter()
                .filter(|it| it.slots.intersects(&served))
            {
                let common = served.intersection(&theirs.slots);
                for (writer, timestamp) in theirs.recent.iter().chain(theirs.stable.iter()) {
                    let applied = ours.applied_upto(writer);
                    if applied < timestamp && common.intersects_range(writer.range) {
                        missing.push((WriteId { timestamp, writer }, applied));
                    }
                }
            }
        }
        missing
    }
}

impl SlotGroup {
    fn new(state: &RangeState) -> Self {
        let mut last = BTreeMap::new();
        for (writer, timestamp) in state.coverage.clock.stable().entries().iter() {
            let write = WriteId { timestamp, writer };
            let known = last.entry((writer.member, writer.range)).or_insert(write);
            *known = write.max(*known);
        }
        Self {
            slots: state.slots.clone(),
            recent: state.coverage.clock.recent().clone(),
            stable: last.values().map(|it| (it.writer, it.timestamp)).collect(),
        }
    }

    /// Returns the entry of `writer`, or else the stable entry that stands for it.
    fn applied_upto(&self, writer: Writer) -> Timestamp {
        let recent = self.recent.get(&writer);
        if recent > Timestamp::ZERO {
            return recent;
        }
        let mut stable = self.stable.iter();
        let last = stable.find(|(it, _)| (it.member, it.range) == (writer.member, writer.range));
        last.map_or(Timestamp::ZERO, |(_, timestamp)| timestamp)
    }
}

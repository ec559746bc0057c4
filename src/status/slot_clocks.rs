//! Compares the vector clocks of two nodes slot by slot, to find the writes that one node lacks. A
//! slot is one of the fixed hash partitions of the key space.
//!
//! A node copies or repairs a few slots at a time. One clock merged over all slots would therefore
//! cover writes that most slots still lack. Comparing watermarks would not work either: if the
//! cluster stops waiting for a member, the watermarks advance past that member's missing writes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::clock::Clock;
use crate::core::clock::range_state::RangeState;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{WriteId, Writer};
use crate::core::sharding::slots::SlotSet;

/// The vector clocks of all slots that a node holds.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct SlotClocks {
    /// The slots that the node serves. If `groups` has other slots, the node holds those only for a
    /// reshard.
    owned: SlotSet,
    groups: Vec<SlotGroup>,
}

/// A set of slots that share one vector clock at a node, together with that clock.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct SlotGroup {
    slots: SlotSet,
    recent: Clock,
    /// The stable part of the vector clock, reduced to the latest entry for each member and shard
    /// range. The whole stable part is not sent, because it grows without bound.
    stable: Clock,
}

impl SlotClocks {
    pub(crate) fn new(owned: SlotSet, states: &[RangeState]) -> Self {
        let groups = states.iter().map(SlotGroup::new).collect();
        Self { owned, groups }
    }

    /// Returns the writes that `other` has and this node lacks, in the slots that this node serves.
    /// Each missing write is paired with the timestamp of the last write that this node has applied
    /// from the same writer in those slots.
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

    /// Returns the timestamp up to which the writes of `writer` are applied. If the writer has no
    /// recent entry, uses the stable entry with the same member and shard range.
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

//! Compares replicas by their digests (summaries of their data), to find those that lag or have
//! diverged.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::slot_clocks::SlotClocks;
use crate::core::id::Address;

/// The response to `GET /internal/v1/digest`: a summary of the writes and values of one replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Digest {
    /// The part of the key space that the replica owns, such as `0/2` for the first of two shards.
    /// Two digests are comparable only if this field is equal.
    pub(crate) domain: String,
    /// For each writer (one run of a node), the timestamp of that writer's last write that the
    /// replica has applied. The map's keys start with `ADDRESS@`.
    pub(crate) clock: BTreeMap<String, u64>,
    /// For each node, the timestamp of that node's latest write that the replica has applied, even
    /// if all replicas have that write. `GET /internal/v1/digest` omits this field; only status
    /// reports carry it.
    #[serde(default)]
    pub(crate) latest: BTreeMap<String, u64>,
    /// For each node, the timestamp at or below which the replica expects no more writes from that
    /// node.
    #[serde(rename = "floors")]
    pub(crate) watermarks: BTreeMap<Address, u64>,
    /// A hash of all the replica's values.
    pub(crate) hash: String,
    /// The vector clock of each slot. `clock` and `latest` hold only the maximum over all slots.
    pub(crate) slots: SlotClocks,
}

/// Returns the wall-clock part of a timestamp, in milliseconds since the Unix epoch.
fn wall_ms(timestamp: u64) -> u64 {
    timestamp >> 10
}

impl Digest {
    /// True if the two replicas hold different data, according to their hashes.
    pub(crate) fn values_differ(&self, other: &Self) -> bool {
        self.hash != other.hash
    }

    /// True if both replicas have applied the same writes but hold different values.
    pub(crate) fn diverges_from(&self, other: &Self) -> bool {
        self.domain == other.domain
            && self.values_differ(other)
            && self.lag_behind(other).is_none()
            && other.lag_behind(self).is_none()
    }

    /// True if the replica's highest watermark has risen since the `earlier` digest of the same
    /// replica.
    pub(super) fn has_advanced_since(&self, earlier: &Self) -> bool {
        self.watermarks.values().max() > earlier.watermarks.values().max()
    }

    /// Returns how far this replica is behind `other`. Returns `None` if each slot that this
    /// replica serves has every write that `other` has in that slot.
    pub(crate) fn lag_behind(&self, other: &Self) -> Option<Lag> {
        let mut gaps = Vec::new();
        for (write, applied) in self.slots.missing_from(&other.slots) {
            let address = write.writer.member.address();
            let timestamp = write.timestamp.as_u64();
            let watermark = self.watermarks.get(&address).filter(|it| **it < timestamp);
            let applied = applied.as_u64().max(watermark.copied().unwrap_or_default());
            gaps.push((address.to_string(), applied, timestamp));
        }
        // If the replica has no write of a writer (`from` is 0), measure the replica's lag from the
        // missing write's timestamp, which gives a lower bound.
        let starts = gaps
            .iter()
            .map(|&(_, from, to)| if from == 0 { to } else { from });
        let since_ms = wall_ms(starts.min()?);
        let writers: BTreeSet<String> = gaps.into_iter().map(|(writer, ..)| writer).collect();
        Some(Lag {
            since_ms,
            writers: writers.into_iter().collect(),
        })
    }
}

/// Describes how far one replica is behind another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lag {
    /// The time up to which the replica has all writes, in milliseconds since the Unix epoch.
    pub(crate) since_ms: u64,
    /// The addresses of the nodes whose writes are missing.
    pub(crate) writers: Vec<String>,
}

impl Lag {
    /// Returns how many seconds the replica is behind: the time from `since_ms` to `now_ms`.
    pub(crate) fn seconds(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.since_ms) / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::clock::range_state::RangeState;
    use crate::core::sharding::slots::SlotSet;
    use crate::core::testing::write_id;

    /// Returns the digest of a replica that has the only writer's writes up to `applied_ms`.
    fn digest(applied_ms: u64, watermark_ms: u64, hash: &str) -> Digest {
        let write = write_id(1, applied_ms);
        let mut state = RangeState {
            slots: SlotSet::all(),
            ..RangeState::default()
        };
        state.coverage.clock.raise(write.writer, write.timestamp);
        Digest {
            domain: "0/1".to_owned(),
            clock: BTreeMap::new(),
            latest: BTreeMap::new(),
            watermarks: [(write.writer.member.address(), watermark_ms << 10)].into(),
            hash: hash.to_owned(),
            slots: SlotClocks::new(SlotSet::all(), &[state]),
        }
    }

    #[test]
    fn a_lag_begins_at_the_last_write_or_at_a_later_watermark() {
        let ahead = digest(4_000, 1, "1");
        let writer = write_id(1, 1).writer.member.address().to_string();
        for (watermark_ms, since_ms) in [(1, 1_000), (2_000, 2_000)] {
            let behind = digest(1_000, watermark_ms, "2");
            let writers = vec![writer.clone()];
            assert_eq!(behind.lag_behind(&ahead), Some(Lag { since_ms, writers }));
            assert_eq!(ahead.lag_behind(&behind), None);
        }
    }

    #[test]
    fn replicas_diverge_only_if_they_have_the_same_writes() {
        let one = digest(4_000, 0, "1");
        assert!(one.diverges_from(&digest(4_000, 4_000, "2")));
        assert!(!one.diverges_from(&digest(4_000, 4_000, "1")));
        assert!(!one.diverges_from(&digest(1_000, 0, "2")));
    }
}

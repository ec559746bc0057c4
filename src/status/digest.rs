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
    #[serde(default)]
    pub(crate) slots: SlotClocks,
}

/// Returns the wall-clock part of a timestamp, in milliseconds since the Unix epoch.
fn wall_ms(timestamp: u64) -> u64 {
    timestamp >> 10
}

fn address_of(writer: &str) -> &str {
    writer.split('@').next().unwrap_or_default()
}

impl Digest {
    /// Returns the timestamp up to which the replica has all writes made by `writer`.
    fn caught_up_to(&self, writer: &str) -> u64 {
        let address = address_of(writer).parse().ok();
        let watermark = address.and_then(|address| self.watermarks.get(&address));
        let last = self.clock.get(writer).copied().unwrap_or_default();
        last.max(watermark.copied().unwrap_or_default())
    }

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
        // First compare the replicas' overall vector clocks. A node before version 0.2 reports only
        // that clock, so the per-slot comparison below would miss its lag.
        for (writer, timestamp) in other.clock.iter().filter(|_| self.domain == other.domain) {
            let applied = self.caught_up_to(writer);
            if applied < *timestamp {
                gaps.push((address_of(writer).to_owned(), applied, *timestamp));
            }
        }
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

    fn digest(clock: &str, watermark: u64, hash: &str) -> Digest {
        let text = format!(
            r#"{{"domain":"0/1","clock":{clock},"floors":{{"a:1":{watermark}}},"hash":"{hash}"}}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn a_write_is_missing_if_neither_the_clock_nor_the_watermark_covers_it() {
        let ahead = digest(r#"{"a:1@x":4096000}"#, 1_024, "1");
        let behind = digest("{}", 2_048_000, "2");
        let lag = behind.lag_behind(&ahead).unwrap();
        assert_eq!((lag.since_ms, lag.writers), (2_000, vec!["a:1".into()]));
        assert_eq!(ahead.lag_behind(&behind), None);
        assert_eq!(digest("{}", 4_096_000, "2").lag_behind(&ahead), None);
    }

    #[test]
    fn replicas_diverge_only_if_they_have_the_same_writes() {
        let one = digest(r#"{"a:1@x":4096000}"#, 0, "1");
        assert!(one.diverges_from(&digest("{}", 4_096_000, "2")));
        assert!(!one.diverges_from(&digest("{}", 4_096_000, "1")));
        assert!(!one.diverges_from(&digest("{}", 0, "2")));
    }
}

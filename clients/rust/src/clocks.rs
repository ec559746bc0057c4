//! Metadata tokens of the shape that nodes issue today, which the client can merge by itself.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// A parsed token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Clocks {
    stamp: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    base: u64,
    /// Names the version of one key. A session has no use for it.
    #[serde(default, skip_serializing)]
    read: u64,
    /// The last observed write, by shard range and writer.
    #[serde(rename = "clocks")]
    ranges: BTreeMap<String, BTreeMap<String, u64>>,
}

#[expect(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl Clocks {
    /// Returns `None` unless the token has the known shape.
    pub(crate) fn parse(token: &str) -> Option<Self> {
        let clocks: Self = serde_json::from_str(token).ok()?;
        let has_empty_range = clocks.ranges.values().any(BTreeMap::is_empty);
        (!has_empty_range).then_some(clocks)
    }

    pub(crate) fn to_token(&self) -> String {
        serde_json::to_string(self).expect("numbers and strings always serialize")
    }

    /// Raises each entry to that of `other`. Returns true if any has changed.
    pub(crate) fn merge(&mut self, other: Self) -> bool {
        let mut has_changed = false;
        let mut raise = |own: &mut u64, to: u64| {
            has_changed |= to > *own;
            *own = to.max(*own);
        };
        raise(&mut self.stamp, other.stamp);
        raise(&mut self.base, other.base);
        for (range, writers) in other.ranges {
            let own = self.ranges.entry(range).or_default();
            for (writer, last) in writers {
                raise(own.entry(writer).or_default(), last);
            }
        }
        has_changed
    }

    /// Removes the entries that `covered` has too.
    pub(crate) fn remove(&mut self, covered: &Self) {
        self.ranges.retain(|range, writers| {
            if let Some(covered) = covered.ranges.get(range) {
                writers.retain(|writer, last| covered.get(writer).is_none_or(|it| it < last));
            }
            !writers.is_empty()
        });
    }
}

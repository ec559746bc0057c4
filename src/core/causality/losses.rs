//! Detects and reports writes in a client's metadata that the replica has lost (protocol §7).
//!
//! A write is *lost* if the watermark has passed it and the vector clock does not cover it. The
//! write may still return with a forgotten node or a disk; the clock then covers it, and it is not
//! reported any more.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;

/// For each writer, the interval `(after, upto]` of timestamps in which its writes are lost.
pub type LostWrites = BTreeMap<Writer, (Timestamp, Timestamp)>;

/// Formats the `"lost"` field of a response: the first and last lost timestamp of each writer. If
/// `base` is given, the key `*` reports all writes up to `base` as lost.
pub fn lost_to_json(lost: &LostWrites, base: Option<Timestamp>) -> String {
    let base = base.map(|base| format!(r#""*":[0,{base}]"#));
    let lost = lost.iter().map(|(writer, (after, upto))| {
        let first = after.next();
        format!(r#""{}":[{first},{upto}]"#, writer.label())
    });
    format!(
        "{{{}}}",
        base.into_iter().chain(lost).collect::<Vec<_>>().join(",")
    )
}

/// How far back the record of writes reaches for a set of slots. This decides which writes are
/// reported to clients as lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HistoryBounds {
    /// Marks when the slots started empty: the first value that their watermark took afterwards, or
    /// zero until it has one.
    pub origin: Timestamp,
    /// The vector clock may lack writers that ended at or before this timestamp, because it was
    /// rebuilt from a data directory in the old format 1. Zero otherwise.
    pub untracked_upto: Timestamp,
}

impl HistoryBounds {
    /// True if the writes up to `base`, a timestamp from client metadata, are lost because the
    /// slots started empty after it.
    pub fn is_base_lost(self, base: Timestamp) -> bool {
        base > Timestamp::ZERO && base <= self.origin
    }

    /// Merges another replica's bounds for the same slots. The earlier `origin` (time of the empty
    /// start) wins, so data that returns after an empty start is not reported as lost.
    pub fn merge(&mut self, other: Self) {
        let origins = [self.origin, other.origin].into_iter();
        let earliest = origins.filter(|origin| *origin > Timestamp::ZERO).min();
        self.origin = earliest.unwrap_or_default();
        self.untracked_upto = self.untracked_upto.max(other.untracked_upto);
    }

    /// Merges the bounds of other slots. The later `origin` (time of the empty start) wins, so that
    /// no loss goes unreported.
    pub fn unite(&mut self, other: Self) {
        self.origin = self.origin.max(other.origin);
        self.untracked_upto = self.untracked_upto.max(other.untracked_upto);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn since(ms: u64) -> HistoryBounds {
        HistoryBounds {
            origin: Timestamp::from_ms(ms),
            ..HistoryBounds::default()
        }
    }

    #[test]
    fn a_base_from_before_an_empty_start_is_lost_until_older_data_returns() {
        let (mut history, base) = (since(900), Timestamp::from_ms(500));
        assert!(history.is_base_lost(base) && !history.is_base_lost(Timestamp::ZERO));
        history.merge(HistoryBounds::default());
        assert!(history.is_base_lost(base), "an empty replica adds nothing");
        history.merge(since(100));
        assert!(!history.is_base_lost(base));
    }

    #[test]
    fn the_history_of_other_slots_does_not_hide_a_loss() {
        let mut history = since(100);
        history.unite(since(900));
        assert!(history.is_base_lost(Timestamp::from_ms(500)));
    }

    #[test]
    fn lost_writes_are_reported_as_inclusive_intervals() {
        let interval = (Timestamp::from_ms(1), Timestamp::from_ms(2));
        let lost = LostWrites::from([(crate::core::testing::writer(1), interval)]);
        assert_eq!(
            lost_to_json(&lost, Some(Timestamp::from_ms(3))),
            r#"{"*":[0,3072],"10.0.0.1:8090@3e9000":[1025,2048]}"#
        );
    }
}

//! Detects the lost writes that a client's metadata depends on, and reports them (protocol §7).
//!
//! A write is *lost* if the replica never applied it and no longer waits for it. In other words,
//! the vector clock does not cover the write, but the watermark has passed it. A lost write can
//! still arrive, if a node or a disk that holds it comes back. The replica then stops reporting it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;

/// For each writer, the interval `(after, upto]` of timestamps in which that writer's writes are
/// lost.
pub type LostWrites = BTreeMap<Writer, (Timestamp, Timestamp)>;

/// Formats the `"lost"` field of a response. The field lists the first and last lost timestamp of
/// each writer. If `base` is given, an extra entry `*` says that all writes up to that timestamp
/// are lost.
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

/// Records how far back a replica's knowledge of writes reaches, for a set of slots (parts of the
/// key space). The replica uses these bounds to decide which writes it reports to clients as lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct HistoryBounds {
    /// The time at which the slots started without data. This field is zero until the slots first
    /// get a watermark. It is then set to a timestamp that is at least as high as that watermark
    /// and all other known watermarks.
    pub origin: Timestamp,
    /// Zero, unless the vector clock was rebuilt from a data directory in the old format 1. A
    /// rebuilt clock may lack the writers that ended at or before this timestamp.
    pub untracked_upto: Timestamp,
}

impl HistoryBounds {
    /// True if the slots started without data at or after `base`, so that the writes up to `base`
    /// are lost. `base` comes from a client's metadata: the client depends on all writes up to
    /// `base`.
    pub fn is_base_lost(self, base: Timestamp) -> bool {
        base > Timestamp::ZERO && base <= self.origin
    }

    /// Merges another replica's bounds for the same slots. Keeps the earlier non-zero `origin`, the
    /// time at which the slots started without data. Older data that the other replica supplies is
    /// then no longer reported as lost.
    pub fn merge(&mut self, other: Self) {
        let origins = [self.origin, other.origin].into_iter();
        let earliest = origins.filter(|origin| *origin > Timestamp::ZERO).min();
        self.origin = earliest.unwrap_or_default();
        self.untracked_upto = self.untracked_upto.max(other.untracked_upto);
    }

    /// Merges the bounds of a different set of slots, so that the result describes both sets. Keeps
    /// the later `origin`, the time at which the slots started without data. The replica then still
    /// reports the losses of both sets.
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
        let mut history = since(900);
        let base = Timestamp::from_ms(500);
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

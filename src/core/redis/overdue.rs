//! Tracks the writers whose writes the node session has stopped waiting for (ADR 42). The node
//! session is the one causal client that all Redis connections of a node share.
//!
//! After a partition heals, no owner has the writes of both sides until the repair ends. If the
//! session depended on writes from both sides and did not skip them, each of its requests would
//! wait until it timed out.

use std::collections::BTreeMap;

use crate::core::Millis;
use crate::core::id::writer::Writer;
use crate::core::metadata::Metadata;
use crate::core::write::Dependencies;

/// The node session waits for a writer's writes again once no request has skipped them for this
/// long.
const OVERDUE_MS: Millis = 5_000;

/// For each writer, the last time at which a request stopped waiting for that writer's writes.
#[derive(Debug, Default)]
pub(crate) struct OverdueWriters(BTreeMap<Writer, Millis>);

impl OverdueWriters {
    /// Records that a request has skipped `missing`.
    pub(crate) fn record(&mut self, missing: &Dependencies, now: Millis) {
        self.0
            .retain(|_, skipped_at| now < *skipped_at + OVERDUE_MS);
        self.0
            .extend(missing.clock.iter().map(|(writer, _)| (writer, now)));
    }

    pub(crate) fn contains(&self, writer: Writer, now: Millis) -> bool {
        self.0
            .get(&writer)
            .is_some_and(|skipped_at| now < skipped_at + OVERDUE_MS)
    }
}

/// The writes that the node session last failed to add to its dependencies, because those writes
/// did not arrive in time. The writes come from another causal history, such as the history of the
/// global keys.
#[derive(Debug, Default)]
pub(crate) struct UnadoptedWrites {
    writes: Metadata,
    writers: OverdueWriters,
}

impl UnadoptedWrites {
    /// Records that the session could not adopt `writes`, because the owners lacked `missing`.
    pub(crate) fn record(&mut self, writes: Metadata, missing: &Dependencies, now: Millis) {
        self.writes = writes;
        self.writers.record(missing, now);
    }

    /// Returns the writes that the session failed to add to its dependencies. Returns `None` unless
    /// a writer of `missing` has recently been a cause of that failure.
    pub(crate) fn preceding(&self, missing: &Dependencies, now: Millis) -> Option<Metadata> {
        let mut writers = missing.clock.iter().map(|(writer, _)| writer);
        writers
            .any(|it| self.writers.contains(it, now))
            .then(|| self.writes.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::id::timestamp::Timestamp;
    use crate::core::testing::writer;

    #[test]
    fn a_writer_is_overdue_only_while_requests_keep_skipping_it() {
        let mut missing = Dependencies::default();
        missing.clock.raise(writer(1), Timestamp::from_ms(1));
        let mut overdue = OverdueWriters::default();
        overdue.record(&missing, 0);
        overdue.record(&missing, 10);
        assert!(overdue.contains(writer(1), OVERDUE_MS));
        assert!(!overdue.contains(writer(1), OVERDUE_MS + 10));
        assert!(!overdue.contains(writer(2), 10));
    }
}

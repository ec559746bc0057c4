//! Decides which of its dependencies the node session waits for (ADR 44).
//!
//! The node session is the one causal client that all Redis connections of a node share. The
//! session skips the writes that will not arrive soon. It does so by giving their writer a *cap*: a
//! request waits only for that writer's writes up to the cap. The site's own writes are never
//! capped, and are skipped only if no running node has them.

use std::sync::Arc;

use super::overdue::{OverdueWriters, UnadoptedWrites};
use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;
use crate::core::metadata::Metadata;
use crate::core::metadata::waiver::{Backlog, Waiver, WriterCaps};
use crate::core::write::Dependencies;

/// How long the node session caches the replica's backlog report. That report names the writes that
/// the replica does not expect to receive soon.
const BACKLOG_VALID_MS: Millis = 100;

/// The causal history of the node session: the writes that the session has seen and made, and the
/// writes for which the session does not wait.
#[derive(Debug, Default)]
pub(crate) struct ClientHistory {
    pub(crate) metadata: Metadata,
    /// The site's own writes, while this node is the home or runs commands for one.
    pub(crate) written: Clock,
    pub(crate) overdue: OverdueWriters,
    pub(crate) unadopted: UnadoptedWrites,
    /// The last time at which an owner refused a write because the owner's store was full.
    pub(crate) store_full_at: Option<Millis>,
    backlog: Backlog,
    backlog_valid_until: Millis,
}

/// One attempt to execute a request of the node session.
#[derive(Debug)]
pub(crate) struct SessionAttempt<'a> {
    pub(crate) deps: &'a Dependencies,
    /// The writers whose writes did not arrive while earlier attempts of this request waited.
    pub(crate) given_up: &'a WriterCaps,
    pub(crate) is_last: bool,
    /// True if the request belongs to a group (such as a transaction) that has already made a
    /// write.
    pub(crate) continues_group: bool,
}

impl ClientHistory {
    /// Adds to `waiver` all further writes that `attempt` does not wait for. On entry, `waiver` has
    /// the writes of members that are down. Returns for each skipped writer the last write that is
    /// still awaited.
    pub(crate) fn extend_waiver(
        &mut self,
        waiver: &mut Waiver,
        attempt: &SessionAttempt<'_>,
        now: Millis,
    ) -> WriterCaps {
        let deps = attempt.deps;
        let is_waived = |writer: &Writer, own| waiver.missing.clock.get(writer) >= own;
        self.written.retain(|writer, own| !is_waived(writer, own));
        let given_up = self.sparing_own_writes(attempt.given_up.clone());
        waiver.skip(&given_up, deps);
        if !waiver.missing.is_empty() {
            self.overdue.record(&waiver.missing, now);
        }
        let mut skipped = self.sparing_own_writes(self.caps());
        skipped.extend(given_up);
        waiver.skip(&skipped, deps);
        // On the last attempt of a transaction that has already written, skip `deps.base` (the
        // timestamp that stands for old dependencies), because a refusal would leave the
        // transaction half done. The wait for `base` may never end: one of the transaction's own
        // responses may have raised it, and the watermark cannot advance to it while the
        // transaction defers the replica's ticks.
        if attempt.is_last && attempt.continues_group {
            waiver.skip_base(deps);
        }
        skipped
    }

    /// Drops each writer's writes after its timestamp in `caps`, because the site has given them
    /// up.
    pub(crate) fn drop_writes(&mut self, caps: &WriterCaps) {
        let lower = |clock: &mut Clock| {
            let capped = |(writer, at): (Writer, Timestamp)| {
                (writer, caps.get(&writer).map_or(at, |cap| at.min(*cap)))
            };
            *clock = clock.iter().map(capped).collect();
        };
        lower(&mut self.written);
        lower(&mut Arc::make_mut(&mut self.metadata.deps).clock);
    }

    /// Raises the limits in `caps`, so that a request waits for all of the site's own writes.
    fn sparing_own_writes(&self, mut caps: WriterCaps) -> WriterCaps {
        for (writer, cap) in &mut caps {
            *cap = self.written.get(writer).max(*cap);
        }
        caps
    }

    /// True if the replica's latest backlog names a shard that is far behind, or a link that
    /// withholds writes.
    pub(crate) fn has_backlog(&self) -> bool {
        !(self.backlog.caps.is_empty() && self.backlog.withholding.is_empty())
    }

    pub(crate) fn needs_backlog(&self, now: Millis) -> bool {
        now >= self.backlog_valid_until
    }

    pub(crate) fn outdate_backlog(&mut self) {
        self.backlog_valid_until = 0;
    }

    pub(crate) fn set_backlog(&mut self, backlog: Backlog, now: Millis) {
        self.backlog = backlog;
        self.backlog_valid_until = now + BACKLOG_VALID_MS;
    }

    /// Returns the last write to wait for, for each writer that is far ahead of the nearest owners
    /// or whose link withholds writes.
    fn caps(&self) -> WriterCaps {
        let mut caps = self.backlog.caps.clone();
        for (writer, _) in self.metadata.deps.clock.iter() {
            if self.backlog.withholding.contains(&writer.member) {
                let had = self.backlog.withheld_caps.get(&writer);
                caps.entry(writer)
                    .or_insert(had.copied().unwrap_or_default());
            }
        }
        caps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::writer;

    #[test]
    fn only_the_last_attempt_of_a_group_that_has_written_skips_a_base_without_a_missing_writer() {
        let base = Timestamp::from_ms(5);
        let base_sent = |is_last, continues_group| {
            let mut metadata = Metadata::default();
            metadata.raise_base(base);
            let attempt = SessionAttempt {
                deps: &metadata.deps,
                given_up: &WriterCaps::new(),
                is_last,
                continues_group,
            };
            let mut waiver = Waiver::default();
            ClientHistory::default().extend_waiver(&mut waiver, &attempt, 0);
            waiver.lower(&mut metadata);
            let sent = metadata.deps.base;
            waiver.restore(&mut metadata);
            assert_eq!(metadata.deps.base, base, "the session keeps its dependency");
            sent
        };
        assert_eq!(base_sent(true, true), Timestamp::ZERO);
        assert_eq!(base_sent(false, true), base);
        assert_eq!(base_sent(true, false), base);
    }

    #[test]
    fn no_cap_hides_a_write_of_the_site() {
        let [own, foreign] = [1, 2].map(writer);
        let [early, late] = [1, 6].map(Timestamp::from_ms);
        let caps = WriterCaps::from([(own, early), (foreign, early)]);
        let deps = Dependencies {
            base: Timestamp::ZERO,
            clock: [(own, late), (foreign, late)].into_iter().collect(),
        };
        let none = WriterCaps::new();
        for (behind, given_up) in [(&caps, &none), (&none, &caps)] {
            let mut history = ClientHistory::default();
            history.written.raise(own, late);
            let backlog = Backlog {
                caps: behind.clone(),
                ..Backlog::default()
            };
            history.set_backlog(backlog, 0);
            let attempt = SessionAttempt {
                deps: &deps,
                given_up,
                is_last: false,
                continues_group: false,
            };
            let awaited = history.extend_waiver(&mut Waiver::default(), &attempt, 0);
            assert_eq!(awaited, WriterCaps::from([(own, late), (foreign, early)]));
        }
    }
}

//! Decides which of its dependencies the node session waits for (ADR 44).
//!
//! The node session is the one causal client that all Redis connections of a node share. The
//! session skips the writes that will not arrive soon. It does so by giving their writer a *cap*: a
//! request waits only for that writer's writes up to the cap.

use super::overdue::{OverdueWriters, UnadoptedWrites};
use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId, Writer};
use crate::core::id::{Address, Scope};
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
    /// The session's own writes, except those for which it has stopped waiting.
    pub(crate) written: Clock,
    pub(crate) overdue: OverdueWriters,
    pub(crate) unadopted: UnadoptedWrites,
    /// True if the session waits even for writes that a link is withholding. This flag is set for
    /// the session of the global keys.
    pub(crate) awaits_withheld: bool,
    /// The time since which this node has lacked some of the session's dependencies, although
    /// another owner has those writes.
    pub(crate) lagging_since: Option<Millis>,
    /// The last time at which an owner refused a write because the owner's store was full.
    pub(crate) store_full_at: Option<Millis>,
    /// For each scope, the writes made by that scope's decisions (commands that can grant a lock).
    /// Most stable writes, which all replicas have, are left out.
    decided: [Clock; Scope::ALL.len()],
    backlog: Backlog,
    backlog_valid_until: Millis,
}

/// One attempt to execute a request of the node session.
#[derive(Debug)]
pub(crate) struct SessionAttempt<'a> {
    pub(crate) deps: &'a Dependencies,
    /// The scope of the command if it is a decision, a command that can grant a lock.
    pub(crate) decides: Option<Scope>,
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
        let SessionAttempt { deps, decides, .. } = *attempt;
        if decides == Some(Scope::Site) {
            self.forgo_decisions(&waiver.missing);
        }
        let given_up = self.sparing_decisions(decides, attempt.given_up.clone());
        waiver.skip(&given_up, deps);
        self.give_up(&waiver.missing, now);
        let mut skipped = self.sparing_decisions(decides, self.caps());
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

    /// Records that a request skips `missing`, because the writers of those writes are down or
    /// overdue.
    fn give_up(&mut self, missing: &Dependencies, now: Millis) {
        if !missing.is_empty() {
            self.overdue.record(missing, now);
            self.written
                .retain(|writer, own| missing.clock.get(writer) < own);
        }
    }

    /// Records `writes` as made by decisions in `scope`. The session's metadata must already
    /// include these writes.
    pub(crate) fn add_decided(
        &mut self,
        scope: Scope,
        writes: impl IntoIterator<Item = (Writer, Timestamp)>,
    ) {
        let decided = &mut self.decided[scope as usize];
        for (writer, timestamp) in writes {
            decided.raise(writer, timestamp);
        }
        decided.retain(|writer, _| self.metadata.deps.clock.get(writer) > Timestamp::ZERO);
    }

    /// Records that a decision (a command that can grant a lock) in the site's scope skips the
    /// writes in `missing`, because their writers are down. Later decisions then do not wait for
    /// those writes either, even when their writers return.
    fn forgo_decisions(&mut self, missing: &Dependencies) {
        self.decided[Scope::Site as usize]
            .retain(|writer, _| missing.clock.get(writer) == Timestamp::ZERO);
    }

    pub(crate) fn decided(&self, scope: Scope) -> &Clock {
        &self.decided[scope as usize]
    }

    /// Raises the limits in `caps`, so that a new decision (a command that can grant a lock) waits
    /// for all writes of earlier decisions in `scope`. Returns `caps` unchanged if `scope` is
    /// `None`.
    fn sparing_decisions(&self, scope: Option<Scope>, mut caps: WriterCaps) -> WriterCaps {
        if let Some(scope) = scope {
            for (writer, cap) in &mut caps {
                *cap = self.decided(scope).get(writer).max(*cap);
            }
        }
        caps
    }

    /// True if the replica's latest backlog names a shard that is far behind, or a link that
    /// withholds writes.
    pub(crate) fn has_backlog(&self) -> bool {
        !(self.backlog.caps.is_empty() && self.backlog.withholding.is_empty())
    }

    pub(crate) fn is_withholding(&self, peer: Address) -> bool {
        self.backlog
            .withholding
            .iter()
            .any(|it| it.address() == peer)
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

    /// Returns the writer that is most likely to have all the session's writes in `shard`. The
    /// first choice is a [stand-in](Self::is_stand_in), a writer that has writes of the session
    /// which the nearest owners lack. Next comes a writer at one of the healthy nodes in `fit`, and
    /// then the writer of the latest write. The latest write alone proves little: during a repair,
    /// an owner can accept a write in one slot while it lacks earlier writes in another slot.
    pub(crate) fn best_writer(&self, shard: ShardRange, fit: &[Address]) -> Option<Writer> {
        let in_shard = self
            .written
            .write_ids()
            .filter(|it| it.writer.range == shard);
        let is_fit = |writer: Writer| fit.contains(&writer.member.address());
        let best = in_shard.max_by_key(|it| (self.is_stand_in(&it.writer), is_fit(it.writer), *it));
        best.map(|it| it.writer)
    }

    /// Returns the node among `owners` that has made the session's latest dependency in `shard`.
    /// That node had the earlier dependencies at the time, even if the write came from another
    /// session, such as the session of the global keys.
    pub(crate) fn latest_author(&self, shard: ShardRange, owners: &[Address]) -> Option<Address> {
        let writes = self.metadata.deps.clock.write_ids();
        let author = |write: WriteId| write.writer.member.address();
        let in_shard =
            writes.filter(|it| it.writer.range == shard && owners.contains(&author(*it)));
        in_shard.max().map(author)
    }

    /// True if `writer` stands in for the nearest owners: `writer` has made a write for the
    /// session, and the nearest owners lack that write in some slots.
    fn is_stand_in(&self, writer: &Writer) -> bool {
        let cap = self.backlog.caps.get(writer);
        cap.is_some_and(|cap| self.written.get(writer) > *cap)
    }

    /// Returns for each lagging writer the last write to wait for. These caps never make the
    /// session skip one of its own writes.
    ///
    /// A [stand-in](Self::is_stand_in) is a writer that has served the session in place of the
    /// nearest owners. It keeps serving the session, and may lack the writes of those owners. From
    /// the other writers in the stand-in's shard, the session therefore awaits only the session's
    /// own writes. The same rule applies to a writer whose link withholds writes.
    fn caps(&self) -> WriterCaps {
        let mut caps = self.backlog.caps.clone();
        let mut stand_ins: Vec<Writer> = caps.keys().copied().collect();
        stand_ins.retain(|it| self.is_stand_in(it));
        for (writer, _) in self.metadata.deps.clock.iter() {
            if stand_ins.iter().any(|it| it.range == writer.range) {
                caps.insert(writer, self.written.get(&writer));
            }
        }
        caps.retain(|writer, _| !stand_ins.contains(writer));
        for (writer, _) in self.metadata.deps.clock.iter() {
            if self.backlog.withholding.contains(&writer.member) && !self.awaits_withheld {
                let had = self
                    .backlog
                    .withheld_caps
                    .get(&writer)
                    .copied()
                    .unwrap_or_default();
                caps.entry(writer)
                    .or_insert(had.max(self.written.get(&writer)));
            }
        }
        caps
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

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
                decides: Some(Scope::Site),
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
    fn no_cap_hides_an_own_write_whichever_owner_has_taken_the_latest() {
        let [near, far] = [1, 2].map(writer);
        let mut history = ClientHistory::default();
        let backlog = WriterCaps::from([(far, Timestamp::from_ms(1))]);
        history.set_backlog(
            Backlog {
                caps: backlog.clone(),
                ..Backlog::default()
            },
            0,
        );
        let mut caps_after = |writer, ms| {
            let timestamp = Timestamp::from_ms(ms);
            history.written.raise(writer, timestamp);
            Arc::make_mut(&mut history.metadata.deps)
                .clock
                .raise(writer, timestamp);
            history.caps()
        };
        assert_eq!(caps_after(near, 5), backlog);
        let near_upto = |ms| WriterCaps::from([(near, Timestamp::from_ms(ms))]);
        assert_eq!(caps_after(far, 6), near_upto(5));
        assert_eq!(caps_after(near, 7), near_upto(7));
        let both = [near, far].map(|it| it.member.address());
        assert_eq!(history.best_writer(near.range, &both), Some(far));
        history.set_backlog(Backlog::default(), 0);
        assert_eq!(history.best_writer(near.range, &both), Some(near));
        assert_eq!(history.best_writer(near.range, &both[1..]), Some(far));
    }
}

//! Decides which of its dependencies a node's node session waits for (ADR 44).

use super::overdue::{OverdueWriters, UnadoptedWrites};
use crate::core::Millis;
use crate::core::clock::Clock;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId, Writer};
use crate::core::id::{Address, Scope};
use crate::core::metadata::Metadata;
use crate::core::metadata::waiver::{Backlog, Waiver, WriterCaps};
use crate::core::write::Dependencies;

/// The replica's report on its backlog is used for this long.
const BACKLOG_VALID_MS: Millis = 100;

/// The writes that the client has seen and made, and those for which it does not wait.
#[derive(Debug, Default)]
pub(crate) struct ClientHistory {
    pub(crate) metadata: Metadata,
    /// The client's own writes, apart from those that it has given up.
    pub(crate) written: Clock,
    pub(crate) overdue: OverdueWriters,
    pub(crate) unadopted: UnadoptedWrites,
    /// True if the client waits for a link that withholds writes, as that of the global keys does.
    pub(crate) awaits_withheld: bool,
    /// Since when this node has lacked dependencies of the client that another owner has.
    pub(crate) lagging_since: Option<Millis>,
    /// The time of the latest write that an owner has refused for lack of room.
    pub(crate) store_full_at: Option<Millis>,
    /// The writes of the decisions in each scope, apart from most stable ones.
    decided: [Clock; Scope::ALL.len()],
    backlog: Backlog,
    backlog_valid_until: Millis,
}

/// One attempt of a request of the node session.
#[derive(Debug)]
pub(crate) struct SessionAttempt<'a> {
    pub(crate) deps: &'a Dependencies,
    /// The scope of the command, if it is a decision.
    pub(crate) decides: Option<Scope>,
    /// The writers for which earlier attempts have waited in vain.
    pub(crate) given_up: &'a WriterCaps,
    pub(crate) is_last: bool,
    /// True if the request belongs to a group that has already written.
    pub(crate) continues_group: bool,
}

impl ClientHistory {
    /// Adds to `waiver`, which has the writes of members that are down, all others that `attempt`
    /// does not wait for. Returns the caps of their writers.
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
        // A span holds back the ticks that advance the watermark, so a group may never reach a base
        // that one of its own responses has brought. A refusal would leave half of the group.
        if attempt.is_last && attempt.continues_group {
            waiver.skip_base(deps);
        }
        skipped
    }

    /// Records that a request skips `missing`, because its writers are down or overdue.
    fn give_up(&mut self, missing: &Dependencies, now: Millis) {
        if !missing.is_empty() {
            self.overdue.record(missing, now);
            self.written
                .retain(|writer, own| missing.clock.get(writer) < own);
        }
    }

    /// Records writes of decisions. The metadata must already include them.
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

    /// Records that a site's decision skips `missing`, whose writers are down. Later ones then do
    /// not wait for those writes either, when their writers return.
    fn forgo_decisions(&mut self, missing: &Dependencies) {
        self.decided[Scope::Site as usize]
            .retain(|writer, _| missing.clock.get(writer) == Timestamp::ZERO);
    }

    pub(crate) fn decided(&self, scope: Scope) -> &Clock {
        &self.decided[scope as usize]
    }

    /// Raises `caps`, so that a decision in `scope` waits for the earlier ones.
    fn sparing_decisions(&self, scope: Option<Scope>, mut caps: WriterCaps) -> WriterCaps {
        if let Some(scope) = scope {
            for (writer, cap) in &mut caps {
                *cap = self.decided(scope).get(writer).max(*cap);
            }
        }
        caps
    }

    /// True if the latest report named a shard that is far behind, or a link that withholds writes.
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

    /// Returns the writer that is most likely to have all the client's writes in `shard`: one that
    /// [stands in](Self::is_stand_in), else a `fit` one, and of those the latest. An owner in a
    /// repair can take a write in one slot while it lacks the earlier ones in another.
    pub(crate) fn best_writer(&self, shard: ShardRange, fit: &[Address]) -> Option<Writer> {
        let in_shard = self
            .written
            .write_ids()
            .filter(|it| it.writer.range == shard);
        let is_fit = |writer: Writer| fit.contains(&writer.member.address());
        let best = in_shard.max_by_key(|it| (self.is_stand_in(&it.writer), is_fit(it.writer), *it));
        best.map(|it| it.writer)
    }

    /// Returns the one of `owners` that has made the latest write in `shard` on which the client
    /// depends. It had the earlier ones then, even if another history, such as the global one,
    /// wrote.
    pub(crate) fn latest_author(&self, shard: ShardRange, owners: &[Address]) -> Option<Address> {
        let writes = self.metadata.deps.clock.write_ids();
        let author = |write: WriteId| write.writer.member.address();
        let in_shard =
            writes.filter(|it| it.writer.range == shard && owners.contains(&author(*it)));
        in_shard.max().map(author)
    }

    /// True if `writer` has taken a write of the client that the nearest owners lack in some slots.
    fn is_stand_in(&self, writer: &Writer) -> bool {
        let cap = self.backlog.caps.get(writer);
        cap.is_some_and(|cap| self.written.get(writer) > *cap)
    }

    /// Returns the caps of the backlog, none of which hides one of the client's own writes.
    ///
    /// A [stand-in](Self::is_stand_in) goes on serving the client, and may lack the writes of the
    /// nearest owners. Of the other writers in its shard, the client therefore awaits only its own
    /// writes. The same holds for a writer whose link withholds writes.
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

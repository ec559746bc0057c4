//! Judges the expiry of plain keys by the clocks, which the checker does not know (protocol §15).
//!
//! The checker takes an expiry for a DELETE that may happen at any time, and is final. This module
//! adds one rule and one excuse:
//!
//! - A value is hidden at most twice the drift before its deadline, by the time of a serving node
//!   that a majority supports. It is removed only once the clocks of a majority have passed it.
//! - A value may be read again after its expiry in a request whose `stamp` is past that deadline,
//!   and more than twice the drift ahead of the serving node's time. The node ignores such a stamp.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use causet::checker::{Absence, Action, History, Operation, OperationId, Outcome};
use causet::core::clock::wall_time::TimeSupport;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;

use super::clock::EPOCH_MS;
use super::ledger::{RecordedRead, RecordedWrite};
use super::violation::Violation;

/// Twice the default of `--max-drift-ms`.
const TOLERANCE_MS: u64 = 120_000;

/// The facts of a run beyond its history.
pub(super) struct ExpiryJudge<'a> {
    /// The writes of plain keys.
    pub(super) writes: &'a [RecordedWrite],
    pub(super) reads: &'a [RecordedRead],
    /// The writes that a reader may miss.
    pub(super) excused: &'a BTreeSet<WriteId>,
    /// The request of each acknowledged write.
    pub(super) acknowledged: &'a BTreeMap<WriteId, OperationId>,
    /// The `stamp` of each request. That of a snapshot is the one of its cut.
    pub(super) stamps: &'a BTreeMap<OperationId, Timestamp>,
    /// The most by which any clock or timestamp was ahead of the virtual time.
    pub(super) highest_offset_ms: i64,
    /// The most by which the clocks of a majority were ahead of it.
    pub(super) majority_offset_ms: i64,
}

impl<'a> ExpiryJudge<'a> {
    /// Returns a violation if a value was absent too early. Takes the excused reads out of
    /// `history`, and returns their number.
    pub(super) fn judge(&self, history: &mut History) -> (Option<Violation>, u64) {
        let expiring = self.writes.iter().filter(|it| it.deadline.is_some());
        let keys: BTreeSet<&str> = expiring.map(|it| it.key.as_str()).collect();
        let mut violation = None;
        let mut excused = Vec::new();
        for key in keys {
            let known = self.latest_known(&history.operations, key);
            let of_key = history.operations.iter().filter(|it| it.key == key);
            for (read, latest) in of_key.map(|it| (it, known[&it.id])) {
                match (&read.outcome, latest) {
                    (Outcome::Absent(_), Some(put)) if self.is_absent_too_early(read, put) => {
                        let text = format!("{read:?} did not find {put:?}");
                        violation.get_or_insert(Violation::new("expired too early", text));
                    }
                    (Outcome::Found { value }, _) => {
                        let put = self.put_of(value).filter(|put| {
                            let stamp = self.stamps.get(&read.id).copied().unwrap_or_default();
                            latest.is_none_or(|it| it.id <= put.id)
                                && self.may_return(put, stamp, period_of(read))
                        });
                        excused.extend(put.map(|put| (read.id, put.id)));
                    }
                    _ => {}
                }
            }
        }
        for (id, put) in &excused {
            let read = history.operations.iter_mut().find(|it| it.id == *id);
            let read = read.expect("the read is in the history");
            // The read still orders its client's requests, and still follows the PUT.
            read.key = format!("{} after its expiry", read.key);
            read.outcome = Outcome::Absent(Absence::Initial);
            read.action = Action::Get;
            let put = self.acknowledged.get(put).filter(|it| *it < id);
            read.parents
                .extend(put.filter(|it| !read.parents.contains(it)));
        }
        (violation, excused.len() as u64)
    }

    /// Returns the PUT with this value.
    pub(super) fn put_of(&self, value: &str) -> Option<&'a RecordedWrite> {
        (self.writes.iter()).find(|it| it.value.as_deref() == Some(value))
    }

    /// True if a request with this `stamp`, in this period of virtual time, has the excuse for
    /// reading the value of `put`.
    pub(super) fn may_return(
        &self,
        put: &RecordedWrite,
        stamp: Timestamp,
        period: RangeInclusive<u64>,
    ) -> bool {
        let ignores_stamp =
            |it: &RecordedRead| stamp > Timestamp::from_ms(it.wall.ms + TOLERANCE_MS);
        put.deadline.is_some_and(|deadline| deadline <= stamp)
            && self.serving(put, period).any(ignores_stamp)
    }

    fn is_absent_too_early(&self, read: &Operation, put: &RecordedWrite) -> bool {
        let period = period_of(read);
        let clock_ms = |offset_ms: i64| (EPOCH_MS + offset_ms).unsigned_abs() + period.end();
        let limits = self
            .serving(put, period.clone())
            .map(|it| match it.wall.support {
                TimeSupport::Majority => it.wall.ms + TOLERANCE_MS,
                TimeSupport::OwnClock | TimeSupport::Pending => u64::MAX,
            });
        let hidden_upto_ms = limits
            .max()
            .unwrap_or(0)
            .min(clock_ms(self.highest_offset_ms));
        let expired_upto_ms = hidden_upto_ms.max(clock_ms(self.majority_offset_ms));
        let explains = |it: &RecordedWrite| {
            it.is_delete() || it.deadline.is_some_and(|it| it.ms() <= expired_upto_ms)
        };
        let mut later = self
            .writes
            .iter()
            .filter(|it| it.key == put.key && it.id >= put.id);
        // Without any removal that could explain the read, the checker reports it.
        later.clone().any(RecordedWrite::is_removal) && !later.any(explains)
    }

    /// Returns the reads of a store that may have served a request for the key of `write`.
    fn serving(
        &self,
        write: &RecordedWrite,
        period: RangeInclusive<u64>,
    ) -> impl Iterator<Item = &'a RecordedRead> {
        let first = self.reads.partition_point(|it| it.at_ms < *period.start());
        let during = self.reads[first..].iter();
        let during = during.take_while(move |it| period.contains(&it.at_ms));
        during.filter(|it| it.key.as_ref().is_none_or(|key| *key == write.key))
    }

    /// Returns, for each operation, the latest write of `key` that its client must not miss.
    fn latest_known(
        &self,
        operations: &[Operation],
        key: &str,
    ) -> BTreeMap<OperationId, Option<&'a RecordedWrite>> {
        let of_key = self.writes.iter().filter(|it| it.key.as_str() == key);
        let binding: Vec<_> = of_key.filter(|it| !self.excused.contains(&it.id)).collect();
        let mut before = BTreeMap::new();
        let mut after: BTreeMap<OperationId, Option<&RecordedWrite>> = BTreeMap::new();
        for operation in operations {
            let parents = operation.parents.iter();
            let inherited = parents
                .filter_map(|it| *after.get(it)?)
                .max_by_key(|it| it.id);
            let is_observed = |write: &&RecordedWrite| match &operation.outcome {
                Outcome::Found { value } => write.value.as_ref() == Some(value),
                _ => self.acknowledged.get(&write.id) == Some(&operation.id),
            };
            let candidates = binding.iter().copied().filter(|_| operation.key == key);
            let known = candidates.filter(is_observed).chain(inherited);
            after.insert(operation.id, known.max_by_key(|it| it.id));
            before.insert(operation.id, inherited);
        }
        before
    }
}

fn period_of(operation: &Operation) -> RangeInclusive<u64> {
    operation.start_ms..=operation.end_ms.unwrap_or(operation.start_ms)
}

#[cfg(test)]
mod tests {
    use causet::checker::{self, Kind};
    use causet::core::clock::wall_time::WallTime;
    use causet::core::id::Key;

    use super::*;
    use crate::testing::write_id;

    const NOW_MS: u64 = EPOCH_MS.unsigned_abs();

    /// One client writes a value with this TTL, finds it absent, and may read it again.
    struct Story {
        ttl_ms: u64,
        /// How far the stamp of the last read is ahead of the serving node. `None` omits that read.
        stamp_ahead_ms: Option<u64>,
        /// True if the client also deletes the key before the last read.
        deletes: bool,
        /// The support for the time of the node that hides the value.
        support: TimeSupport,
    }

    /// An isolated node, a day ahead, hides a value that has an hour to live.
    const EXCUSED: Story = Story {
        ttl_ms: 3_600_000,
        stamp_ahead_ms: Some(86_400_000),
        deletes: false,
        support: TimeSupport::OwnClock,
    };

    fn recorded(ms: u64, value: Option<&str>, deadline_ms: Option<u64>) -> RecordedWrite {
        RecordedWrite {
            value: value.map(str::to_owned),
            deadline: deadline_ms.map(Timestamp::from_ms),
            ..RecordedWrite::blank(write_id(1, ms), Key::new("k").unwrap())
        }
    }

    impl Story {
        fn history(&self) -> History {
            let value = || "1".to_owned();
            let done = || Outcome::Acknowledged { identity: None };
            let step = |id: u64, action, outcome, parent: Option<u64>| Operation {
                start_ms: id,
                end_ms: Some(id),
                parents: Vec::from_iter(parent.map(OperationId)),
                ..Operation::new(id, "k", action, outcome)
            };
            let mut operations = vec![
                step(0, Action::Put { value: value() }, done(), None),
                step(1, Action::Delete, Outcome::Unknown, Some(0)),
                step(2, Action::Get, Outcome::Absent(Absence::Unnamed), Some(0)),
            ];
            operations.extend(
                self.deletes
                    .then(|| step(3, Action::Delete, done(), Some(2))),
            );
            let again = Outcome::Found { value: value() };
            let again = step(4, Action::Get, again, Some(2 + u64::from(self.deletes)));
            operations.extend(self.stamp_ahead_ms.map(|_| again));
            History {
                operations,
                ..History::default()
            }
        }

        fn violations(&self) -> Vec<String> {
            let mut writes = vec![recorded(1, Some("1"), Some(NOW_MS + self.ttl_ms))];
            writes.extend(self.deletes.then(|| recorded(3, None, None)));
            let read = |at_ms, support| RecordedRead {
                key: Key::new("k"),
                at_ms,
                wall: WallTime {
                    ms: NOW_MS,
                    raw_ms: NOW_MS,
                    lead_ms: 0,
                    support,
                },
            };
            let stamp = Timestamp::from_ms(NOW_MS + self.stamp_ahead_ms.unwrap_or(0));
            let judge = ExpiryJudge {
                writes: &writes,
                reads: &[read(2, self.support), read(4, TimeSupport::Majority)],
                excused: &BTreeSet::new(),
                acknowledged: &(writes.iter().map(|it| it.id).zip([0, 3].map(OperationId)))
                    .collect(),
                stamps: &[(OperationId(4), stamp)].into(),
                highest_offset_ms: 86_400_000,
                majority_offset_ms: 0,
            };
            let mut history = self.history();
            let early = judge.judge(&mut history).0.map(|it| it.name);
            let violations = checker::check(&history).violations.into_iter();
            (violations.map(|it| it.kind.name().to_owned()).chain(early)).collect()
        }
    }

    #[test]
    fn a_value_may_return_in_a_request_whose_stamp_the_node_ignores() {
        assert_eq!(EXCUSED.violations(), [""; 0]);
    }

    #[test]
    fn no_value_may_return_for_a_near_stamp_a_stamp_before_its_deadline_or_after_a_delete() {
        let near = Story {
            ttl_ms: 100_000,
            stamp_ahead_ms: Some(TOLERANCE_MS),
            ..EXCUSED
        };
        let before_the_deadline = Story {
            stamp_ahead_ms: Some(EXCUSED.ttl_ms - 1),
            ..EXCUSED
        };
        let deleted = Story {
            deletes: true,
            ..EXCUSED
        };
        for story in [near, before_the_deadline, deleted] {
            assert_eq!(story.violations(), [Kind::Resurrection.name()]);
        }
    }

    #[test]
    fn a_node_with_a_majority_may_hide_a_value_only_twice_the_drift_early() {
        let hidden_with = |ttl_ms| Story {
            ttl_ms,
            stamp_ahead_ms: None,
            support: TimeSupport::Majority,
            ..EXCUSED
        };
        assert_eq!(hidden_with(TOLERANCE_MS).violations(), [""; 0]);
        assert_eq!(
            hidden_with(TOLERANCE_MS + 1).violations(),
            ["expired too early"]
        );
    }
}

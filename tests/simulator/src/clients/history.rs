//! Completes the clients' history with the ledger, which tells what each unanswered request did.

use std::collections::BTreeSet;

use causet::checker::{Absence, Action, History, Operation, OperationId, Outcome};
use causet::core::id::writer::WriteId;

use super::super::ledger::RecordedWrite;
use super::Clients;

impl Clients {
    /// Returns the history for the checker, which may miss the `excused` writes and their expiries.
    /// An unanswered request that made no write counts as refused, so it explains no absent key.
    pub(crate) fn history(
        &mut self,
        writes: &[RecordedWrite],
        excused: &BTreeSet<WriteId>,
    ) -> History {
        let mut history = History::default();
        let mut effective = BTreeSet::new();
        for write in writes.iter().filter(|it| !it.is_eviction) {
            let mut operations = self.requests_for(write);
            let Some(first) = operations.first().copied() else {
                let text = format!("no accepted or unanswered request explains {write:?}");
                self.report("refused write applied", text);
                continue;
            };
            operations.extend(write.deadline.map(|_| OperationId(first.0 + 1)));
            if excused.contains(&write.id) {
                history.forgiven.extend(&operations);
            }
            effective.extend(operations);
        }
        history.operations.clone_from(&self.operations);
        for operation in &mut history.operations {
            if operation.outcome == Outcome::Unknown && !effective.contains(&operation.id) {
                operation.outcome = Outcome::Refused;
            }
        }
        for eviction in writes.iter().filter(|it| it.is_eviction) {
            add_eviction(&mut history, eviction, excused.contains(&eviction.id));
        }
        history
    }

    /// Returns the request that made a write. There are several candidates only if unanswered
    /// DELETEs of one key carried the same timestamp.
    fn requests_for(&self, write: &RecordedWrite) -> Vec<OperationId> {
        if let Some(id) = self.acknowledged.get(&write.id) {
            return vec![*id];
        }
        let action = (write.value.clone()).map_or(Action::Delete, |value| Action::Put { value });
        let may_have_written = |it: &Operation| match it.outcome {
            // The value expired between the check of a DELETE and its write.
            Outcome::Absent(_) => it.end_ms >= Some(write.at_ms),
            // A response omits the ID of a write that has become stable meanwhile.
            Outcome::Unknown | Outcome::Acknowledged { identity: None } => true,
            _ => false,
        };
        let candidates = self.operations.iter().filter(|it| {
            (it.key.as_str(), &it.action) == (write.key.as_str(), &action)
                && it.start_ms <= write.at_ms
                && (self.sent_timestamps.get(&it.id))
                    .is_none_or(|sent| *sent == write.sent_timestamp)
                && may_have_written(it)
        });
        candidates.map(|it| it.id).collect()
    }
}

/// Adds an eviction as an unanswered DELETE without causes, which may explain later absences.
fn add_eviction(history: &mut History, eviction: &RecordedWrite, is_excused: bool) {
    let key = eviction.key.as_str();
    let is_later = |it: &&mut Operation| it.key == key && it.end_ms >= Some(eviction.at_ms);
    for read in history.operations.iter_mut().filter(is_later) {
        if read.outcome == Outcome::Absent(Absence::Initial) {
            read.outcome = Outcome::Absent(Absence::Unnamed);
        }
    }
    let id = history.operations.len() as u64;
    history.operations.push(Operation {
        client: "eviction".to_owned(),
        start_ms: eviction.at_ms,
        ..Operation::new(id, key, Action::Delete, Outcome::Unknown)
    });
    history
        .forgiven
        .extend(is_excused.then_some(OperationId(id)));
}

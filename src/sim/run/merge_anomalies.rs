//! The anomalies that the final checks allow when old data returns and is merged (protocol §8).
//!
//! There are two, and both need a write that no remaining member had. Readers may miss such a
//! write, and it may undo a later delete or expiry of its key. Writes that were never acknowledged
//! are treated the same way. So are writes that an isolated node made with its clock set back, at
//! timestamps for which its peers no longer awaited writes.

use std::collections::BTreeSet;

use super::super::clients::{AcknowledgedWrite, expires};
use super::super::clock::EPOCH_MS;
use super::Run;
use crate::checker::{Action, FinalState, Held, Operation, OperationId, Outcome};

/// A node's closed timestamp, at or below which it makes no more writes, is this many milliseconds
/// behind the slowest wall clock.
const MARGIN_MS: u64 = 2_000;

impl Run {
    /// Returns the writes that readers may have missed.
    pub(super) fn out_of_reach(&self) -> BTreeSet<OperationId> {
        let clients = self.clients.borrow();
        let operations = clients.operations().iter();
        let unknown = operations.filter(|it| it.outcome == Outcome::Unknown);
        let acknowledged = clients.acknowledged().iter();
        let backdated =
            acknowledged.filter(|(id, it)| self.is_backdated(clients.operation(**id), it));
        let others = unknown.map(|it| it.id).chain(backdated.map(|(id, _)| *id));
        others
            .chain(self.losses.missing().iter().copied())
            .collect()
    }

    /// True if the write's timestamp may be so old that peers no longer awaited it. This happens
    /// when a node restarts isolated with its clock set back, and does not know up to which
    /// timestamp its previous run had promised to make no more writes.
    fn is_backdated(&self, operation: &Operation, write: &AcknowledgedWrite) -> bool {
        let mut addresses = self.cluster.addresses.iter();
        let writer = addresses.position(|it| *it == write.id.writer.member.address());
        let offset_ms = writer.map_or(0, |writer| self.plan.closed_offset_ms(writer));
        let closed_ms = (EPOCH_MS + offset_ms).unsigned_abs() + operation.start_ms;
        write.id.timestamp.ms() + MARGIN_MS < closed_ms
    }

    /// Returns the writes that were reverted when an older, unreachable write of the same key
    /// returned: any later delete or expiring PUT, and the writes between the returned write and
    /// that one.
    pub(super) fn undone(
        &self,
        out_of_reach: &BTreeSet<OperationId>,
        final_states: &[FinalState],
    ) -> BTreeSet<OperationId> {
        let clients = self.clients.borrow();
        let (operations, acknowledged) = (clients.operations(), clients.acknowledged());
        let mut undone = BTreeSet::new();
        for returned in out_of_reach.iter().map(|id| clients.operation(*id)) {
            let Some(seen_ms) = last_seen_ms(returned, operations, final_states) else {
                continue;
            };
            let of_key = || operations.iter().filter(|it| it.key == returned.key);
            let id_of = |operation: &Operation| acknowledged.get(&operation.id).map(|it| it.id);
            // Tombstones are collected no sooner than the margin after their write.
            let removals = of_key().filter(|it| removes(it) && it.start_ms + MARGIN_MS <= seen_ms);
            for removal in removals {
                let is_between = |write: &&Operation| match (id_of(write), id_of(removal)) {
                    (None, _) => false,
                    (id, None) => id > id_of(returned) && write.start_ms <= seen_ms,
                    (id, removal) => id > id_of(returned) && id <= removal,
                };
                undone.extend(of_key().filter(is_between).map(|it| it.id));
            }
        }
        undone
    }
}

/// True if the operation has, or may have, written a tombstone or a value that expires.
fn removes(operation: &Operation) -> bool {
    match (&operation.action, &operation.outcome) {
        (Action::Get, _) | (_, Outcome::Refused) => false,
        (Action::Put { .. }, _) => expires(operation.id),
        (Action::Delete, _) => operation.client != "expiry",
    }
}

/// Returns when a PUT's value was last read, or `u64::MAX` if it is a replica's final value.
fn last_seen_ms(put: &Operation, operations: &[Operation], states: &[FinalState]) -> Option<u64> {
    let Action::Put { value } = &put.action else {
        return None;
    };
    let mut held = states.iter().filter_map(|state| state.held.get(&put.key));
    if held.any(|it| matches!(it, Held::Value(held) if held == value)) {
        return Some(u64::MAX);
    }
    let found =
        |it: &&Operation| matches!(&it.outcome, Outcome::Found { value: it } if it == value);
    operations
        .iter()
        .filter(found)
        .filter_map(|it| it.end_ms)
        .max()
}

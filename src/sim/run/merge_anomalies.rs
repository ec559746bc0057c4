//! The anomalies that the final checks allow when old data returns and is merged (protocol §8).
//!
//! Some writes are *out of reach* for a while. Readers may miss such a write, and it may undo a
//! later delete or expiry of its key. A write counts as out of reach in three cases:
//!
//! - Only nodes that the cluster had dropped held it, or no node did.
//! - Its client never learned the outcome.
//! - Its peers no longer expected a write with that timestamp: an isolated node made it with its
//!   clock set back, or with a clock behind that of the peers that had dropped the node.

use std::collections::BTreeSet;

use super::super::clients::{AcknowledgedWrite, expires};
use super::super::clock::EPOCH_MS;
use super::Run;
use crate::checker::{Action, FinalState, Held, Operation, OperationId, Outcome};

/// A node promises to make no more writes with timestamps that are this many milliseconds or more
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

    /// True if the write's timestamp may be so old that the peers no longer expected it. Each node
    /// promises its peers to make no more writes below some timestamp. A node can break that
    /// promise if it restarts in isolation with its clock set back. Peers that have dropped a node
    /// do not wait for its promise, and the node learns their watermark only by its next repair.
    fn is_backdated(&self, operation: &Operation, write: &AcknowledgedWrite) -> bool {
        let mut addresses = self.cluster.addresses.iter();
        let writer = addresses.position(|it| *it == write.id.writer.member.address());
        let offset_ms = writer.map_or(0, |writer| self.plan.closed_offset_ms(writer));
        let closed_ms = (EPOCH_MS + offset_ms).unsigned_abs() + operation.start_ms;
        let passed_ms = writer.map(|it| self.losses.agreed_without_ms(it, operation.start_ms));
        write.id.timestamp.ms() + MARGIN_MS < closed_ms.max(passed_ms.unwrap_or(0))
    }

    /// Returns the writes that may have been reverted because an older write of the same key came
    /// back. These are the later deletes and expiring PUTs of that key, and all writes between the
    /// old write and one of those.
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

/// True if the operation may have written a tombstone or a value that expires.
fn removes(operation: &Operation) -> bool {
    match (&operation.action, &operation.outcome) {
        (Action::Get, _) | (_, Outcome::Refused) => false,
        (Action::Put { .. }, _) => expires(operation.id),
        (Action::Delete, _) => operation.client != "expiry",
    }
}

/// Returns the time at which a client last read this PUT's value, or `None` if no client read it.
/// Returns `u64::MAX` if a replica still holds the value at the end.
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

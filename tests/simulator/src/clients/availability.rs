//! The price of `Prefer: available` in the history.
//!
//! A request with a waiver follows only those earlier operations whose metadata needs no waived
//! write. It and its readers may therefore miss the others. All other checks stay, and the client's
//! next request follows all of its earlier operations again.

use std::collections::BTreeSet;
use std::sync::Arc;

use causet::checker::OperationId;
use causet::core::id::timestamp::Timestamp;
use causet::core::metadata::waiver::Waiver;
use causet::core::wire::forward::KvsResponse;

use super::{Clients, PendingRequest, has_ttl, written_id};

impl Clients {
    /// Records the waiver of a request, before the request runs.
    pub(crate) fn waive(&mut self, sent: &PendingRequest, waiver: &Waiver) {
        if waiver.missing.is_empty() || sent.request.is_conditional() {
            return;
        }
        let parents = self.unwaived(&sent.parents, waiver);
        let expiry = usize::from(has_ttl(&sent.request.operation));
        for operation in &mut self.operations[sent.id..=sent.id + expiry] {
            operation.parents.clone_from(&parents);
        }
    }

    /// Records that a request was served without the waived writes, after its response.
    pub(crate) fn record_waived(
        &mut self,
        sent: &PendingRequest,
        response: &KvsResponse,
        waiver: &Waiver,
    ) {
        self.count("requests served without missing writes");
        // The client must read this write also while the waived ones stay missing.
        if let Some(write) = written_id(response) {
            let mut metadata = sent.request.metadata.clone();
            waiver.lower(&mut metadata);
            (Arc::make_mut(&mut metadata.deps).clock).raise(write.writer, write.timestamp);
            self.needs
                .insert(OperationId(sent.id as u64), metadata.deps);
        }
    }

    /// Returns the latest operations among `parents` and their causes that need no waived write.
    pub(super) fn unwaived(&self, parents: &[OperationId], waiver: &Waiver) -> Vec<OperationId> {
        let is_available = |id: &OperationId| {
            let mut writers = waiver.missing.clock.iter().map(|(writer, _)| writer);
            writers.all(|it| self.needs[id].clock.get(&it) <= waiver.available.clock.get(&it))
                && (waiver.missing.base == Timestamp::ZERO
                    || self.needs[id].base <= waiver.available.base)
        };
        let mut open = parents.to_vec();
        let mut visited = BTreeSet::new();
        let mut kept = Vec::new();
        while let Some(id) = open.pop() {
            if !visited.insert(id) {
                continue;
            }
            if is_available(&id) {
                kept.push(id);
            } else if let Ok(index) = usize::try_from(id.0) {
                open.extend(&self.operations[index].parents);
            }
        }
        kept
    }
}

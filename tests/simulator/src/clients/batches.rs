//! Batch writes. The history has each write as an operation of its own. In an ordered batch it
//! follows the write before it, so a snapshot that shows it must show that one too.

use causet::checker::{OperationId, Outcome};
use causet::core::wire::forward::{KvsOperation, WriteConcern, WriteReceipt};
use causet::service::{Batch, BatchResponse, ServiceError};

use super::super::plan::{Action, PlannedRequest};
use super::{Clients, PendingRequest, SessionState, has_ttl};

/// The offsets of a batch's keys, which rotate from one batch to the next, and its actions.
const WRITES: [(u32, Action); 4] = [
    (0, Action::Put),
    (1, Action::Put),
    (2, Action::Delete),
    (3, Action::Put),
];

/// A batch that has no response yet.
#[derive(Debug)]
pub(crate) struct PendingBatch {
    pub(crate) batch: Batch,
    /// Each write as a request of its own. All have the batch's metadata.
    pub(crate) requests: Vec<PendingRequest>,
}

impl Clients {
    pub(crate) fn send_batch(&mut self, planned: &PlannedRequest, now_ms: u64) -> PendingBatch {
        let mut writes = Vec::new();
        let mut requests = Vec::new();
        let turn = self.operations.len();
        for (step, (_, action)) in WRITES.into_iter().enumerate() {
            let mut single = planned.clone();
            single.key += WRITES[(step + turn) % WRITES.len()].0;
            single.action = action;
            let mut sent = self.send(&single, now_ms);
            self.sent_timestamps.remove(&OperationId(sent.id as u64));
            if let KvsOperation::Write(write) = &mut sent.request.operation {
                write.if_unchanged = None;
                writes.push(write.clone());
            }
            requests.push(sent);
        }
        let batch = Batch {
            writes,
            is_ordered: planned.client % 4 != 2,
            write_concern: WriteConcern::LOCAL,
        };
        PendingBatch { batch, requests }
    }

    pub(crate) fn record_batch(
        &mut self,
        sent: &PendingBatch,
        result: Result<BatchResponse, ServiceError>,
        now_ms: u64,
    ) {
        let results = result.as_ref().map_or(&[][..], |it| &it.results);
        let mut executed: Vec<OperationId> = Vec::new();
        for (index, request) in sent.requests.iter().enumerate() {
            let outcome = self.batch_outcome(request, results.get(index));
            let record = &mut self.operations[request.id];
            record
                .parents
                .extend(executed.last().filter(|_| sent.batch.is_ordered));
            executed.extend(outcome.gives_metadata().then_some(record.id));
            record.end_ms = Some(now_ms);
            record.outcome = outcome;
            if has_ttl(&request.request.operation) && record.outcome.gives_metadata() {
                self.operations[request.id + 1].parents = vec![OperationId(request.id as u64)];
            }
        }
        if let (Ok(response), Some(first)) = (result, sent.requests.first()) {
            self.count("batches answered");
            let metadata = response.metadata;
            let parents = [&first.parents[..], &executed].concat();
            self.continue_session(first.client, SessionState { metadata, parents });
        }
    }

    fn batch_outcome(
        &mut self,
        request: &PendingRequest,
        result: Option<&Result<WriteReceipt, ServiceError>>,
    ) -> Outcome {
        match result.map(|it| it.as_ref().map(|receipt| receipt.id)) {
            Some(Ok(Some(write))) => {
                self.acknowledged
                    .insert(write, OperationId(request.id as u64));
                let identity = Some(write.to_string());
                Outcome::Acknowledged { identity }
            }
            Some(Ok(None)) => self.read_outcome(request.key.as_str(), None),
            Some(Err(error)) if error.may_have_applied() => Outcome::Unknown,
            Some(Err(_)) | None => Outcome::Refused,
        }
    }
}

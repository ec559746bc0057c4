//! Splits a batch write into *runs* of writes for one shard, sends each run to its shard, and
//! gathers the results (protocol §21).
//!
//! If an owner has executed only part of a run, the remaining writes are sent as a new run. A run
//! whose outcome is unknown is never repeated.

use futures::future::join_all;

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::ShardRange;
use crate::core::metadata::Metadata;
use crate::core::metadata::waiver::Waiver;
use crate::core::request::batch::next_runs;
use crate::core::request::{ClientRefusal, ClientWrite, KeyOutcome};
use crate::core::wire::forward::{
    ForwardResponse, ForwardedOperation, LossReport, RunResponse, Wait, WriteConcern, WriteReceipt,
    WriteRun,
};
use crate::service::error::ServiceError;
use crate::service::handle::NodeHandle;
use crate::service::reads::snapshot::RequestContext;
use crate::service::routing::forward::{Deadline, Forwarder, MAP_CHANGES_MAX, into_error};
use crate::service::routing::scatter;
use crate::service::routing::waiver::Served;

/// A client's batch write.
#[derive(Debug, Clone)]
pub struct Batch {
    /// The writes, in the client's order.
    pub writes: Vec<ClientWrite>,
    /// True if each write depends on the one before, and the batch stops at its first failure.
    pub is_ordered: bool,
    /// How many replicas must confirm each shard's writes, and how long to wait for them.
    pub write_concern: WriteConcern,
}

/// The result of a batch of which at least one write was executed, or may have been.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchResponse {
    /// The result of each write, in order. In an ordered batch, the writes that were not attempted
    /// have no entry.
    pub results: Vec<Result<WriteReceipt, ServiceError>>,
    /// The client's new metadata.
    pub metadata: Metadata,
    /// The lowest number of replicas that any of the batch's writes has reached. `None` if the
    /// batch did not wait for other replicas.
    pub replicas: Option<usize>,
    /// The writes that the client depends on but that no replica has any more.
    pub lost: LossReport,
}

/// Executes one batch write: sends each shard its writes, and collects the results.
pub(in crate::service) struct BatchWriter<'a> {
    handle: &'a NodeHandle,
    forwarder: &'a Forwarder,
    batch: &'a Batch,
    waiver: Waiver,
    deadline: Deadline,
    results: Vec<Option<Result<WriteReceipt, ServiceError>>>,
    response: BatchResponse,
}

impl<'a> BatchWriter<'a> {
    pub(in crate::service) fn new(
        handle: &'a NodeHandle,
        forwarder: &'a Forwarder,
        batch: &'a Batch,
        context: RequestContext,
    ) -> Self {
        let mut waiver = context.waiver.unwrap_or_default();
        // Some writes may have to run with all their dependencies, including the skipped ones. An
        // owner can restore skipped vector clock entries, because its request lists them. It cannot
        // restore the `base` timestamp, so `base` is not skipped if the batch has such a write.
        let may_need_all = |it: &ClientWrite| {
            !it.may_waive() || !it.options.force && it.is_waiver_voided_by(KeyOutcome::Absent)
        };
        if batch.writes.iter().any(may_need_all) {
            waiver.missing.base = Timestamp::ZERO;
        }
        let mut metadata = context.metadata;
        waiver.lower(&mut metadata);
        metadata.read_token = 0;
        Self {
            handle,
            forwarder,
            batch,
            waiver,
            deadline: Deadline::granted(context.wait_ms.map(Wait::Stated), handle),
            results: vec![None; batch.writes.len()],
            response: BatchResponse {
                results: Vec::new(),
                metadata,
                replicas: None,
                lost: LossReport::default(),
            },
        }
    }

    pub(in crate::service) async fn run(mut self) -> Result<Served<BatchResponse>, ServiceError> {
        let mut map_changes = 0;
        while let Some(pending) = self.pending() {
            let map = &self.handle.topology().map;
            let runs = next_runs(&self.batch.writes, &pending, self.batch.is_ordered, map);
            let send = async |(shard, indexes): (_, Vec<usize>)| {
                let result = self
                    .send(ShardRange::new(shard, map.shard_count()), &indexes)
                    .await;
                (indexes, result)
            };
            let results = join_all(runs.into_iter().map(send)).await;
            let is_moved = results
                .iter()
                .any(|(_, it)| *it == Err(ServiceError::Refused(ClientRefusal::Moved)));
            map_changes += u32::from(is_moved);
            self.record(results, map_changes < MAP_CHANGES_MAX);
            if is_moved {
                self.handle.await_map_after(map.id()).await;
            }
        }
        self.finish()
    }

    /// Returns the indexes of the writes that have no result yet. Returns `None` if there are none,
    /// or if an ordered batch has stopped at a failure.
    fn pending(&self) -> Option<Vec<usize>> {
        let has_failed = |result: &Result<WriteReceipt, _>| {
            !result.as_ref().is_ok_and(|it| !it.outcome.is_conflict())
        };
        let has_stopped = self.batch.is_ordered && self.results.iter().flatten().any(has_failed);
        let pending = (0..self.results.len()).filter(|index| self.results[*index].is_none());
        Some(pending.collect::<Vec<_>>()).filter(|it| !it.is_empty() && !has_stopped)
    }

    async fn send(
        &self,
        shard_range: Option<ShardRange>,
        indexes: &[usize],
    ) -> Result<RunResponse, ServiceError> {
        let writes = indexes
            .iter()
            .map(|index| self.batch.writes[*index].clone());
        let operation = ForwardedOperation::WriteRun(WriteRun {
            shard_range: shard_range.ok_or(ServiceError::NoSuchShard)?,
            writes: writes.collect(),
            is_ordered: self.batch.is_ordered,
            metadata: self.response.metadata.clone(),
            waived: self.waiver.missing.clock.clone(),
            wait: None,
            write_concern: self.batch.write_concern,
        });
        match scatter::at_one_owner(self.handle, self.forwarder, &operation, self.deadline).await? {
            ForwardResponse::Run(response) if response.receipts.iter().any(Option::is_some) => {
                Ok(response)
            }
            other => Err(into_error(other)),
        }
    }

    fn record(
        &mut self,
        results: Vec<(Vec<usize>, Result<RunResponse, ServiceError>)>,
        may_move: bool,
    ) {
        let runs = results.iter().flat_map(|(_, result)| result);
        if let Some(metadata) = self.response.metadata.join(runs.map(|it| &it.metadata)) {
            self.response.metadata = metadata;
        }
        for (indexes, result) in results {
            match result {
                Ok(run) => {
                    for (index, receipt) in indexes.into_iter().zip(run.receipts) {
                        self.results[index] = receipt.map(Ok);
                    }
                    let replicas = self.response.replicas.into_iter().chain(run.replicas);
                    self.response.replicas = replicas.min();
                    self.response.lost.merge(run.lost);
                }
                Err(ServiceError::Refused(ClientRefusal::Moved)) if may_move => {}
                Err(error) => self.fail(&indexes, &error),
            }
        }
    }

    /// Records `error` as the result of the writes at `indexes`. If an ordered batch was refused,
    /// only the first of these writes was attempted, so only that write gets the error.
    fn fail(&mut self, indexes: &[usize], error: &ServiceError) {
        let is_first_only = self.batch.is_ordered && !error.may_have_applied();
        for index in if is_first_only {
            &indexes[..1]
        } else {
            indexes
        } {
            self.results[*index] = Some(Err(error.clone()));
        }
    }

    fn finish(mut self) -> Result<Served<BatchResponse>, ServiceError> {
        let results: Vec<_> = self.results.into_iter().map_while(|it| it).collect();
        let is_refusal =
            |it: &Result<_, ServiceError>| it.as_ref().is_err_and(|it| !it.may_have_applied());
        if let Some(Err(first)) = results.first().filter(|_| results.iter().all(is_refusal)) {
            return Err(first.clone());
        }
        self.response.results = results;
        self.waiver.restore(&mut self.response.metadata);
        Ok(Served {
            response: self.response,
            missing: self.waiver.missing,
        })
    }
}

//! Executes a *run*: the writes of a batch that belong to this node's shard (protocol §21).
//!
//! Each write is an ordinary request to `Causality`, but its response does not wait for the disk.
//! The run waits once, at its end, for the disk and for other replicas.

use std::sync::Arc;

use tokio::sync::oneshot;

use crate::core::gate::{ClientOutcome, ClientResponse};
use crate::core::id::Key;
use crate::core::id::writer::WriteId;
use crate::core::metadata::Metadata;
use crate::core::request::batch::{groups, waves};
use crate::core::wire::forward::{LossReport, RunResponse, WriteReceipt, WriteRun};
use crate::service::error::ServiceError;
use crate::service::handle::NodeHandle;

/// Executes a run (the writes of a batch that belong to one shard) in waves, which are sets of
/// writes that can run concurrently. Stops after the first wave in which a write is refused.
///
/// # Errors
/// The first refusal, if no write was executed. After [`ServiceError::ActorStopped`], any of the
/// writes may have been executed.
pub(super) async fn execute(
    handle: &NodeHandle,
    run: WriteRun,
) -> Result<RunResponse, ServiceError> {
    apply(handle, &run).await?.finish().await
}

/// Like [`execute`], but does not wait for the writes to reach the disk or other replicas.
pub(in crate::service) async fn apply<'a>(
    handle: &'a NodeHandle,
    run: &'a WriteRun,
) -> Result<RunExecution<'a>, ServiceError> {
    let mut execution = RunExecution {
        handle,
        response: RunResponse {
            receipts: vec![None; run.writes.len()],
            metadata: run.metadata.clone(),
            replicas: None,
            lost: LossReport::default(),
        },
        run,
        refusal: None,
        unpersisted: Vec::new(),
    };
    for wave in waves(&run.writes, run.is_ordered) {
        if !execution.run_wave(&wave).await? {
            break;
        }
    }
    Ok(execution)
}

/// The progress of a run (the writes of a batch that belong to one shard): its results so far, and
/// the writes that are not yet known to be on disk.
pub(in crate::service) struct RunExecution<'a> {
    handle: &'a NodeHandle,
    run: &'a WriteRun,
    pub(in crate::service) response: RunResponse,
    pub(in crate::service) refusal: Option<ServiceError>,
    pub(in crate::service) unpersisted: Vec<(WriteId, oneshot::Receiver<()>)>,
}

impl RunExecution<'_> {
    /// Executes the writes at the indexes in `wave`, which may run concurrently. Returns false if
    /// no further wave may be executed: after a refusal, or after a conflict in an ordered batch.
    async fn run_wave(&mut self, wave: &[usize]) -> Result<bool, ServiceError> {
        let writes = &self.run.writes;
        let mut strict = wave.to_vec();
        if !self.run.waived.is_empty() {
            let mut plain = wave.to_vec();
            plain.retain(|index| writes[*index].may_waive());
            self.submit(&plain, self.response.metadata.clone()).await?;
            let receipts = &mut self.response.receipts;
            strict.retain(|index| {
                let voided =
                    receipts[*index].take_if(|it| writes[*index].is_waiver_voided_by(it.outcome));
                voided.is_some() || !writes[*index].may_waive()
            });
        }
        let mut metadata = self.response.metadata.clone();
        if !self.run.waived.is_empty() {
            Arc::make_mut(&mut metadata.deps)
                .clock
                .merge(&self.run.waived);
        }
        self.submit(&strict, metadata).await?;
        let has_conflict = |index: &usize| {
            self.response.receipts[*index].is_some_and(|it| it.outcome.is_conflict())
        };
        Ok(self.refusal.is_none() && !(self.run.is_ordered && wave.iter().any(has_conflict)))
    }

    /// Sends the writes at `indexes` to `Causality`, and records their responses.
    async fn submit(&mut self, indexes: &[usize], metadata: Metadata) -> Result<(), ServiceError> {
        let run = self.run;
        for group in groups(&run.writes, indexes) {
            self.submit_at_once(group, &metadata).await?;
        }
        Ok(())
    }

    async fn submit_at_once(
        &mut self,
        indexes: &[usize],
        metadata: &Metadata,
    ) -> Result<(), ServiceError> {
        let start = |index: &usize| {
            let mut write = self.run.writes[*index].clone();
            write.waive(self.run.waived.highest());
            (self.handle).start_write(write, metadata.clone(), self.run.wait)
        };
        let started: Vec<_> = indexes.iter().map(start).collect();
        for (index, channels) in indexes.iter().zip(started) {
            let result = match channels {
                Ok((response, persisted)) => {
                    let response = response.await.map_err(|_| ServiceError::ActorStopped)?;
                    self.record(*index, &response, metadata, persisted)
                }
                Err(error) => Err(error),
            };
            match result {
                Ok(receipt) => self.response.receipts[*index] = Some(receipt),
                Err(refusal) => drop(self.refusal.get_or_insert(refusal)),
            }
        }
        Ok(())
    }

    fn record(
        &mut self,
        index: usize,
        response: &ClientResponse,
        sent: &Metadata,
        persisted: oneshot::Receiver<()>,
    ) -> Result<WriteReceipt, ServiceError> {
        let receipt = match &response.outcome {
            ClientOutcome::Key(outcome, state) => WriteReceipt::of(
                &self.run.writes[index],
                *outcome,
                state.as_deref(),
                response.admitted.now,
            ),
            ClientOutcome::Refused(refusal) => return Err(refusal.clone().into()),
            _ => return Err(ServiceError::ActorStopped),
        };
        self.unpersisted
            .extend(receipt.id.map(|id| (id, persisted)));
        self.response
            .lost
            .merge(response.admitted.loss_report(sent));
        let metadata = &mut self.response.metadata;
        let so_far = Metadata {
            deps: std::mem::replace(&mut metadata.deps, sent.deps.clone()),
            ..*metadata
        };
        *metadata = response.updated_metadata(so_far);
        Ok(receipt)
    }

    /// Returns the executed writes that other replicas must confirm. The list is empty unless the
    /// write concern asks for more than one copy.
    pub(in crate::service) fn uncopied(&self) -> Vec<(Key, WriteId)> {
        if !self.run.write_concern.waits_for_peers() {
            return Vec::new();
        }
        let pairs = self.run.writes.iter().zip(&self.response.receipts);
        pairs
            .filter_map(|(write, it)| Some((write.key.clone(), (*it)?.id?)))
            .collect()
    }

    async fn finish(mut self) -> Result<RunResponse, ServiceError> {
        let uncopied = self.uncopied();
        let receipts = &self.response.receipts;
        if let Some(refusal) = self
            .refusal
            .filter(|_| receipts.iter().all(Option::is_none))
        {
            return Err(refusal);
        }
        for (_, persisted) in self.unpersisted {
            persisted.await.map_err(|_| ServiceError::ActorStopped)?;
        }
        if !uncopied.is_empty() {
            self.response.replicas = Some(
                self.handle
                    .await_copies(uncopied, self.run.write_concern)
                    .await,
            );
        }
        Ok(self.response)
    }
}

//! Executes a *run*: the writes of a batch that belong to this node's shard (protocol §21).
//!
//! The writes go to `Causality` in pieces, whose responses do not wait for the disk. The run waits
//! once, at its end, for the disk and for other replicas.

use std::sync::Arc;

use tokio::sync::oneshot;

use crate::core::gate::{ClientOutcome, ClientResponse};
use crate::core::id::Key;
use crate::core::id::writer::WriteId;
use crate::core::metadata::Metadata;
use crate::core::request::ClientRefusal;
use crate::core::request::batch::{first_piece, waves};
use crate::core::wire::forward::{LossReport, RunResponse, WriteReceipt, WriteRun};
use crate::service::error::ServiceError;
use crate::service::handle::NodeHandle;

/// Executes a run (the writes of a batch that belong to one shard). An ordered run stops at its
/// first refusal or conflict. Any other run stops after the first wave in which a write is refused.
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
        has_stopped: false,
        persisted: None,
    };
    let waves = match (run.is_ordered, run.waived.is_empty()) {
        (false, _) => waves(&run.writes),
        (true, true) => vec![(0..run.writes.len()).collect()],
        // A write may have to be repeated without the waiver, before the next one starts.
        (true, false) => (0..run.writes.len()).map(|index| vec![index]).collect(),
    };
    for wave in waves {
        execution.run_wave(wave).await?;
        if execution.refusal.is_some() || execution.has_stopped {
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
    /// True once no further write may start.
    has_stopped: bool,
    /// Signalled once the latest write is on disk, and so are the earlier ones.
    pub(in crate::service) persisted: Option<oneshot::Receiver<()>>,
}

impl RunExecution<'_> {
    /// Executes the writes at the indexes in `wave`. Those that may skip the waived dependencies go
    /// first.
    async fn run_wave(&mut self, mut wave: Vec<usize>) -> Result<(), ServiceError> {
        let writes = &self.run.writes;
        if !self.run.waived.is_empty() {
            let mut plain = wave.clone();
            plain.retain(|index| writes[*index].may_waive());
            self.submit(&plain, true).await?;
            let receipts = &mut self.response.receipts;
            wave.retain(|index| {
                let voided =
                    receipts[*index].take_if(|it| writes[*index].is_waiver_voided_by(it.outcome));
                voided.is_some() || !writes[*index].may_waive()
            });
        }
        self.submit(&wave, self.run.waived.is_empty()).await
    }

    /// Sends the writes at `indexes` to `Causality` in order, and records their results.
    async fn submit(&mut self, mut indexes: &[usize], may_waive: bool) -> Result<(), ServiceError> {
        let run = self.run;
        while !indexes.is_empty() && !self.has_stopped {
            let mut metadata = self.response.metadata.clone();
            if !may_waive {
                Arc::make_mut(&mut metadata.deps).clock.merge(&run.waived);
            }
            let mut piece = first_piece(&run.writes, indexes);
            if !run.waived.is_empty() {
                let waived_upto = run.waived.highest();
                for write in &mut piece {
                    write.waive(waived_upto);
                }
            }
            let result = match self.handle.start_writes(piece, metadata.clone(), run.wait) {
                Ok((response, persisted)) => {
                    let response = response.await.map_err(|_| ServiceError::ActorStopped)?;
                    self.record(indexes, &response, &metadata, persisted)
                }
                Err(error) => Err(error),
            };
            let count = result.unwrap_or_else(|refusal| {
                self.record_refusal(refusal);
                1
            });
            indexes = &indexes[count..];
        }
        Ok(())
    }

    /// Records the results of the first writes at `indexes`, and returns their number.
    fn record(
        &mut self,
        indexes: &[usize],
        response: &ClientResponse,
        sent: &Metadata,
        persisted: oneshot::Receiver<()>,
    ) -> Result<usize, ServiceError> {
        let (outcome, state) = match &response.outcome {
            ClientOutcome::Key(outcome, state) => (*outcome, state),
            ClientOutcome::Refused(refusal) => return Err(refusal.clone().into()),
            _ => return Err(ServiceError::ActorStopped),
        };
        let earlier = response.earlier.iter().map(|it| (it.outcome, &it.state));
        let mut has_written = false;
        for (index, (outcome, state)) in indexes.iter().zip(earlier.chain([(outcome, state)])) {
            let write = &self.run.writes[*index];
            let receipt = WriteReceipt::of(write, outcome, state.as_deref(), response.admitted.now);
            has_written |= receipt.id.is_some();
            self.response.receipts[*index] = Some(receipt);
        }
        // The answer to a trial looks like that to a write, but the store never signals for it.
        if has_written {
            self.persisted = Some(persisted);
        }
        self.has_stopped = self.run.is_ordered && outcome.is_conflict();
        self.response
            .lost
            .merge(response.admitted.loss_report(sent));
        let metadata = &mut self.response.metadata;
        *metadata = response.updated_metadata(metadata.clone());
        Ok(response.earlier.len() + 1)
    }

    /// A lack of room concerns only one write, because the next may be smaller or a delete. Any
    /// other refusal would meet the next write too.
    fn record_refusal(&mut self, refusal: ServiceError) {
        let lacks_room = matches!(
            refusal,
            ServiceError::Refused(ClientRefusal::StoreFull | ClientRefusal::Evicting)
        );
        self.has_stopped = self.run.is_ordered || !lacks_room;
        self.refusal.get_or_insert(refusal);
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
        if let Some(persisted) = self.persisted {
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

//! Lets consecutive writes of one caller share their wait for the disk and for other replicas.

use tokio::sync::oneshot;

use crate::core::gate::ClientOutcome;
use crate::core::id::Key;
use crate::core::id::writer::WriteId;
use crate::core::metadata::Metadata;
use crate::core::request::batch::BATCH_MAX;
use crate::core::wire::forward::{KvsRequest, KvsResponse, RunResponse, WriteConcern, WriteRun};
use crate::service::error::ServiceError;
use crate::service::handle::NodeHandle;
use crate::service::local;
use crate::service::local::write_run;

/// The writes that this node has applied for a caller but must not acknowledge yet, because the
/// writes have yet to reach the disk or other replicas.
#[derive(Debug, Default)]
pub(in crate::service) struct Unconfirmed {
    /// Signalled once the latest write is on disk. The log is written in order, so the signal
    /// covers the earlier writes too.
    persisted: Option<oneshot::Receiver<()>>,
    /// The writes that must still reach other replicas. Empty unless the write concern asks for
    /// more than one copy.
    uncopied: Vec<(Key, WriteId)>,
    /// True if a write has reached fewer replicas than the node's setting asks for.
    lacks_copies: bool,
}

impl Unconfirmed {
    /// Executes a request on this node. For a write, returns once the write is applied in memory;
    /// `confirm` then waits for the disk and for other replicas.
    pub(in crate::service) async fn execute(
        &mut self,
        handle: &NodeHandle,
        mut request: KvsRequest,
    ) -> Result<KvsResponse, ServiceError> {
        let concern = std::mem::replace(&mut request.write_concern, WriteConcern::LOCAL);
        let must_wait = handle.has_directory() || concern.waits_for_peers();
        let Some(write) = request.operation.as_write().filter(|_| must_wait) else {
            return local::execute(handle, request).await;
        };
        self.make_room(handle, &request.metadata, concern).await;
        let (response, persisted) =
            handle.start_writes(vec![write.clone()], request.metadata.clone(), request.wait)?;
        let response = response.await.map_err(|_| ServiceError::ActorStopped)?;
        match &response.outcome {
            ClientOutcome::Refused(refusal) => return Err(refusal.clone().into()),
            ClientOutcome::Key(outcome, Some(version)) if outcome.is_write() => {
                self.persisted = Some(persisted);
                if concern.waits_for_peers() {
                    self.uncopied.push((write.key.clone(), version.id));
                }
            }
            _ => {}
        }
        local::complete(handle, request, response).await
    }

    /// Like [`Unconfirmed::execute`], for a batch's writes to one shard. If some of the writes were
    /// refused, also returns the first refusal.
    pub(in crate::service) async fn execute_run(
        &mut self,
        handle: &NodeHandle,
        run: &WriteRun,
    ) -> Result<(RunResponse, Option<ServiceError>), ServiceError> {
        self.make_room(handle, &run.metadata, run.write_concern)
            .await;
        let execution = write_run::apply(handle, run).await?;
        self.uncopied.extend(execution.uncopied());
        self.persisted = execution.persisted.or(self.persisted.take());
        Ok((execution.response, execution.refusal))
    }

    /// Waits for the replicas if `uncopied` is long. Inside a span (an atomic set of writes) such a
    /// wait is impossible, because writes reach the peers only when the span ends. The span has its
    /// own size limit.
    async fn make_room(&mut self, handle: &NodeHandle, sent: &Metadata, concern: WriteConcern) {
        if self.uncopied.len() >= BATCH_MAX && !sent.is_in_span {
            self.await_copies(handle, concern).await;
        }
    }

    /// Records the number of replicas that have confirmed a write, if the write has waited for any.
    pub(in crate::service) fn count_copies(&mut self, copies: Option<usize>, handle: &NodeHandle) {
        self.lacks_copies |= copies.is_some_and(|it| it < handle.limits().replicas);
    }

    /// Waits until the writes may be acknowledged. Returns false if too few replicas have confirmed
    /// them in time. After an error, the writes may be lost.
    pub(in crate::service) async fn confirm(
        &mut self,
        handle: &NodeHandle,
        concern: WriteConcern,
    ) -> Result<bool, ServiceError> {
        if let Some(persisted) = self.persisted.take() {
            persisted.await.map_err(|_| ServiceError::ActorStopped)?;
            self.await_copies(handle, concern).await;
        }
        Ok(!std::mem::take(&mut self.lacks_copies))
    }

    async fn await_copies(&mut self, handle: &NodeHandle, concern: WriteConcern) {
        if !self.uncopied.is_empty() {
            let writes = std::mem::take(&mut self.uncopied);
            let copies = Box::pin(handle.await_copies(writes, concern)).await;
            self.count_copies(Some(copies), handle);
        }
    }
}

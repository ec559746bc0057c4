//! Makes several writes of one caller in one request to their owner.

use super::group_requests::must_repeat;
use super::retries::{ATTEMPT_WAIT_MS, Retries, is_transient};
use super::{Caller, NodeSession};
use crate::core::clock::Clock;
use crate::core::id::Key;
use crate::core::id::writer::{Member, ShardRange};
use crate::core::metadata::waiver::WriterCaps;
use crate::core::request::{Change, ClientWrite, Edit, KeyOutcome};
use crate::core::wire::forward::{Wait, WriteReceipt, WriteRun};
use crate::service::error::ServiceError;
use crate::service::reads::snapshot::RequestContext;
use crate::service::routing::waiver::Served;
use crate::service::writes::batch::Batch;

/// The result of each write of a batch. An ordered batch has none for the writes that it has not
/// attempted.
pub(super) type Receipts = Vec<Result<WriteReceipt, ServiceError>>;

impl NodeSession {
    /// Makes unconditional writes of distinct keys in any order, and passes each key and its result
    /// to `on_result`. If the function fails, the remaining writes were not made, unless the
    /// error's `may_have_applied` is true.
    pub(crate) async fn write_all(
        &self,
        writes: Vec<ClientWrite>,
        caller: &mut Caller,
        mut on_result: impl FnMut(&Key, Result<KeyOutcome, &ServiceError>),
    ) -> Result<(), ServiceError> {
        let mut batch = Batch {
            writes,
            is_ordered: false,
            write_concern: self.router.write_concern(None, None),
        };
        let result = self.write_rest(&mut batch, caller, &mut on_result).await;
        if !must_repeat(result.as_ref().err(), &batch.writes, caller) {
            return result;
        }
        if let Some(group) = &mut caller.group {
            batch.writes.iter().for_each(|it| group.note_repeat(it, 0));
        }
        let repeated = Box::pin(self.write_rest(&mut batch, caller, &mut on_result)).await;
        repeated.or(result)
    }

    /// Makes the writes in `batch`, with retries. Afterwards `batch` holds only the writes that are
    /// not known to have been made.
    async fn write_rest(
        &self,
        batch: &mut Batch,
        caller: &mut Caller,
        on_result: &mut impl FnMut(&Key, Result<KeyOutcome, &ServiceError>),
    ) -> Result<(), ServiceError> {
        self.retry(caller, async |context, caller| {
            let results = self.write_batch_in_group(batch, context, caller).await;
            let keys = || batch.writes.iter().map(|it| &it.key);
            let results =
                results.inspect_err(|error| keys().for_each(|it| on_result(it, Err(error))))?;
            for (key, result) in keys().zip(&results) {
                on_result(key, result.as_ref().copied());
            }
            let mut each = results.iter();
            batch
                .writes
                .retain(|_| each.next().is_none_or(Result::is_err));
            let errors = results.into_iter().filter_map(Result::err);
            let worst = errors.max_by_key(|it| (it.may_have_applied(), !is_transient(it)));
            worst.map_or(Ok(()), Err)
        })
        .await
    }

    /// Makes unconditional writes of one shard in order, each after the one before. Returns a
    /// result for each write that was or may have been executed, and does not retry the remaining
    /// writes. A conflict or a rejection is the last result.
    pub(crate) async fn write_in_order(
        &self,
        mut writes: Vec<ClientWrite>,
        caller: &mut Caller,
    ) -> Receipts {
        let topology = self.handle().topology();
        let own_range = topology.map.range_of(Member::new(topology.own_address));
        let Some(shard) = writes.first().map(|it| topology.map.shard_of(&it.key)) else {
            return Vec::new();
        };
        let local_range = own_range.filter(|it| it.shard() == shard);
        if local_range.is_none() {
            // A receipt on the wire has no place for the sum that such an edit returns.
            let adds = |it: &ClientWrite| matches!(&it.change, Change::Edit(edit) if matches!(**edit, Edit::Add(_)));
            writes.truncate(writes.iter().position(adds).unwrap_or(writes.len()));
        }
        if writes.is_empty() {
            return Vec::new();
        }
        let batch = Batch {
            writes,
            is_ordered: true,
            write_concern: self.router.write_concern(None, None),
        };
        let context = self
            .context(caller, &Retries::default(), &WriterCaps::new())
            .await;
        let (Ok(context), Ok(())) = (context, caller.check_lease()) else {
            return Vec::new();
        };
        let result = match local_range {
            Some(range) => self.write_here(batch, range, context, caller).await,
            None => self.write_batch(&batch, context, caller).await,
        };
        let mut results = result.unwrap_or_else(|error| vec![Err(error)]);
        results.pop_if(|it| it.as_ref().is_err_and(|it| !it.may_have_applied()));
        results
    }

    /// Sends a batch to the serving owners of its keys, which respond once it is on their disks.
    pub(super) async fn write_batch(
        &self,
        batch: &Batch,
        context: RequestContext,
        caller: &mut Caller,
    ) -> Result<Receipts, ServiceError> {
        let sent = context.metadata.clone();
        let Served { response, missing } = self.router.write_batch(batch, context).await?;
        self.observe(&sent, &response.metadata, &missing, &response.lost);
        (caller.unconfirmed).count_copies(response.replicas, self.handle());
        self.record_writes(
            response.results.iter().flatten().filter_map(|it| it.id),
            caller,
        );
        Ok(response.results)
    }

    /// Executes a batch at this node, which owns `shard_range`. It does not wait for the disk, so
    /// that the caller need not hold its key locks meanwhile.
    pub(super) async fn write_here(
        &self,
        mut batch: Batch,
        shard_range: ShardRange,
        context: RequestContext,
        caller: &mut Caller,
    ) -> Result<Receipts, ServiceError> {
        let waiver = context.waiver.unwrap_or_default();
        let mut metadata = context.metadata.clone();
        waiver.lower(&mut metadata);
        let waived_upto = waiver.missing.latest();
        for write in &mut batch.writes {
            write.waive(waived_upto);
        }
        let run = WriteRun {
            shard_range,
            writes: batch.writes.into(),
            is_ordered: batch.is_ordered,
            metadata,
            waived: Clock::default(),
            wait: Some(Wait::Short(ATTEMPT_WAIT_MS)),
            write_concern: batch.write_concern,
        };
        let (mut response, refusal) = caller.unconfirmed.execute_run(self.handle(), &run).await?;
        waiver.restore(&mut response.metadata);
        caller.observe_in_span(&context.metadata, &response.metadata);
        self.observe(
            &context.metadata,
            &response.metadata,
            &waiver.missing,
            &response.lost,
        );
        let receipts = response.receipts;
        self.record_writes(receipts.iter().filter_map(|it| it.as_ref()?.id), caller);
        if run.is_ordered {
            return Ok(receipts.into_iter().flatten().map(Ok).collect());
        }
        let refusal = refusal.unwrap_or(ServiceError::ActorStopped);
        let result = |it: Option<_>| it.ok_or_else(|| refusal.clone());
        Ok(receipts.into_iter().map(result).collect())
    }
}

//! One causal client for all callers of a node that carry no metadata of their own (ADR 42).
//!
//! A dependency that one caller adds binds all others, so this client prefers availability:
//!
//! - Every request skips the writes that only members which are down have, even if it has a
//!   condition.
//! - Any owner may execute any request, and another stands in while this node lacks a dependency.
//! - A refusal that ends by itself is retried for a limited time. The request then skips the writes
//!   that are still missing, and further requests do not wait for those writers again.
//!
//! Invariant: the metadata names only writes that an owner has reported, or their dependencies. It
//! includes a response before the caller gets that response.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::batch::Batch;
use super::error::ServiceError;
use super::forward::{Deadline, into_error};
use super::handle::NodeHandle;
use super::router::Router;
use super::snapshot::{KeyCount, RequestContext};
use super::unconfirmed::Unconfirmed;
use super::waiver::{are_writers_up, waiver};
use super::{admin, local, scatter};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, Writer};
use crate::core::metadata::Metadata;
use crate::core::metadata::overdue::OverdueWriters;
use crate::core::metadata::waiver::Waiver;
use crate::core::request::{ClientRefusal, ClientWrite, KeyOutcome};
use crate::core::snapshot::Snapshot;
use crate::core::store::{KeyOrder, ListQuery};
use crate::core::wire::forward::{
    ForwardResponse, ForwardedOperation, KvsOperation, KvsRequest, KvsResponse, LossReport, Part,
    PartRequest, Wait,
};
use crate::core::write::Dependencies;

/// The wait of one attempt for its dependencies. The next attempt may be able to waive them.
const ATTEMPT_WAIT_MS: u64 = 250;

/// The time from the first refusal to the last attempt. With three attempts, a request waits 3 s.
const RETRY_TIME: Duration = Duration::from_millis(3_000 - 3 * ATTEMPT_WAIT_MS);

const RETRY_PAUSE: Duration = Duration::from_millis(25);

/// The metadata of a node's [`SharedClient`]s. Clones refer to the same value.
#[derive(Debug, Clone, Default)]
pub(crate) struct SharedMetadata {
    value: Arc<Mutex<Metadata>>,
    overdue: Arc<Mutex<OverdueWriters>>,
}

impl SharedMetadata {
    fn lock(&self) -> MutexGuard<'_, Metadata> {
        self.value.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn overdue(&self) -> MutexGuard<'_, OverdueWriters> {
        self.overdue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One thread's access to the node's shared causal client.
#[derive(Debug)]
pub(crate) struct SharedClient {
    router: Router,
    metadata: SharedMetadata,
}

impl SharedClient {
    pub(crate) fn new(mut router: Router, metadata: SharedMetadata) -> Self {
        router.forwarder.accepts_any_owner = true;
        Self { router, metadata }
    }

    pub(crate) fn handle(&self) -> &NodeHandle {
        self.router.handle()
    }

    pub(crate) fn metadata(&self) -> Metadata {
        self.metadata.lock().clone()
    }

    /// Fails unless the node serves clients, or soon does.
    pub(crate) async fn check_ready(&self) -> Result<(), ServiceError> {
        let mut retries = Retries::default();
        while let Err(error) = admin::check_ready(self.handle()).await {
            retries.pause(error).await?;
        }
        Ok(())
    }

    /// Reads or writes one key. The caller must [confirm](Self::confirm) a write before it
    /// acknowledges it.
    pub(crate) async fn kvs(
        &self,
        operation: &KvsOperation,
        unconfirmed: &mut Unconfirmed,
    ) -> Result<KvsResponse, ServiceError> {
        // Most requests need neither a waiver nor another node, nor the large future for those.
        let sent = self.metadata();
        let mut wait_ms = ATTEMPT_WAIT_MS;
        if self.is_local_without_waiver(operation, &sent) {
            let request = self.request(operation, &sent);
            match unconfirmed.execute(self.handle(), request).await {
                Ok(response) => {
                    self.observe(
                        &sent,
                        &response.metadata,
                        &Dependencies::default(),
                        &response.lost,
                    );
                    return Ok(response);
                }
                Err(error) if is_transient(&error) => wait_ms = 0,
                Err(error) => return Err(error),
            }
        }
        Box::pin(
            self.retry(async |context| self.kvs_at_any_owner(operation, context, wait_ms).await),
        )
        .await
    }

    fn is_local_without_waiver(&self, operation: &KvsOperation, metadata: &Metadata) -> bool {
        let topology = self.handle().topology();
        operation
            .key()
            .is_some_and(|key| topology.owns(topology.map.shard_of(key)))
            && are_writers_up(metadata, &topology)
    }

    fn request(&self, operation: &KvsOperation, metadata: &Metadata) -> KvsRequest {
        KvsRequest {
            operation: operation.clone(),
            metadata: metadata.clone(),
            wait: Some(Wait::Short(ATTEMPT_WAIT_MS)),
            write_concern: self.router.write_concern(None, None),
        }
    }

    async fn kvs_at_any_owner(
        &self,
        operation: &KvsOperation,
        context: RequestContext,
        wait_ms: u64,
    ) -> Result<KvsResponse, ServiceError> {
        let waiver = context.waiver.unwrap_or_default();
        let mut request = self.request(operation, &context.metadata);
        waiver.lower(&mut request.metadata);
        if let KvsOperation::Write(write) = &mut request.operation {
            write.waive(waiver.missing.latest());
        }
        let operation = ForwardedOperation::Kvs(request);
        let deadline = Deadline::after(Wait::Short(wait_ms));
        match scatter::at_one_owner(self.handle(), &self.router.forwarder, &operation, deadline)
            .await?
        {
            ForwardResponse::Kvs(mut response) => {
                waiver.restore(&mut response.metadata);
                self.observe(
                    &context.metadata,
                    &response.metadata,
                    &waiver.missing,
                    &response.lost,
                );
                Ok(response)
            }
            other => Err(into_error(other)),
        }
    }

    /// Waits for the disk and for other replicas. After an error, the writes may be lost.
    pub(crate) async fn confirm(&self, unconfirmed: &mut Unconfirmed) -> Result<(), ServiceError> {
        let concern = self.router.write_concern(None, None);
        unconfirmed.confirm(self.handle(), concern).await
    }

    /// Like [`Router::snapshot`].
    pub(crate) async fn snapshot(&self, keys: &[Key]) -> Result<Snapshot, ServiceError> {
        self.retry(async |context| {
            let served = self.router.snapshot(keys, &context).await?;
            let read = served.response;
            self.observe(
                &context.metadata,
                &read.metadata,
                &served.missing,
                &read.lost,
            );
            Ok(read)
        })
        .await
    }

    /// Like [`Router::list`], in ascending order.
    pub(crate) async fn list(&self, query: &ListQuery) -> Result<Snapshot, ServiceError> {
        self.retry(async |context| {
            let served = self
                .router
                .list(query, KeyOrder::Ascending, &context)
                .await?;
            let page = served.response;
            self.observe(
                &context.metadata,
                &page.metadata,
                &served.missing,
                &page.lost,
            );
            Ok(page)
        })
        .await
    }

    /// Like [`Router::count`].
    pub(crate) async fn count(&self, query: &ListQuery) -> Result<KeyCount, ServiceError> {
        self.retry(async |context| {
            let served = self.router.count(query, &context).await?;
            let count = served.response;
            self.observe(
                &context.metadata,
                &count.metadata,
                &served.missing,
                &count.lost,
            );
            Ok(count)
        })
        .await
    }

    /// Makes unconditional writes of distinct keys in any order, and passes the outcome of each to
    /// `on_written`. After an error, the other writes may have been made only if the error says so.
    pub(crate) async fn write_all(
        &self,
        writes: Vec<ClientWrite>,
        mut on_written: impl FnMut(KeyOutcome),
    ) -> Result<(), ServiceError> {
        let mut batch = Batch {
            writes,
            is_ordered: false,
            write_concern: self.router.write_concern(None, None),
        };
        self.retry(async |context| {
            let sent = context.metadata.clone();
            let served = self.router.write_batch(&batch, context).await?;
            let response = served.response;
            self.observe(&sent, &response.metadata, &served.missing, &response.lost);
            for receipt in response.results.iter().flatten() {
                on_written(receipt.outcome);
            }
            let mut results = response.results.iter();
            batch
                .writes
                .retain(|_| results.next().is_none_or(Result::is_err));
            let errors = response.results.into_iter().filter_map(Result::err);
            let worst = errors.max_by_key(|it| (it.may_have_applied(), !is_transient(it)));
            worst.map_or(Ok(()), Err)
        })
        .await
    }

    /// Waits up to `wait_ms` until every shard has the writes of `token`, and then depends on them.
    /// Returns false, and adopts nothing, if some of them are lost.
    ///
    /// A token may be forged, so its timestamp counts only up to `now` or to its latest write.
    pub(crate) async fn adopt(
        &self,
        mut token: Metadata,
        wait_ms: u64,
        now: Timestamp,
    ) -> Result<bool, ServiceError> {
        token.timestamp = token.timestamp.min(now).max(token.deps.latest());
        let deadline = Deadline::granted(Some(Wait::Stated(wait_ms)), self.handle());
        let check = async |range| self.await_at_shard(range, &token, deadline).await;
        let parts = scatter::for_all_shards(self.handle(), check).await?;
        let is_whole = parts.iter().all(|part| part.lost.is_empty());
        let checked = token.join(parts.iter().map(|part| &part.metadata));
        if let Some(checked) = checked.filter(|_| is_whole) {
            self.metadata.lock().merge(&checked);
        }
        Ok(is_whole)
    }

    /// No other owner stands in for this node, or the token would send all callers there.
    async fn await_at_shard(
        &self,
        shard_range: ShardRange,
        token: &Metadata,
        deadline: Deadline,
    ) -> Result<Box<Part>, ServiceError> {
        let request =
            PartRequest::without_keys(shard_range, token.clone(), Some(deadline.remaining()));
        let operation = ForwardedOperation::ReadPart(request);
        let response = if self.handle().topology().owns(shard_range.shard()) {
            local::respond(self.handle(), operation).await?
        } else {
            self.router
                .forwarder
                .to_any_owner(&operation, deadline)
                .await?
        };
        match response {
            ForwardResponse::Part(part) => Ok(part),
            other => Err(into_error(other)),
        }
    }

    /// Runs `attempt` with the present metadata and its waiver, and again after a transient refusal.
    async fn retry<T>(
        &self,
        mut attempt: impl AsyncFnMut(RequestContext) -> Result<T, ServiceError>,
    ) -> Result<T, ServiceError> {
        let mut retries = Retries::default();
        loop {
            let metadata = self.metadata();
            let topology = self.handle().topology();
            if topology.is_removed() {
                return Err(ClientRefusal::Removed.into());
            }
            // Only a refusal shows that the metadata's base needs a waiver.
            let mut waiver = if retries.end.is_none() && are_writers_up(&metadata, &topology) {
                Waiver::default()
            } else {
                waiver(self.handle(), &metadata).await?
            };
            waiver.skip(&retries.skipped, &metadata.deps);
            let context = RequestContext {
                metadata,
                wait_ms: Some(ATTEMPT_WAIT_MS),
                waiver: Some(waiver),
                skipped: retries.skipped.clone(),
            };
            match attempt(context).await {
                Err(ServiceError::Refused(ClientRefusal::UnmetDependencies {
                    missing, ..
                })) if self.skip_overdue(&missing, &mut retries) => {}
                Err(error) => retries.pause(error).await?,
                done => return done,
            }
        }
    }

    /// Returns true if the next attempt skips a further writer of `missing`.
    fn skip_overdue(&self, missing: &Dependencies, retries: &mut Retries) -> bool {
        let overdue = self.metadata.overdue();
        let now = self.handle().uptime_ms();
        let known = retries.skipped.len();
        for (writer, _) in missing.clock.iter() {
            if (retries.is_last || overdue.contains(writer, now))
                && !retries.skipped.contains(&writer)
            {
                retries.skipped.push(writer);
            }
        }
        retries.skipped.len() > known
    }

    fn observe(
        &self,
        sent: &Metadata,
        response: &Metadata,
        missing: &Dependencies,
        lost: &LossReport,
    ) {
        self.metadata.lock().advance(sent, response);
        let skipped = &self.handle().metrics().redis_skipped_writes;
        if !missing.is_empty() {
            self.metadata
                .overdue()
                .record(missing, self.handle().uptime_ms());
            skipped.with_label_values(&["missing"]).inc();
        }
        if !lost.is_empty() {
            skipped.with_label_values(&["lost"]).inc();
        }
    }
}

/// The attempts of one request.
#[derive(Debug, Default)]
struct Retries {
    /// `None` until the first refusal.
    end: Option<Instant>,
    /// True once the time is used up.
    is_last: bool,
    /// The writers whose writes the request skips although they are up.
    skipped: Vec<Writer>,
}

impl Retries {
    /// Waits for the next attempt, or returns `error` if there is none.
    async fn pause(&mut self, error: ServiceError) -> Result<(), ServiceError> {
        let now = Instant::now();
        match self.end {
            _ if self.is_last || !is_transient(&error) => return Err(error),
            None => self.end = Some(now + RETRY_TIME),
            Some(end) if now + RETRY_PAUSE < end => sleep(RETRY_PAUSE).await,
            Some(_) => self.is_last = true,
        }
        Ok(())
    }
}

fn is_transient(error: &ServiceError) -> bool {
    use ClientRefusal::{Moved, Starting, UnmetDependencies};
    matches!(
        error,
        ServiceError::Refused(UnmetDependencies { .. } | Starting | Moved)
            | ServiceError::NoSnapshot
    )
}

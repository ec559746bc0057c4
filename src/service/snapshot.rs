//! Runs the rounds of a snapshot read, for batch reads and lists (protocol §20).

use std::time::Duration;

use futures::future::try_join_all;
use tokio::time::Instant;

use super::error::ServiceError;
use super::forward::{Deadline, Forwarder, into_error};
use super::handle::NodeHandle;
use super::waiver::{Served, waiver};
use super::{local, scatter};
use crate::core::id::writer::ShardRange;
use crate::core::id::{Address, Key};
use crate::core::metadata::Metadata;
use crate::core::metadata::waiver::Waiver;
use crate::core::sharding::map::ShardMap;
use crate::core::snapshot::{ROUNDS_MAX, Snapshot, SnapshotRead};
use crate::core::store::{EXAMINED_KEYS_MAX, KeyOrder, ListQuery, PartEntry, Selection};
use crate::core::wire::forward::{
    ForwardResponse, ForwardedOperation, ListRequest, LossReport, Part, PartRequest,
    SHORT_WAIT_MAX_MS, Wait,
};

/// A count responds after this time, and names the key after which the next request goes on.
const COUNT_TIME: Duration = Duration::from_millis(250);

/// The parts of a request for many keys that concern causality.
#[derive(Debug, Clone, Default)]
pub struct RequestContext {
    /// The client's metadata.
    pub metadata: Metadata,
    /// The wait that the client has stated, in milliseconds.
    pub wait_ms: Option<u64>,
    /// The waiver for `metadata`, if the client prefers availability.
    pub waiver: Option<Waiver>,
}

/// The number of existing keys in an interval of a prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyCount {
    /// The number of keys.
    pub count: u64,
    /// The count goes on after this key. `None` if it is complete.
    pub after: Option<Key>,
    /// The client's new metadata.
    pub metadata: Metadata,
    /// The writes that the client depends on but that no replica has any more.
    pub lost: LossReport,
}

/// One client's read. All its rounds share one deadline.
pub(super) struct Reader<'a> {
    handle: &'a NodeHandle,
    forwarder: &'a Forwarder,
    context: &'a RequestContext,
    deadline: Deadline,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        handle: &'a NodeHandle,
        forwarder: &'a Forwarder,
        context: &'a RequestContext,
    ) -> Self {
        let deadline = Deadline::granted(context.wait_ms.map(Wait::Stated), handle);
        Self {
            handle,
            forwarder,
            context,
            deadline,
        }
    }

    /// Reads single keys. Fails unless they form a snapshot.
    pub(super) async fn keys(&self, keys: &[Key]) -> Result<Served<Snapshot>, ServiceError> {
        let bytes_max = self.handle.limits().body_max_bytes;
        let selection = Selection::of_keys(keys, bytes_max);
        let served = scatter::under_one_map(self.handle, async |map| {
            let (read, _) = self.first_round(&selection, map).await?;
            self.complete(read, self.deadline).await
        });
        let served = served.await?;
        let bytes = keys.iter().filter_map(|key| served.response.get(key));
        if bytes.map(PartEntry::value_bytes).sum::<usize>() > bytes_max {
            return Err(ServiceError::ValuesTooLarge(bytes_max));
        }
        Ok(served)
    }

    /// Reads a page. If it cannot become a snapshot without waiting for more than the writes that
    /// are on their way, returns the first round.
    pub(super) async fn page(
        &self,
        query: &ListQuery,
        order: KeyOrder,
    ) -> Result<Served<Snapshot>, ServiceError> {
        let selection = Selection::Page(query.clone(), order);
        let served = scatter::under_one_map(self.handle, async |map| {
            let (read, is_outdated) = self.first_round(&selection, map).await?;
            if is_outdated {
                self.count_read(&read, false);
                return Ok(self.first_result(read));
            }
            let first = (!read.is_complete()).then(|| read.clone());
            match (
                self.complete(read, Deadline::after(self.short_wait()))
                    .await,
                first,
            ) {
                (Err(error), Some(first)) if error != ServiceError::Moved => {
                    Ok(self.first_result(first))
                }
                (result, _) => result,
            }
        });
        let mut served = served.await?;
        served.response.truncate(query.limit);
        Ok(served)
    }

    /// Counts the keys with the query's prefix, one page after another. The sum is no snapshot.
    pub(super) async fn count(&self, query: &ListQuery) -> Result<Served<KeyCount>, ServiceError> {
        let started = Instant::now();
        let mut total = Served::from(KeyCount::default());
        let mut query = ListQuery {
            limit: EXAMINED_KEYS_MAX,
            values: false,
            ..query.clone()
        };
        loop {
            let selection = Selection::Page(query.clone(), KeyOrder::Ascending);
            let first = async |map: &ShardMap| self.first_round(&selection, map).await;
            let (read, _) = scatter::under_one_map(self.handle, first).await?;
            let page = self.first_result(read);
            let count = &mut total.response;
            count.count += page.response.entries.len() as u64;
            count.metadata.merge(&page.response.metadata);
            count.lost.merge(page.response.lost);
            count.after = page.response.after;
            total.missing = page.missing;
            match &count.after {
                Some(key) if started.elapsed() < COUNT_TIME => {
                    key.as_str().clone_into(&mut query.after);
                }
                _ => return Ok(total),
            }
        }
    }

    /// Also returns whether a part came from an owner without snapshots.
    async fn first_round(
        &self,
        selection: &Selection,
        map: &ShardMap,
    ) -> Result<(SnapshotRead, bool), ServiceError> {
        let mut metadata = self.context.metadata.clone();
        if let Some(waiver) = &self.context.waiver {
            waiver.lower(&mut metadata);
        }
        let mut read = SnapshotRead::new(selection, scatter::ranges(map), metadata);
        let requests = read.requests().into_iter();
        let responses = try_join_all(requests.map(|it| self.first_part(it))).await?;
        let is_outdated =
            (responses.iter()).any(|(_, it)| matches!(it, ForwardResponse::Listed(_)));
        let parts = responses.into_iter().map(into_part);
        read.receive(parts.collect::<Result<_, _>>()?);
        Ok((read, is_outdated))
    }

    async fn first_part(
        &self,
        request: PartRequest,
    ) -> Result<(ShardRange, ForwardResponse), ServiceError> {
        let shard_range = request.query.shard_range;
        let topology = self.handle.topology();
        let operation = ForwardedOperation::ReadPart(request.clone());
        let ask = |it| scatter::at_one_owner(self.handle, self.forwarder, it, self.deadline);
        let has_outdated = || !scatter::outdated_owners(&operation, &topology).is_empty();
        let response = match (ask(&operation).await, request.query.selection) {
            // An owner without snapshots may be the only one that can serve the list.
            (Err(error), Selection::Page(query, KeyOrder::Ascending))
                if error != ServiceError::Moved && has_outdated() =>
            {
                let list = ForwardedOperation::List(ListRequest {
                    shard_range,
                    query,
                    metadata: request.metadata,
                    wait: None,
                });
                scatter::at_one_owner(self.handle, self.forwarder, &list, self.deadline).await
            }
            (result, _) => result,
        };
        Ok((shard_range, response?))
    }

    /// Runs further rounds until the read is complete.
    async fn complete(
        &self,
        mut read: SnapshotRead,
        deadline: Deadline,
    ) -> Result<Served<Snapshot>, ServiceError> {
        let mut waived = self.context.waiver.clone().unwrap_or_default();
        let mut result = Ok(());
        while result.is_ok() && !read.is_complete() {
            result = self.next_round(&mut read, &mut waived, deadline).await;
        }
        self.count_read(&read, result.is_ok());
        result.map(|()| restored(read.finish(), waived))
    }

    async fn next_round(
        &self,
        read: &mut SnapshotRead,
        waived: &mut Waiver,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        if read.rounds() >= ROUNDS_MAX {
            return Err(ServiceError::NoSnapshot);
        }
        if self.context.waiver.is_some() {
            let further = waiver(self.handle, read.cut_mut()).await?;
            further.lower(read.cut_mut());
            waived.missing.merge(&further.missing);
        }
        let requests = read.requests().into_iter();
        read.receive(try_join_all(requests.map(|it| self.later_part(it, deadline))).await?);
        Ok(())
    }

    /// Asks the owner whose journal has the earlier part. Another owner could only send current
    /// versions, so the request fails over only after the short wait.
    async fn later_part(
        &self,
        request: PartRequest,
        deadline: Deadline,
    ) -> Result<(ShardRange, Part), ServiceError> {
        let range = request.query.shard_range;
        let topology = self.handle.topology();
        let earlier = (request.query.resume.as_ref()).map(|it| it.position.writer.member.address());
        let own = topology.owns(range.shard()).then_some(topology.own_address);
        let operation = ForwardedOperation::ReadPart(request);
        if let Some(owner) = earlier.or(own)
            && let Ok(response @ ForwardResponse::Part(_)) = self.ask(owner, &operation).await
        {
            return into_part((range, response));
        }
        // `at_one_owner` does not fail over from this node.
        if own.is_some()
            && let Ok(response @ ForwardResponse::Part(_)) =
                self.forwarder.to_any_owner_now(&operation).await
        {
            return into_part((range, response));
        }
        let response = scatter::at_one_owner(self.handle, self.forwarder, &operation, deadline);
        into_part((range, response.await?))
    }

    async fn ask(
        &self,
        owner: Address,
        operation: &ForwardedOperation,
    ) -> Result<ForwardResponse, ServiceError> {
        let wait = self.short_wait();
        if owner == self.handle.topology().own_address {
            local::respond(self.handle, operation.with_wait(wait)).await
        } else {
            self.forwarder.to_owner(operation, owner, wait).await
        }
    }

    /// Returns the short wait, within the time that is left of the request's own.
    fn short_wait(&self) -> Wait {
        Wait::Short(self.deadline.remaining().limit_ms().min(SHORT_WAIT_MAX_MS))
    }

    fn first_result(&self, read: SnapshotRead) -> Served<Snapshot> {
        let snapshot = Snapshot {
            is_consistent: false,
            ..read.finish()
        };
        restored(snapshot, self.context.waiver.clone().unwrap_or_default())
    }

    fn count_read(&self, read: &SnapshotRead, is_snapshot: bool) {
        let metrics = self.handle.metrics();
        let outcome = if is_snapshot { "ok" } else { "failed" };
        metrics.snapshots.with_label_values(&[outcome]).inc();
        metrics.snapshot_rounds.inc_by(read.rounds().into());
    }
}

fn into_part(
    (range, response): (ShardRange, ForwardResponse),
) -> Result<(ShardRange, Part), ServiceError> {
    match response {
        ForwardResponse::Part(part) => Ok((range, *part)),
        ForwardResponse::Listed(page) => Ok((range, page.into())),
        other => Err(into_error(other)),
    }
}

/// Gives the waived entries back to the client's metadata.
fn restored(mut response: Snapshot, waiver: Waiver) -> Served<Snapshot> {
    waiver.restore(&mut response.metadata);
    response.is_consistent &= waiver.missing.is_empty();
    let missing = waiver.missing;
    Served { response, missing }
}

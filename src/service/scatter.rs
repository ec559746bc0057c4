//! Runs one operation at one owner of every shard, for lists and watches.

use std::time::Duration;

use futures::future::try_join_all;

use super::error::ServiceError;
use super::forward::{Deadline, Forwarder, MAP_CHANGES_MAX, into_error};
use super::handle::NodeHandle;
use super::local;
use crate::core::id::writer::ShardRange;
use crate::core::wire::forward::{ForwardResponse, ForwardedOperation, Wait};

/// The pause before a request tries a shard again, if none of the shard's owners was serving.
const RETRY_MS: u64 = 50;

/// Calls `run` for all shards concurrently, and returns the results in shard order. Starts again if
/// the shard map changes meanwhile. Fails with the error of the first shard that fails.
pub(super) async fn for_all_shards<T>(
    handle: &NodeHandle,
    run: impl AsyncFn(ShardRange) -> Result<T, ServiceError>,
) -> Result<Vec<T>, ServiceError> {
    for _ in 0..MAP_CHANGES_MAX {
        let topology = handle.topology();
        let map = &topology.map;
        let ranges = map
            .shards()
            .filter_map(|shard| ShardRange::new(shard, map.shard_count()));
        match try_join_all(ranges.map(|range| run(range))).await {
            Err(ServiceError::Moved) => handle.await_map_after(map.id()).await,
            result => return result,
        }
    }
    Err(ServiceError::NoOwnerAvailable)
}

/// Executes an operation on this node if it owns the shard, and otherwise on another owner. If none
/// of the owners is serving, retries until `deadline`, unless the request has only the short wait.
pub(super) async fn at_one_owner(
    handle: &NodeHandle,
    forwarder: &Forwarder,
    operation: &ForwardedOperation,
    deadline: Deadline,
) -> Result<ForwardResponse, ServiceError> {
    loop {
        let topology = handle.topology();
        let shard = operation.shard(&topology.map);
        let is_owner = shard.is_some_and(|shard| topology.owns(shard));
        if is_owner {
            match local::respond(handle, operation.with_wait(deadline.remaining())).await {
                Err(ServiceError::Starting) => {}
                result => return result,
            }
        }
        if topology.map.is_sharded() || !is_owner {
            match forwarder.to_any_owner(operation, deadline).await {
                Ok(failed @ ForwardResponse::Failed(_)) => return Err(into_error(failed)),
                Err(ServiceError::NoOwnerAvailable) => {}
                result => return result,
            }
        }
        if !matches!(deadline.remaining(), Wait::Stated(RETRY_MS..)) {
            return Err(if is_owner {
                ServiceError::Starting
            } else {
                ServiceError::NoOwnerAvailable
            });
        }
        tokio::time::sleep(Duration::from_millis(RETRY_MS)).await;
    }
}

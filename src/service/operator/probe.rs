//! Tests whether this node can forward to the other shards, for the cluster status.
//!
//! A working link does not prove that forwarding works. The link may have been opened long ago, or
//! by the other node. Lists, large values and requests that wait for dependencies are not forwarded
//! on the link. They need an HTTP connection that this node opens.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::timeout;

use crate::core::wire::forward::{ForwardResponse, ForwardedOperation};
use crate::service::handle::NodeHandle;
use crate::service::routing::forward::Forwarder;

/// How long a probe waits for a shard's response on a fast network. The probe thus ends before the
/// requester stops waiting for this node's status report.
const TIMEOUT_MS: u64 = 2_000;

/// Asks each other shard for its key count, unless all have answered recently.
pub(in crate::service) async fn probe_shards(handle: &NodeHandle, forwarder: &Forwarder) {
    if handle.last_probe().is_recent_success() {
        return;
    }
    let topology = handle.topology();
    let limit = Duration::from_millis(topology.longest_distance().extend(TIMEOUT_MS));
    let others = topology.map.shards().filter(|shard| !topology.owns(*shard));
    let probes = others.map(async |shard| {
        let operation = ForwardedOperation::KeyCount(shard);
        let response = timeout(limit, forwarder.to_any_owner_now(&operation)).await;
        let has_answered = matches!(response, Ok(Ok(ForwardResponse::KeyCount(_))));
        (!has_answered).then_some(shard)
    });
    let failed = join_all(probes).await.into_iter().flatten();
    handle
        .last_probe()
        .record(failed.collect(), handle.metrics());
}

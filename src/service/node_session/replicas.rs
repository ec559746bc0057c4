//! Counts the replicas that currently have a client's writes, for the Redis command WAIT.
//!
//! Each owner gets an empty read that depends on the writes. An owner that serves the read has the
//! writes. This method works for the writes of any shard, and across reshards. It never counts an
//! owner that has died.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use tokio::time::sleep;

use crate::core::clock::Clock;
use crate::core::id::Address;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::ShardRange;
use crate::core::metadata::Metadata;
use crate::core::wire::forward::{ForwardResponse, ForwardedOperation, PartRequest, Wait};
use crate::core::write::Dependencies;
use crate::service::router::Router;
use crate::service::routing::scatter;

/// How long each owner may wait for the writes in one round of queries. The next round also asks
/// the owners that have come up meanwhile.
const ROUND_WAIT: Wait = Wait::Stated(1_000);
const ROUND_PAUSE: Duration = Duration::from_millis(100);

/// Counts the replicas that have a given set of writes, as for Redis's WAIT. The count so far stays
/// valid if a waiting future is cancelled.
#[derive(Debug)]
pub(crate) struct ReplicaCount<'a> {
    router: &'a Router,
    metadata: Metadata,
    replicas: usize,
    has_lost_writes: bool,
}

impl<'a> ReplicaCount<'a> {
    /// Starts a count of the owners that have `writes`. If `writes` is empty, counts the serving
    /// owners of all shards.
    pub(super) fn new(router: &'a Router, writes: Clock) -> Self {
        let deps = Dependencies {
            base: Timestamp::ZERO,
            clock: writes,
        };
        Self {
            router,
            metadata: Metadata {
                deps: deps.into(),
                ..Metadata::default()
            },
            replicas: 0,
            has_lost_writes: false,
        }
    }

    /// Returns the number of owners that have confirmed the writes, minus one, as WAIT counts
    /// replicas. With several shards, returns the lowest such number.
    pub(crate) fn replicas(&self) -> usize {
        self.replicas
    }

    /// True if some of the writes are lost: no owner has them any more.
    pub(crate) fn has_lost_writes(&self) -> bool {
        self.has_lost_writes
    }

    /// Counts the owners that have the writes already.
    pub(crate) async fn poll(&mut self) {
        self.round(usize::MAX, Wait::NEVER).await;
    }

    /// Waits until `wanted` replicas have the writes, or some are lost.
    pub(crate) async fn reach(&mut self, wanted: usize) {
        loop {
            self.round(wanted, ROUND_WAIT).await;
            if self.replicas >= wanted || self.has_lost_writes {
                return;
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    async fn round(&mut self, wanted: usize, wait: Wait) {
        let topology = self.router.handle().topology();
        let ranges: Vec<_> = scatter::ranges(&topology.map)
            .filter(|it| self.concerns(*it))
            .collect();
        let mut answers = FuturesUnordered::new();
        for (index, range) in ranges.iter().enumerate() {
            for owner in topology.members(range.shard()).unwrap_or_default() {
                let request = PartRequest::without_keys(*range, self.metadata.clone(), None);
                let answer = ask(self.router, owner, request, wait);
                answers.push(async move { (index, answer.await) });
            }
        }
        let mut copies = vec![0_usize; ranges.len()];
        let mut replicas = 0;
        while replicas < wanted
            && let Some((index, has_writes)) = answers.next().await
        {
            copies[index] += usize::from(has_writes == Some(true));
            self.has_lost_writes |= has_writes == Some(false);
            replicas = copies.iter().min().map_or(0, |it| it.saturating_sub(1));
            self.replicas = self.replicas.max(replicas);
        }
        self.replicas = replicas;
    }

    /// True if one of the writes may belong to `range`, or if there are no writes. The key of a
    /// write from before a reshard may be in any shard.
    fn concerns(&self, range: ShardRange) -> bool {
        let writes = &self.metadata.deps.clock;
        let mut ranges = writes.iter().map(|(writer, _)| writer.range);
        writes.is_empty() || ranges.any(|it| it == range || it.shard_count() != range.shard_count())
    }
}

/// Returns true if `owner` has the request's dependencies, false if the dependencies are lost, and
/// `None` if `owner` cannot tell yet.
async fn ask(router: &Router, owner: Address, request: PartRequest, wait: Wait) -> Option<bool> {
    let operation = ForwardedOperation::ReadPart(request);
    match scatter::at_owner(router.handle(), &router.forwarder, &operation, owner, wait).await {
        Ok(ForwardResponse::Part(part)) => Some(part.lost.is_empty()),
        _ => None,
    }
}

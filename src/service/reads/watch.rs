//! Serves a client's watch: opens one feed (a stream of changes) for each shard, and merges the
//! feeds' updates into one stream of events.
//!
//! A watch asks its feeds for more only when its client asks for the next event. It ends as soon as
//! one feed ends. The client then resumes with its cursor, at this node or another one.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};

use super::feed_reader::{FeedReader, OpenFeed};
use crate::core::id::Address;
use crate::core::metadata::Metadata;
use crate::core::request::ClientRefusal;
use crate::core::watch::{
    Cursor, FeedId, FeedUpdate, ResetReason, WatchMerge, WatchQuery, WatchUpdate,
};
use crate::core::wire::forward::{
    FeedOpening, FeedRequest, ForwardResponse, ForwardedOperation, Wait,
};
use crate::service::error::ServiceError;
use crate::service::handle::NodeHandle;
use crate::service::routing::forward::{Deadline, Forwarder, into_error};
use crate::service::routing::scatter;
use crate::transport::PeerTransport;

/// A client's request for a watch.
#[derive(Debug, Clone, Default)]
pub struct WatchRequest {
    /// The keys to follow.
    pub query: WatchQuery,
    /// The position from which to resume.
    pub cursor: Cursor,
    /// The client's causal metadata. The watch starts only at replicas that have the metadata's
    /// dependencies.
    pub metadata: Metadata,
    /// How long the client wants to wait for missing dependencies; `None` for the default.
    pub wait_ms: Option<u64>,
}

/// Opens the feeds (per-shard change streams) for one thread's watches, and keeps one `FeedReader`
/// for each node that has such feeds.
#[derive(Debug)]
pub(in crate::service) struct FeedSource {
    handle: NodeHandle,
    forwarder: Forwarder,
    transport: Rc<dyn PeerTransport>,
    readers: RefCell<BTreeMap<Address, Rc<FeedReader>>>,
}

impl FeedSource {
    pub(in crate::service) fn new(handle: NodeHandle, transport: Rc<dyn PeerTransport>) -> Self {
        Self {
            forwarder: Forwarder::new(handle.clone(), transport.clone()),
            handle,
            transport,
            readers: RefCell::default(),
        }
    }

    /// Opens one feed for each shard. The inner error means that an owner has rejected the cursor.
    async fn open_feeds(
        &self,
        request: &WatchRequest,
        deadline: Deadline,
    ) -> Result<Result<Vec<OpenFeed>, ResetReason>, ServiceError> {
        let open = async |shard_range| {
            let operation = ForwardedOperation::OpenFeed(FeedRequest {
                shard_range,
                query: request.query.clone(),
                cursor: request.cursor.clone(),
                metadata: request.metadata.clone(),
                wait: None,
            });
            match scatter::at_one_owner(&self.handle, &self.forwarder, &operation, deadline).await?
            {
                ForwardResponse::Feed(FeedOpening::Opened(node, id)) => Ok(Ok(self.read(node, id))),
                ForwardResponse::Feed(FeedOpening::Reset(reason)) => Ok(Err(reason)),
                other => Err(into_error(other)),
            }
        };
        let feeds = scatter::for_all_shards(&self.handle, open).await?;
        Ok(feeds.into_iter().collect())
    }

    fn read(&self, node: Address, feed: FeedId) -> OpenFeed {
        let mut readers = self.readers.borrow_mut();
        readers.retain(|_, reader| !reader.has_ended());
        let start = || FeedReader::start(self.handle.clone(), self.transport.clone(), node);
        readers.entry(node).or_insert_with(start).add(feed)
    }

    fn count_reset(&self, reason: ResetReason) {
        let resets = &self.handle.metrics().watch_resets;
        resets.with_label_values(&[reason.name()]).inc();
    }
}

/// The next update of a feed, together with the feed and the feed's index.
type NextUpdate = LocalBoxFuture<'static, (usize, OpenFeed, FeedUpdate)>;

/// An open watch. Dropping it closes its feeds.
#[derive(Debug)]
pub struct Watch {
    source: Rc<FeedSource>,
    merge: WatchMerge,
    feeds: FuturesUnordered<NextUpdate>,
    /// The events that the client has not taken yet.
    pending: VecDeque<WatchUpdate>,
}

impl Watch {
    pub(in crate::service) async fn open(
        source: Rc<FeedSource>,
        mut request: WatchRequest,
    ) -> Result<Self, ServiceError> {
        if source.handle.topology().is_removed() {
            return Err(ServiceError::Refused(ClientRefusal::Removed));
        }
        let deadline = Deadline::granted(request.wait_ms.map(Wait::Stated), &source.handle);
        let feeds = match source.open_feeds(&request, deadline).await? {
            Ok(feeds) => feeds,
            Err(reason) => {
                source.count_reset(reason);
                request.cursor = Cursor::default();
                // The default cursor starts the watch from the beginning, so no owner rejects it.
                let feeds = source.open_feeds(&request, deadline).await?;
                feeds.map_err(|_| ServiceError::NoOwnerAvailable)?
            }
        };
        let (merge, reset) = WatchMerge::new(request.query, request.cursor, feeds.len());
        Ok(Self {
            source,
            merge,
            feeds: feeds
                .into_iter()
                .enumerate()
                .map(|(index, feed)| next_update(index, feed))
                .collect(),
            pending: reset.into_iter().collect(),
        })
    }

    /// Waits for the next event. Returns `None` once a feed has ended or this node is shutting
    /// down. If the future is dropped or returns `None`, the watch must be dropped too.
    pub async fn next(&mut self) -> Option<WatchUpdate> {
        while self.pending.is_empty() {
            let (index, feed, update) = tokio::select! {
                biased;
                () = self.source.handle.await_shutdown() => return None,
                next = self.feeds.next() => next?,
            };
            match update {
                FeedUpdate::Batch(batch) => {
                    self.pending.extend(self.merge.accept(index, batch));
                    self.feeds.push(next_update(index, feed));
                }
                // Boxed so that the large future of a restart does not enlarge the future of every
                // `next` call.
                FeedUpdate::Reset(reason) => Box::pin(self.restart(reason)).await?,
                FeedUpdate::Ended => return None,
            }
        }
        self.pending.pop_front()
    }

    /// Closes all feeds, and reopens the watch from the beginning, without a cursor. Returns `None`
    /// if that fails.
    async fn restart(&mut self, reason: ResetReason) -> Option<()> {
        self.source.count_reset(reason);
        self.feeds.clear();
        let request = WatchRequest {
            query: self.merge.query().clone(),
            ..WatchRequest::default()
        };
        *self = Self::open(self.source.clone(), request).await.ok()?;
        Some(())
    }
}

fn next_update(index: usize, mut feed: OpenFeed) -> NextUpdate {
    let next = async move {
        let update = feed.next().await;
        (index, feed, update)
    };
    next.boxed_local()
}

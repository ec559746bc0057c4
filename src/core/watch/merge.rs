//! Merges the batches of a watch's feeds into the client's events, and advances the cursor.

use super::cursor::{Cursor, WatchQuery};
use super::update::{FeedBatch, FeedCheckpoint, KeyChange};

/// An event for the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchEvent {
    /// The client must discard its copy of the watched keys. The following events send all keys
    /// again.
    Reset,
    /// The current states of some keys. An empty list shows that the watch is alive but still
    /// scanning.
    Changes(Vec<KeyChange>),
    /// The client is up to date: the feed of every shard has sent all changes that the feed's
    /// replica had.
    Synced {
        /// The number of other owners from which the replicas that serve this watch currently get
        /// no writes. The client may be missing those owners' changes.
        unreachable: usize,
    },
}

/// An event for the client, with the cursor for resuming the watch. The cursor is valid even if the
/// client has processed only a part of the event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchUpdate {
    /// The event.
    pub event: WatchEvent,
    /// The encoded cursor.
    pub cursor: String,
}

/// The state of one watch at the node that serves the watch's client.
#[derive(Debug)]
pub struct WatchMerge {
    query: WatchQuery,
    cursor: Cursor,
    /// Each feed's latest checkpoint since the last `Synced`.
    checkpoints: Vec<Option<FeedCheckpoint>>,
}

impl WatchMerge {
    /// Creates the state of a watch that has `feeds` feeds, one for each shard, all opened at
    /// `cursor`. If the cursor is the initial one, also returns the `Reset` event that the client
    /// gets first.
    pub fn new(query: WatchQuery, cursor: Cursor, feeds: usize) -> (Self, Option<WatchUpdate>) {
        let merge = Self {
            query,
            cursor,
            checkpoints: vec![None; feeds],
        };
        let reset = (merge.cursor.is_start()).then(|| merge.update(WatchEvent::Reset));
        (merge, reset)
    }

    /// Returns the keys that the watch follows.
    pub fn query(&self) -> &WatchQuery {
        &self.query
    }

    /// Processes the next batch from the feed with the index `feed`, and returns the resulting
    /// events for the client.
    pub fn accept(&mut self, feed: usize, batch: FeedBatch) -> Vec<WatchUpdate> {
        let mut updates = Vec::new();
        self.cursor.sent.merge(&batch.sent);
        self.prune();
        if !batch.changes.is_empty() || batch.checkpoint.is_none() {
            updates.push(self.update(WatchEvent::Changes(batch.changes)));
        }
        if batch.checkpoint.is_some() {
            self.checkpoints[feed] = batch.checkpoint;
            updates.extend(self.synchronize());
        }
        updates
    }

    /// If every feed has sent a checkpoint, advances the cursor's `since` to the lowest horizon
    /// among the checkpoints, and returns a `Synced` event.
    fn synchronize(&mut self) -> Option<WatchUpdate> {
        let all: Vec<FeedCheckpoint> = self.checkpoints.iter().copied().collect::<Option<_>>()?;
        self.checkpoints.fill(None);
        let horizon = all.iter().map(|checkpoint| checkpoint.horizon).min()?;
        self.cursor.since = self.cursor.since.max(horizon);
        self.cursor.witnesses = all.iter().map(|checkpoint| checkpoint.witnesses).collect();
        self.prune();
        let unreachable = all.iter().map(|checkpoint| checkpoint.unreachable);
        let unreachable = unreachable.fold(0, usize::saturating_add);
        Some(self.update(WatchEvent::Synced { unreachable }))
    }

    /// Removes from the cursor the writes at or below `since`, because `since` already stands for
    /// them. Pruning by the watermark of a single feed would be wrong. That watermark can pass a
    /// write that another feed has sent and that was lost afterwards.
    fn prune(&mut self) {
        let since = self.cursor.since;
        let clock = &mut self.cursor.sent.writes.clock;
        clock.retain(|_, timestamp| timestamp > since);
    }

    fn update(&self, event: WatchEvent) -> WatchUpdate {
        let cursor = self.cursor.encode(&self.query);
        WatchUpdate { event, cursor }
    }
}

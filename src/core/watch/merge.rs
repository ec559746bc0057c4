//! Merges the batches of a watch's feeds into the client's events, and advances the cursor.

use super::cursor::{Cursor, WatchQuery};
use super::update::{FeedBatch, FeedCheckpoint, KeyChange};

/// An event for the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WatchEvent {
    /// The client must discard its copy. All keys follow.
    Reset,
    /// The current states of some keys. An empty list shows that the watch is alive but still
    /// scanning.
    Changes(Vec<KeyChange>),
    /// Every feed has sent all that its replica had.
    Synced {
        /// The number of owners from which the feeds' replicas get no writes.
        unreachable: usize,
    },
}

/// An event, and the cursor that resumes the watch after it or after any part of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchUpdate {
    /// The event.
    pub event: WatchEvent,
    /// The encoded cursor.
    pub cursor: String,
}

/// The state of one watch at the node that serves its client.
#[derive(Debug)]
pub struct WatchMerge {
    query: WatchQuery,
    cursor: Cursor,
    /// Each feed's latest checkpoint since the last `Synced`.
    checkpoints: Vec<Option<FeedCheckpoint>>,
}

impl WatchMerge {
    /// Begins to merge `feeds` feeds that were opened at `cursor`. Also returns the first event, if
    /// the cursor is the start.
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

    /// Returns the events for the next batch of the feed with the index `feed`.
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

    /// Advances `since` if every feed has sent a checkpoint.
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

    /// Drops the cursor's sent writes at or below `since`, which covers them. One feed's watermark
    /// is not enough for this: it can pass a write that another feed has sent and that was lost
    /// afterwards.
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

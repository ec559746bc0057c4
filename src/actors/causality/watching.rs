//! Admits the feeds of watches, and tells them of the replica's progress. `Store` holds the feeds.

use super::Causality;
use crate::core::clock::wall_time::WallTime;
use crate::core::watch::FeedProgress;
use crate::core::wire::ServingStatus;
use crate::messages::causality::{ClientOutcome, ClientRefusal, ClientReply, FeedStart};
use crate::messages::store::{AdvanceFeeds, OpenFeed};

impl Causality {
    /// Has `Store` open a feed whose dependencies are met, unless the watch needs a reset.
    pub(super) fn open_feed(&self, start: FeedStart, reply: ClientReply, wall: WallTime) {
        if !self.owns_range(start.shard_range) {
            return self.refuse(reply, ClientRefusal::Moved);
        }
        if let Some(reason) = self.replica.check_cursor(&start.cursor, reply.admission()) {
            return reply.send(ClientOutcome::CursorRejected(reason));
        }
        self.parts.edges.open_feed.tell(OpenFeed {
            query: start.query,
            cursor: start.cursor,
            progress: self.feed_progress(wall),
            reply,
        });
    }

    pub(super) fn advance_feeds(&self, wall: WallTime) {
        let progress = self.feed_progress(wall);
        let uptime = self.now();
        let edge = &self.parts.edges.advance_feeds;
        edge.tell(AdvanceFeeds { progress, uptime });
    }

    fn feed_progress(&self, wall: WallTime) -> FeedProgress {
        let is_serving = self.status() == ServingStatus::Serving;
        self.replica.feed_progress(is_serving, wall, self.now())
    }
}

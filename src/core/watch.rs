//! Watches: streams of a prefix's changes that a client can resume at any node (protocol §19).
//!
//! A watch has one *feed* for each shard, at one of the shard's owners. A feed holds no events, only
//! the keys that are *due*. It reads a key's current version when it sends the key, so a slow client
//! skips intermediate states and costs little memory. The node that serves the client merges the
//! feeds, and gives each event a [`Cursor`].
//!
//! Invariants:
//! - Every change at or below the cursor's `since` has been sent. Any replica can find the later
//!   changes in its store, because they are above its tombstones' collection point or in its record
//!   of recent deletes.
//! - The cursor names every write above `since` that was sent. A replica opens a feed only if it has
//!   these writes, so no key goes backwards.
//! - If a replica cannot prove that its history continues the cursor's, the watch is *reset*: the
//!   client discards its copy and gets all keys again.
//!
//! The rules for a cursor that depend on vector clocks and membership are in
//! `replication::replica::watching`.

mod cursor;
mod feed;
mod feeds;
mod merge;
#[cfg(test)]
mod tests;
mod update;

pub use self::cursor::{Cursor, MalformedCursor, RunId, SentWrites, WatchQuery, Witnesses};
pub use self::feed::FeedProgress;
pub use self::feeds::{FeedLimits, Feeds, OpenError, PULSE_MS};
pub use self::merge::{WatchEvent, WatchMerge, WatchUpdate};
pub use self::update::{
    FeedBatch, FeedCheckpoint, FeedId, FeedPoll, FeedUpdate, KeyChange, KeyState, PollResponse,
    ReaderId, ResetReason,
};

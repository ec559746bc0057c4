//! The messages between a feed and the node that reads it, which may be another node.
//!
//! A *reader* polls one owner on behalf of all watches of one HTTP worker, so the number of
//! connections between nodes does not grow with the number of watches. A feed sends one update each
//! time that a poll lists the feed as *wanted*. This flow control means that a slow client delays
//! only its own feed.

use serde::{Deserialize, Serialize};

use super::cursor::{SentWrites, Witnesses};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::metadata::binary::MetadataFields;
use crate::core::write::Value;

/// Identifies a change feed at the node that serves the feed. The node does not reuse the ID after
/// a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FeedId(pub u64);

/// Identifies a reader (an HTTP worker that polls change feeds) at the node that the reader polls.
/// The node does not reuse the ID after a restart.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReaderId(pub u64);

/// A reader's request for updates. It replaces the reader's previous poll, if that poll is still
/// waiting.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FeedPoll {
    /// The reader's ID. `None` in the first poll, whose response assigns the ID.
    pub reader: Option<ReaderId>,
    /// The poll's sequence number, starting at 0. The node refuses a duplicate, because the reader
    /// would receive only one of the two responses.
    pub number: u64,
    /// The feeds that may each send one more update, in this response or a later one.
    pub wanted: Vec<FeedId>,
    /// The feeds whose watches have ended.
    pub closed: Vec<FeedId>,
}

/// The response to a [`FeedPoll`]. If a response is lost, the reader must give up all its feeds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PollResponse {
    /// The reader's ID and its updates, of which there may be none.
    Updates(ReaderId, Vec<(FeedId, FeedUpdate)>),
    /// The poll is refused. The polled node has restarted, or has dropped the reader and its feeds
    /// after a long silence, or the poll is a duplicate.
    UnknownReader,
}

/// The next output of one feed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedUpdate {
    /// The feed's next changes. The feed stays open.
    Batch(FeedBatch),
    /// The feed has ended, and the client must discard its copy of the watched keys.
    Reset(ResetReason),
    /// The feed has ended because its node has stopped serving the shard. The client can resume.
    Ended,
}

/// A batch of changed keys from one feed. The batch can be empty while the feed is scanning the
/// store.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FeedBatch {
    /// The current states of the keys.
    pub changes: Vec<KeyChange>,
    /// The versions that the feed has read for this batch. Includes the deleted and expired keys
    /// that the initial list of keys leaves out.
    pub sent: SentWrites,
    /// Tells the reader that the feed is up to date. Present about once a second, and only if the
    /// feed has no more keys queued.
    pub checkpoint: Option<FeedCheckpoint>,
}

/// The current state of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The key.
    pub key: Key,
    /// Whether the key exists.
    pub state: KeyState,
    /// The causal metadata that a GET of this key would return to a client that sent no metadata.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
}

/// Whether a key exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyState {
    /// The key exists. The value is `None` unless the query asks for values.
    Present(Option<Value>),
    /// The key was deleted or has expired.
    Absent,
}

/// A feed's confirmation that it has sent all changes that the feed's replica has applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedCheckpoint {
    /// Every change to the shard at or below this timestamp has been sent, and every owner has
    /// those changes.
    pub horizon: Timestamp,
    /// The run IDs of two current owners of the shard. The cursor stores these IDs, so that another
    /// replica can check that its own history matches the cursor's.
    pub witnesses: Witnesses,
    /// The number of the shard's other owners from which the replica gets no writes.
    pub unreachable: usize,
}

/// The reason why a watch restarts. The client must discard its copy of the keys, and receives all
/// keys again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResetReason {
    /// The replica no longer remembers all deletes above the cursor's `since`.
    Old,
    /// The cursor names a lost write, or a shard has restarted without its data since the cursor
    /// was issued.
    Lost,
    /// The cursor is from another cluster, or from before the owners were emptied or restored.
    OtherHistory,
    /// Old data has returned to the cluster, for example with a forgotten node. Keys may therefore
    /// have changes that are older than the cursor's `since`.
    Merge,
    /// Values were reported as expired by a clock that has turned out to be far ahead.
    WrongClock,
    /// The client was too slow: more changed keys were waiting than a feed may queue.
    Slow,
}

impl ResetReason {
    /// All reasons.
    pub const ALL: [Self; 6] = [
        Self::Old,
        Self::Lost,
        Self::OtherHistory,
        Self::Merge,
        Self::WrongClock,
        Self::Slow,
    ];

    /// Returns the reason's label in the metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Old => "old",
            Self::Lost => "lost",
            Self::OtherHistory => "other_history",
            Self::Merge => "merge",
            Self::WrongClock => "wrong_clock",
            Self::Slow => "slow",
        }
    }
}

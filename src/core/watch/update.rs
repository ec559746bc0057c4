//! The messages between a feed and the node that reads it, which may be another node.
//!
//! A *reader* stands for all watches of one HTTP worker that have a feed at one owner. It polls for
//! them together, so the number of connections between nodes does not grow with the watchers. A
//! feed sends one update for each time that it is *wanted*, so a slow client holds back only its
//! own feed.

use serde::{Deserialize, Serialize};

use super::cursor::{SentWrites, Witnesses};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::metadata::binary::MetadataFields;
use crate::core::write::Value;

/// Identifies a feed at its node. Later runs of the node do not reuse it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FeedId(pub u64);

/// Identifies a reader at the node whose feeds it polls. Later runs of the node do not reuse it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReaderId(pub u64);

/// A reader's request for updates. It replaces the reader's previous poll, if that is still
/// waiting.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FeedPoll {
    /// `None` in the first poll, whose response assigns the ID.
    pub reader: Option<ReaderId>,
    /// The number of the reader's earlier polls. A poll that arrives twice is refused the second
    /// time, because one of its two responses has no receiver.
    pub number: u64,
    /// The feeds that may each send one more update, in this response or a later one.
    pub wanted: Vec<FeedId>,
    /// The feeds whose watches have ended.
    pub closed: Vec<FeedId>,
}

/// The response to a [`FeedPoll`]. A reader that misses one must give up all its feeds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PollResponse {
    /// The reader's ID and its updates, of which there may be none.
    Updates(ReaderId, Vec<(FeedId, FeedUpdate)>),
    /// The node has restarted, has dropped the reader and its feeds after a long silence, or has
    /// already had this poll.
    UnknownReader,
}

/// The next output of one feed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedUpdate {
    /// The feed's next changes. The feed stays open.
    Batch(FeedBatch),
    /// The feed has ended, and the client must discard its copy.
    Reset(ResetReason),
    /// The feed has ended because its node has stopped serving the shard. The client can resume.
    Ended,
}

/// Some of a feed's due keys. It can be empty while the feed is scanning the store.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct FeedBatch {
    /// The current states of the keys.
    pub changes: Vec<KeyChange>,
    /// The versions that the feed has read for this batch, including absent keys that a listing
    /// leaves out.
    pub sent: SentWrites,
    /// Present about once a second, if nothing is due after this batch.
    pub checkpoint: Option<FeedCheckpoint>,
}

/// The current state of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyChange {
    /// The key.
    pub key: Key,
    /// Whether the key exists.
    pub state: KeyState,
    /// The metadata that a GET of the key without metadata would return.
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

/// A feed's statement that it has sent all that its replica has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedCheckpoint {
    /// Every change to the shard at or below this timestamp has been sent, and every owner has it.
    pub horizon: Timestamp,
    /// Two current generations of the shard's owners, for the cursor.
    pub witnesses: Witnesses,
    /// The number of the shard's other owners from which the replica gets no writes.
    pub unreachable: usize,
}

/// The reason why a client must discard its copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResetReason {
    /// The replica no longer remembers all deletes above the cursor's `since`.
    Old,
    /// The cursor names a lost write, or a shard has started empty since.
    Lost,
    /// The cursor is from another cluster, or from before the owners were emptied or restored.
    OtherHistory,
    /// Old data has returned to the cluster, so keys may have changed below `since`.
    Merge,
    /// Values were reported as expired by a clock that has turned out to be far ahead.
    WrongClock,
    /// More keys were due than a feed may hold.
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

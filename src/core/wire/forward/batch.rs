//! The requests for many keys of one shard, and their results (protocol §20 and §21).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{LossReport, MetadataFields, Wait, WriteConcern};
use crate::core::clock::Clock;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId};
use crate::core::metadata::{Metadata, read_token, token_at};
use crate::core::request::{ClientWrite, KeyOutcome};
use crate::core::store::{JournalPosition, PartEntry, Resume, Selection};
use crate::core::write::{Dependencies, Value, Version};

/// An upper bound on the size of a [`Part`]'s entries, excluding their values. The bound allows for
/// a thousand keys of maximum length or for a page of tombstones, each with a write ID.
pub const PART_ENTRIES_MAX_BYTES: usize = 5 << 20;

/// The keys that one round of a snapshot read requests from a shard, and the position that earlier
/// rounds have reached.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartQuery {
    /// The shard to read. The request is refused if the owner's map has a different shard count.
    pub shard_range: ShardRange,
    /// The keys to read.
    pub selection: Selection,
    /// True in every round but the first. Such a request makes the owner keep a journal of the
    /// writes that the owner applies, so that later rounds can fetch only the changes.
    pub is_repeated: bool,
    /// `Some` if the owner should send only the changes since its response in an earlier round.
    /// Holds the journal position and the last key of that response.
    pub resume: Option<Resume>,
}

/// A request to one shard for its part of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartRequest {
    /// The keys to read.
    pub query: PartQuery,
    /// The writes that the snapshot must reflect (the *cut*): the client's metadata, and all writes
    /// that earlier rounds have observed.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// How long the owner may wait for missing dependencies. `None` selects the owner's default.
    pub wait: Option<Wait>,
}

impl PartRequest {
    /// Returns a request that reads no keys. The request only makes an owner check that all the
    /// owner's slots have the writes in `metadata`.
    pub fn without_keys(shard_range: ShardRange, metadata: Metadata, wait: Option<Wait>) -> Self {
        let query = PartQuery {
            shard_range,
            selection: Selection::of_keys(&[], 0),
            is_repeated: false,
            resume: None,
        };
        Self {
            query,
            metadata,
            wait,
        }
    }
}

/// Whether a shard's response in a snapshot read holds the keys' current versions, or only the
/// changes since an earlier round.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartKind {
    /// The entries are the current versions.
    Current {
        /// The writes that the entries reflect. If this set has a write to a key, the key's entry
        /// is at least as new as that write.
        coverage: Dependencies,
        /// The last key that this page covers. `None` if the page covers all remaining keys.
        end: Option<Key>,
        /// The position of this read in the owner's journal of applied writes; `None` unless the
        /// journal is running.
        position: Option<JournalPosition>,
    },
    /// The entries are the changes since the owner's response in an earlier round. The changes
    /// include only the writes that the request's metadata covers.
    Changes,
}

/// One shard's response in one round of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Whether `entries` are current versions, or the changes since the owner's response in an
    /// earlier round.
    pub kind: PartKind,
    /// The entries that were read, at most one for each key.
    pub entries: Vec<PartEntry>,
    /// The time at which the owner read the entries, by its own clock.
    pub now: Timestamp,
    /// The request's metadata, merged with the versions that were read and their dependencies.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The writes that the request depends on but that no replica has any more.
    pub lost: LossReport,
}

/// Writes of a batch that one owner executes, and persists together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRun {
    /// The shard of all keys.
    pub shard_range: ShardRange,
    /// The writes; never empty.
    pub writes: Arc<[ClientWrite]>,
    /// True if each write causally depends on the previous one. A failed condition then stops the
    /// remaining writes.
    pub is_ordered: bool,
    /// The dependencies of the writes.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The original values of the clock entries that were lowered in `metadata` to skip unavailable
    /// writes. Some kinds of write, such as conditional ones, still wait for the original entries.
    pub waived: Clock,
    /// How long the owner may wait for missing dependencies. `None` selects the owner's default.
    pub wait: Option<Wait>,
    /// The number of replicas that should have the writes before the owner responds.
    pub write_concern: WriteConcern,
}

/// The outcome of one write of a batch, with the facts that the response to the client reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteReceipt {
    /// The result of the write at the node that executed it.
    pub outcome: KeyOutcome,
    /// The write that was made, if any.
    pub id: Option<WriteId>,
    /// The key's version tag after a patch or a failed condition. After any other outcome, the tag
    /// can be computed from `id`.
    pub tag: Option<VersionTag>,
    /// The counter's new value if the write was an increment, and otherwise `None`.
    pub counter: Option<i128>,
    /// The key's remaining time to live after a patch, in milliseconds. `None` if the key does not
    /// expire.
    pub ttl_ms: Option<u64>,
}

/// Identifies one version of a key, like an HTTP entity tag. A conditional write (`if-unchanged`)
/// uses the tag to detect that the key has changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionTag {
    /// The timestamp of the key's last write; zero if the key is absent.
    pub timestamp: Timestamp,
    /// The key's [`read_token`].
    pub token: u64,
}

impl VersionTag {
    /// Returns the tag of a key that holds a whole value, not patched cells. `id` is the write ID
    /// of the value, or `None` if the key is absent.
    pub fn of(key: &Key, id: Option<WriteId>) -> Self {
        Self {
            timestamp: id.map_or(Timestamp::ZERO, |id| id.timestamp),
            token: read_token(key, id),
        }
    }
}

impl WriteReceipt {
    /// Returns a receipt in which only `outcome` and `id` are set.
    pub fn new(outcome: KeyOutcome, id: Option<WriteId>) -> Self {
        Self {
            outcome,
            id,
            tag: None,
            counter: None,
            ttl_ms: None,
        }
    }

    /// Returns the receipt for `write`. `state` is the key's version after the write, at the time
    /// `now`.
    pub fn of(
        write: &ClientWrite,
        outcome: KeyOutcome,
        state: Option<&Version>,
        now: Timestamp,
    ) -> Self {
        let written = state.filter(|_| outcome.is_write());
        let mut receipt = Self::new(outcome, written.map(|it| it.id));
        if outcome == KeyOutcome::Conflict {
            let live = state.filter(|it| it.value_at(now).is_some());
            receipt.tag = Some(VersionTag {
                timestamp: live.map_or(Timestamp::ZERO, |it| it.id.timestamp),
                token: token_at(&write.key, live, now),
            });
        } else if let (KeyOutcome::Patched { .. }, Some(state)) = (outcome, state) {
            receipt.tag = Some(VersionTag {
                timestamp: state.id.timestamp,
                token: state.read_token(&write.key, now),
            });
            let counter = state
                .content
                .value()
                .filter(|_| write.change.is_increment());
            receipt.counter = counter.and_then(Value::whole_number);
            receipt.ttl_ms = state.ttl_ms(now);
        }
        receipt
    }

    /// Returns the key's version tag after the write. Returns `None` if the outcome does not reveal
    /// the key's version, as with a rejection.
    pub fn version(self, key: &Key) -> Option<VersionTag> {
        match self.outcome {
            KeyOutcome::Created | KeyOutcome::Replaced => Some(VersionTag::of(key, self.id)),
            KeyOutcome::Deleted | KeyOutcome::DeletedAbsent | KeyOutcome::Absent => {
                Some(VersionTag::of(key, None))
            }
            _ => self.tag,
        }
    }
}

/// The result of a [`WriteRun`] of which the owner has executed at least one write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunResponse {
    /// One receipt for each write. An entry is `None` if the owner refused that write, or stopped
    /// before reaching it.
    pub receipts: Vec<Option<WriteReceipt>>,
    /// The request's metadata, merged with the versions that the owner has written or read for the
    /// request.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The number of replicas that are known to have all the writes. `None` unless the request
    /// waited for other replicas.
    pub replicas: Option<usize>,
    /// The writes that the client depends on but that no replica has any more.
    pub lost: LossReport,
}

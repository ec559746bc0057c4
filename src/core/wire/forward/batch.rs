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
use crate::core::write::{Dependencies, Version};

/// A bound on the entries of a [`Part`] without their values: a thousand of the longest keys, or a
/// page of tombstones, each with a write ID.
pub const PART_ENTRIES_MAX_BYTES: usize = 5 << 20;

/// The keys that a [`PartRequest`] reads, and its relation to earlier rounds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartQuery {
    /// The shard to read. The request is refused if the owner's map has a different shard count.
    pub shard_range: ShardRange,
    /// The keys to read.
    pub selection: Selection,
    /// True after the first round. Such a request starts the owner's journal.
    pub is_repeated: bool,
    /// The position and the end of the part from an earlier round, if the owner should send only
    /// the changes since then.
    pub resume: Option<Resume>,
}

/// A request to one shard for its part of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartRequest {
    /// The keys to read.
    pub query: PartQuery,
    /// The cut: the client's metadata, and all that earlier rounds have observed.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The wait for missing dependencies. `None` selects the owner's default.
    pub wait: Option<Wait>,
}

impl PartRequest {
    /// Returns a request that reads nothing. It only has an owner check `metadata` for all its
    /// slots.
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

/// The relation of a part's entries to the state of their shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartKind {
    /// The entries are the current versions.
    Current {
        /// The writes that the entries reflect: no entry is older than a write to its key in this
        /// set.
        coverage: Dependencies,
        /// The last key that the page covers. `None` if it covers all that follow.
        end: Option<Key>,
        /// The position of this read in the owner's journal of applied writes; `None` unless the
        /// journal is running.
        position: Option<JournalPosition>,
    },
    /// The entries are the writes since the earlier part that the request's metadata covers.
    Changes,
}

/// One shard's response in one round of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Whether `entries` are current versions, or changes to an earlier part.
    pub kind: PartKind,
    /// At most one for each key.
    pub entries: Vec<PartEntry>,
    /// The owner's time for the request.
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
    /// True if each write depends on the one before, and a conflict ends the run.
    pub is_ordered: bool,
    /// The dependencies of the first write.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The original values of the clock entries that were lowered in `metadata` to skip unavailable
    /// writes. Some writes, such as conditional ones, still wait for them.
    pub waived: Clock,
    /// The wait for missing dependencies. `None` selects the owner's default.
    pub wait: Option<Wait>,
    /// The number of replicas that the run waits for.
    pub write_concern: WriteConcern,
}

/// The outcome of one write of a batch, with the facts that its client is told.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WriteReceipt {
    /// The result of the write at its owner.
    pub outcome: KeyOutcome,
    /// The write that was made, if any.
    pub id: Option<WriteId>,
    /// The key's state after a patch or a conflict. In the other cases it follows from `id`.
    pub tag: Option<VersionTag>,
    /// The counter after an increment.
    pub counter: Option<i128>,
    /// The time left after a patch, in milliseconds, if the key has a deadline.
    pub ttl_ms: Option<u64>,
}

/// Identifies a state of a key, for `if-unchanged`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionTag {
    /// The timestamp of the key's last write; zero if the key is absent.
    pub timestamp: Timestamp,
    /// The key's [`read_token`].
    pub token: u64,
}

impl VersionTag {
    /// Returns the tag of a key without cells. `id` is that of its value, if it has one.
    pub fn of(key: &Key, id: Option<WriteId>) -> Self {
        Self {
            timestamp: id.map_or(Timestamp::ZERO, |id| id.timestamp),
            token: read_token(key, id),
        }
    }
}

impl WriteReceipt {
    /// Returns a receipt without a tag, a counter or a time.
    pub fn new(outcome: KeyOutcome, id: Option<WriteId>) -> Self {
        Self {
            outcome,
            id,
            tag: None,
            counter: None,
            ttl_ms: None,
        }
    }

    /// Returns the receipt for `write`, after which its key had `state` at the time `now`.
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
            receipt.counter = counter.and_then(|value| value.json().parse().ok());
            receipt.ttl_ms = state.ttl_ms(now);
        }
        receipt
    }

    /// Returns the state of the key after the write; `None` if the outcome, such as a rejection,
    /// does not tell it.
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
    /// One for each write. `None` if the owner has refused it, or has stopped before it.
    pub receipts: Vec<Option<WriteReceipt>>,
    /// The run's metadata, with the versions that it has written or read.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The number of replicas that are known to have all writes, if the run waited for others.
    pub replicas: Option<usize>,
    /// The writes that the client depends on but that no replica has any more.
    pub lost: LossReport,
}

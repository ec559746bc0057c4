//! The requests for many keys of one shard, and their results (protocol §20 and §21).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ListPage, LossReport, MetadataFields, Wait, WriteConcern};
use crate::core::clock::Clock;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId};
use crate::core::metadata::{Metadata, read_token};
use crate::core::store::{JournalPosition, PartEntry, Resume, Selection};
use crate::core::write::patch::{Patch, PatchError};
use crate::core::write::{Dependencies, Value};

/// The first protocol version that has [`PartRequest`] and [`WriteRun`].
pub const BATCH_VERSION: u8 = 8;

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
    /// The earlier part, if the owner should send only the changes to it.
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

/// The relation of a part's entries to the state of their shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartKind {
    /// The entries are the current versions.
    Current {
        /// No entry is older than a write to its key that this set includes.
        coverage: Dependencies,
        /// The last key that the page covers. `None` if it covers all that follow.
        end: Option<Key>,
        /// The moment of the read, if the owner's journal runs.
        position: Option<JournalPosition>,
    },
    /// The entries are the writes since the earlier part that the cut covers.
    Changes,
}

/// One shard's response in one round of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The meaning of the entries.
    pub kind: PartKind,
    /// At most one for each key.
    pub entries: Vec<PartEntry>,
    /// The owner's time for the request.
    pub now: Timestamp,
    /// The cut, with the versions that were read and their dependencies.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The writes in the cut that no replica has any more.
    pub lost: LossReport,
}

/// The page of an owner that has no snapshots. Its coverage is unknown, and therefore empty.
impl From<ListPage> for Part {
    fn from(page: ListPage) -> Self {
        let mut values = page.values.into_iter();
        let entries = (page.keys.into_iter()).map(|key| PartEntry::existing(key, values.next()));
        Self {
            kind: PartKind::Current {
                coverage: Dependencies::default(),
                end: page.after,
                position: None,
            },
            entries: entries.collect(),
            now: Timestamp::ZERO,
            metadata: page.metadata,
            lost: page.lost,
        }
    }
}

/// A client's PUT, PATCH or DELETE.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientWrite {
    /// The key to write.
    pub key: Key,
    /// The value of a PUT.
    pub value: Option<Value>,
    /// The change of a PATCH. A write with neither a value nor a patch deletes the key.
    pub patch: Option<Arc<Patch>>,
    /// The value's time to live in milliseconds; `None` if it never expires.
    pub ttl_ms: Option<u64>,
    /// Makes the write conditional: the key's current version must still have this hash, its
    /// [`read_token`]. `None` writes unconditionally.
    pub if_unchanged: Option<u64>,
}

impl ClientWrite {
    /// Returns an unconditional DELETE.
    pub fn delete(key: Key) -> Self {
        Self {
            key,
            value: None,
            patch: None,
            ttl_ms: None,
            if_unchanged: None,
        }
    }

    /// Returns an unconditional PUT of a value that never expires.
    pub fn put(key: Key, value: Value) -> Self {
        Self {
            value: Some(value),
            ..Self::delete(key)
        }
    }

    /// Returns an unconditional PATCH. A key that it creates never expires.
    pub fn patch(key: Key, patch: impl Into<Arc<Patch>>) -> Self {
        Self {
            patch: Some(patch.into()),
            ..Self::delete(key)
        }
    }

    /// Returns the bytes that the write adds, or `None` if it only removes.
    pub fn added_bytes(&self) -> Option<usize> {
        match &self.patch {
            Some(patch) => (!patch.only_removes()).then(|| patch.bytes()),
            None => self.value.as_ref().map(Value::size),
        }
    }
}

/// Writes of a batch that one owner executes, and persists together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRun {
    /// The shard of all keys.
    pub shard_range: ShardRange,
    /// At least one.
    pub writes: Arc<[ClientWrite]>,
    /// True if each write depends on the one before, and a conflict ends the run.
    pub is_ordered: bool,
    /// The dependencies of the first write.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The entries that a waiver has lowered in `metadata`. Some writes need them all the same.
    pub waived: Clock,
    /// The wait for missing dependencies. `None` selects the owner's default.
    pub wait: Option<Wait>,
    /// The number of replicas that the run waits for.
    pub write_concern: WriteConcern,
}

/// The effect of one write of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteEffect {
    /// A PUT wrote a key that did not exist.
    Created(WriteId),
    /// A PUT overwrote an existing key.
    Replaced(WriteId),
    /// A DELETE removed an existing key.
    Deleted(WriteId),
    /// A DELETE found no key.
    Absent,
    /// The condition failed, so nothing was written. Holds the key's state.
    Conflict(VersionTag),
    /// A patch was written.
    Patched {
        /// The patch's write.
        id: WriteId,
        /// The hash of the key's state afterwards.
        token: u64,
        /// True if the key did not exist before, and exists afterwards.
        is_created: bool,
        /// The counter after an increment.
        counter: Option<i128>,
    },
    /// The key does not take the patch. Nothing was written.
    Rejected(PatchError),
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

impl WriteEffect {
    /// Returns the write that was made, if any.
    pub fn written(self) -> Option<WriteId> {
        match self {
            Self::Created(id)
            | Self::Replaced(id)
            | Self::Deleted(id)
            | Self::Patched { id, .. } => Some(id),
            Self::Absent | Self::Conflict(_) | Self::Rejected(_) => None,
        }
    }

    /// Returns the state of the key afterwards. A rejection does not tell it.
    pub fn version(self, key: &Key) -> Option<VersionTag> {
        match self {
            Self::Created(id) | Self::Replaced(id) => Some(VersionTag::of(key, Some(id))),
            Self::Deleted(_) | Self::Absent => Some(VersionTag::of(key, None)),
            Self::Conflict(tag) => Some(tag),
            Self::Patched { id, token, .. } => Some(VersionTag {
                timestamp: id.timestamp,
                token,
            }),
            Self::Rejected(_) => None,
        }
    }

    /// True if the key's state has kept the write from being made, which ends an ordered batch.
    pub fn is_conflict(self) -> bool {
        matches!(self, Self::Conflict(_) | Self::Rejected(_))
    }
}

/// The result of a [`WriteRun`] of which the owner has executed at least one write.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunResponse {
    /// One for each write. `None` if the owner has refused it, or has stopped before it.
    pub effects: Vec<Option<WriteEffect>>,
    /// The run's metadata, with the versions that it has written or read.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The number of replicas that are known to have all writes, if the run waited for others.
    pub replicas: Option<usize>,
    /// The writes that the client depends on but that no replica has any more.
    pub lost: LossReport,
}

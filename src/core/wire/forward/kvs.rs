//! A client's request for a single key, and its result.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{LossReport, MetadataFields, Wait};
use crate::core::id::{Key, ShardId};
use crate::core::metadata::Metadata;
use crate::core::write::patch::{Patch, PatchError};
use crate::core::write::{Value, Write};

/// A client's parsed request for one key. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvsRequest {
    /// The operation and its key.
    pub operation: KvsOperation,
    /// The client's causal metadata. The owner must have applied the writes that it names.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// For a conditional write, the `read_token` of the version that the client read. The token
    /// is a hash. The write succeeds only if the key's current version has the same token.
    pub expected_token: Option<u64>,
    /// The wait for missing dependencies. `None` selects the server's default.
    pub wait: Option<Wait>,
    /// The number of replicas that a write waits for.
    pub write_concern: WriteConcern,
}

impl KvsRequest {
    /// Returns an unconditional request. It waits the default time for dependencies, and does not
    /// wait for other replicas.
    pub fn new(operation: KvsOperation, metadata: Metadata) -> Self {
        Self {
            operation,
            metadata,
            expected_token: None,
            wait: None,
            write_concern: WriteConcern::LOCAL,
        }
    }

    /// Makes the write conditional. `read` is the metadata from an earlier response for this key.
    /// The write succeeds only if the key has not changed since that response. If `read` is empty,
    /// the key must be absent.
    ///
    /// Also adds `read` to the write's dependencies. Otherwise an owner that has not yet applied
    /// the version in that response would report a false conflict.
    pub fn require_unchanged(&mut self, read: &Metadata) {
        self.metadata.merge(read);
        let key = self.operation.key();
        self.expected_token = Some(key.map_or(read.read_token, |key| read.expected_token(key)));
    }

    /// True if the request is a conditional write.
    pub fn is_conditional(&self) -> bool {
        self.expected_token.is_some()
    }

    /// True if the request waits neither for dependencies nor for replicas, and has no condition. A
    /// failed condition returns the current value, which may be of any size.
    pub fn never_waits(&self) -> bool {
        self.wait == Some(Wait::NEVER)
            && !self.write_concern.waits_for_peers()
            && !self.is_conditional()
    }

    /// Estimates the request's size on the wire, in bytes.
    pub fn weight(&self) -> usize {
        let content = match &self.operation {
            KvsOperation::Put { value, .. } => value.size(),
            KvsOperation::Patch { patch, .. } => patch.bytes(),
            KvsOperation::Invalid { error, .. } => error.explanation().len(),
            KvsOperation::Get { .. } | KvsOperation::Delete { .. } => 0,
        };
        let key = self.operation.key().map_or(0, |key| key.as_bytes().len());
        key + content + metadata_weight(&self.metadata)
    }
}

fn metadata_weight(metadata: &Metadata) -> usize {
    Write::DEPENDENCY_WEIGHT * metadata.deps.clock.len()
}

/// The operation of a [`KvsRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvsOperation {
    /// Reads a key.
    Get {
        /// The key to read.
        key: Key,
    },
    /// Writes a key.
    Put {
        /// The key to write.
        key: Key,
        /// The new value.
        value: Value,
        /// The value's time to live, in milliseconds. `None` if it never expires.
        ttl_ms: Option<u64>,
    },
    /// Deletes a key.
    Delete {
        /// The key to delete.
        key: Key,
    },
    /// A malformed request, which changes nothing. The node still routes it like a valid request,
    /// because other errors take precedence (contract §2). An unavailable shard is reported before
    /// any defect in the request. An unmet dependency is reported before most defects.
    Invalid {
        /// The key, or `None` if the key itself is invalid.
        key: Option<Key>,
        /// The kind of operation that the client intended.
        method: KvsMethod,
        /// The request's first defect, in the order of checks that the API contract specifies.
        error: InvalidRequest,
    },
    /// Changes a part of a key's value.
    Patch {
        /// The key to change.
        key: Key,
        /// The change.
        patch: Arc<Patch>,
        /// The time to live if the patch creates the key, in milliseconds.
        ttl_ms: Option<u64>,
    },
}

impl KvsOperation {
    /// Returns the key, or `None` if the client sent an invalid one.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Get { key }
            | Self::Put { key, .. }
            | Self::Delete { key }
            | Self::Patch { key, .. } => Some(key),
            Self::Invalid { key, .. } => key.as_ref(),
        }
    }

    /// True if the client asked for a PUT, PATCH or DELETE.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Get { .. } => false,
            Self::Put { .. } | Self::Delete { .. } | Self::Patch { .. } => true,
            Self::Invalid { method, .. } => *method != KvsMethod::Get,
        }
    }
}

/// The kind of a [`KvsOperation`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvsMethod {
    /// A read.
    Get,
    /// A write of a value.
    Put,
    /// A delete.
    Delete,
}

/// A defect in a client's request. Each `String` explains the defect to the client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum InvalidRequest {
    /// The body of a read, delete or list is not a JSON object.
    UnreadableBody(String),
    /// The body of a PUT is not a JSON object.
    UnreadablePutBody(String),
    /// The causal metadata is malformed.
    MalformedMetadata(String),
    /// A PUT has no value, or its value is nested too deeply.
    NoValue(String),
    /// The time to live is not a number in the allowed range.
    MalformedTtl(String),
    /// The condition of a conditional write is not valid causal metadata.
    MalformedCondition(String),
    /// The key has more characters than the node that received the request allows.
    KeyTooLong,
    /// The key is not valid UTF-8.
    KeyNotUtf8,
}

impl InvalidRequest {
    fn explanation(&self) -> &str {
        match self {
            Self::UnreadableBody(text)
            | Self::UnreadablePutBody(text)
            | Self::MalformedMetadata(text)
            | Self::NoValue(text)
            | Self::MalformedTtl(text)
            | Self::MalformedCondition(text) => text,
            Self::KeyTooLong | Self::KeyNotUtf8 => "",
        }
    }

    /// True if the defect makes the request's metadata unreadable, so its dependencies cannot be
    /// checked.
    pub fn hides_metadata(&self) -> bool {
        matches!(
            self,
            Self::UnreadableBody(_) | Self::UnreadablePutBody(_) | Self::MalformedMetadata(_)
        )
    }
}

/// The number of replicas that should have a write before the client gets its response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteConcern {
    /// The number of replicas, including the one that accepts the write. 0 means the same as 1.
    pub replicas: usize,
    /// The longest wait for other replicas, in milliseconds. The write succeeds even if the wait
    /// times out.
    pub timeout_ms: u64,
}

impl WriteConcern {
    /// Waits for no other replica.
    pub const LOCAL: Self = Self {
        replicas: 1,
        timeout_ms: 0,
    };

    /// True if the write waits for at least one other replica.
    pub fn waits_for_peers(self) -> bool {
        self.replicas > 1
    }
}

/// The result of a [`KvsRequest`] that an owner has executed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvsResponse {
    /// The effect of the request, or the state of the key that it read.
    pub outcome: KvsOutcome,
    /// The client's new metadata. It combines the request's metadata with the version that the
    /// request read or wrote.
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    /// The key's shard under the map that the owner used. `None` in a cluster without shards.
    pub shard: Option<ShardId>,
    /// The number of replicas that are known to have the write. `None` if the request wrote nothing
    /// or did not wait for other replicas.
    pub replicas: Option<usize>,
    /// The writes that the client depends on but that no replica has any more.
    pub lost: LossReport,
}

impl KvsResponse {
    pub(super) fn weight(&self) -> usize {
        let value = match &self.outcome {
            KvsOutcome::Found(it) | KvsOutcome::Conflict(Some(it)) => it.value.size(),
            _ => 0,
        };
        value + metadata_weight(&self.metadata)
    }
}

/// The effect of a [`KvsRequest`], or the state of the key that it read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvsOutcome {
    /// A PUT wrote a key that did not exist.
    Created,
    /// A PUT overwrote an existing key.
    Replaced,
    /// A DELETE removed an existing key.
    Deleted,
    /// A GET found this value.
    Found(StoredValue),
    /// A GET or DELETE found that the key does not exist. Nothing was written.
    Absent,
    /// The condition of a conditional write failed, so nothing was written. Holds the key's current
    /// value, or `None` if the key is absent.
    Conflict(Option<StoredValue>),
    /// A patch was written.
    Patched {
        /// True if the key did not exist before, and exists afterwards.
        is_created: bool,
        /// The counter after an increment.
        counter: Option<StoredValue>,
    },
    /// The key does not take the patch. Nothing was written.
    Rejected(PatchError),
}

impl KvsOutcome {
    /// True if the request wrote or deleted the key.
    pub fn is_write(&self) -> bool {
        matches!(
            self,
            Self::Created | Self::Replaced | Self::Deleted | Self::Patched { .. }
        )
    }
}

/// A key's current value, as a client sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredValue {
    /// The JSON text, shared with the store.
    pub value: Value,
    /// The time left until the value expires, in milliseconds. `None` if it never expires.
    pub ttl_ms: Option<u64>,
}

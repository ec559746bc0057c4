//! A client's request for a single key, and its result.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{LossReport, Wait};
use crate::core::id::writer::WriteId;
use crate::core::id::{Key, ShardId};
use crate::core::metadata::Metadata;
use crate::core::request::{ClientWrite, KeyOutcome, KeyQuery};
use crate::core::write::{Value, Write};

/// A client's parsed request for one key. Cheap to clone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KvsRequest {
    /// The operation and its key.
    pub operation: KvsOperation,
    /// The client's causal metadata. The owner must have applied the writes that this metadata
    /// names.
    pub metadata: Metadata,
    /// How long the owner may wait for missing dependencies. `None` selects the server's default.
    pub wait: Option<Wait>,
    /// The number of replicas that a write waits for.
    pub write_concern: WriteConcern,
}

impl KvsRequest {
    /// Returns an unconditional request. The request waits the default time for dependencies, and
    /// does not wait for other replicas.
    pub fn new(operation: KvsOperation, metadata: Metadata) -> Self {
        Self {
            operation,
            metadata,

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
        match &mut self.operation {
            KvsOperation::Write(write) => {
                write.if_unchanged = Some(read.expected_token(&write.key));
            }
            KvsOperation::Invalid { is_conditional, .. } => *is_conditional = true,
            KvsOperation::Get { .. } | KvsOperation::Query(..) => {}
        }
    }

    /// True if the request is a conditional write.
    pub fn is_conditional(&self) -> bool {
        match &self.operation {
            KvsOperation::Write(write) => write.if_unchanged.is_some(),
            KvsOperation::Invalid { is_conditional, .. } => *is_conditional,
            KvsOperation::Get { .. } | KvsOperation::Query(..) => false,
        }
    }

    /// True if the request may skip unavailable dependencies when the client sends
    /// `Prefer: available`.
    pub fn may_waive(&self) -> bool {
        match &self.operation {
            KvsOperation::Write(write) => write.may_waive(),
            _ => !self.is_conditional(),
        }
    }

    /// Estimates the request's size on the wire, in bytes.
    pub fn weight(&self) -> usize {
        let key = self.operation.key().map_or(0, |key| key.as_bytes().len());
        let operation = match &self.operation {
            KvsOperation::Write(write) => write.weight(),
            KvsOperation::Query(_, query) => key + query.weight(),
            KvsOperation::Invalid { error, .. } => key + error.explanation().len(),
            KvsOperation::Get { .. } => key,
        };
        operation + metadata_weight(&self.metadata)
    }
}

pub(super) fn metadata_weight(metadata: &Metadata) -> usize {
    Write::DEPENDENCY_WEIGHT * metadata.deps.clock.len()
}

/// The operation of a [`KvsRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KvsOperation {
    /// Reads a key.
    Get {
        /// The key to read.
        key: Key,
    },
    /// Runs a query on a key, and returns the query's [answer](crate::core::request::Answer)
    /// instead of the whole value.
    Query(Key, Arc<KeyQuery>),
    /// Puts, patches or deletes a key.
    Write(ClientWrite),
    /// A malformed request, which changes nothing. The node still routes this request like a valid
    /// one, because other errors take precedence (contract §2). An unavailable shard is reported
    /// before any defect in the request. An unmet dependency is reported before most defects.
    Invalid {
        /// The key, or `None` if the key itself is invalid.
        key: Option<Key>,
        /// The kind of operation that the client intended.
        method: KvsMethod,
        /// True if the client intended a conditional write.
        is_conditional: bool,
        /// The request's first defect, in the order of checks that the API contract specifies.
        error: InvalidRequest,
    },
}

impl KvsOperation {
    /// Returns the key, or `None` if the client sent an invalid one.
    pub fn key(&self) -> Option<&Key> {
        match self {
            Self::Get { key } | Self::Query(key, _) | Self::Write(ClientWrite { key, .. }) => {
                Some(key)
            }
            Self::Invalid { key, .. } => key.as_ref(),
        }
    }

    /// Returns the write, or `None` if the operation is a read or is malformed.
    pub fn as_write(&self) -> Option<&ClientWrite> {
        match self {
            Self::Write(write) => Some(write),
            Self::Get { .. } | Self::Query(..) | Self::Invalid { .. } => None,
        }
    }

    /// True if the client asked for a PUT, PATCH or DELETE.
    pub fn is_write(&self) -> bool {
        match self {
            Self::Get { .. } | Self::Query(..) => false,
            Self::Write(_) => true,
            Self::Invalid { method, .. } => *method != KvsMethod::Get,
        }
    }
}

/// The method of a malformed request that is still forwarded to an owner. PATCH is absent, because
/// a malformed PATCH fails at once.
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

    /// True if the defect makes the request's metadata unreadable, so the request's dependencies
    /// cannot be checked.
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
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KvsResponse {
    /// The result of the read or write at the owner.
    pub outcome: KeyOutcome,
    /// The value to return to the client: the value that a GET has found, the key's current value
    /// if a conditional write has failed, or the counter's new value after an increment.
    pub value: Option<StoredValue>,
    /// The key's remaining time to live in milliseconds, after a patch that returns no value.
    /// `None` if the key does not expire, and after any other request.
    pub ttl_ms: Option<u64>,
    /// The client's new metadata. This value combines the request's metadata with the version that
    /// the request read or wrote.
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
    /// Returns the ID of the write that the request made, or `None` if it made none. That write is
    /// the latest entry in the response's metadata.
    pub fn write_id(&self) -> Option<WriteId> {
        let clock = self
            .outcome
            .is_write()
            .then_some(&self.metadata.deps.clock)?;
        let (writer, timestamp) = clock.iter().max_by_key(|it| it.1)?;
        Some(WriteId { timestamp, writer })
    }

    pub(super) fn weight(&self) -> usize {
        let value = self.value.as_ref().map_or(0, |it| it.value.size());
        value + metadata_weight(&self.metadata)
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

//! What a node asks of one that keeps a key's shard, on behalf of a client.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::core::causality::write::Value;
use crate::core::id::writer::ShardRange;
use crate::core::id::{Address, Key, ShardId};
use crate::core::sharding::map::{MapId, ShardMap};
use crate::core::store::ListQuery;

/// What a node that does not keep a key's shard asks of one that does. It is answered there and then, never passed on again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardRequest {
    /// Who passes it on.
    pub from: Address,
    /// The map by which the sender has found the receiver.
    pub map: MapId,
    /// What is asked for.
    pub operation: ForwardedOperation,
}

/// What a [`Forward`] asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardedOperation {
    /// What a client wants of a key.
    Kvs(KvsRequest),
    /// How many keys the shard has.
    KeyCount(ShardId),
    /// Which keys it has.
    List(ListRequest),
}

/// A client's list, as far as it concerns one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListRequest {
    /// The shard, and how many there are.
    pub of: ShardRange,
    /// Which of its keys.
    pub wanted: ListQuery,
    /// What the client has observed, as JSON.
    pub metadata: String,
    /// As with a [`KvsRequest`].
    pub wait_ms: Option<u64>,
}

/// A page of the keys of one shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListPage {
    /// Those that exist.
    pub keys: Vec<Key>,
    /// Their values, if they are wanted.
    pub values: Vec<Value>,
    /// Where the next page begins, if this is not the last one.
    pub after: Option<Key>,
    /// What the client has observed by that, as JSON.
    pub metadata: String,
    /// What is lost of what it had observed: a JSON object.
    pub lost: String,
}

impl ForwardedOperation {
    /// Whether to ask twice does no more than to ask once.
    pub fn is_repeatable(&self) -> bool {
        match self {
            Self::Kvs(request) => request.method == KvsMethod::Get,
            Self::KeyCount(_) | Self::List(_) => true,
        }
    }

    /// The same, which may be parked for so many milliseconds.
    #[must_use]
    pub fn waiting(mut self, wait_ms: u64) -> Self {
        match &mut self {
            Self::Kvs(KvsRequest { wait_ms: its, .. })
            | Self::List(ListRequest { wait_ms: its, .. }) => {
                *its = Some(wait_ms);
            }
            Self::KeyCount(_) => {}
        }
        self
    }
}

/// A client's request, as it came.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvsRequest {
    /// What to do.
    pub method: KvsMethod,
    /// Where.
    pub key: Key,
    /// The whole body, unparsed.
    pub body: Bytes,
    /// The values of its `Causal-Metadata` headers, unparsed.
    pub metadata: Vec<Bytes>,
    /// How long it may be parked, in milliseconds; `None` takes the answerer's default.
    pub wait_ms: Option<u64>,
    /// How many replicas are to have a write before it is answered.
    pub replicas: usize,
    /// So long these are waited for, in milliseconds.
    pub replicas_wait_ms: u64,
}

/// What a client may do with a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KvsMethod {
    /// Read it.
    Get,
    /// Write it.
    Put,
    /// Make it absent.
    Delete,
}

/// Answer to a [`Forward`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ForwardResponse {
    /// What the client is to get.
    Kvs(KvsAnswer),
    /// Keys of the shard that exist.
    Keys(u64),
    /// The first of those that are wanted.
    Listed(ListPage),
    /// Not now: the answerer is starting, removed or stopping.
    NotServing,
    /// Both mean the same map, by which the answerer does not keep that shard.
    NotKept,
    /// The answerer goes by another map, this one. The one of the two with the smaller id is outdated.
    OtherMap(ShardMap),
    /// Whether a write was done nobody can tell: the asker fell silent while it waited, or the answerer ended.
    GivenUp,
}

/// A client's answer, as it goes out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KvsAnswer {
    /// The HTTP status.
    pub status: u16,
    /// The body.
    pub body: Bytes,
    /// The value of the `Causal-Metadata` header, if there is one.
    pub metadata: Option<Bytes>,
}

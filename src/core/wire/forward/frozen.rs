//! The wire formats of a client's write and its outcome.
//!
//! Released versions of causet read these formats, so the formats are *frozen*: they never change.
//! The rest of the node uses other types, which only this module converts, during encoding and
//! decoding. A single-key request and a batch use different formats for the same write, and for the
//! same outcome.
//!
//! A later protocol may only append enum variants. Each value is encoded with the oldest variant
//! that can represent it.
#![expect(
    missing_docs,
    reason = "each field is documented in the type to which it converts"
)]

use std::sync::Arc;

use serde::ser::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::batch::{VersionTag, WriteReceipt};
use super::kvs::{
    InvalidRequest, KvsMethod, KvsOperation, KvsRequest, KvsResponse, StoredValue, WriteConcern,
};
use super::{LossReport, MetadataFields, Wait};
use crate::core::id::writer::WriteId;
use crate::core::id::{Key, ShardId};
use crate::core::metadata::Metadata;
use crate::core::request::{Change, ClientWrite, KeyOutcome, KeyQuery, WriteOptions};
use crate::core::write::Value;
use crate::core::write::decimal::Decimal;
use crate::core::write::patch::{Patch, PatchError};

/// Implements `Serialize` and `Deserialize` for the type `$live`, by converting it to and from its
/// wire format `$frozen`. The conversion function `$freeze` returns `None` if the value lacks a
/// field that the value's outcome requires, such as the write ID of `Created`.
macro_rules! encode_as {
    ($live:ty, $frozen:ty, $freeze:path) => {
        impl Serialize for $live {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let frozen: Option<$frozen> = $freeze(self.clone()).into();
                let frozen = frozen.ok_or_else(|| S::Error::custom("an outcome is incomplete"))?;
                frozen.serialize(serializer)
            }
        }

        impl<'de> Deserialize<'de> for $live {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                <$frozen>::deserialize(deserializer).map(Self::from)
            }
        }
    };
}

encode_as!(KvsRequest, FrozenRequest, freeze_request);
encode_as!(KvsResponse, FrozenResponse, freeze_response);
encode_as!(ClientWrite, FrozenWrite, freeze_write);
encode_as!(WriteReceipt, FrozenReceipt, freeze_receipt);

/// The wire format of a [`KvsRequest`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FrozenRequest {
    pub operation: FrozenOperation,
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    pub expected_token: Option<u64>,
    pub wait: Option<Wait>,
    pub write_concern: WriteConcern,
}

/// The wire format of a [`KvsOperation`]. A write's condition is in
/// [`FrozenRequest::expected_token`] instead.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum FrozenOperation {
    Get {
        key: Key,
    },
    Put {
        key: Key,
        value: Value,
        ttl_ms: Option<u64>,
    },
    Delete {
        key: Key,
    },
    Invalid {
        key: Option<Key>,
        method: KvsMethod,
        error: InvalidRequest,
    },
    Patch {
        key: Key,
        patch: Arc<Patch>,
        ttl_ms: Option<u64>,
    },
    WithOptions {
        key: Key,
        change: Change,
        ttl_ms: Option<u64>,
        options: WriteOptions,
    },
    Query(Key, Arc<KeyQuery>),
}

/// True if a write can be encoded only by the `WithOptions` variants.
fn has_options(change: &Change, options: WriteOptions) -> bool {
    options != WriteOptions::default()
        || !matches!(change, Change::Put(_) | Change::Delete | Change::Patch(_))
        || change.patches_elements()
}

fn freeze_request(request: KvsRequest) -> FrozenRequest {
    let (operation, expected_token) = match request.operation {
        KvsOperation::Get { key } => (FrozenOperation::Get { key }, None),
        KvsOperation::Query(key, query) => (FrozenOperation::Query(key, query), None),
        KvsOperation::Write(ClientWrite {
            key,
            change,
            ttl_ms,
            if_unchanged,
            options,
        }) => {
            let operation = match change {
                _ if has_options(&change, options) => FrozenOperation::WithOptions {
                    key,
                    change,
                    ttl_ms,
                    options,
                },
                Change::Put(value) | Change::Save(value) => {
                    FrozenOperation::Put { key, value, ttl_ms }
                }
                Change::Delete | Change::Touch | Change::Edit(_) | Change::Copy(_) => {
                    FrozenOperation::Delete { key }
                }
                Change::Patch(patch) => FrozenOperation::Patch { key, patch, ttl_ms },
            };
            (operation, if_unchanged)
        }
        // The wire format marks a request as conditional by the presence of a token. Zero will do
        // for a malformed request, because no owner compares that request's token.
        KvsOperation::Invalid {
            key,
            method,
            is_conditional,
            error,
        } => (
            FrozenOperation::Invalid { key, method, error },
            is_conditional.then_some(0),
        ),
    };
    FrozenRequest {
        operation,
        metadata: request.metadata,
        expected_token,
        wait: request.wait,
        write_concern: request.write_concern,
    }
}

impl From<FrozenRequest> for KvsRequest {
    fn from(frozen: FrozenRequest) -> Self {
        let if_unchanged = frozen.expected_token;
        let with_options = |key, change, ttl_ms, options| {
            KvsOperation::Write(ClientWrite {
                key,
                change,
                ttl_ms,
                if_unchanged,
                options,
            })
        };
        let write =
            |key, change, ttl_ms| with_options(key, change, ttl_ms, WriteOptions::default());
        let operation = match frozen.operation {
            FrozenOperation::Get { key } => KvsOperation::Get { key },
            FrozenOperation::Query(key, query) => KvsOperation::Query(key, query),
            FrozenOperation::Put { key, value, ttl_ms } => write(key, Change::Put(value), ttl_ms),
            FrozenOperation::Delete { key } => write(key, Change::Delete, None),
            FrozenOperation::Patch { key, patch, ttl_ms } => {
                write(key, Change::Patch(patch), ttl_ms)
            }
            FrozenOperation::WithOptions {
                key,
                change,
                ttl_ms,
                options,
            } => with_options(key, change, ttl_ms, options),
            FrozenOperation::Invalid { key, method, error } => KvsOperation::Invalid {
                key,
                method,
                is_conditional: if_unchanged.is_some(),
                error,
            },
        };
        Self {
            operation,
            metadata: frozen.metadata,
            wait: frozen.wait,
            write_concern: frozen.write_concern,
        }
    }
}

/// The wire format of a [`KvsResponse`].
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FrozenResponse {
    pub outcome: FrozenOutcome,
    #[serde(with = "MetadataFields")]
    pub metadata: Metadata,
    pub shard: Option<ShardId>,
    pub replicas: Option<usize>,
    pub lost: LossReport,
}

/// The wire format of a [`KeyOutcome`], together with the value that the response returns.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum FrozenOutcome {
    Created,
    Replaced,
    Deleted,
    Found(StoredValue),
    Absent,
    Conflict(Option<StoredValue>),
    Patched {
        is_created: bool,
        counter: Option<StoredValue>,
    },
    Rejected(PatchError),
    DeletedAbsent,
    PatchedExpiring {
        is_created: bool,
        ttl_ms: u64,
    },
    Edited(u32),
    /// The sum after an addition.
    Added(Decimal),
}

fn freeze_response(response: KvsResponse) -> Option<FrozenResponse> {
    let outcome = match response.outcome {
        KeyOutcome::Created => FrozenOutcome::Created,
        KeyOutcome::Replaced => FrozenOutcome::Replaced,
        KeyOutcome::Deleted => FrozenOutcome::Deleted,
        KeyOutcome::Found => FrozenOutcome::Found(response.value?),
        KeyOutcome::Absent => FrozenOutcome::Absent,
        KeyOutcome::Conflict => FrozenOutcome::Conflict(response.value),
        KeyOutcome::DeletedAbsent => FrozenOutcome::DeletedAbsent,
        KeyOutcome::Edited(count) => FrozenOutcome::Edited(count),
        KeyOutcome::Added(sum) => FrozenOutcome::Added(sum),
        KeyOutcome::Patched { is_created } => match response.ttl_ms {
            Some(ttl_ms) => FrozenOutcome::PatchedExpiring { is_created, ttl_ms },
            None => FrozenOutcome::Patched {
                is_created,
                counter: response.value,
            },
        },
        KeyOutcome::Rejected(error) => FrozenOutcome::Rejected(error),
    };
    Some(FrozenResponse {
        outcome,
        metadata: response.metadata,
        shard: response.shard,
        replicas: response.replicas,
        lost: response.lost,
    })
}

impl From<FrozenResponse> for KvsResponse {
    fn from(frozen: FrozenResponse) -> Self {
        let ttl_ms = match frozen.outcome {
            FrozenOutcome::PatchedExpiring { ttl_ms, .. } => Some(ttl_ms),
            _ => None,
        };
        let (outcome, value) = match frozen.outcome {
            FrozenOutcome::Created => (KeyOutcome::Created, None),
            FrozenOutcome::Replaced => (KeyOutcome::Replaced, None),
            FrozenOutcome::Deleted => (KeyOutcome::Deleted, None),
            FrozenOutcome::Found(value) => (KeyOutcome::Found, Some(value)),
            FrozenOutcome::Absent => (KeyOutcome::Absent, None),
            FrozenOutcome::Conflict(value) => (KeyOutcome::Conflict, value),
            FrozenOutcome::Patched {
                is_created,
                counter,
            } => (KeyOutcome::Patched { is_created }, counter),
            FrozenOutcome::Rejected(error) => (KeyOutcome::Rejected(error), None),
            FrozenOutcome::DeletedAbsent => (KeyOutcome::DeletedAbsent, None),
            FrozenOutcome::Added(sum) => (KeyOutcome::Added(sum), None),
            FrozenOutcome::Edited(count) => (KeyOutcome::Edited(count), None),
            FrozenOutcome::PatchedExpiring { is_created, .. } => {
                (KeyOutcome::Patched { is_created }, None)
            }
        };
        Self {
            outcome,
            value,
            ttl_ms,
            metadata: frozen.metadata,
            shard: frozen.shard,
            replicas: frozen.replicas,
            lost: frozen.lost,
        }
    }
}

/// The wire format of a [`ClientWrite`] in a batch. A write with neither a value nor a patch is a
/// DELETE.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FrozenWrite {
    pub key: Key,
    pub value: Option<Value>,
    pub patch: Option<FrozenPatch>,
    pub ttl_ms: Option<u64>,
    pub if_unchanged: Option<u64>,
}

/// The wire format of a [`Patch`] in a batch, or of any change that has options.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum FrozenPatch {
    Increment { amount: i64, id: Option<Arc<str>> },
    Fields(Vec<(Arc<str>, Option<Value>)>),
    Members(Vec<(Arc<str>, bool)>),
    WithOptions(Change, WriteOptions),
}

impl From<Arc<Patch>> for FrozenPatch {
    fn from(patch: Arc<Patch>) -> Self {
        match Arc::unwrap_or_clone(patch) {
            Patch::Increment { amount, id } => Self::Increment { amount, id },
            Patch::Fields(fields) => Self::Fields(fields),
            Patch::Members(members) => Self::Members(members),
            patch @ Patch::Elements(..) => {
                Self::WithOptions(Change::Patch(patch.into()), WriteOptions::default())
            }
        }
    }
}

fn freeze_write(write: ClientWrite) -> FrozenWrite {
    let ClientWrite {
        key,
        change,
        ttl_ms,
        if_unchanged,
        options,
    } = write;
    let (value, patch) = match change {
        _ if has_options(&change, options) => {
            (None, Some(FrozenPatch::WithOptions(change, options)))
        }
        Change::Put(value) | Change::Save(value) => (Some(value), None),
        Change::Delete | Change::Touch | Change::Edit(_) | Change::Copy(_) => (None, None),
        Change::Patch(patch) => (None, Some(patch.into())),
    };
    FrozenWrite {
        key,
        value,
        patch,
        ttl_ms,
        if_unchanged,
    }
}

impl From<FrozenWrite> for ClientWrite {
    fn from(frozen: FrozenWrite) -> Self {
        let key = frozen.key;
        let write = match (frozen.patch, frozen.value) {
            (Some(FrozenPatch::Increment { amount, id }), _) => {
                Self::patch(key, Patch::Increment { amount, id })
            }
            (Some(FrozenPatch::Fields(fields)), _) => Self::patch(key, Patch::Fields(fields)),
            (Some(FrozenPatch::Members(members)), _) => Self::patch(key, Patch::Members(members)),
            (Some(FrozenPatch::WithOptions(change, options)), _) => Self {
                options,
                ..Self::new(key, change)
            },
            (None, Some(value)) => Self::put(key, value),
            (None, None) => Self::delete(key),
        };
        Self {
            ttl_ms: frozen.ttl_ms,
            if_unchanged: frozen.if_unchanged,
            ..write
        }
    }
}

/// The wire format of a [`WriteReceipt`].
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum FrozenReceipt {
    Created(WriteId),
    Replaced(WriteId),
    Deleted(WriteId),
    Absent,
    Conflict(VersionTag),
    Patched {
        id: WriteId,
        token: u64,
        is_created: bool,
        counter: Option<i128>,
    },
    Rejected(PatchError),
    DeletedAbsent(WriteId),
    PatchedExpiring {
        id: WriteId,
        token: u64,
        is_created: bool,
        counter: Option<i128>,
        ttl_ms: u64,
    },
    Edited(WriteId, u32),
    /// The outcome of a dry run, in which the write is checked but not made. Holds the bytes that
    /// the write would add.
    Judged(u32),
}

fn freeze_receipt(receipt: WriteReceipt) -> Option<FrozenReceipt> {
    Some(match receipt.outcome {
        KeyOutcome::Created => FrozenReceipt::Created(receipt.id?),
        KeyOutcome::Replaced => FrozenReceipt::Replaced(receipt.id?),
        KeyOutcome::Deleted => FrozenReceipt::Deleted(receipt.id?),
        KeyOutcome::Absent => FrozenReceipt::Absent,
        KeyOutcome::Conflict => FrozenReceipt::Conflict(receipt.tag?),
        KeyOutcome::DeletedAbsent => FrozenReceipt::DeletedAbsent(receipt.id?),
        KeyOutcome::Patched { is_created } => {
            let id = receipt.id?;
            let token = receipt.tag?.token;
            let counter = receipt.counter;
            match receipt.ttl_ms {
                None => FrozenReceipt::Patched {
                    id,
                    token,
                    is_created,
                    counter,
                },
                Some(ttl_ms) => FrozenReceipt::PatchedExpiring {
                    id,
                    token,
                    is_created,
                    counter,
                    ttl_ms,
                },
            }
        }
        KeyOutcome::Rejected(error) => FrozenReceipt::Rejected(error),
        KeyOutcome::Edited(count) => receipt.id.map_or(FrozenReceipt::Judged(count), |id| {
            FrozenReceipt::Edited(id, count)
        }),
        KeyOutcome::Found | KeyOutcome::Added(_) => return None,
    })
}

impl From<FrozenReceipt> for WriteReceipt {
    fn from(frozen: FrozenReceipt) -> Self {
        let ttl_ms = match frozen {
            FrozenReceipt::PatchedExpiring { ttl_ms, .. } => Some(ttl_ms),
            _ => None,
        };
        match frozen {
            FrozenReceipt::Created(id) => Self::new(KeyOutcome::Created, Some(id)),
            FrozenReceipt::Replaced(id) => Self::new(KeyOutcome::Replaced, Some(id)),
            FrozenReceipt::Deleted(id) => Self::new(KeyOutcome::Deleted, Some(id)),
            FrozenReceipt::Absent => Self::new(KeyOutcome::Absent, None),
            FrozenReceipt::Conflict(tag) => Self {
                tag: Some(tag),
                ..Self::new(KeyOutcome::Conflict, None)
            },
            FrozenReceipt::Patched {
                id,
                token,
                is_created,
                counter,
            }
            | FrozenReceipt::PatchedExpiring {
                id,
                token,
                is_created,
                counter,
                ..
            } => Self {
                outcome: KeyOutcome::Patched { is_created },
                id: Some(id),
                tag: Some(VersionTag {
                    timestamp: id.timestamp,
                    token,
                }),
                counter,
                ttl_ms,
            },
            FrozenReceipt::DeletedAbsent(id) => Self::new(KeyOutcome::DeletedAbsent, Some(id)),
            FrozenReceipt::Edited(id, count) => Self::new(KeyOutcome::Edited(count), Some(id)),
            FrozenReceipt::Judged(bytes) => Self::new(KeyOutcome::Edited(bytes), None),
            FrozenReceipt::Rejected(error) => Self::new(KeyOutcome::Rejected(error), None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::{increment, write_id};

    /// Returns the name of the variant in the `Debug` form of an enum.
    fn variant(value: &impl std::fmt::Debug) -> String {
        let text = format!("{value:?}");
        text.chars().take_while(char::is_ascii_alphabetic).collect()
    }

    fn value() -> Value {
        Value::new("1").unwrap()
    }

    #[test]
    fn a_write_keeps_its_kind_and_options_in_both_shapes() {
        for (change, ttl_ms) in [
            (Change::Put(value()), Some(5)),
            (Change::Delete, None),
            (Change::Patch(increment(1).into()), Some(5)),
        ] {
            let write = ClientWrite {
                options: WriteOptions::default(),
                key: Key::placeholder(),
                change,
                ttl_ms,
                if_unchanged: Some(7),
            };
            let request = KvsRequest::new(KvsOperation::Write(write.clone()), Metadata::default());
            let frozen = freeze_request(request.clone());
            assert_eq!(variant(&frozen.operation), variant(&write.change));
            assert_eq!(KvsRequest::from(frozen), request);
            assert_eq!(ClientWrite::from(freeze_write(write.clone())), write);
        }
    }

    #[test]
    fn an_outcome_keeps_its_name_in_both_shapes() {
        for outcome in [
            KeyOutcome::Absent,
            KeyOutcome::Created,
            KeyOutcome::Replaced,
            KeyOutcome::Deleted,
            KeyOutcome::Patched { is_created: true },
            KeyOutcome::Conflict,
            KeyOutcome::Rejected(PatchError::Overflow),
        ] {
            let response = KvsResponse {
                ttl_ms: None,
                outcome,
                value: None,
                metadata: Metadata::default(),
                shard: None,
                replicas: None,
                lost: LossReport::default(),
            };
            let frozen = freeze_response(response.clone()).unwrap();
            assert_eq!(variant(&frozen.outcome), variant(&outcome));
            assert_eq!(KvsResponse::from(frozen), response);

            let tag = Some(VersionTag::of(&Key::placeholder(), None));
            let receipt = WriteReceipt {
                tag,
                ..WriteReceipt::new(outcome, Some(write_id(1, 5)))
            };
            let frozen = freeze_receipt(receipt).unwrap();
            assert_eq!(variant(&frozen), variant(&outcome));
            assert_eq!(WriteReceipt::from(frozen).outcome, outcome);
        }
    }

    #[test]
    fn a_malformed_request_stays_conditional() {
        for is_conditional in [false, true] {
            let operation = KvsOperation::Invalid {
                key: None,
                method: KvsMethod::Put,
                is_conditional,
                error: InvalidRequest::KeyTooLong,
            };
            let frozen = freeze_request(KvsRequest::new(operation, Metadata::default()));
            assert_eq!(KvsRequest::from(frozen).is_conditional(), is_conditional);
        }
    }
}

//! The binary form in which nodes send [`Metadata`] to each other.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::GroupRole;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::write::Dependencies;

/// This bit means that the `read_token` field holds the time [`Metadata::as_of`] instead of a
/// token. Owners never read the token of a request.
const AS_OF: u64 = 1 << 63;

/// The multiplier that shifts [`Metadata::role`] into bits 60 to 62 of the `read_token` field, just
/// below the `AS_OF` bit.
const ROLE_UNIT: u64 = 1 << 60;

/// Serializes a field with `#[serde(with = "MetadataFields")]`. Clients get a different, JSON form.
/// `Metadata` itself does not implement serde's traits, so code cannot mix up the two forms.
#[derive(Serialize, Deserialize)]
pub(in crate::core) struct MetadataFields {
    timestamp: Timestamp,
    deps: Arc<Dependencies>,
    read_token: u64,
}

impl MetadataFields {
    pub(in crate::core) fn serialize<S: Serializer>(
        metadata: &Metadata,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        let fields = Self {
            timestamp: metadata.timestamp,
            deps: metadata.deps.clone(),
            read_token: match metadata.as_of {
                Some(time) => time.as_u64() | AS_OF | (metadata.role as u64 * ROLE_UNIT),
                None => metadata.read_token & !AS_OF,
            },
        };
        Serialize::serialize(&fields, serializer)
    }

    pub(in crate::core) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Metadata, D::Error> {
        let fields: Self = Deserialize::deserialize(deserializer)?;
        let time = fields.read_token.checked_sub(AS_OF);
        Ok(Metadata {
            timestamp: fields.timestamp,
            deps: fields.deps,
            read_token: if time.is_some() { 0 } else { fields.read_token },
            as_of: time.and_then(|it| Timestamp::try_from(it % ROLE_UNIT).ok()),
            role: GroupRole::from_number(time.unwrap_or(0) / ROLE_UNIT)
                .ok_or_else(|| serde::de::Error::custom("an unknown role in a group"))?,
            is_in_span: false,
            is_forwarded: false,
        })
    }
}

//! The binary form in which nodes send [`Metadata`] to each other.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;
use crate::core::write::Dependencies;

/// Serializes a field with `#[serde(with = "MetadataFields")]`. Clients get a different, JSON form.
/// `Metadata` itself does not implement serde's traits, so code cannot mix up the two forms.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Metadata")]
pub(in crate::core) struct MetadataFields {
    timestamp: Timestamp,
    deps: Arc<Dependencies>,
    read_token: u64,
}

//! The writes by which RENAME or an import replaces a key with a large collection (ADR 47).
//!
//! A PUT writes the first parts of the collection, and patches add the rest. The owner makes each
//! patch only while that PUT is the key's version. Another client's later PUT thus ends the copy,
//! but merges with the patches that were made before that later PUT reached the owner.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::id::timestamp::Timestamp;
use crate::core::write::Value;
use crate::core::write::patch::Patch;

/// One of the writes by which RENAME or an import copies a large collection to a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyStep {
    /// The first write: a PUT that is refused unless the whole collection will fit into the store.
    Begin {
        /// The value of the PUT, which holds the first parts of the collection.
        value: Value,
        /// The bytes that the whole source collection takes in the store.
        total_bytes: u64,
    },
    /// A patch that adds to the PUT of `Begin`. The patch's outcome is `Absent` if a later version
    /// has replaced the copy, and a conflict if the owner lacks the PUT.
    Continue {
        /// The timestamp of the PUT that began the copy.
        version: Timestamp,
        /// Adds further parts.
        patch: Arc<Patch>,
    },
    /// A forced DELETE that clears the key for a copy. The DELETE is refused unless the new
    /// collection will fit into the store. This step needs peer protocol 12.
    Clear {
        /// The bytes that the new collection will take in the store.
        total_bytes: u64,
    },
}

impl CopyStep {
    /// Estimates the size of the step on the wire, in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Begin { value, .. } => value.size(),
            Self::Continue { patch, .. } => patch.bytes(),
            Self::Clear { .. } => 0,
        }
    }
}

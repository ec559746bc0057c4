//! The writes by which RENAME or an import replaces a key with a large collection (ADR 47).
//!
//! A PUT writes the first parts of the collection, and patches add the rest. The owner accepts each
//! patch only while that PUT is still the key's latest. A later PUT by another client therefore
//! aborts the copy. Patches that the owner accepted before it received the later PUT are merged
//! with that PUT.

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
    /// A patch that adds more parts to the value that `Begin` wrote. The outcome is `Absent` if a
    /// later PUT or DELETE has replaced that value, and `Conflict` if the owner has not received
    /// the PUT of `Begin`.
    Continue {
        /// The timestamp of the PUT that began the copy.
        version: Timestamp,
        /// The patch that adds the next parts of the collection.
        patch: Arc<Patch>,
    },
    /// A forced DELETE that clears the key for a copy. The DELETE is refused unless the new
    /// collection will fit into the store.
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

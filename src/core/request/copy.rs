//! The writes by which RENAME or an import replaces a key with a large collection (ADR 47).
//!
//! A PUT writes the first parts of the collection, and patches add the rest. The owner makes each
//! patch only while that PUT is the key's version. Another client's later PUT thus ends the copy,
//! but merges with the patches that were made before it reached the owner.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::core::id::timestamp::Timestamp;
use crate::core::write::Value;
use crate::core::write::patch::Patch;

/// One write of a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyStep {
    /// A PUT that is refused unless the whole copy will fit.
    Begin {
        /// A collection of the first parts.
        value: Value,
        /// The bytes that the whole source collection takes in the store.
        total_bytes: u64,
    },
    /// A patch that adds to the PUT of `Begin`. Its outcome is `Absent` if a later version has
    /// replaced the copy, and a conflict if the owner lacks the PUT.
    Continue {
        /// The timestamp of the PUT.
        version: Timestamp,
        /// Adds further parts.
        patch: Arc<Patch>,
    },
    /// A forced DELETE, which is refused unless the value's replacement will fit. Only from
    /// protocol 12 on.
    Clear {
        /// The memory of the replacement.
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

//! The dependencies that a request with `Prefer: available` does without (protocol §7).
//!
//! The request runs with lowered clock entries, so a write that it makes does not depend on the
//! missing writes. The response's metadata gets the original entries back, so the client's
//! guarantee resumes when those writes return. `stamp` stays, so a new write wins over them.

use std::sync::Arc;

use crate::core::clock::Clock;
use crate::core::id::timestamp::Timestamp;
use crate::core::metadata::Metadata;

/// The clock entries of a request that no reachable owner can satisfy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Waiver {
    /// The entries as the client sent them.
    pub missing: Clock,
    /// For the same writers, the last write that a reachable owner has.
    pub available: Clock,
}

impl Waiver {
    /// Lowers the missing entries of `metadata` to the available ones.
    pub fn lower(&self, metadata: &mut Metadata) {
        let clock = &mut Arc::make_mut(&mut metadata.deps).clock;
        clock.retain(|writer, _| self.missing.get(writer) == Timestamp::ZERO);
        clock.merge(&self.available);
    }

    /// Adds the missing entries to the metadata of a response.
    pub fn restore(&self, metadata: &mut Metadata) {
        Arc::make_mut(&mut metadata.deps).clock.merge(&self.missing);
    }
}

//! The dependencies that a request with `Prefer: available` skips (protocol §7).
//!
//! The request runs with lowered clock entries, so a write that it makes does not depend on the
//! missing writes. The response's metadata gets the original entries back, so the client's
//! guarantee resumes when those writes return. `stamp` stays, so a new write wins over them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, Writer};
use crate::core::metadata::Metadata;
use crate::core::write::Dependencies;

/// For each listed writer, the latest of its writes for which a request waits. Zero means that the
/// request waits for none of them.
pub type WriterCaps = BTreeMap<Writer, Timestamp>;

/// The writes that a replica does not expect soon, although their writers are up.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Backlog {
    /// The writers of the shards that are far behind, each with the last of its writes that all
    /// slots of the nearest owners have.
    pub caps: WriterCaps,
    /// The peers whose links carry no writes because they are settling or broken, or just were.
    pub withholding: BTreeSet<Member>,
    /// Like `caps`, for the known writers of the peers in `withholding`.
    pub withheld_caps: WriterCaps,
}

/// The dependencies of a request that no reachable owner can satisfy.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Waiver {
    /// The entries as the client sent them. The base is zero unless it is missing too.
    pub missing: Dependencies,
    /// The replacement of each missing dependency: the most that a reachable owner has.
    pub available: Dependencies,
}

impl Waiver {
    /// Lowers the missing dependencies of `metadata` to the available ones.
    pub fn lower(&self, metadata: &mut Metadata) {
        if self.missing.is_empty() {
            return;
        }
        let Dependencies { base, clock } = Arc::make_mut(&mut metadata.deps);
        clock.retain(|writer, _| self.missing.clock.get(writer) == Timestamp::ZERO);
        clock.merge(&self.available.clock);
        if self.missing.base > Timestamp::ZERO {
            *base = self.available.base;
        }
    }

    /// Also waives the entries of `deps` beyond their caps, whether or not their writers are down.
    /// The base is waived too, because it may stand for such writes.
    pub fn skip(&mut self, caps: &WriterCaps, deps: &Dependencies) {
        for (&writer, &cap) in caps {
            let timestamp = deps.clock.get(&writer);
            let is_waived = self.missing.clock.get(&writer) > Timestamp::ZERO;
            let awaited = if is_waived {
                self.available.clock.get(&writer)
            } else {
                timestamp
            };
            if awaited > cap {
                self.missing.clock.raise(writer, timestamp);
                self.available.clock.retain(|it, _| *it != writer);
                self.available.clock.raise(writer, cap);
            }
        }
        if !caps.is_empty() {
            self.skip_base(deps);
        }
    }

    /// Also waives the base of `deps`.
    pub fn skip_base(&mut self, deps: &Dependencies) {
        self.missing.base = deps.base;
        self.available.base = Timestamp::ZERO;
    }

    /// Adds the missing dependencies to the metadata of a response.
    pub fn restore(&self, metadata: &mut Metadata) {
        if !self.missing.is_empty() {
            Arc::make_mut(&mut metadata.deps).merge(&self.missing);
        }
    }
}

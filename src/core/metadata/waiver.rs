//! The dependencies that a request with `Prefer: available` skips (protocol §7).
//!
//! The request runs with lowered clock entries, so a write that it makes does not depend on the
//! missing writes. The original entries are restored in the response's metadata, so the client is
//! guaranteed to see the missing writes once they are available again. The metadata's timestamp
//! (`stamp`) is not lowered, so a new write still wins over the missing writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{Member, Writer};
use crate::core::metadata::Metadata;
use crate::core::write::Dependencies;

/// Upper limits on the dependencies that a request waits for. For each listed writer, the request
/// waits only for the writes up to this timestamp. Zero means that the request waits for no write
/// of that writer.
pub type WriterCaps = BTreeMap<Writer, Timestamp>;

/// Describes the writes that a replica does not expect to receive soon, although the nodes that
/// made them are up.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Backlog {
    /// The writers of the shards whose replication is far behind. Each timestamp is that of the
    /// writer's last write that the nearest owners have applied in all their slots.
    pub caps: WriterCaps,
    /// The peers that push no writes to this node at present, or pushed none a moment ago. Their
    /// links are broken, or are waiting after an outage.
    pub withholding: BTreeSet<Member>,
    /// For each known writer of the peers in `withholding`, the timestamp of that writer's last
    /// write that the nearest owners have applied.
    pub withheld_caps: WriterCaps,
}

/// The dependencies that a request skips because no reachable owner has them, and the older
/// dependencies that the request uses instead.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Waiver {
    /// The skipped dependencies, as the client sent them. `missing.base` is zero unless the
    /// client's `base` timestamp is skipped too.
    pub missing: Dependencies,
    /// The replacement for each skipped dependency: the latest write of the same writer that a
    /// reachable owner has.
    pub available: Dependencies,
}

impl Waiver {
    /// Replaces the skipped dependencies in `metadata` with the older ones that are available.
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

    /// Also skips each dependency in `deps` that is later than its writer's limit in `caps`,
    /// whether or not the writer is down. Skips `deps.base` too, because that timestamp may stand
    /// for writes above the limits.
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

    /// Also skips `deps.base`, the timestamp that stands for the client's old dependencies.
    pub fn skip_base(&mut self, deps: &Dependencies) {
        self.missing.base = deps.base;
        self.available.base = Timestamp::ZERO;
    }

    /// Adds the skipped dependencies back to the metadata of a response.
    pub fn restore(&self, metadata: &mut Metadata) {
        if !self.missing.is_empty() {
            Arc::make_mut(&mut metadata.deps).merge(&self.missing);
        }
    }
}

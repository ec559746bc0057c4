//! The packed form in which the store keeps the cells of a small, idle key (ADR 37).
//!
//! The parts are encoded into one buffer, without their sums, which unpacking recomputes. The
//! incarnations stay outside the buffer, because they share the allocation of the version's value.
//! The vector clocks stay outside too, because pruning changes them.
//!
//! Invariant: unpacking gives back exactly the state that was packed.

use std::sync::Arc;

use super::KeyCells;
use super::incarnations::Incarnations;
use super::parts::Parts;
use super::parts::causes::Causes;
use super::parts::codec::{Header, Packer, Unpacker};
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::write::Content;

/// A [`KeyCells`] whose parts are encoded into one buffer.
#[derive(Debug, Clone)]
pub(crate) struct PackedCells {
    /// `None` if the key has no version, TTL override or string.
    incarnations: Option<Box<Incarnations>>,
    /// The encoded cells, preceded by a [`Header`].
    parts: Box<[u8]>,
    deps: Causes,
    writes: Causes,
    /// A copy of [`KeyCells::live_until`].
    pub(crate) live_until: Timestamp,
}

impl PackedCells {
    /// Packs `cells`. Returns `None` unless the key has parts and [is small](KeyCells::is_small).
    pub(crate) fn of(cells: &KeyCells) -> Option<Self> {
        let parts = cells.parts.as_ref().filter(|parts| parts.is_small())?;
        let header = Header {
            len: cells.len(),
            newest: cells.newest()?.timestamp,
        };
        let live_until = cells.live_until();
        let mut packer = Packer::new(header, live_until, &cells.incarnations);
        parts.pack(&mut packer);
        Some(Self {
            incarnations: (!cells.incarnations.is_empty())
                .then(|| Box::new(cells.incarnations.clone())),
            parts: packer.finish(),
            deps: cells.deps.clone(),
            writes: parts.writes.clone(),
            live_until,
        })
    }

    pub(crate) fn unpack(&self) -> KeyCells {
        let incarnations = self.incarnations.as_deref().cloned().unwrap_or_default();
        let mut parts = Parts::unpack(
            &mut Unpacker::new(&self.parts, self.live_until, &incarnations),
            &incarnations,
        );
        parts.writes = self.writes.clone();
        KeyCells {
            incarnations,
            parts: Some(Arc::new(parts)),
            deps: self.deps.clone(),
        }
    }

    /// See [`KeyCells::len`].
    pub(crate) fn len(&self) -> usize {
        Header::split(&self.parts).0.len
    }

    /// Returns the timestamp of [`KeyCells::newest`].
    pub(crate) fn newest(&self) -> Timestamp {
        Header::split(&self.parts).0.newest
    }

    /// See [`KeyCells::prune`].
    pub(crate) fn prune(&mut self, gc_horizon: Timestamp, stable: &Watermark) -> usize {
        self.deps.prune(gc_horizon, stable) + self.writes.prune(gc_horizon, stable)
    }

    pub(crate) fn has_unpruned(&self) -> bool {
        self.deps.has_entries() || self.writes.has_entries()
    }

    pub(crate) fn original_content(&self) -> Option<Content> {
        self.incarnations.as_ref()?.original_content()
    }
}

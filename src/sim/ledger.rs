//! The true record of a run's writes. The nodes report each write as they make it, so the ledger
//! also has those whose clients got no response.

use std::cell::{Ref, RefCell};
use std::rc::Rc;
use std::sync::Arc;

use tokio::time::Instant;

use super::clock::elapsed_ms;
use crate::actors::causality::write_tap::WriteTap;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::metadata::Metadata;
use crate::core::sharding::placement::{Slot, slot_of};
use crate::core::store::version_weight;
use crate::core::write::cell::CellContent;
use crate::core::write::patch::Patch;
use crate::core::write::{Content, Value, Write};

/// A write that some node has made.
#[derive(Debug, Clone)]
pub(super) struct RecordedWrite {
    pub(super) id: WriteId,
    pub(super) key: Key,
    pub(super) slot: Slot,
    /// The virtual time of the write, in milliseconds from the start of the run.
    pub(super) at_ms: u64,
    /// The timestamp in the request's metadata.
    pub(super) sent_timestamp: Timestamp,
    /// The read token in the request's metadata.
    pub(super) sent_token: u64,
    /// The [`abbreviated`] value; `None` for a DELETE or a PATCH.
    pub(super) value: Option<String>,
    /// The request's patch, as the client sent it.
    pub(super) patch: Option<Arc<Patch>>,
    /// The time at which the value expires, if it does.
    pub(super) deadline: Option<Timestamp>,
    /// The bytes that the write takes in a store.
    pub(super) bytes: u64,
    /// The part of `bytes` that an expiry frees.
    pub(super) value_bytes: u64,
}

impl RecordedWrite {
    fn new(write: &Write, sent: &Metadata, patch: Option<&Arc<Patch>>, at_ms: u64) -> Self {
        let value = write.version.content.value();
        Self {
            id: write.id(),
            key: write.key.clone(),
            slot: slot_of(&write.key),
            at_ms,
            sent_timestamp: sent.timestamp,
            sent_token: sent.read_token,
            patch: patch.cloned(),
            value: value.map(|value| abbreviated(value.json())),
            deadline: match &write.version.content {
                Content::Expiring(_, deadline) => Some(*deadline),
                Content::Patch(changes) => changes.iter().find_map(|it| it.cell()?.deadline),
                _ => None,
            },
            bytes: match patch {
                Some(patch) => write.weight() + stored_overhead(patch),
                None => version_weight(&write.key, &write.version),
            } as u64,
            value_bytes: value.map_or(0, Value::size) as u64,
        }
    }

    /// True for a DELETE, and for a patch that removes a field or a member.
    pub(super) fn is_delete(&self) -> bool {
        match &self.patch {
            Some(patch) => patch.parts().any(|(_, it)| it == CellContent::Removed),
            None => self.value.is_none(),
        }
    }

    /// True if the write leaves its key absent, at once or when it expires.
    pub(super) fn is_removal(&self) -> bool {
        self.is_delete() || self.deadline.is_some()
    }
}

/// Returns a bound on the bytes that a patch takes in a store beyond its weight in a message.
fn stored_overhead(patch: &Patch) -> usize {
    const KEY_BYTES: usize = 512;
    const CELL_BYTES: usize = 128;
    KEY_BYTES + CELL_BYTES * patch.parts().count().max(1)
}

/// Records the writes of all nodes on this thread.
#[derive(Debug)]
pub(super) struct Ledger {
    writes: Rc<RefCell<Vec<RecordedWrite>>>,
    _tap: WriteTap,
}

impl Ledger {
    pub(super) fn open(started: Instant) -> Self {
        let writes: Rc<RefCell<Vec<RecordedWrite>>> = Rc::default();
        Self {
            writes: writes.clone(),
            _tap: WriteTap::open(move |write, sent, patch| {
                let write = RecordedWrite::new(write, sent, patch, elapsed_ms(started));
                writes.borrow_mut().push(write);
            }),
        }
    }

    /// Returns the writes so far, in the order in which they were made.
    pub(super) fn writes(&self) -> Ref<'_, [RecordedWrite]> {
        Ref::map(self.writes.borrow(), Vec::as_slice)
    }
}

/// Replaces the padding of a value by its length, which keeps the history small and readable.
pub(super) fn abbreviated(json: &str) -> String {
    match json.split_once('.') {
        Some((start, rest)) if rest.trim_start_matches('.') == "\"" => {
            format!("{start} and {} dots\"", rest.len())
        }
        _ => json.to_owned(),
    }
}

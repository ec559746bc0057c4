//! The true record of a run's writes. The nodes report each write as they make it, so the ledger
//! also has those whose clients got no response.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use causet::core::accounting::weights::version_weight;
use causet::core::clock::wall_time::WallTime;
use causet::core::id::Key;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::WriteId;
use causet::core::metadata::Metadata;
use causet::core::sharding::placement::{Slot, slot_of};
use causet::core::store::LateEviction;
use causet::core::write::cell::{CellChange, CellContent, CellName};
use causet::core::write::incarnation::{Incarnation, IncarnationTag};
use causet::core::write::patch::Patch;
use causet::core::write::{Content, Value, Version, Write};
use causet::messages::write_tap::{TapEvent, WriteTap};
use tokio::time::Instant;

use super::clock::elapsed_ms;
use super::plan::{PATCH_PREFIX, STRING_PREFIX};

/// Bounds on the bytes that a patch takes in a store beyond its weight in a message: for its key,
/// and for each cell.
const KEY_BYTES: usize = 768;
const CELL_BYTES: usize = 128;

/// A write that some node has made.
#[derive(Debug, Clone)]
pub(super) struct RecordedWrite {
    pub(super) id: WriteId,
    pub(super) key: Key,
    pub(super) slot: Slot,
    /// The content and the dependencies, as the peers get them.
    pub(super) version: Arc<Version>,
    /// The virtual time of the write, in milliseconds from the start of the run.
    pub(super) at_ms: u64,
    /// The timestamp in the request's metadata.
    pub(super) sent_timestamp: Timestamp,
    /// The read token in the request's metadata.
    pub(super) sent_token: u64,
    /// The [`abbreviated`] value; `None` for a DELETE, a patch or a touch.
    pub(super) value: Option<String>,
    /// True for a DELETE that a node has made for room, without a request.
    pub(super) is_eviction: bool,
    /// True for an eviction by a repair, if a fault may since have destroyed its effect.
    pub(super) may_be_reverted: bool,
    /// The request's patch, as the client sent it.
    pub(super) patch: Option<Arc<Patch>>,
    /// The time at which the value expires, if it does.
    pub(super) deadline: Option<Timestamp>,
    /// The incarnation that a patch has joined; `None` unless the write sets a part.
    pub(super) tag: Option<IncarnationTag>,
    /// The incarnations that a touch has leased, each with a flag that is true if it extends a
    /// version.
    pub(super) ttl_overrides: Vec<(Incarnation, bool)>,
    /// The bytes that the write takes in a store.
    pub(super) bytes: u64,
    /// The part of `bytes` that an expiry frees.
    pub(super) value_bytes: u64,
}

impl RecordedWrite {
    fn new(write: &Write, sent: &Metadata, patch: Option<&Arc<Patch>>, at_ms: u64) -> Self {
        let value = write.version.content.value();
        let changes = write.version.content.cell_changes().into_iter();
        let cells: Vec<_> =
            (changes.flat_map(|it| it.iter().filter_map(CellChange::cell))).collect();
        let ttl_overrides = cells
            .iter()
            .filter_map(|cell| match (&cell.name, &cell.content) {
                (CellName::TtlOverride(incarnation), CellContent::TtlOverride(copy)) => {
                    Some((*incarnation, copy.is_some()))
                }
                _ => None,
            });
        Self {
            id: write.id(),
            key: write.key.clone(),
            slot: slot_of(&write.key),
            version: write.version.clone(),
            at_ms,
            sent_timestamp: sent.timestamp,
            sent_token: sent.read_token,
            is_eviction: matches!(write.version.content, Content::Expired(_)),
            may_be_reverted: false,
            patch: patch.cloned(),
            value: value.map(|value| abbreviated(value.to_json().json())),
            deadline: match &write.version.content {
                Content::Expiring(_, deadline) => Some(*deadline),
                _ => cells.iter().find_map(|cell| cell.deadline),
            },
            tag: cells.iter().find_map(|cell| cell.tag.clone()),
            ttl_overrides: ttl_overrides.collect(),
            bytes: if write.is_patch() {
                write.weight() + KEY_BYTES + CELL_BYTES * cells.len()
            } else {
                version_weight(&write.key, &write.version)
            } as u64,
            value_bytes: value.map_or(0, Value::size) as u64,
        }
    }

    /// Returns a DELETE at the start of a run.
    pub(super) fn blank(id: WriteId, key: Key) -> Self {
        let version = Arc::new(Version {
            id,
            deps: Arc::default(),
            content: Content::Tombstone,
        });
        Self::new(&Write { key, version }, &Metadata::default(), None, 0)
    }

    /// True for a DELETE, and for a patch that removes a field or a member.
    pub(super) fn is_delete(&self) -> bool {
        match &self.patch {
            Some(patch) => patch.parts().any(|(_, it)| it == CellContent::Removed),
            None => {
                self.value.is_none()
                    && self.ttl_overrides.is_empty()
                    && self.version.content.only_removes()
            }
        }
    }

    /// True if the write leaves its key absent, at once or when it expires.
    pub(super) fn is_removal(&self) -> bool {
        self.is_delete() || self.deadline.is_some()
    }
}

/// The wall time of a node at the moment when a request read its store.
#[derive(Debug, Clone)]
pub(super) struct RecordedRead {
    /// `None` for a part of a snapshot.
    pub(super) key: Option<Key>,
    /// The virtual time, in milliseconds from the start of the run.
    pub(super) at_ms: u64,
    pub(super) wall: WallTime,
}

/// Records the writes and reads of all nodes of a run.
#[derive(Debug)]
pub(super) struct Ledger {
    started: Instant,
    writes: RefCell<Vec<RecordedWrite>>,
    reads: RefCell<Vec<RecordedRead>>,
    late_evictions: RefCell<Vec<(u64, LateEviction)>>,
    collections: RefCell<BTreeMap<Key, BTreeSet<u64>>>,
}

impl WriteTap for Ledger {
    fn record(&self, event: TapEvent<'_>) {
        let at_ms = elapsed_ms(self.started);
        match event {
            TapEvent::Write(write, sent, patch) => {
                let write = RecordedWrite::new(write, sent, patch, at_ms);
                self.writes.borrow_mut().push(write);
            }
            TapEvent::LateEviction(it) => {
                self.late_evictions.borrow_mut().push((at_ms, it.clone()));
            }
            TapEvent::Collected(key, ended) => {
                let mut collections = self.collections.borrow_mut();
                collections
                    .entry(key.clone())
                    .or_default()
                    .insert(ended.ms());
            }
            TapEvent::Read(key, wall) => {
                let key = key.cloned();
                self.reads
                    .borrow_mut()
                    .push(RecordedRead { key, at_ms, wall });
            }
        }
    }
}

impl Ledger {
    pub(super) fn new(started: Instant) -> Self {
        Self {
            started,
            writes: RefCell::default(),
            reads: RefCell::default(),
            late_evictions: RefCell::default(),
            collections: RefCell::default(),
        }
    }

    /// Returns the evictions that repairs have made so far, with their virtual times.
    pub(super) fn late_evictions(&self) -> Vec<(u64, LateEviction)> {
        self.late_evictions.borrow().clone()
    }

    /// Returns the wall times at which the parts of a key had ended that any replica has collected.
    pub(super) fn collected_ends_ms(&self, key: &Key) -> BTreeSet<u64> {
        self.collections
            .borrow()
            .get(key)
            .cloned()
            .unwrap_or_default()
    }

    /// Returns the reads so far, in their order.
    pub(super) fn reads(&self) -> Ref<'_, [RecordedRead]> {
        Ref::map(self.reads.borrow(), Vec::as_slice)
    }

    /// Returns the writes so far, in the order in which they were made.
    pub(super) fn writes(&self) -> Ref<'_, [RecordedWrite]> {
        Ref::map(self.writes.borrow(), Vec::as_slice)
    }
}

/// True for the keys that an oracle judges. The history checker takes all others.
pub(super) fn may_have_cells(key: &Key) -> bool {
    [PATCH_PREFIX, STRING_PREFIX]
        .iter()
        .any(|it| key.as_str().starts_with(it))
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

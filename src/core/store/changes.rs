//! Records the store's changes for the write-ahead log, and replays them (protocol §14).
//!
//! The store encodes each change as it happens. The thread that writes the changes to disk
//! therefore shares no data with the store, and the store never waits for that thread.
//!
//! Each batch of changes also rewrites some slots in full, which the `compaction` module chooses.
//! Once all slots have been rewritten, the log records from before that cycle are obsolete. This
//! compacts the log incrementally, without a separate snapshot.

pub(super) mod compaction;

use serde::{Deserialize, Serialize};

use self::compaction::Compaction;
use super::Store;
use crate::core::clock::Clock;
use crate::core::id::Key;
use crate::core::sharding::placement::{Slot, slot_of_str};
use crate::core::sharding::slots::SlotSet;
use crate::core::write::cell::CellName;
use crate::core::write::{BorrowedVersion, Version, Write};

/// One change to the store, as it is read from the log. In the log, each change is preceded by its
/// length. This encoding is part of the data directory's format.
#[derive(Debug, Deserialize)]
enum StoredChange<'a> {
    /// Applies a version to a key, or from format 3 on a patch.
    Put(Key, #[serde(borrow)] BorrowedVersion<'a>),
    /// Removes a key's version without leaving a tombstone.
    Remove(Key),
    /// Removes all keys of these slots.
    Clear(SlotSet),
    /// Removes a cell without leaving a tombstone. Only from format 3 on.
    RemoveCell(Key, CellName),
}

/// The borrowed form of [`StoredChange`], for encoding. The variants must be in the same order.
#[derive(Serialize)]
enum ChangeRef<'a> {
    Put(&'a Key, &'a Version),
    Remove(&'a Key),
    Clear(&'a SlotSet),
    RemoveCell(&'a Key, &'a CellName),
}

/// The encoded tag of [`StoredChange::Clear`], the only variant that does not start with a key.
const CLEAR_TAG: u32 = 2;

/// The size of the little-endian length that precedes each change.
const LENGTH_BYTES: usize = 4;

/// A batch of encoded store changes, to be appended to the write-ahead log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoreChanges {
    /// The changes in order, each preceded by its length.
    pub bytes: Vec<u8>,
    /// The slots of which this batch holds a complete copy. Earlier changes to these slots in the
    /// log are obsolete.
    pub complete_slots: SlotSet,
    /// For each writer, the timestamp of its latest garbage-collected tombstone at the end of this
    /// batch.
    pub collected: Clock,
    /// The size beyond which the log holds far more than the store, and should report its
    /// [`LogUsage`](super::LogUsage).
    pub log_bytes_max: u64,
}

/// The error for bytes that are not a valid sequence of changes. The store has already applied the
/// changes before the invalid one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed store changes")]
pub struct MalformedChanges;

impl StoreChanges {
    fn append(&mut self, change: &ChangeRef) {
        const ENCODABLE: &str = "a change is serializable and far smaller than 4 GiB";
        let start = self.bytes.len();
        let mut bytes = std::mem::take(&mut self.bytes);
        bytes.extend([0; LENGTH_BYTES]);
        bytes = postcard::to_io(change, bytes).expect(ENCODABLE);
        let length = u32::try_from(bytes.len() - start - LENGTH_BYTES).expect(ENCODABLE);
        bytes[start..start + LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        self.bytes = bytes;
    }
}

/// Returns the number of bytes that `write` takes in the log.
fn encoded_size(write: &Write) -> usize {
    let put = ChangeRef::Put(&write.key, &write.version);
    let size = postcard::serialize_with_flavor(&put, postcard::ser_flavors::Size::default());
    LENGTH_BYTES + size.unwrap_or_default()
}

/// Collects the store's changes for the next batch of the write-ahead log.
#[derive(Debug)]
pub(super) struct ChangeLog {
    changes: StoreChanges,
    compaction: Compaction,
}

impl ChangeLog {
    pub(super) fn record_put(&mut self, write: &Write) {
        self.compaction.earn(write);
        let put = ChangeRef::Put(&write.key, &write.version);
        self.changes.append(&put);
    }

    pub(super) fn record_remove(&mut self, key: &Key) {
        self.changes.append(&ChangeRef::Remove(key));
    }

    pub(super) fn record_remove_cell(&mut self, key: &Key, name: &CellName) {
        self.changes.append(&ChangeRef::RemoveCell(key, name));
    }

    pub(super) fn record_clear(&mut self, slots: &SlotSet) {
        self.changes.complete_slots = self.changes.complete_slots.union(slots);
        self.changes.append(&ChangeRef::Clear(slots));
    }
}

impl Store {
    /// Starts to record changes for [`Store::take_changes`]. `from` is the first slot that log
    /// compaction will rewrite.
    pub fn start_change_log(&mut self, from: Slot) {
        self.change_log = Some(ChangeLog {
            changes: StoreChanges::default(),
            compaction: Compaction::starting_at(from),
        });
    }

    /// Returns the changes since the last call, followed by full copies of the slots that log
    /// compaction rewrites next. Returns an empty batch unless [`Store::start_change_log`] was
    /// called.
    pub fn take_changes(&mut self) -> StoreChanges {
        let Some(mut log) = self.change_log.take() else {
            return StoreChanges::default();
        };
        let slots = log.compaction.take_slots(self);
        self.rewrite(&slots, &mut log);
        // The next batch probably has a similar size.
        let next = StoreChanges {
            bytes: Vec::with_capacity(log.changes.bytes.len()),
            ..StoreChanges::default()
        };
        let mut changes = std::mem::replace(&mut log.changes, next);
        changes.collected = self.collected.clone();
        changes.log_bytes_max = self.log_bytes_max();
        self.change_log = Some(log);
        changes
    }

    /// Adds full copies of slots to the next batch, as far as the step's budget allows, if
    /// compaction has earned more than [`Store::take_changes`] would rewrite.
    pub fn compact_log(&mut self) {
        let Some(mut log) = self.change_log.take() else {
            return;
        };
        while !self.meter.is_spent()
            && let Some(slots) = log
                .compaction
                .take_backlog(self, &log.changes.complete_slots)
        {
            self.rewrite(&slots, &mut log);
        }
        self.change_log = Some(log);
    }

    /// True if [`Store::compact_log`] may have work to do.
    pub fn has_compaction_backlog(&self) -> bool {
        (self.change_log.as_ref()).is_some_and(|log| log.compaction.has_backlog())
    }

    fn rewrite(&self, slots: &SlotSet, log: &mut ChangeLog) {
        if slots.is_empty() {
            return;
        }
        log.record_clear(slots);
        let start = log.changes.bytes.len();
        for data in slots.iter().map(|slot| &self.slots[usize::from(slot)]) {
            for row in data.versions.rows() {
                let version = self.version_of(row);
                log.changes.append(&ChangeRef::Put(row.key(), &version));
            }
            for write in data.cell_writes() {
                (log.changes).append(&ChangeRef::Put(&write.key, &write.version));
            }
        }
        self.meter.count_bytes(log.changes.bytes.len() - start);
    }

    /// Applies encoded changes from the log, skipping the keys in slots for which `includes` is
    /// false.
    ///
    /// # Errors
    /// [`MalformedChanges`] if the bytes are invalid. The changes before that point were applied.
    pub fn replay(
        &mut self,
        mut bytes: &[u8],
        includes: impl Fn(Slot) -> bool,
    ) -> Result<(), MalformedChanges> {
        while !bytes.is_empty() {
            let (length, rest) = bytes
                .split_first_chunk::<LENGTH_BYTES>()
                .ok_or(MalformedChanges)?;
            let length =
                usize::try_from(u32::from_le_bytes(*length)).map_err(|_| MalformedChanges)?;
            let (change, rest) = rest.split_at_checked(length).ok_or(MalformedChanges)?;
            if may_affect(change, &includes) {
                match postcard::from_bytes(change).map_err(|_| MalformedChanges)? {
                    StoredChange::Put(key, version) => {
                        let version = version.into_trusted().into();
                        self.apply(Write { key, version });
                    }
                    StoredChange::Remove(key) => drop(self.remove(&key)),
                    StoredChange::RemoveCell(key, name) => {
                        self.remove_cells(&key, [&name].into_iter());
                    }
                    StoredChange::Clear(slots) => {
                        let non_empty = |slot: &Slot| !self.slots[usize::from(*slot)].is_empty();
                        let non_empty: SlotSet = slots.iter().filter(non_empty).collect();
                        drop(self.release(&non_empty));
                    }
                }
            }
            bytes = rest;
        }
        Ok(())
    }

    /// Moves the contents of `other` into this store. No slot may have keys in both stores.
    pub fn absorb(&mut self, other: Self) {
        for (ours, theirs) in self.slots.iter_mut().zip(other.slots) {
            if !theirs.is_empty() {
                *ours = theirs;
            }
        }
        self.shared.raise_base(other.shared.base());
        self.ledger.absorb(&other.ledger);
    }
}

/// True if an encoded change may affect a slot for which `includes` is true. Decodes only the key,
/// which is faster than decoding the whole change.
fn may_affect(change: &[u8], includes: impl Fn(Slot) -> bool) -> bool {
    match postcard::take_from_bytes::<u32>(change) {
        Ok((CLEAR_TAG, _)) | Err(_) => true,
        Ok((_, key)) => {
            let key = postcard::take_from_bytes::<&str>(key);
            key.map_or(true, |(key, _)| includes(slot_of_str(key)))
        }
    }
}

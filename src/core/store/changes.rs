//! What has changed in the store since it was last saved, in bytes: so the store waits for nobody, and nobody else holds what is in it.
//!
//! Along with what changes goes some of what does not, one slot after the other. What was saved before all slots were is needed no more.

use serde::{Deserialize, Serialize};

use super::Store;
use crate::core::causality::clock::Clock;
use crate::core::causality::write::{Content, Dependencies, Value, Version, Write};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::WriteId;
use crate::core::sharding::placement::{SLOTS, Slot, slot_of_str};
use crate::core::sharding::slots::SlotSet;

/// For so many bytes that change, as many that do not are saved again. So twice as much is kept as there is, and twice as much written as
/// changes.
const REWRITE_FACTOR: u64 = 1;
/// What is saved without any key takes room, too.
const RECORD_OVERHEAD_BYTES: u64 = 512;

/// One change, after its length. The form is that of the data directory (docs/internals/storage.md).
#[derive(Debug, Deserialize)]
enum StoredChange<'a> {
    /// This is its key's winner.
    Put(Key, #[serde(borrow)] StoredVersion<'a>),
    /// There is nothing of this key.
    Remove(Key),
    /// There is nothing in these slots but what follows.
    Clear(SlotSet),
}

/// A [`Version`] as it was saved. What is in it was looked at when it came in.
#[derive(Debug, Deserialize)]
struct StoredVersion<'a> {
    id: WriteId,
    deps: Dependencies,
    #[serde(borrow)]
    content: StoredContent<'a>,
}

#[derive(Debug, Deserialize)]
enum StoredContent<'a> {
    Value(&'a str),
    Tombstone,
    Expiring(&'a str, Timestamp),
    Expired(Timestamp),
}

impl From<StoredVersion<'_>> for Version {
    fn from(saved: StoredVersion) -> Self {
        Self {
            id: saved.id,
            deps: saved.deps.into(),
            content: match saved.content {
                StoredContent::Value(text) => Content::Value(Value::from_trusted(text)),
                StoredContent::Tombstone => Content::Tombstone,
                StoredContent::Expiring(text, end) => {
                    Content::Expiring(Value::from_trusted(text), end)
                }
                StoredContent::Expired(end) => Content::Expired(end),
            },
        }
    }
}

/// The same by reference.
#[derive(Serialize)]
enum ChangeRef<'a> {
    Put(&'a Key, &'a Version),
    Remove(&'a Key),
    Clear(&'a SlotSet),
}

/// Which variant the last one is in bytes: the one without a key.
const CLEAR_TAG: u32 = 2;

/// Bytes of a length.
const LENGTH_BYTES: usize = 4;

/// Changes, one after the other.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StoreChanges {
    /// What they are.
    pub bytes: Vec<u8>,
    /// All of these slots is among them.
    pub complete_slots: SlotSet,
    /// Each writer's latest collected tombstone after these changes.
    pub collected: Clock,
}

/// Bytes that are no changes; what was read before them has been done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("no changes of a store")]
pub struct MalformedChanges;

impl StoreChanges {
    fn append(&mut self, change: &ChangeRef) {
        const PLAIN: &str = "plain data far below 4 GiB always encodes";
        let (start, mut bytes) = (self.bytes.len(), std::mem::take(&mut self.bytes));
        bytes.extend([0; LENGTH_BYTES]);
        bytes = postcard::to_io(change, bytes).expect(PLAIN);
        let length = u32::try_from(bytes.len() - start - LENGTH_BYTES).expect(PLAIN);
        bytes[start..start + LENGTH_BYTES].copy_from_slice(&length.to_le_bytes());
        self.bytes = bytes;
    }
}

/// What is to be saved.
#[derive(Debug)]
pub(super) struct ChangeLog {
    changes: StoreChanges,
    /// The next slot to be saved again.
    next_slot: Slot,
    /// Bytes of it that are due.
    rewrite_budget: u64,
}

impl ChangeLog {
    pub(super) fn record_put(&mut self, write: &Write) {
        self.rewrite_budget += REWRITE_FACTOR * write.weight() as u64;
        let won = ChangeRef::Put(&write.key, &write.version);
        self.changes.append(&won);
    }

    pub(super) fn record_remove(&mut self, key: &Key) {
        self.changes.append(&ChangeRef::Remove(key));
    }

    pub(super) fn record_clear(&mut self, slots: &SlotSet) {
        self.changes.complete_slots = self.changes.complete_slots.union(slots);
        self.changes.append(&ChangeRef::Clear(slots));
    }
}

impl Store {
    /// From now on it notes what is to be saved, and begins with this slot to save again what does not change.
    pub fn start_change_log(&mut self, from: Slot) {
        self.change_log = Some(ChangeLog {
            changes: StoreChanges::default(),
            next_slot: from,
            rewrite_budget: 0,
        });
    }

    /// What is to be saved by now, if that is noted.
    pub fn take_changes(&mut self) -> StoreChanges {
        let Some(mut unsaved) = self.change_log.take() else {
            return StoreChanges::default();
        };
        unsaved.rewrite_budget += REWRITE_FACTOR * RECORD_OVERHEAD_BYTES;
        let first = unsaved.next_slot;
        let mut count = 0;
        for _ in 0..SLOTS {
            let bytes = self.slots[usize::from(unsaved.next_slot)].summary.bytes + 1;
            if bytes > unsaved.rewrite_budget {
                break;
            }
            unsaved.rewrite_budget -= bytes;
            count += 1;
            unsaved.next_slot = (unsaved.next_slot + 1) % SLOTS;
        }
        if count > 0 {
            let slots = (first..SLOTS).chain(0..first).take(count);
            unsaved.record_clear(&slots.clone().collect());
            let winners = slots.flat_map(|slot| &self.slots[usize::from(slot)].versions);
            for (key, version) in winners {
                unsaved.changes.append(&ChangeRef::Put(key, version));
            }
        }
        // The next ones will hardly take more room.
        let next = StoreChanges {
            bytes: Vec::with_capacity(unsaved.changes.bytes.len()),
            ..StoreChanges::default()
        };
        let mut changes = std::mem::replace(&mut unsaved.changes, next);
        changes.collected = self.collected.clone();
        self.change_log = Some(unsaved);
        changes
    }

    /// Does the same again in those slots that it `keeps`.
    ///
    /// # Errors
    /// [`Unreadable`] says that the bytes are no changes.
    pub fn replay(
        &mut self,
        mut bytes: &[u8],
        keeps: impl Fn(Slot) -> bool,
    ) -> Result<(), MalformedChanges> {
        while !bytes.is_empty() {
            let (length, rest) = bytes
                .split_first_chunk::<LENGTH_BYTES>()
                .ok_or(MalformedChanges)?;
            let length =
                usize::try_from(u32::from_le_bytes(*length)).map_err(|_| MalformedChanges)?;
            let (change, rest) = rest.split_at_checked(length).ok_or(MalformedChanges)?;
            if may_affect(change, &keeps) {
                match postcard::from_bytes(change).map_err(|_| MalformedChanges)? {
                    StoredChange::Put(key, version) => {
                        let version = Version::from(version).into();
                        self.apply(Write { key, version });
                    }
                    StoredChange::Remove(key) => self.remove(&key),
                    StoredChange::Clear(slots) => {
                        let filled =
                            |slot: &Slot| !self.slots[usize::from(*slot)].versions.is_empty();
                        let filled: SlotSet = slots.iter().filter(filled).collect();
                        drop(self.release(&filled));
                    }
                }
            }
            bytes = rest;
        }
        Ok(())
    }

    /// Takes over what another one has, in slots in which this one has nothing.
    pub fn absorb(&mut self, other: Self) {
        for (shelf, theirs) in self.slots.iter_mut().zip(other.slots) {
            if !theirs.versions.is_empty() {
                *shelf = theirs;
            }
        }
        self.tombstones.extend(other.tombstones);
        self.expiring.extend(other.expiring);
        self.summary.add(other.summary);
    }
}

/// Whether a change may concern one of those slots. To read all of it takes longer.
fn may_affect(change: &[u8], keeps: impl Fn(Slot) -> bool) -> bool {
    match postcard::take_from_bytes::<u32>(change) {
        Ok((CLEAR_TAG, _)) | Err(_) => true,
        Ok((_, key)) => {
            let key = postcard::take_from_bytes::<&str>(key);
            key.map_or(true, |(key, _)| keeps(slot_of_str(key)))
        }
    }
}

//! What has changed in the store since it was last saved, in bytes: so the store waits for nobody, and nobody else holds what is in it.
//!
//! Along with what changes goes some of what does not, one slot after the other. What was saved before all slots were is needed no more.

use serde::{Deserialize, Serialize};

use super::Store;
use crate::core::causality::clock::Clock;
use crate::core::causality::write::{Content, Past, Value, Version, Write};
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Name;
use crate::core::sharding::placement::{SLOTS, Slot, slot_of_text};
use crate::core::sharding::slots::Slots;

/// For so many bytes that change, as many that do not are saved again. So twice as much is kept as there is, and twice as much written as
/// changes.
const AGAIN: u64 = 1;
/// What is saved without any key takes room, too.
const NO_KEY_BYTES: u64 = 512;

/// One change, after its length. The form is that of the data directory (docs/internals/storage.md).
#[derive(Debug, Deserialize)]
enum Change<'a> {
    /// This is its key's winner.
    Won(Key, #[serde(borrow)] Saved<'a>),
    /// There is nothing of this key.
    Gone(Key),
    /// There is nothing in these slots but what follows.
    Emptied(Slots),
}

/// A [`Version`] as it was saved. What is in it was looked at when it came in.
#[derive(Debug, Deserialize)]
struct Saved<'a> {
    name: Name,
    past: Past,
    #[serde(borrow)]
    content: SavedContent<'a>,
}

#[derive(Debug, Deserialize)]
enum SavedContent<'a> {
    Value(&'a str),
    Tombstone,
    Expiring(&'a str, Timestamp),
    Expired(Timestamp),
}

impl From<Saved<'_>> for Version {
    fn from(saved: Saved) -> Self {
        Self {
            name: saved.name,
            past: saved.past.into(),
            content: match saved.content {
                SavedContent::Value(text) => Content::Value(Value::saved(text)),
                SavedContent::Tombstone => Content::Tombstone,
                SavedContent::Expiring(text, end) => Content::Expiring(Value::saved(text), end),
                SavedContent::Expired(end) => Content::Expired(end),
            },
        }
    }
}

/// The same by reference.
#[derive(Serialize)]
enum ChangeRef<'a> {
    Won(&'a Key, &'a Version),
    Gone(&'a Key),
    Emptied(&'a Slots),
}

/// Which variant the last one is in bytes: the one without a key.
const EMPTIED: u32 = 2;

/// Bytes of a length.
const LENGTH: usize = 4;

/// Changes, one after the other.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Changes {
    /// What they are.
    pub bytes: Vec<u8>,
    /// All of these slots is among them.
    pub whole: Slots,
    /// Each writer's latest collected tombstone after these changes.
    pub collected: Clock,
}

/// Bytes that are no changes; what was read before them has been done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("no changes of a store")]
pub struct Unreadable;

impl Changes {
    fn note(&mut self, change: &ChangeRef) {
        const PLAIN: &str = "plain data far below 4 GiB always encodes";
        let (start, mut bytes) = (self.bytes.len(), std::mem::take(&mut self.bytes));
        bytes.extend([0; LENGTH]);
        bytes = postcard::to_io(change, bytes).expect(PLAIN);
        let length = u32::try_from(bytes.len() - start - LENGTH).expect(PLAIN);
        bytes[start..start + LENGTH].copy_from_slice(&length.to_le_bytes());
        self.bytes = bytes;
    }
}

/// What is to be saved.
#[derive(Debug)]
pub(super) struct Unsaved {
    changes: Changes,
    /// The next slot to be saved again.
    next: Slot,
    /// Bytes of it that are due.
    due: u64,
}

impl Unsaved {
    pub(super) fn won(&mut self, write: &Write) {
        self.due += AGAIN * write.weight() as u64;
        let won = ChangeRef::Won(&write.key, &write.version);
        self.changes.note(&won);
    }

    pub(super) fn gone(&mut self, key: &Key) {
        self.changes.note(&ChangeRef::Gone(key));
    }

    pub(super) fn emptied(&mut self, slots: &Slots) {
        self.changes.whole = self.changes.whole.or(slots);
        self.changes.note(&ChangeRef::Emptied(slots));
    }
}

impl Store {
    /// From now on it notes what is to be saved, and begins with this slot to save again what does not change.
    pub fn note_changes(&mut self, from: Slot) {
        self.unsaved = Some(Unsaved {
            changes: Changes::default(),
            next: from,
            due: 0,
        });
    }

    /// What is to be saved by now, if that is noted.
    pub fn take_changes(&mut self) -> Changes {
        let Some(mut unsaved) = self.unsaved.take() else {
            return Changes::default();
        };
        unsaved.due += AGAIN * NO_KEY_BYTES;
        let first = unsaved.next;
        let mut count = 0;
        for _ in 0..SLOTS {
            let bytes = self.shelves[usize::from(unsaved.next)].summary.bytes + 1;
            if bytes > unsaved.due {
                break;
            }
            unsaved.due -= bytes;
            count += 1;
            unsaved.next = (unsaved.next + 1) % SLOTS;
        }
        if count > 0 {
            let slots = (first..SLOTS).chain(0..first).take(count);
            unsaved.emptied(&slots.clone().collect());
            let winners = slots.flat_map(|slot| &self.shelves[usize::from(slot)].winners);
            for (key, version) in winners {
                unsaved.changes.note(&ChangeRef::Won(key, version));
            }
        }
        // The next ones will hardly take more room.
        let next = Changes {
            bytes: Vec::with_capacity(unsaved.changes.bytes.len()),
            ..Changes::default()
        };
        let mut changes = std::mem::replace(&mut unsaved.changes, next);
        changes.collected = self.collected.clone();
        self.unsaved = Some(unsaved);
        changes
    }

    /// Does the same again in those slots that it `keeps`.
    ///
    /// # Errors
    /// [`Unreadable`] says that the bytes are no changes.
    pub fn change(
        &mut self,
        mut bytes: &[u8],
        keeps: impl Fn(Slot) -> bool,
    ) -> Result<(), Unreadable> {
        while !bytes.is_empty() {
            let (length, rest) = bytes.split_first_chunk::<LENGTH>().ok_or(Unreadable)?;
            let length = usize::try_from(u32::from_le_bytes(*length)).map_err(|_| Unreadable)?;
            let (change, rest) = rest.split_at_checked(length).ok_or(Unreadable)?;
            if is_of(change, &keeps) {
                match postcard::from_bytes(change).map_err(|_| Unreadable)? {
                    Change::Won(key, version) => {
                        let version = Version::from(version).into();
                        self.apply(Write { key, version });
                    }
                    Change::Gone(key) => self.remove(&key),
                    Change::Emptied(slots) => {
                        let filled =
                            |slot: &Slot| !self.shelves[usize::from(*slot)].winners.is_empty();
                        let filled: Slots = slots.iter().filter(filled).collect();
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
        for (shelf, theirs) in self.shelves.iter_mut().zip(other.shelves) {
            if !theirs.winners.is_empty() {
                *shelf = theirs;
            }
        }
        self.tombstones.extend(other.tombstones);
        self.expiring.extend(other.expiring);
        self.summary.add(other.summary);
    }
}

/// Whether a change may concern one of those slots. To read all of it takes longer.
fn is_of(change: &[u8], keeps: impl Fn(Slot) -> bool) -> bool {
    match postcard::take_from_bytes::<u32>(change) {
        Ok((EMPTIED, _)) | Err(_) => true,
        Ok((_, key)) => {
            let key = postcard::take_from_bytes::<&str>(key);
            key.map_or(true, |(key, _)| keeps(slot_of_text(key)))
        }
    }
}

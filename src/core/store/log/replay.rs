//! Rebuilds a store from the changes in the write-ahead log (protocol §14).

use super::changes::{CLEAR_TAG, LENGTH_BYTES, StoredChange};
use crate::core::sharding::placement::{Slot, slot_of_str};
use crate::core::sharding::slots::SlotSet;
use crate::core::store::Store;
use crate::core::write::Write;

/// The error for bytes that are not a valid sequence of changes. The store has already applied the
/// changes before the invalid one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed store changes")]
pub struct MalformedChanges;

/// A store under recovery. It has no index, limits or change log yet, so the replays of different
/// slots can run on several threads and be combined.
#[derive(Debug, Default)]
pub struct StoreReplay(Store);

impl StoreReplay {
    /// Applies encoded changes from the log, skipping the keys in slots for which `includes` is
    /// false.
    ///
    /// # Errors
    /// [`MalformedChanges`] if the bytes are invalid. The changes before that point were applied.
    pub fn apply(
        &mut self,
        mut bytes: &[u8],
        includes: impl Fn(Slot) -> bool,
    ) -> Result<(), MalformedChanges> {
        let keyspace = &mut self.0.keyspace;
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
                        keyspace.apply(Write { key, version });
                    }
                    StoredChange::Remove(key) => keyspace.remove(&key, None),
                    StoredChange::RemoveCell(key, name) => keyspace.remove(&key, Some(&name)),
                    StoredChange::Clear(slots) => {
                        let non_empty = |slot: &Slot| !keyspace.contents().slot(*slot).is_empty();
                        let non_empty: SlotSet = slots.iter().filter(non_empty).collect();
                        drop(keyspace.release(&non_empty));
                    }
                }
            }
            bytes = rest;
        }
        Ok(())
    }

    /// Moves the contents of `other` into this store. No slot may have keys in both stores.
    pub fn absorb(&mut self, other: Self) {
        self.0.keyspace.absorb(other.0.keyspace);
    }

    /// Returns the store, with the changes that have been replayed so far.
    pub fn store(&self) -> &Store {
        &self.0
    }

    /// Ends the recovery, and returns the rebuilt store.
    pub fn finish(self) -> Store {
        self.0
    }
}

impl FromIterator<Write> for StoreReplay {
    /// Returns the replay of a log that holds these writes.
    fn from_iter<I: IntoIterator<Item = Write>>(writes: I) -> Self {
        let mut store = Store::default();
        store.apply_all(writes.into_iter().collect());
        Self(store)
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

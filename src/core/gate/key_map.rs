//! A hash map for the state of the keys that have a write in progress.
//!
//! Like the store's tables, it has a fixed hash function, so its iteration order is deterministic.

use hashbrown::HashTable;

use crate::core::id::Key;
use crate::core::sharding::placement::key_hash;

/// A hash map from keys to `T`, with a deterministic order.
#[derive(Debug)]
pub(super) struct KeyMap<T>(HashTable<(Key, T)>);

impl<T> Default for KeyMap<T> {
    fn default() -> Self {
        Self(HashTable::new())
    }
}

fn hash(key: &Key) -> u64 {
    key_hash(key.as_bytes())
}

impl<T: Default> KeyMap<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn get(&self, key: &Key) -> Option<&T> {
        Some(&self.0.find(hash(key), |it| it.0 == *key)?.1)
    }

    pub(super) fn get_mut(&mut self, key: &Key) -> Option<&mut T> {
        Some(&mut self.0.find_mut(hash(key), |it| it.0 == *key)?.1)
    }

    pub(super) fn get_or_insert_default(&mut self, key: &Key) -> &mut T {
        let entry = self.0.entry(hash(key), |it| it.0 == *key, |it| hash(&it.0));
        &mut entry
            .or_insert_with(|| (key.clone(), T::default()))
            .into_mut()
            .1
    }

    pub(super) fn remove(&mut self, key: &Key) {
        if let Ok(entry) = self.0.find_entry(hash(key), |it| it.0 == *key) {
            entry.remove();
        }
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.0.iter_mut().map(|it| &mut it.1)
    }
}

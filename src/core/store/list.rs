//! Lists keys in byte order.
//!
//! The store groups keys by slot, so listing needs a separate sorted index. Building the index is
//! slow for a large store, so the caller builds it from a snapshot on another thread. The store
//! records the keys that change meanwhile. It applies those changes when the caller installs the
//! finished index.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::{SortedKeys, Store, StoreSnapshot};
use crate::core::id::Key;

/// The parameters of a request for a page of keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListQuery {
    /// Only keys that start with this prefix are listed.
    pub prefix: String,
    /// Only keys that come after this one are listed; empty for the first page.
    pub after: String,
    /// The maximum number of keys in the page.
    pub limit: usize,
    /// True to return the values as well.
    pub values: bool,
}

/// A page ends once its keys reach this many bytes. A thousand of the longest keys would take
/// 4 MiB, and might not fit into the response to a forwarded request.
pub const PAGE_KEY_BYTES_MAX: usize = 256 << 10;
/// The maximum number of keys that the store examines for one page. The limit keeps a list request
/// from blocking other actors on the same thread for long.
pub const EXAMINED_KEYS_MAX: usize = 4_000;

/// The direction of a list, by the keys' bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyOrder {
    /// From the least key to the greatest.
    Ascending,
    /// From the greatest key to the least.
    Descending,
}

impl KeyOrder {
    /// Returns `Less` if `one` is listed before `other`.
    pub fn compare(self, one: &[u8], other: &[u8]) -> Ordering {
        match self {
            Self::Ascending => one.cmp(other),
            Self::Descending => other.cmp(one),
        }
    }
}

/// A sorted index of the store's keys, including keys with a tombstone. It may still contain keys
/// of slots that the store has removed.
#[derive(Debug, Default)]
pub(super) struct KeyIndex {
    keys: SortedKeys,
    /// Set while a new index is being built. Holds that build's sequence number, and the keys added
    /// or removed since the build began.
    build: Option<(u64, Vec<Key>)>,
    /// Counts how often the store has started to build an index. The count is the sequence number
    /// of the latest build.
    builds_started: u64,
    is_ready: bool,
}

impl KeyIndex {
    pub(super) fn add(&mut self, key: Key) {
        self.record_change(&key);
        self.keys.insert(key);
    }

    pub(super) fn remove(&mut self, key: &Key) {
        self.record_change(key);
        self.keys.remove(key);
    }

    fn keys_after<'a>(
        &'a self,
        prefix: &'a str,
        after: &str,
    ) -> impl Iterator<Item = &'a Key> + use<'a> {
        let mut keys = self.keys.starting_at(prefix.max(after)).peekable();
        keys.next_if(|key| key.as_str() == after);
        keys.take_while(move |key| key.as_bytes().starts_with(prefix.as_bytes()))
    }

    /// Iterates backwards over the keys with `prefix` that sort before `before`, unless it is empty.
    fn keys_before<'a>(
        &'a self,
        prefix: &'a str,
        before: &str,
    ) -> impl Iterator<Item = &'a Key> + use<'a> {
        let given = Some(before).filter(|it| !it.is_empty());
        let beyond = first_text_beyond(prefix);
        let keys = (self.keys).descending_below(given.into_iter().chain(beyond.as_deref()).min());
        keys.take_while(move |key| key.as_bytes().starts_with(prefix.as_bytes()))
    }

    fn record_change(&mut self, key: &Key) {
        if let Some((_, changed)) = &mut self.build {
            changed.push(key.clone());
        }
    }
}

/// Returns the least text that sorts after every text with `prefix`, if there is one.
fn first_text_beyond(prefix: &str) -> Option<String> {
    let mut text = prefix.trim_end_matches(char::MAX).to_owned();
    let next = (text.pop()?..=char::MAX).nth(1)?;
    text.push(next);
    Some(text)
}

impl StoreSnapshot {
    /// Returns the snapshot's keys in order, for [`Store::install_index`].
    pub fn build_index(&self) -> SortedKeys {
        let keys = self.slots.iter().flat_map(|data| {
            let with_cells = data.cells.keys();
            let without_version = with_cells.filter(|key| !data.versions.contains(key));
            (data.versions.records().map(|it| &it.key)).chain(without_version)
        });
        SortedKeys::of(keys.cloned().collect())
    }
}

impl Store {
    /// Starts to build a new key index. Returns a sequence number for this build, and the snapshot
    /// to build the index from. The store cannot list keys until the first index is
    /// [installed](Store::install_index).
    pub fn begin_index(&mut self) -> (u64, StoreSnapshot) {
        let index = self.index.get_or_insert_default();
        index.builds_started += 1;
        index.build = Some((index.builds_started, Vec::new()));
        (index.builds_started, self.snapshot())
    }

    /// Installs `keys` as the key index, unless a build later than `number` has started. Returns
    /// the old index, or `keys` if it was not installed. The caller can drop the result on another
    /// thread.
    pub fn install_index(&mut self, number: u64, keys: SortedKeys) -> SortedKeys {
        let mut index = self.index.take().unwrap_or_default();
        let build = index.build.take_if(|(build, _)| *build == number);
        let Some((_, changed)) = build else {
            self.index = Some(index);
            return keys;
        };
        let replaced = std::mem::replace(&mut index.keys, keys);
        for key in changed {
            if self.record(&key).is_some() || self.key_cells(&key).is_some() {
                index.keys.insert(key);
            } else {
                index.keys.remove(&key);
            }
        }
        index.is_ready = true;
        self.index = Some(index);
        replaced
    }

    /// True once the first key index is installed.
    pub fn has_index(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.is_ready)
    }

    /// Iterates in byte order over the indexed keys that start with `prefix` and sort after `after`.
    /// These include keys with a tombstone, and may include keys of slots that the store has removed.
    pub fn keys_after<'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&'a Key>,
    ) -> impl Iterator<Item = &'a Key> {
        let after = after.map_or("", Key::as_str);
        (self.index.iter()).flat_map(move |index| index.keys_after(prefix, after))
    }

    /// Returns the indexed keys of a list, and whether each is certain to be in the store. Returns
    /// `None` until a key index is installed.
    pub(super) fn listed_keys<'a>(
        &'a self,
        ListQuery { prefix, after, .. }: &'a ListQuery,
        order: KeyOrder,
    ) -> Option<(Box<dyn Iterator<Item = &'a Key> + 'a>, bool)> {
        let index = self.index.as_ref().filter(|index| index.is_ready)?;
        let keys: Box<dyn Iterator<Item = _>> = match order {
            KeyOrder::Ascending => Box::new(index.keys_after(prefix, after)),
            KeyOrder::Descending => Box::new(index.keys_before(prefix, after)),
        };
        Some((keys, index.build.is_none()))
    }
}

//! Lists keys in byte order.
//!
//! The store groups keys by slot, so listing needs a separate sorted index. Building the index is
//! slow for a large store, so the caller builds it from a snapshot on another thread. The store
//! records the keys that change meanwhile, and a job applies those changes to the finished index.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::sorted_keys::KeySource;
use super::table::Row;
use super::{SortedKeys, Store, StoreSnapshot};
use crate::core::id::Key;
use crate::core::sharding::placement::slot_of;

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

/// A sorted index of the store's keys, including keys with a tombstone.
#[derive(Debug, Default)]
pub(super) struct KeyIndex {
    /// `None` while the caller builds it.
    keys: Option<SortedKeys>,
    /// The keys that were added or removed during the build, and that `keys` does not reflect yet.
    changed: Vec<Key>,
    /// After slots were released, the key at which the removal of their entries continues.
    sweep_from: Option<Key>,
}

impl KeyIndex {
    /// Schedules the removal of the entries of slots that the store has just released.
    pub(super) fn note_release(&mut self) {
        self.sweep_from = Some(Key::least());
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
            let with_cells = data.cells.iter().map(|(key, _)| key);
            let without_version = with_cells.filter(|key| !data.versions.contains(key));
            (data.versions.rows().map(Row::key)).chain(without_version)
        });
        SortedKeys::of(keys.cloned().collect())
    }
}

impl Store {
    /// Returns the snapshot from which to build the key index. The store cannot list keys until
    /// that index is [installed](Store::install_index).
    pub fn begin_index(&mut self) -> StoreSnapshot {
        self.index = Some(KeyIndex::default());
        self.snapshot()
    }

    /// Adopts the index that was built from the snapshot of [`Store::begin_index`], and begins to
    /// [bring it up to date](Store::maintain_index).
    pub fn install_index(&mut self, keys: SortedKeys) {
        self.index.get_or_insert_default().keys = Some(keys);
        self.maintain_index();
    }

    /// Applies the changes from the time of the build to the index, and then removes the entries of
    /// released slots, as far as the step's budget allows.
    pub fn maintain_index(&mut self) {
        while !self.meter.is_spent()
            && let Some(index) = &mut self.index
            && let Some(keys) = &mut index.keys
        {
            if let Some(key) = index.changed.pop() {
                self.meter.count_keys(1);
                self.update_index(&key);
            } else if let Some(key) = &index.sweep_from {
                let source = KeySource {
                    slots: &self.slots,
                    meter: &self.meter,
                };
                index.sweep_from = keys.sweep(key, source);
            } else {
                index.changed = Vec::new();
                return;
            }
        }
    }

    /// Tells the index that `key` may have been added to the store, or removed from it.
    pub(super) fn update_index(&mut self, key: &Key) {
        let Some(index) = &mut self.index else {
            return;
        };
        let source = KeySource {
            slots: &self.slots,
            meter: &self.meter,
        };
        let data = &self.slots[usize::from(slot_of(key))];
        match &mut index.keys {
            None => index.changed.push(key.clone()),
            Some(keys) if data.contains(key) => keys.insert(key, source),
            Some(keys) => keys.remove(key, source),
        }
    }

    /// True once the key index is installed and up to date.
    pub fn has_index(&self) -> bool {
        self.sorted_keys().is_some()
    }

    fn sorted_keys(&self) -> Option<(&SortedKeys, KeySource<'_>)> {
        let index = self
            .index
            .as_ref()
            .filter(|index| index.changed.is_empty())?;
        let source = KeySource {
            slots: &self.slots,
            meter: &self.meter,
        };
        Some((index.keys.as_ref()?, source))
    }

    /// Iterates in byte order over the keys that start with `prefix` and sort after `after`. These
    /// include keys with a tombstone. There are none until the store has its index.
    pub fn keys_after<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = &'a Key> {
        let index = self.sorted_keys().into_iter();
        let keys =
            index.flat_map(move |(keys, source)| keys.starting_at(prefix.max(after), source));
        let later = keys.skip_while(move |key| key.as_bytes() == after.as_bytes());
        later.take_while(move |key| key.as_bytes().starts_with(prefix.as_bytes()))
    }

    /// Like [`Store::keys_after`], but backwards from `before`, or from the end if that is empty.
    fn keys_before<'a>(
        &'a self,
        prefix: &'a str,
        before: &str,
    ) -> impl Iterator<Item = &'a Key> + use<'a> {
        let given = Some(before.to_owned()).filter(|it| !it.is_empty());
        let end = given.into_iter().chain(first_text_beyond(prefix)).min();
        let index = self.sorted_keys();
        let keys = index.map(|(keys, source)| keys.descending_below(end, source));
        (keys.into_iter().flatten())
            .take_while(move |key| key.as_bytes().starts_with(prefix.as_bytes()))
    }

    /// Returns the keys of a list, or `None` until the store has its index.
    pub(super) fn listed_keys<'a>(
        &'a self,
        ListQuery { prefix, after, .. }: &'a ListQuery,
        order: KeyOrder,
    ) -> Option<Box<dyn Iterator<Item = &'a Key> + 'a>> {
        let keys: Box<dyn Iterator<Item = _>> = match order {
            KeyOrder::Ascending => Box::new(self.keys_after(prefix, after)),
            KeyOrder::Descending => Box::new(self.keys_before(prefix, after)),
        };
        self.has_index().then_some(keys)
    }
}

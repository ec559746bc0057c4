//! Lists keys in byte order.
//!
//! The store groups keys by slot, so listing needs a separate sorted index. Building the index is
//! slow for a large store, so the caller builds it from a snapshot on another thread. The store
//! records the keys that change meanwhile, and a job applies those changes to the finished index.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use super::sorted_keys::{KeySource, SortedKeys};
use super::table::Row;
use crate::core::id::Key;
use crate::core::sharding::placement::{key_hash, slot_of, slot_of_hash};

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

/// The order of a list. Keys are compared by their bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyOrder {
    /// From the least key to the greatest.
    Ascending,
    /// From the greatest key to the least.
    Descending,
    /// Slot by slot, and ascending within each slot. This follows the keys' layout in memory, but
    /// examines all keys of the store, whatever the prefix.
    BySlot,
}

impl KeyOrder {
    /// Returns `Less` if `one` is listed before `other`.
    pub fn compare(self, one: &[u8], other: &[u8]) -> Ordering {
        match self {
            Self::Ascending => one.cmp(other),
            Self::Descending => other.cmp(one),
            Self::BySlot => {
                (slot_of_hash(key_hash(one)), one).cmp(&(slot_of_hash(key_hash(other)), other))
            }
        }
    }
}

/// A sorted index of the store's keys, including keys with a tombstone.
#[derive(Debug, Default)]
pub(crate) struct KeyIndex {
    /// The index; `None` while the caller builds it on another thread.
    keys: Option<SortedKeys>,
    /// The keys that were added or removed during the build, and that `keys` does not reflect yet.
    changed: Vec<Key>,
    /// After slots have left the store, a background pass removes their keys from the index. This
    /// is the key at which that pass continues; `None` if no pass is needed.
    sweep_from: Option<Key>,
}

impl KeyIndex {
    pub(crate) fn install(&mut self, keys: SortedKeys) {
        self.keys = Some(keys);
    }

    /// Returns a view for listing keys, or `None` until the index is installed and up to date.
    pub(crate) fn listing<'a>(&'a self, source: KeySource<'a>) -> Option<IndexView<'a>> {
        let keys = self.keys.as_ref().filter(|_| self.changed.is_empty())?;
        Some(IndexView { keys, source })
    }

    /// Records that `key` may have been added to the store, or removed from it.
    pub(crate) fn update(&mut self, key: &Key, source: KeySource<'_>) {
        let data = &source.slots[usize::from(slot_of(key))];
        match &mut self.keys {
            None => self.changed.push(key.clone()),
            Some(keys) if data.contains(key) => keys.insert(key, source),
            Some(keys) => keys.remove(key, source),
        }
    }

    /// Applies the changes that were made while the index was being built. Then removes the entries
    /// of released slots. Stops when the work budget is spent.
    pub(crate) fn maintain(&mut self, source: KeySource<'_>) {
        while !source.meter.is_spent()
            && let Some(keys) = &mut self.keys
        {
            if let Some(key) = self.changed.pop() {
                source.meter.count_keys(1);
                self.update(&key, source);
            } else if let Some(key) = &self.sweep_from {
                self.sweep_from = keys.sweep(key, source);
            } else {
                self.changed = Vec::new();
                return;
            }
        }
    }

    /// Schedules the removal of the entries of slots that the store has just released.
    pub(crate) fn note_release(&mut self) {
        self.sweep_from = Some(Key::least());
    }
}

/// Returns the smallest string that sorts after every string that starts with `prefix`, if there is
/// one.
fn first_text_beyond(prefix: &str) -> Option<String> {
    let mut text = prefix.trim_end_matches(char::MAX).to_owned();
    let next = (text.pop()?..=char::MAX).nth(1)?;
    text.push(next);
    Some(text)
}

/// A read-only view of an up-to-date key index. The index stores only hashes, so the view also
/// holds the slots in which it looks the keys up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IndexView<'a> {
    keys: &'a SortedKeys,
    source: KeySource<'a>,
}

impl<'a> IndexView<'a> {
    /// Iterates in byte order over the keys that start with `prefix` and sort after `after`.
    pub(crate) fn after(self, prefix: &'a str, after: &'a str) -> impl Iterator<Item = &'a Key> {
        let keys = self.keys.starting_at(prefix.max(after), self.source);
        let later = keys.skip_while(move |key| key.as_bytes() == after.as_bytes());
        later.take_while(move |key| key.as_bytes().starts_with(prefix.as_bytes()))
    }

    /// Like [`IndexView::after`], but backwards from `before`, or from the end if `before` is
    /// empty.
    fn before(self, prefix: &'a str, before: &'a str) -> impl Iterator<Item = &'a Key> {
        let given = Some(before.to_owned()).filter(|it| !it.is_empty());
        let end = given.into_iter().chain(first_text_beyond(prefix)).min();
        let keys = self.keys.descending_below(end, self.source);
        keys.take_while(move |key| key.as_bytes().starts_with(prefix.as_bytes()))
    }

    /// Iterates over all keys beyond `after`, [by slot](KeyOrder::BySlot).
    fn by_slot(self, after: &'a str) -> impl Iterator<Item = &'a Key> {
        let after = Key::new(after);
        let first = after.as_ref().map_or(0, slot_of);
        let keys = self.source.slots[usize::from(first)..]
            .iter()
            .flat_map(move |data| {
                let with_cells = data.cells.iter().map(|(key, _)| key);
                let mut keys: Vec<_> = data
                    .versions
                    .rows()
                    .map(Row::key)
                    .chain(with_cells)
                    .collect();
                keys.sort_unstable();
                keys.dedup();
                self.source.meter.count_scan(8 * keys.len());
                keys
            });
        keys.skip_while(move |key| Some(*key) <= after.as_ref() && slot_of(key) == first)
    }

    /// Returns the keys that a list examines.
    pub(crate) fn select(
        self,
        ListQuery { prefix, after, .. }: &'a ListQuery,
        order: KeyOrder,
    ) -> Box<dyn Iterator<Item = &'a Key> + 'a> {
        match order {
            KeyOrder::Ascending => Box::new(self.after(prefix, after)),
            KeyOrder::Descending => Box::new(self.before(prefix, after)),
            KeyOrder::BySlot => Box::new(self.by_slot(after)),
        }
    }
}

//! A sorted vector of those keys in one slot that have cells.
//!
//! A binary search would cause a CPU cache miss at each comparison. A lookup therefore scans a
//! contiguous array of 16-bit key hashes instead.

use std::ops::BitOr;

use super::patched_key::PatchedKey;
use super::table::KeyHash;
use crate::core::accounting::schedule::Cleanup;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;

/// A lookup compares this many 16-bit key hashes without a branch.
const TAGS_AT_ONCE: usize = 16;

/// A slot's keys with cells, sorted by key.
#[derive(Debug, Clone, Default)]
pub(crate) struct PatchedKeys {
    entries: Vec<PatchedKey>,
    /// The low 16 bits of each entry's key hash ([`KeyHash::tag`]).
    tags: Vec<u16>,
}

impl PatchedKeys {
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn position(&self, key: &Key) -> Option<usize> {
        if self.is_empty() {
            return None;
        }
        self.indexes_of(KeyHash::of(key))
            .find(|index| self.entries[*index].key() == key)
    }

    pub(crate) fn get(&self, key: &Key) -> Option<&PatchedKey> {
        self.position(key).map(|index| &self.entries[index])
    }

    pub(crate) fn entries_mut(&mut self) -> &mut [PatchedKey] {
        &mut self.entries
    }

    /// Adds a new key, and returns its index.
    pub(crate) fn insert(&mut self, entry: PatchedKey) -> usize {
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(self.entries.len() / 4 + 1);
        }
        let index = self.entries.partition_point(|it| it.key() < entry.key());
        self.tags.insert(index, KeyHash::of(entry.key()).tag());
        self.entries.insert(index, entry);
        index
    }

    pub(crate) fn remove(&mut self, index: usize) {
        self.entries.remove(index);
        self.tags.remove(index);
        if self.entries.len() <= self.entries.capacity() / 4 {
            self.entries.shrink_to_fit();
            self.tags.shrink_to_fit();
        }
    }

    /// Iterates in key order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Key, &PatchedKey)> {
        self.entries.iter().map(|it| (it.key(), it))
    }

    /// Iterates over the keys with this hash, and perhaps a few others.
    pub(super) fn candidates(&self, hash: KeyHash) -> impl Iterator<Item = &Key> {
        self.indexes_of(hash).map(|index| self.entries[index].key())
    }

    fn indexes_of(&self, hash: KeyHash) -> impl Iterator<Item = usize> {
        let tag = hash.tag();
        let has_tag =
            move |chunk: &[u16]| chunk.iter().map(|it| *it == tag).fold(false, bool::bitor);
        let chunks = self.tags.chunks(TAGS_AT_ONCE).enumerate();
        chunks
            .filter(move |(_, chunk)| has_tag(chunk))
            .flat_map(|(number, chunk)| (number * TAGS_AT_ONCE..).zip(chunk))
            .filter_map(move |(index, it)| (*it == tag).then_some(index))
    }

    /// Iterates over the keys whose `cleanup` may be due at or before `upto`.
    pub(crate) fn due(
        &self,
        cleanup: Cleanup,
        upto: Timestamp,
    ) -> impl Iterator<Item = (&Key, &PatchedKey)> {
        let is_due =
            move |it: &&PatchedKey| it.due()[cleanup] <= upto && it.due()[cleanup] < Timestamp::MAX;
        self.entries.iter().filter(is_due).map(|it| (it.key(), it))
    }

    pub(crate) fn next_due(&self, cleanup: Cleanup) -> Timestamp {
        let times = self.entries.iter().map(|it| it.due()[cleanup]);
        times.min().unwrap_or(Timestamp::MAX)
    }
}

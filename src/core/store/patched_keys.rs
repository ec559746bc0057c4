//! The keys of one slot that have cells, in a sorted vector.

use super::patched_key::PatchedKey;
use super::schedule::Cleanup;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;

#[derive(Debug, Clone, Default)]
pub(super) struct PatchedKeys(Vec<PatchedKey>);

impl PatchedKeys {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the index of `key`, or else the index at which to insert it.
    pub(super) fn search(&self, key: &Key) -> Result<usize, usize> {
        self.0.binary_search_by(|it| it.key().cmp(key))
    }

    pub(super) fn get(&self, key: &Key) -> Option<&PatchedKey> {
        self.search(key).ok().map(|index| &self.0[index])
    }

    pub(super) fn entries_mut(&mut self) -> &mut [PatchedKey] {
        &mut self.0
    }

    pub(super) fn insert(&mut self, index: usize, entry: PatchedKey) {
        if self.0.len() == self.0.capacity() {
            self.0.reserve_exact(self.0.len() / 4 + 1);
        }
        self.0.insert(index, entry);
    }

    pub(super) fn remove(&mut self, index: usize) {
        self.0.remove(index);
        if self.0.len() <= self.0.capacity() / 4 {
            self.0.shrink_to_fit();
        }
    }

    /// Iterates in key order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Key, &PatchedKey)> {
        self.0.iter().map(|it| (it.key(), it))
    }

    /// Iterates over the keys from `first` on that sort before `end`.
    pub(super) fn keys_within<'a>(
        &'a self,
        first: &Key,
        end: Option<&Key>,
    ) -> impl Iterator<Item = &'a Key> + use<'a> {
        let rest = &self.0[self.0.partition_point(|it| it.key() < first)..];
        let is_within = |it: &&PatchedKey| end.is_none_or(|end| it.key() < end);
        let count = rest.iter().take_while(is_within).count();
        rest[..count].iter().map(PatchedKey::key)
    }

    /// Iterates over the keys whose `cleanup` may be due at or before `upto`.
    pub(super) fn due(
        &self,
        cleanup: Cleanup,
        upto: Timestamp,
    ) -> impl Iterator<Item = (&Key, &PatchedKey)> {
        let is_due =
            move |it: &&PatchedKey| it.due()[cleanup] <= upto && it.due()[cleanup] < Timestamp::MAX;
        self.0.iter().filter(is_due).map(|it| (it.key(), it))
    }

    pub(super) fn next_due(&self, cleanup: Cleanup) -> Timestamp {
        let times = self.0.iter().map(|it| it.due()[cleanup]);
        times.min().unwrap_or(Timestamp::MAX)
    }
}

//! Keeps the merged values of large objects and sets, so that their readers share one merge. For
//! the queries of the Redis port, it also keeps the byte ranges of the fields or members in large
//! versions.
//!
//! An entry carries the fingerprint of the writes that make up its value. Any change of the value
//! changes that fingerprint, so no entry needs to be invalidated.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::core::crdt::PartRanges;
use crate::core::id::Key;
use crate::core::write::Value;

/// The memory of an entry, apart from its key and its value.
const ENTRY_BYTES: usize = 192;
/// The cache's minimum capacity. The largest possible value then fits into the cache, even in a
/// small store.
const BYTES_MIN: usize = 9 << 20;
const BYTES_MAX: usize = 64 << 20;

/// The work and the memory that the merging of objects and sets has taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MergeStats {
    /// The number of times that the store has merged a value for a reader.
    pub merges: u64,
    /// The memory of the merged values that the store keeps for further readers.
    pub cached_bytes: usize,
}

/// The cached results for one key, each with the fingerprint of the writes that it was made from.
#[derive(Debug, Default)]
struct CachedValue {
    merged: Option<(u64, Value)>,
    spans: Option<(u64, Arc<PartRanges>)>,
    used_at: u64,
}

/// An LRU cache of merged values, with a limit on its bytes.
#[derive(Debug)]
pub(crate) struct MergeCache {
    values: BTreeMap<Key, CachedValue>,
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    bytes: usize,
    bytes_max: usize,
}

impl Default for MergeCache {
    fn default() -> Self {
        Self {
            values: BTreeMap::new(),
            by_use: BTreeMap::new(),
            uses: 0,
            bytes: 0,
            bytes_max: BYTES_MIN,
        }
    }
}

impl MergeCache {
    /// Lets the cache take a quarter of the store's limit, within fixed bounds. Returns that size.
    pub(crate) fn fit_to(&mut self, store_bytes: u64) -> usize {
        let quarter = usize::try_from(store_bytes / 4).unwrap_or(usize::MAX);
        self.bytes_max = quarter.clamp(BYTES_MIN, BYTES_MAX);
        self.bytes_max
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the key's merged value. Calls `merge` unless the cache has a value with this
    /// fingerprint.
    pub(crate) fn get(
        &mut self,
        key: &Key,
        fingerprint: u64,
        merge: impl FnOnce() -> Value,
    ) -> Value {
        self.with_entry(key, |it| refresh(&mut it.merged, fingerprint, merge))
    }

    /// Returns the byte ranges of the fields or members in the key's version. Calls `parse` unless
    /// the cache has them with this fingerprint.
    pub(crate) fn spans(
        &mut self,
        key: &Key,
        fingerprint: u64,
        parse: impl FnOnce() -> Arc<PartRanges>,
    ) -> Arc<PartRanges> {
        self.with_entry(key, |it| refresh(&mut it.spans, fingerprint, parse))
    }

    fn with_entry<T>(&mut self, key: &Key, read: impl FnOnce(&mut CachedValue) -> T) -> T {
        let mut entry = self.remove(key).unwrap_or_default();
        let value = read(&mut entry);
        self.uses += 1;
        entry.used_at = self.uses;
        self.bytes += weight(key, &entry);
        self.by_use.insert(self.uses, key.clone());
        self.values.insert(key.clone(), entry);
        while self.bytes > self.bytes_max
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.forget(&oldest);
        }
        value
    }

    /// Frees the value of a key that has no cells any more.
    pub(crate) fn forget(&mut self, key: &Key) {
        self.remove(key);
    }

    fn remove(&mut self, key: &Key) -> Option<CachedValue> {
        let entry = self.values.remove(key)?;
        self.by_use.remove(&entry.used_at);
        self.bytes -= weight(key, &entry);
        Some(entry)
    }
}

/// Returns the cached result in `place` if it has this fingerprint. Otherwise calls `make`, and
/// caches the new result.
fn refresh<T: Clone>(
    place: &mut Option<(u64, T)>,
    fingerprint: u64,
    make: impl FnOnce() -> T,
) -> T {
    place.take_if(|(old, _)| *old != fingerprint);
    place.get_or_insert_with(|| (fingerprint, make())).1.clone()
}

fn weight(key: &Key, entry: &CachedValue) -> usize {
    ENTRY_BYTES
        + key.as_bytes().len()
        + entry.merged.as_ref().map_or(0, |(_, it)| it.size())
        + entry.spans.as_ref().map_or(0, |(_, it)| it.weight())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_merged_again_only_after_a_change_or_its_eviction() {
        let mut cache = MergeCache::default();
        let value = Value::new(&"1".repeat(BYTES_MIN / 3)).unwrap();
        let reads = [
            ("a", 1),
            ("a", 1),
            ("a", 2),
            ("b", 1),
            ("a", 2),
            ("c", 1),
            ("a", 2),
            ("b", 1),
        ];
        let merges = reads.map(|(key, fingerprint)| {
            let mut is_merged = false;
            cache.get(&Key::new(key).unwrap(), fingerprint, || {
                is_merged = true;
                value.clone()
            });
            assert!(cache.bytes() <= BYTES_MIN);
            is_merged
        });
        assert_eq!(merges, [true, false, true, true, false, true, false, true]);
    }
}

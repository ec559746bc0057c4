//! Lists keys in byte order.
//!
//! The store groups keys by slot, so listing needs a separate sorted index. Building the index is
//! slow for a large store, so the caller builds it from a snapshot on another thread. The store
//! records the keys that change meanwhile. It applies those changes when the caller installs the
//! finished index.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{SortedKeys, Store, StoreSnapshot};
use crate::core::causality::metadata::Metadata;
use crate::core::causality::watermark::Watermark;
use crate::core::causality::write::Value;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::ShardRange;
use crate::core::sharding::placement::slot_of;

/// The parameters of a request for a page of keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListQuery {
    /// Only keys that start with this prefix are listed.
    pub prefix: String,
    /// Only keys that sort after this one are listed; empty for the first page.
    pub after: String,
    /// The maximum number of keys in the page.
    pub limit: usize,
    /// True to return the values as well.
    pub values: bool,
}

/// A page of keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ListResult {
    /// The matching keys that have a value, in byte order.
    pub keys: Vec<Key>,
    /// The values of `keys`; empty unless the query asks for values.
    pub values: Vec<Value>,
    /// The key after which the next page starts; `None` on the last page.
    pub after: Option<Key>,
    /// The causal metadata of the versions that the store read for this page, including tombstones.
    pub observed: Metadata,
}

impl ListResult {
    /// A page ends once its keys reach this many bytes. A thousand of the longest keys would take
    /// 4 MiB, and might not fit into the response to a forwarded request.
    pub const KEY_BYTES_MAX: usize = 256 << 10;
}

/// The maximum number of keys that the store examines for one page. The limit keeps a list request
/// from blocking other actors on the same thread for long.
const EXAMINED_KEYS_MAX: usize = 4_000;
/// A page ends once its values reach this many bytes.
const VALUE_BYTES_MAX: usize = 1 << 20;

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

    fn record_change(&mut self, key: &Key) {
        if let Some((_, changed)) = &mut self.build {
            changed.push(key.clone());
        }
    }
}

impl StoreSnapshot {
    /// Returns the snapshot's keys in order, for [`Store::install_index`].
    pub fn build_index(&self) -> SortedKeys {
        let slots = self.slots.iter();
        let records = slots.flat_map(|data| data.versions.records());
        SortedKeys::of(records.map(|record| record.key.clone()).collect())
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
            if self.record(&key).is_some() {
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

    /// Returns a page of the keys in `range` that have a value at `now`. Returns `None` until a key
    /// index is installed. The page's metadata omits the writes at or below the watermark `stable`,
    /// because no member is still waiting to receive them.
    pub fn list(
        &self,
        query: &ListQuery,
        range: ShardRange,
        now: Timestamp,
        stable: &Watermark,
    ) -> Option<ListResult> {
        let index = self.index.as_ref().filter(|index| index.is_ready)?;
        let is_exact = index.build.is_none();
        let keys = index.keys_after(&query.prefix, &query.after);
        let stable_upto = stable.lowest();
        let (mut page, mut bytes, mut last) = (ListResult::default(), 0, None::<&Key>);
        let mut key_bytes = 0;
        for (step, key) in keys.enumerate() {
            if page.keys.len() >= query.limit
                || step >= EXAMINED_KEYS_MAX
                || bytes >= VALUE_BYTES_MAX
                || key_bytes >= ListResult::KEY_BYTES_MAX
            {
                page.after = last.cloned();
                break;
            }
            last = Some(key);
            let slot = slot_of(key);
            let data = &self.slots[usize::from(slot)];
            if !range.contains(slot) {
                continue;
            }
            // Every version in this slot is a stable value without a deadline, so the key exists
            // and adds no dependency. This skips the lookup.
            if data.newest <= stable_upto && data.transient == 0 && is_exact && !query.values {
                page.observed.timestamp = page.observed.timestamp.max(data.newest);
                key_bytes += key.as_bytes().len();
                page.keys.push(key.clone());
                continue;
            }
            let Some(version) = self.version(key) else {
                continue;
            };
            if version.id.timestamp > stable.get(&version.id.writer.member) {
                page.observed.observe(&version);
            }
            page.observed.timestamp = page.observed.timestamp.max(version.id.timestamp);
            match version.value_at(now) {
                Some(value) => {
                    key_bytes += key.as_bytes().len();
                    page.keys.push(key.clone());
                    if query.values {
                        bytes += value.size();
                        page.values.push(value.clone());
                    }
                }
                None => {
                    page.observed.timestamp = page
                        .observed
                        .timestamp
                        .max(version.absent_from().unwrap_or_default());
                }
            }
        }
        if last.is_some() {
            let deps = Arc::make_mut(&mut page.observed.deps);
            deps.base = deps.base.max(stable.highest());
        }
        Some(page)
    }
}

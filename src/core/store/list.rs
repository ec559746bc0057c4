//! Keys in the order of their bytes.
//!
//! Winners are kept by slot, so lists have an index of their own. It is made elsewhere, from a snapshot, since that takes long where there are
//! many keys; what changes meanwhile is noted.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Store, StoreSnapshot};
use crate::core::causality::clock::Watermark;
use crate::core::causality::metadata::Metadata;
use crate::core::causality::write::Value;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::ShardRange;
use crate::core::sharding::placement::slot_of;

/// What a client wants listed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListQuery {
    /// Keys that begin with this,
    pub prefix: String,
    /// come after this one,
    pub after: String,
    /// and are no more than these.
    pub limit: usize,
    /// Whether with their values.
    pub values: bool,
}

/// A page of keys.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ListResult {
    /// Those that exist.
    pub keys: Vec<Key>,
    /// Their values, if they are wanted.
    pub values: Vec<Value>,
    /// Where the next page begins, if this is not the last one.
    pub after: Option<Key>,
    /// What was read: deletes, too.
    pub observed: Metadata,
}

/// So many keys are looked at for one page at most, and values of no more bytes are begun: other actors of this thread wait meanwhile.
const STEPS_MAX: usize = 4_000;
const BYTES_MAX: usize = 1 << 20;

/// The keys of all winners, and perhaps some of slots that others keep by now.
#[derive(Debug, Default)]
pub(super) struct KeyIndex {
    keys: BTreeSet<Key>,
    /// Which index is being made, if one is, and the keys that have come or gone since.
    build: Option<(u64, Vec<Key>)>,
    /// How many were begun.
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

    fn record_change(&mut self, key: &Key) {
        if let Some((_, changed)) = &mut self.build {
            changed.push(key.clone());
        }
    }
}

impl StoreSnapshot {
    /// The keys for an index.
    pub fn build_index(&self) -> BTreeSet<Key> {
        let shelves = self.slots.iter();
        let keys = shelves.flat_map(|shelf| shelf.versions.keys());
        keys.cloned().collect()
    }
}

impl Store {
    /// An index is to be made of this, and to be handed to [`Store::indexed`] with its number. Until the first one is there nothing can be
    /// listed.
    pub fn begin_index(&mut self) -> (u64, StoreSnapshot) {
        let index = self.index.get_or_insert_default();
        index.builds_started += 1;
        index.build = Some((index.builds_started, Vec::new()));
        (index.builds_started, self.snapshot())
    }

    /// The index of this number is there. Returns the one that is not needed any more.
    pub fn install_index(&mut self, number: u64, keys: BTreeSet<Key>) -> BTreeSet<Key> {
        let mut index = self.index.take().unwrap_or_default();
        let making = index.build.take_if(|(making, _)| *making == number);
        let Some((_, changed)) = making else {
            self.index = Some(index);
            return keys;
        };
        let before = std::mem::replace(&mut index.keys, keys);
        for key in changed {
            if self.get(&key).is_some() {
                index.keys.insert(key);
            } else {
                index.keys.remove(&key);
            }
        }
        index.is_ready = true;
        self.index = Some(index);
        before
    }

    /// A page of the keys of this group that exist; `None` while there is no index. What everybody has up to `stable` need not be named.
    pub fn list(
        &self,
        wanted: &ListQuery,
        of: ShardRange,
        now: Timestamp,
        stable: &Watermark,
    ) -> Option<ListResult> {
        let index = self.index.as_ref().filter(|index| index.is_ready)?;
        let is_exact = index.build.is_none();
        let first = if wanted.after < wanted.prefix {
            Bound::Included(wanted.prefix.as_str())
        } else {
            Bound::Excluded(wanted.after.as_str())
        };
        let keys = index.keys.range::<str, _>((first, Bound::Unbounded));
        let keys = keys.take_while(|key| key.as_str().starts_with(&wanted.prefix));
        let settled = stable.lowest();
        let (mut page, mut bytes, mut last) = (ListResult::default(), 0, None::<&Key>);
        for (step, key) in keys.enumerate() {
            if page.keys.len() >= wanted.limit || step >= STEPS_MAX || bytes >= BYTES_MAX {
                page.after = last.cloned();
                break;
            }
            last = Some(key);
            let slot = slot_of(key);
            let kept = &self.slots[usize::from(slot)];
            if !of.contains(slot) {
                continue;
            }
            // Everybody has all that is there, and it stays: there is nothing to look at.
            if kept.newest <= settled && kept.transient == 0 && is_exact && !wanted.values {
                page.observed.timestamp = page.observed.timestamp.max(kept.newest);
                page.keys.push(key.clone());
                continue;
            }
            let Some(version) = kept.versions.get(key) else {
                continue;
            };
            if version.id.timestamp > stable.get(&version.id.writer.member) {
                page.observed.observe(version);
            }
            page.observed.timestamp = page.observed.timestamp.max(version.id.timestamp);
            match version.value_at(now) {
                Some(value) => {
                    page.keys.push(key.clone());
                    if wanted.values {
                        bytes += value.json().len();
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
            let past = Arc::make_mut(&mut page.observed.deps);
            past.base = past.base.max(stable.highest());
        }
        Some(page)
    }
}

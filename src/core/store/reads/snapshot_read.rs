//! The store's side of a snapshot read: the versions of the selected keys in one shard.
//!
//! Each entry includes its expiry deadline, because the caller evaluates expiry at a single time
//! for all shards. Tombstones count as [observed](Versions::observed) too, because a client that
//! finds a key absent depends on the delete.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::queries::Outline;
use crate::core::clock::watermark::Watermark;
use crate::core::crdt::AnswerBudget;
use crate::core::crdt::Detail;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, WriteId};
use crate::core::metadata::{Metadata, read_token};
use crate::core::request::{ClientRefusal, KeyQuery};
use crate::core::sharding::placement::slot_of;
use crate::core::store::Store;
use crate::core::store::layout::contents::Contents;
use crate::core::store::layout::list::{
    EXAMINED_KEYS_MAX, KeyOrder, ListQuery, PAGE_KEY_BYTES_MAX,
};
use crate::core::write::{Content, Value, Version};

/// A page ends once its values reach this many bytes.
const VALUE_BYTES_MAX: usize = 1 << 20;

/// The number of keys and bytes that a page of results may still take.
#[derive(Debug)]
pub(crate) struct PageBudget {
    keys: usize,
    examined: usize,
    key_bytes: usize,
    value_bytes: usize,
}

impl PageBudget {
    pub(crate) fn new(keys: usize) -> Self {
        Self {
            keys,
            examined: EXAMINED_KEYS_MAX,
            key_bytes: PAGE_KEY_BYTES_MAX,
            value_bytes: VALUE_BYTES_MAX,
        }
    }

    pub(crate) fn is_spent(&self) -> bool {
        [self.keys, self.examined, self.key_bytes, self.value_bytes].contains(&0)
    }

    /// Deducts one examined key from the budget, and the size of the key's entry if the page
    /// includes one. Must not be called once the budget is spent.
    pub(crate) fn spend(&mut self, entry: Option<&PartEntry>) {
        self.examined -= 1;
        if let Some(entry) = entry {
            self.keys -= usize::from(entry.exists);
            self.key_bytes = self.key_bytes.saturating_sub(entry.key.as_bytes().len());
            self.value_bytes = self.value_bytes.saturating_sub(entry.value_bytes());
        }
    }
}

/// The keys that a snapshot reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    /// These keys, with their values.
    Keys {
        /// The keys in ascending order, without repeats.
        keys: Arc<[Key]>,
        /// The read fails if the values together have more bytes than this.
        bytes_max: usize,
    },
    /// One page of a key listing.
    Page(ListQuery, KeyOrder),
    /// These keys in ascending order, each with the answers to its queries in place of its value.
    /// The read fails if the answers take too much work for the store's thread.
    Queries(Arc<[(Key, Vec<KeyQuery>)]>),
}

impl Selection {
    /// Returns a selection that reads `keys`. The keys may be unsorted and may contain duplicates.
    pub fn of_keys(keys: &[Key], bytes_max: usize) -> Self {
        let mut keys = keys.to_vec();
        keys.sort_unstable();
        keys.dedup();
        let keys = keys.into();
        Self::Keys { keys, bytes_max }
    }

    /// Returns the keys that the selection lists. A page lists none.
    pub(crate) fn named_keys(&self) -> impl Iterator<Item = &Key> {
        let (keys, queries): (&[_], &[_]) = match self {
            Self::Keys { keys, .. } => (keys, &[]),
            Self::Queries(queries) => (&[], queries),
            Self::Page(..) => (&[], &[]),
        };
        keys.iter().chain(queries.iter().map(|(key, _)| key))
    }

    /// Returns the order of the entries.
    pub fn order(&self) -> KeyOrder {
        match self {
            Self::Keys { .. } | Self::Queries(_) => KeyOrder::Ascending,
            Self::Page(_, order) => *order,
        }
    }

    fn has_values(&self) -> bool {
        !matches!(self, Self::Page(query, _) if !query.values)
    }

    pub(crate) fn detail(&self) -> Detail {
        Detail::with_values(self.has_values() && !matches!(self, Self::Queries(_)))
    }

    fn queries_for(&self, key: &Key) -> Option<&[KeyQuery]> {
        let Self::Queries(all) = self else {
            return None;
        };
        let index = all.binary_search_by(|(it, _)| it.cmp(key)).ok()?;
        Some(&all[index].1)
    }

    /// True if the selection includes `key`, given that its page ends at `end`.
    pub fn contains(&self, key: &Key, end: Option<&Key>) -> bool {
        let (query, order) = match self {
            Self::Keys { keys, .. } => return keys.binary_search(key).is_ok(),
            Self::Queries(_) => return self.queries_for(key).is_some(),
            Self::Page(query, order) => (query, order),
        };
        let key = key.as_bytes();
        let after = query.after.as_bytes();
        key.starts_with(query.prefix.as_bytes())
            && (after.is_empty() || order.compare(after, key).is_lt())
            && end.is_none_or(|end| order.compare(key, end.as_bytes()).is_le())
    }
}

/// One key's entry in a shard's result of a snapshot read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartEntry {
    /// The key.
    pub key: Key,
    /// The ID of the write that produced this state. A key listing omits the ID if all owners have
    /// that write.
    pub id: Option<WriteId>,
    /// False for a tombstone, and for a value that had expired when it was read.
    pub exists: bool,
    /// The value, if the key exists and the selection has values.
    pub value: Option<Value>,
    /// The time at which the value expires, if it does.
    pub deadline: Option<Timestamp>,
    /// Present if the key has cells. Such an entry replaces the key's entry from any earlier round
    /// of the same snapshot read.
    pub merged: Option<MergedEntry>,
}

/// The fields of a [`PartEntry`] that only a key with cells has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MergedEntry {
    /// The key's token for `if-unchanged` conditions. For a patched key, the write ID alone does
    /// not determine the token.
    pub token: u64,
    /// The time at which some fields or members expire while others remain, if there is one.
    pub changes_at: Option<Timestamp>,
}

impl PartEntry {
    /// Returns an entry for a key that exists, without a write ID or a deadline.
    pub fn existing(key: Key, value: Option<Value>) -> Self {
        Self {
            key,
            id: None,
            exists: true,
            value,
            deadline: None,
            merged: None,
        }
    }

    /// Returns the key's token for `if-unchanged` conditions. The key must exist, and the entry
    /// must have its write ID.
    pub fn read_token(&self) -> u64 {
        (self.merged).map_or_else(|| read_token(&self.key, self.id), |merged| merged.token)
    }

    /// Returns the size of the value in bytes.
    pub fn value_bytes(&self) -> usize {
        self.value.as_ref().map_or(0, Value::expanded_size)
    }
}

/// One shard's result of a snapshot read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Versions {
    /// The entries, in the order of the selected keys. A key without an entry is absent.
    pub entries: Vec<PartEntry>,
    /// The last key that this page covers; `None` if the page reaches the end of the listing.
    pub end: Option<Key>,
    /// The versions that were read, and their dependencies.
    pub observed: Metadata,
}

/// The reason why the store cannot read a selection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadError {
    /// The store has not built its first key index.
    NoIndex,
    /// The selected values together exceed this limit in bytes.
    TooLarge(usize),
}

impl From<ReadError> for ClientRefusal {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoIndex => Self::Starting,
            ReadError::TooLarge(limit) => Self::ValuesTooLarge(limit),
        }
    }
}

/// The parameters of a snapshot read in one shard range.
#[derive(Debug, Clone, Copy)]
pub struct PartReader<'a> {
    /// The keys to read.
    pub selection: &'a Selection,
    /// The keys of other shard ranges are left out.
    pub range: ShardRange,
    /// A value whose deadline is at or before this time counts as absent.
    pub now: Timestamp,
    /// The stable watermark. All owners have the writes up to this watermark, so the result's
    /// metadata replaces those writes with one `base` timestamp.
    pub stable: &'a Watermark,
}

impl PartReader<'_> {
    /// Returns the current versions of the selected keys.
    ///
    /// # Errors
    /// [`ReadError`] if a listing needs the key index before it is built, or if the values of the
    /// named keys are too large.
    pub fn read(self, store: &Store) -> Result<Versions, ReadError> {
        let contents = store.contents();
        match self.selection {
            Selection::Page(query, order) => self.read_keys_in_order(contents, query, *order),
            Selection::Queries(all) => {
                let mut versions = Versions::default();
                let mut budget = AnswerBudget::of_step();
                for (key, _) in all.iter() {
                    if let Some(outline) = Outline::read(contents, key, self.now) {
                        let state = self.complete(contents, key, outline, &mut budget);
                        self.add(
                            &mut versions,
                            key,
                            &state.ok_or(ReadError::TooLarge(VALUE_BYTES_MAX))?,
                        );
                    }
                }
                Ok(versions)
            }
            Selection::Keys { keys, bytes_max } => {
                let mut versions = Versions::default();
                let mut bytes = 0;
                for key in keys.iter() {
                    if let Some(version) = contents.read_value(key, self.now) {
                        bytes += version.value_at(self.now).map_or(0, Value::expanded_size);
                        if bytes > *bytes_max || contents.is_summary(key, &version, self.now) {
                            return Err(ReadError::TooLarge(*bytes_max));
                        }
                        self.add(&mut versions, key, &version);
                    }
                }
                Ok(versions)
            }
        }
    }

    fn read_keys_in_order(
        self,
        contents: &Contents,
        query: &ListQuery,
        order: KeyOrder,
    ) -> Result<Versions, ReadError> {
        let listing = contents.listing().ok_or(ReadError::NoIndex)?;
        let mut page = Versions::default();
        let mut budget = PageBudget::new(query.limit);
        let stable_upto = self.stable.lowest();
        let mut last = None::<&Key>;
        for key in listing.select(query, order) {
            if budget.is_spent() {
                page.end = last.cloned();
                break;
            }
            last = Some(key);
            let slot = slot_of(key);
            let count = page.entries.len();
            let data = contents.slot(slot);
            // If every version in the slot is a stable value without a deadline, the key exists and
            // adds no dependency. That saves the lookup.
            let is_plain =
                data.newest <= stable_upto && data.versions.is_permanent() && data.cells.is_empty();
            if !self.range.contains(slot) || !key.as_bytes().starts_with(query.prefix.as_bytes()) {
            } else if is_plain && !query.values {
                page.observed.timestamp = page.observed.timestamp.max(data.newest);
                page.entries.push(PartEntry::existing(key.clone(), None));
            } else if let Some(version) = contents.read(key, self.now, self.selection.detail()) {
                self.add(&mut page, key, &version);
            }
            budget.spend(page.entries.get(count));
        }
        if last.is_some() {
            page.observed.raise_base(self.stable.highest());
        }
        Ok(page)
    }

    /// Returns a key's state. If the selection has queries for the key, the queries' answers
    /// replace the key's value. Returns `None` if those answers exceed `budget`.
    pub(crate) fn complete(
        &self,
        contents: &Contents,
        key: &Key,
        outline: Outline,
        budget: &mut AnswerBudget,
    ) -> Option<Version> {
        match self.selection.queries_for(key) {
            Some(queries) => outline.answer(contents, key, queries, self.now, budget),
            None => Some(outline.state),
        }
    }

    /// Adds `version` to the observed metadata, and adds an entry for `key`. A stable tombstone or
    /// a stable expired value gets no entry, because no later round of the read can need that
    /// entry.
    pub(crate) fn add(&self, versions: &mut Versions, key: &Key, version: &Version) {
        let observed = &mut versions.observed;
        let merged = match &version.content {
            Content::Merged(merged) => Some(MergedEntry {
                token: version.read_token(key, self.now),
                changes_at: merged.changes_at,
            }),
            _ => None,
        };
        let is_stable =
            merged.is_none() && version.id.timestamp <= self.stable.get(&version.id.writer.member);
        if is_stable {
            observed.raise_base(self.stable.highest());
        } else {
            observed.observe(version);
        }
        let value = version.value_at(self.now);
        let absent_from = version.absent_from();
        observed.timestamp = observed.timestamp.max(version.changed_at(self.now));
        let needs_id = !is_stable || !matches!(self.selection, Selection::Page(..));
        if value.is_some() || !is_stable {
            versions.entries.push(PartEntry {
                key: key.clone(),
                id: needs_id.then_some(version.id),
                exists: value.is_some(),
                value: value.filter(|_| self.selection.has_values()).cloned(),
                deadline: value.and(absent_from),
                merged,
            });
        }
    }
}

//! A snapshot read: many keys from many shards, with no effect shown without its causes (protocol
//! §20).
//!
//! The entry node keeps the *cut*, metadata that starts as the client's. In each round, owners
//! return *parts*, whose versions and dependencies join the cut. A shard is asked again while its
//! part's *coverage* lacks something in the cut. This follows the two rounds of COPS-GT (Lloyd et
//! al., SOSP 2011), with a journal in place of old versions.
//!
//! [`SnapshotRead`] only decides whom to ask, and for what. The caller sends the requests.

mod owner;

use std::collections::BTreeSet;

pub use self::owner::{AdmittedQuery, PartContents};
use crate::core::causality::metadata::Metadata;
use crate::core::causality::write::Dependencies;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::ShardRange;
use crate::core::sharding::placement::slot_of;
use crate::core::store::{Entry, JournalPosition, KeyOrder, Resume, Selection};
use crate::core::wire::forward::{ListPage, LossReport, Part, PartKind, PartQuery, PartRequest};

/// A read that needs more rounds fails.
pub const ROUNDS_MAX: u32 = 16;

/// The keys of a selection that exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// In the order of the selection.
    pub entries: Vec<Entry>,
    /// The next page starts after this key. `None` on the last page, and for single keys.
    pub after: Option<Key>,
    /// The time by which expiry was judged.
    pub now: Timestamp,
    /// The client's new metadata.
    pub metadata: Metadata,
    /// The writes in the cut that no replica has any more.
    pub lost: LossReport,
    /// False if an entry may be shown without one of its causes.
    pub is_consistent: bool,
}

impl Snapshot {
    /// Returns the entry of a key that exists. The entries must be in ascending order.
    pub fn get(&self, key: &Key) -> Option<&Entry> {
        let found = self.entries.binary_search_by(|entry| entry.key.cmp(key));
        found.ok().map(|index| &self.entries[index])
    }

    /// Ends the page after at most `limit` keys.
    pub fn truncate(&mut self, limit: usize) {
        if self.entries.len() > limit {
            self.entries.truncate(limit);
            self.after = self.entries.last().map(|entry| entry.key.clone());
        }
    }
}

impl From<Snapshot> for ListPage {
    fn from(snapshot: Snapshot) -> Self {
        let mut page = Self {
            after: snapshot.after,
            metadata: snapshot.metadata,
            lost: snapshot.lost,
            ..Self::default()
        };
        for entry in snapshot.entries {
            page.keys.push(entry.key);
            page.values.extend(entry.value);
        }
        page
    }
}

/// All that is known of one shard.
#[derive(Debug, Clone)]
struct ShardRead {
    range: ShardRange,
    selection: Selection,
    entries: Vec<Entry>,
    end: Option<Key>,
    /// No entry is older than a write to its key that this set includes.
    coverage: Dependencies,
    position: Option<JournalPosition>,
}

impl ShardRead {
    fn receive(&mut self, kind: PartKind, entries: Vec<Entry>, cut: &Dependencies) {
        match kind {
            PartKind::Current {
                coverage,
                end,
                position,
            } => {
                (self.entries, self.end) = (entries, end);
                (self.coverage, self.position) = (coverage, position);
            }
            PartKind::Changes => {
                let merged = entries.iter().filter(|it| it.merged.is_some());
                let replaced: BTreeSet<&Key> = merged.map(|it| &it.key).collect();
                self.entries.retain(|it| !replaced.contains(&it.key));
                self.entries.extend(entries);
                (self.entries).sort_by(|a, b| a.key.cmp(&b.key).then(b.id.cmp(&a.id)));
                self.entries.dedup_by(|later, first| later.key == first.key);
            }
        }
        self.coverage.merge(cut);
    }

    /// Returns the latest time up to `now` at which a part of an entry has expired since it was
    /// read. Only the owner can tell the value without that part.
    fn outdated_at(&self, now: Timestamp) -> Option<Timestamp> {
        let changes = self.entries.iter().filter_map(|it| it.merged?.changes_at);
        changes.filter(|time| *time <= now).max()
    }
}

/// The state of one snapshot read between its rounds.
#[derive(Debug, Clone)]
pub struct SnapshotRead {
    order: KeyOrder,
    cut: Metadata,
    shards: Vec<ShardRead>,
    rounds: u32,
    /// The latest time of any part.
    now: Timestamp,
    lost: LossReport,
}

impl SnapshotRead {
    /// Begins a read of `selection` in those of `ranges` that it concerns.
    pub fn new(
        selection: &Selection,
        ranges: impl Iterator<Item = ShardRange>,
        metadata: Metadata,
    ) -> Self {
        let shard = |range| {
            Some(ShardRead {
                range,
                selection: restricted(selection, range)?,
                entries: Vec::new(),
                end: None,
                coverage: Dependencies::default(),
                position: None,
            })
        };
        Self {
            order: selection.order(),
            cut: Metadata {
                read_token: 0,
                ..metadata
            },
            shards: ranges.filter_map(shard).collect(),
            rounds: 0,
            now: Timestamp::ZERO,
            lost: LossReport::default(),
        }
    }

    /// Returns the number of rounds so far.
    pub fn rounds(&self) -> u32 {
        self.rounds
    }

    /// Returns the cut, for a waiver to lower.
    pub fn cut_mut(&mut self) -> &mut Metadata {
        &mut self.cut
    }

    fn is_behind(&self, shard: &ShardRead) -> bool {
        self.rounds == 0
            || !shard.coverage.includes_in(&self.cut.deps, shard.range)
            || shard.outdated_at(self.now).is_some()
    }

    /// True once every part covers the cut.
    pub fn is_complete(&self) -> bool {
        !self.shards.iter().any(|shard| self.is_behind(shard))
    }

    /// Returns the requests of the next round. A shard without a position is asked too: if it fell
    /// behind only later, its current versions would bring new causes for the others.
    pub fn requests(&self) -> Vec<PartRequest> {
        let is_asked = |shard: &&ShardRead| self.is_behind(shard) || shard.position.is_none();
        let request = |shard: &ShardRead| PartRequest {
            query: PartQuery {
                shard_range: shard.range,
                selection: shard.selection.clone(),
                is_repeated: self.rounds > 0,
                resume: shard.position.map(|position| Resume {
                    position,
                    end: shard.end.clone(),
                }),
            },
            metadata: self.cut.clone(),
            wait: None,
        };
        self.shards.iter().filter(is_asked).map(request).collect()
    }

    /// Records the responses to the [requests](Self::requests) of one round.
    pub fn receive(&mut self, parts: Vec<(ShardRange, Part)>) {
        self.rounds += 1;
        if parts.is_empty() {
            return;
        }
        // Each part includes the old cut, but without its stable and lost entries.
        let sent = std::mem::take(&mut self.cut);
        for (range, part) in parts {
            self.cut.merge(&part.metadata);
            self.now = self.now.max(part.now);
            self.lost.merge(part.lost);
            if let Some(shard) = self.shards.iter_mut().find(|it| it.range == range) {
                shard.receive(part.kind, part.entries, &sent.deps);
            }
        }
        for shard in &mut self.shards {
            if let Some(time) = shard.outdated_at(self.now) {
                (self.cut.timestamp, shard.position) = (self.cut.timestamp.max(time), None);
            }
        }
    }

    /// Combines the parts. The page ends where the first part ends, or it could skip keys.
    pub fn finish(self) -> Snapshot {
        let (is_consistent, order) = (self.is_complete(), self.order);
        let compare = |a: &Key, b: &Key| order.compare(a.as_bytes(), b.as_bytes());
        let ends = self.shards.iter().filter_map(|shard| shard.end.clone());
        let (after, mut metadata) = (ends.min_by(compare), self.cut);
        let mut entries: Vec<Entry> = self.shards.into_iter().flat_map(|it| it.entries).collect();
        entries.retain(|entry| {
            let expired_at = entry.deadline.filter(|deadline| *deadline <= self.now);
            metadata.timestamp = metadata.timestamp.max(expired_at.unwrap_or_default());
            let is_in_page = (after.as_ref()).is_none_or(|end| compare(&entry.key, end).is_le());
            entry.exists && expired_at.is_none() && is_in_page
        });
        entries.sort_by(|a, b| compare(&a.key, &b.key));
        Snapshot {
            entries,
            after,
            now: self.now,
            metadata,
            lost: self.lost,
            is_consistent,
        }
    }
}

/// Returns the part of `selection` in `range`, or `None` if it has no key there.
fn restricted(selection: &Selection, range: ShardRange) -> Option<Selection> {
    let Selection::Keys { keys, bytes_max } = selection else {
        return Some(selection.clone());
    };
    let own = keys.iter().filter(|key| range.contains(slot_of(key)));
    let (keys, bytes_max): (std::sync::Arc<[Key]>, _) = (own.cloned().collect(), *bytes_max);
    (!keys.is_empty()).then_some(Selection::Keys { keys, bytes_max })
}

#[cfg(test)]
mod tests;

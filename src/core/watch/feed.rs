//! One feed: the keys of one shard that one watch still has to send.
//!
//! A new feed *scans* the store's key index in pages, for the keys that have changed since its
//! cursor. From its start, every change also makes a key due. The feed reads a key only when it
//! sends the key, so the scan needs no snapshot, and a key is never sent in an older state than
//! before.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::cursor::{Cursor, WatchQuery, Witnesses};
use super::update::{FeedBatch, FeedCheckpoint, KeyChange, KeyState, ResetReason};
use crate::core::clock::watermark::Watermark;
use crate::core::crdt::Detail;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::{ShardRange, Writer};
use crate::core::metadata::{Metadata, token_at};
use crate::core::sharding::placement::slot_of;
use crate::core::store::Store;
use crate::core::write::{Content, Value, Version};

/// A batch ends once its cost reaches this. The cost estimates both its bytes and the work for it,
/// so the limit also keeps a feed from blocking the other actors for long.
const BATCH_COST_MAX: usize = 256 << 10;
/// The cost of examining one key during a scan.
const EXAMINED_COST: usize = 64;
/// The cost of one change, apart from its key, its value and its dependencies.
const CHANGE_COST: usize = 192;
/// The cost of one entry in a change's metadata.
const DEPENDENCY_COST: usize = 56;

/// The state of a replica, as far as its feeds need it. It is valid for a store that has applied
/// all writes that the replica had applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedProgress {
    /// The replica's writer, which changes with its shard range and its generation. `None` if the
    /// replica serves no shard.
    pub writer: Option<Writer>,
    /// The time by which expiry is judged. Zero while the node is checking its clock.
    pub now: Timestamp,
    /// A later time than this must come from a wrong clock.
    pub time_limit: Timestamp,
    /// The stable watermark, which shortens the metadata of events.
    pub stable: Arc<Watermark>,
    /// The part of `stable` that also holds for the members that are away (automatically
    /// forgotten).
    pub shared: Arc<Watermark>,
    /// The latest time at which any member found that old data had returned, as with a forgotten
    /// node (protocol §8); zero if that has never happened.
    pub merge_mark: Timestamp,
    /// The GC horizon; zero while returned old data is being merged, which can still change old
    /// keys.
    pub horizon: Timestamp,
    /// Two current generations of the shard's owners, by which another replica can tell whether it
    /// shares this history.
    pub witnesses: Witnesses,
    /// The number of the shard's other owners from which the replica gets no writes.
    pub unreachable: usize,
}

/// A set of keys in the order in which they became due.
#[derive(Debug, Default)]
struct DueKeys {
    order: VecDeque<Key>,
    keys: BTreeSet<Key>,
}

impl DueKeys {
    fn push(&mut self, key: &Key) {
        if self.keys.insert(key.clone()) {
            self.order.push_back(key.clone());
        }
    }

    fn pop(&mut self) -> Option<Key> {
        let key = self.order.pop_front()?;
        self.keys.remove(&key);
        if self.order.is_empty() {
            // A burst must not leave a large queue behind.
            self.order.shrink_to(16);
        }
        Some(key)
    }
}

/// The stage of a feed: it first scans the store, and then only follows changes.
#[derive(Debug)]
enum Phase {
    /// The scan continues after this key; `None` before the first key.
    Scanning(Option<Key>),
    Following,
    /// The feed's next update is its last.
    Reset(ResetReason),
}

/// One watch's feed for one shard: the keys that it has yet to send, and the state of its scan.
#[derive(Debug)]
pub(super) struct Feed {
    query: WatchQuery,
    range: ShardRange,
    /// The cursor's `since`; zero if the scan lists all keys.
    since: Timestamp,
    /// An earlier feed has reported values as expired up to this time, so this one hides them too.
    expired_upto: Timestamp,
    phase: Phase,
    due: DueKeys,
    due_max: usize,
    owes_checkpoint: bool,
}

impl Feed {
    pub(super) fn new(
        query: WatchQuery,
        range: ShardRange,
        cursor: &Cursor,
        due_max: usize,
    ) -> Self {
        Self {
            query,
            range,
            since: cursor.since,
            expired_upto: cursor.sent.expired_upto,
            phase: Phase::Scanning(None),
            due: DueKeys::default(),
            due_max,
            owes_checkpoint: true,
        }
    }

    pub(super) fn prefix(&self) -> &str {
        &self.query.prefix
    }

    pub(super) fn due_keys(&self) -> usize {
        self.due.order.len()
    }

    /// Returns the time by which the feed judges expiry, given the replica's time `now`.
    pub(super) fn time_at(&self, now: Timestamp) -> Timestamp {
        now.max(self.expired_upto)
    }

    /// True if the feed has a reason to send an update.
    pub(super) fn has_update(&self) -> bool {
        !matches!(self.phase, Phase::Following) || self.due_keys() > 0 || self.owes_checkpoint
    }

    /// Makes a key with the feed's prefix due, unless it belongs to another shard.
    pub(super) fn make_due(&mut self, key: &Key) {
        if !matches!(self.phase, Phase::Reset(_)) && self.range.contains(slot_of(key)) {
            self.due.push(key);
            if self.due_keys() > self.due_max {
                self.reset(ResetReason::Slow);
            }
        }
    }

    /// Makes the feed send a checkpoint as soon as nothing is due.
    pub(super) fn request_checkpoint(&mut self) {
        self.owes_checkpoint = true;
    }

    pub(super) fn reset(&mut self, reason: ResetReason) {
        self.phase = Phase::Reset(reason);
        self.due = DueKeys::default();
    }

    /// Returns the next batch and its cost. `knows_all` is false while a change or an expiry may
    /// not have made its key due yet.
    pub(super) fn take_batch(
        &mut self,
        store: &Store,
        progress: &FeedProgress,
        knows_all: bool,
    ) -> Result<(FeedBatch, usize), ResetReason> {
        let mut batch = BatchBuilder {
            batch: FeedBatch::default(),
            cost: EXAMINED_COST,
            now: self.time_at(progress.now),
            stable: &progress.stable,
            shared: &progress.shared,
            collected_upto: store.recent_deletes().collected_upto(),
            values: self.query.values,
        };
        // A busy prefix must not stop the scan, nor a long scan let the due keys pile up.
        let is_scanning = matches!(self.phase, Phase::Scanning(_));
        let due_share = BATCH_COST_MAX / if is_scanning { 2 } else { 1 };
        while batch.cost < due_share
            && let Some(key) = self.due.pop()
        {
            let detail = Detail::with_values(batch.values);
            batch.add(&key, store.read(&key, batch.now, detail).as_ref());
        }
        self.scan(store, &mut batch);
        match self.phase {
            Phase::Reset(reason) => return Err(reason),
            Phase::Following if knows_all && self.due_keys() == 0 && self.owes_checkpoint => {
                self.owes_checkpoint = false;
                batch.batch.checkpoint = Some(FeedCheckpoint {
                    // Expiries have been noted only up to the present.
                    horizon: progress.horizon.min(progress.now),
                    witnesses: progress.witnesses,
                    unreachable: progress.unreachable,
                });
            }
            Phase::Following | Phase::Scanning(_) => {}
        }
        Ok((batch.batch, batch.cost))
    }

    /// Continues the scan until the batch is full.
    fn scan(&mut self, store: &Store, batch: &mut BatchBuilder<'_>) {
        let Phase::Scanning(position) = &mut self.phase else {
            return;
        };
        let start = position.clone();
        for key in store.keys_after(&self.query.prefix, start.as_ref().map_or("", Key::as_str)) {
            if batch.cost >= BATCH_COST_MAX {
                return;
            }
            batch.cost += EXAMINED_COST;
            *position = Some(key.clone());
            if self.range.contains(slot_of(key)) {
                batch.add_scanned(key, store, self.since);
            }
        }
        self.phase = Phase::Following;
        self.add_collected_deletes(store);
        // The search for collected deletes reads the store's whole record of them. Its cost keeps
        // one response from including many resumed feeds.
        batch.cost +=
            usize::from(self.since > Timestamp::ZERO) * store.recent_deletes().bytes() / 32;
    }

    /// Queues the keys whose tombstones above `since` have been collected. This comes after the
    /// scan, because the store may collect a tombstone before the scan has reached it.
    fn add_collected_deletes(&mut self, store: &Store) {
        if self.since == Timestamp::ZERO {
            return;
        }
        let Some(deleted) = store.recent_deletes().after(self.since) else {
            return self.reset(ResetReason::Old);
        };
        for key in deleted {
            if key.as_str().starts_with(&self.query.prefix) {
                self.make_due(key);
            }
        }
    }
}

/// A [`FeedBatch`] under construction, with its cost so far and the settings for reading keys.
struct BatchBuilder<'a> {
    batch: FeedBatch,
    cost: usize,
    now: Timestamp,
    stable: &'a Watermark,
    shared: &'a Watermark,
    collected_upto: Timestamp,
    values: bool,
}

impl BatchBuilder<'_> {
    /// Adds a key that the scan has found, if the client may not know its state. With a `since` of
    /// zero the scan is a *listing* of all keys, which leaves out the absent ones.
    fn add_scanned(&mut self, key: &Key, store: &Store, since: Timestamp) {
        let Some(version) = store.read(key, self.now, Detail::Outline) else {
            return;
        };
        if since == Timestamp::ZERO && version.value_at(self.now).is_none() {
            // A listing needs no event, but a later feed must not show the value again.
            self.batch.sent.record(&version, self.now);
        } else if version.changed_at(self.now) > since {
            let lacks_value = self.values && matches!(version.content, Content::Merged(_));
            let whole = lacks_value.then(|| store.read(key, self.now, Detail::Value));
            self.add(key, Some(&whole.flatten().unwrap_or(version)));
        }
    }

    /// Adds the current state of a key. `version` is `None` if the store has neither a value nor a
    /// tombstone for it.
    fn add(&mut self, key: &Key, version: Option<&Version>) {
        let value = version.and_then(|version| version.value_at(self.now));
        let mut metadata = Metadata::default();
        if let Some(version) = version {
            self.batch.sent.record(version, self.now);
            metadata.observe(version);
            metadata.timestamp = version.changed_at(self.now);
            metadata.prune(self.stable, |it, at| at <= self.shared.get(&it.member));
        } else {
            // After a repair, the store can have collected tombstones above the stable watermark.
            let base = self.stable.highest().max(self.collected_upto);
            self.batch.sent.writes.base = base;
            metadata.timestamp = base;
            Arc::make_mut(&mut metadata.deps).base = base;
        }
        metadata.read_token = token_at(key, version, self.now);
        let shown = value.filter(|_| self.values);
        self.cost += CHANGE_COST
            + key.as_str().len()
            + shown.map_or(0, Value::expanded_size)
            + DEPENDENCY_COST * metadata.deps.clock.len();
        self.batch.changes.push(KeyChange {
            key: key.clone(),
            state: value.map_or(KeyState::Absent, |_| KeyState::Present(shown.cloned())),
            metadata,
        });
    }
}

//! One feed: the keys of one shard that one watch still has to send.
//!
//! A new feed *scans* the store's key index in pages, for the keys that have changed since its
//! cursor. From the moment that the feed opens, every key that changes is also queued for sending
//! (it becomes *due*). The feed reads a key only when it sends the key, so the scan needs no
//! snapshot, and a key is never sent in an older state than before.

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

/// A feed stops adding keys to a batch once the batch's cost reaches this limit. The cost estimates
/// both the size in bytes and the work to build the batch. The limit therefore also keeps a feed
/// from blocking the other actors for long.
const BATCH_COST_MAX: usize = 256 << 10;
/// The cost that a batch is charged for each key that a scan examines.
const EXAMINED_COST: usize = 64;
/// The fixed cost that a batch is charged for each changed key. The key, the value and the
/// dependencies are charged separately.
const CHANGE_COST: usize = 192;
/// The cost that a batch is charged for each clock entry in a change's metadata.
const DEPENDENCY_COST: usize = 56;

/// The part of a replica's state that the replica's change feeds need. Use this value only with a
/// store that has applied all writes that the replica had applied when this value was made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedProgress {
    /// The ID under which the replica writes. The ID changes with the replica's shard range and
    /// generation. `None` if the replica serves no shard.
    pub writer: Option<Writer>,
    /// The time against which the feeds check whether keys have expired. Zero while the node waits
    /// for peers to confirm its wall clock.
    pub now: Timestamp,
    /// The latest plausible time. Any later timestamp must come from a wrong clock.
    pub time_limit: Timestamp,
    /// The stable watermark, up to which no member waits for more writes. Feeds use this watermark
    /// to drop old entries from the metadata of events.
    pub stable: Arc<Watermark>,
    /// Like the watermark `stable`, but also held back by the members for which the cluster has
    /// automatically stopped waiting, because those members may return.
    pub shared: Arc<Watermark>,
    /// The latest time at which any member found that old data had returned to the cluster; zero if
    /// that has never happened. Old data returns when a node rejoins after the cluster has stopped
    /// waiting for it (protocol §8).
    pub merge_mark: Timestamp,
    /// The GC horizon, up to which tombstones may have been discarded. Zero while the cluster
    /// merges the old data of a returned node, because that merge can still change old keys.
    pub horizon: Timestamp,
    /// The current generations (run IDs) of two of the shard's owners. Another replica uses these
    /// generations to check that it shares this replica's history.
    pub witnesses: Witnesses,
    /// The number of the shard's other owners from which the replica gets no writes.
    pub unreachable: usize,
}

/// A FIFO queue, without duplicates, of the changed keys that a feed has yet to send.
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
            // Free the capacity that a burst of changes has allocated.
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
    /// The feed has ended for this reason. The feed's next update tells the client to discard the
    /// client's copy of the keys.
    Reset(ResetReason),
}

/// The change feed of one watch for one shard: the keys that the feed has yet to send, and the
/// state of the feed's initial scan.
#[derive(Debug)]
pub(super) struct Feed {
    query: WatchQuery,
    range: ShardRange,
    /// The scan sends only the keys that have changed after this timestamp, which comes from the
    /// client's cursor. Zero if the scan lists all keys.
    since: Timestamp,
    /// An earlier feed has told the client that the values with deadlines up to this time have
    /// expired. This feed therefore treats those values as expired too.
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

    /// Returns the time against which the feed checks whether keys have expired. `now` is the
    /// replica's time.
    pub(super) fn time_at(&self, now: Timestamp) -> Timestamp {
        now.max(self.expired_upto)
    }

    /// True if the feed has something to send: scan results, changed keys, a checkpoint or a reset.
    pub(super) fn has_update(&self) -> bool {
        !matches!(self.phase, Phase::Following) || self.due_keys() > 0 || self.owes_checkpoint
    }

    /// Queues `key` to be sent, unless the key belongs to another shard. The key must have the
    /// feed's prefix. Resets the feed if too many keys are queued.
    pub(super) fn make_due(&mut self, key: &Key) {
        if !matches!(self.phase, Phase::Reset(_)) && self.range.contains(slot_of(key)) {
            self.due.push(key);
            if self.due_keys() > self.due_max {
                self.reset(ResetReason::Slow);
            }
        }
    }

    /// Makes the feed send a checkpoint as soon as no keys are queued. A checkpoint says that the
    /// client is up to date.
    pub(super) fn request_checkpoint(&mut self) {
        self.owes_checkpoint = true;
    }

    pub(super) fn reset(&mut self, reason: ResetReason) {
        self.phase = Phase::Reset(reason);
        self.due = DueKeys::default();
    }

    /// Returns the next batch and its cost. `knows_all` is false while some changed or expired key
    /// may not have been queued in the feed yet. The batch then has no checkpoint.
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
        // During the scan, queued keys get half of the batch and the scan gets the rest. Frequent
        // changes then cannot stall the scan, and a long scan cannot let the queue grow unchecked.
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
                    // The horizon promises that all changes up to it have been sent. Cap it at the
                    // current time, because keys that expire later have not been queued yet.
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
        // A resumed feed reads the store's whole list of recent deletes. Charge the batch for that
        // work, so that one response cannot include many resumed feeds.
        batch.cost +=
            usize::from(self.since > Timestamp::ZERO) * store.recent_deletes().bytes() / 32;
    }

    /// Queues the keys that were deleted after `since` and whose tombstones the store has already
    /// discarded. This must run after the scan, because the store may discard a tombstone before
    /// the scan reaches it.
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
    /// Adds a key that the scan has found, if the client may not know the key's current state. If
    /// `since` is zero, the client has no keys yet, so deleted and expired keys are left out.
    fn add_scanned(&mut self, key: &Key, store: &Store, since: Timestamp) {
        let Some(version) = store.read(key, self.now, Detail::Outline) else {
            return;
        };
        if since == Timestamp::ZERO && version.value_at(self.now).is_none() {
            // The client does not have this key, so the client needs no event. Still record the
            // key's version, so that a later feed cannot show the deleted or expired value.
            self.batch.sent.record(&version, self.now);
        } else if version.changed_at(self.now) > since {
            let lacks_value = self.values && matches!(version.content, Content::Merged(_));
            let whole = lacks_value.then(|| store.read(key, self.now, Detail::Value));
            self.add(key, Some(&whole.flatten().unwrap_or(version)));
        }
    }

    /// Adds the current state of a key. `version` is `None` if the store has neither a value nor a
    /// tombstone for the key.
    fn add(&mut self, key: &Key, version: Option<&Version>) {
        let value = version.and_then(|version| version.value_at(self.now));
        let mut metadata = Metadata::default();
        if let Some(version) = version {
            self.batch.sent.record(version, self.now);
            metadata.observe(version);
            metadata.timestamp = version.changed_at(self.now);
            metadata.prune(self.stable, |it, at| at <= self.shared.get(&it.member));
        } else {
            // The key's tombstone is gone, so the metadata must cover every discarded tombstone.
            // After a repair, some discarded tombstones can be above the stable watermark.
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

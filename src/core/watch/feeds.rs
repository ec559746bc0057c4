//! All feeds of one replica, and the readers that poll them.
//!
//! The caller has three duties. It reports the replica's progress, and calls [`Feeds::pulse`] every
//! [`PULSE_MS`]. It calls [`Feeds::catch_up`] after each change to the store. It delays the
//! response to each reader's poll until [`Feeds::is_answer_due`] returns true. Processing a changed
//! key takes one lookup for each distinct length of a watched prefix, and one for each feed that
//! watches the key.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::cursor::{Cursor, WatchQuery};
use super::feed::{Feed, FeedProgress};
use super::update::{FeedId, FeedPoll, FeedUpdate, ReaderId, ResetReason};
use crate::core::Millis;
use crate::core::accounting::meter::WorkMeter;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::store::{ExpiryScan, Store};

/// The time between two calls of [`Feeds::pulse`].
pub const PULSE_MS: Millis = 100;
/// Each feed sends a checkpoint once in this many calls of [`Feeds::pulse`], and a waiting poll is
/// answered after the same number of calls. The feeds take turns, so that many idle watches cause
/// no burst of work.
const CHECKPOINT_PULSES: u64 = 10;
/// A reader that has not polled for this many calls of [`Feeds::pulse`] is dropped with its feeds.
/// A feed that no reader has ever polled is dropped after the same time.
const LEASE_PULSES: u64 = 100;
/// The limit on the total cost (roughly the bytes) of the batches in one poll response. The last
/// batch may exceed the limit.
const RESPONSE_COST_MAX: usize = 512 << 10;
/// If the store has more than this many changed keys that are not yet queued in the feeds, all
/// feeds are reset.
const CHANGES_MAX: usize = 100_000;

/// The limits of a replica's feeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeedLimits {
    /// The maximum number of open feeds. Requests for more are refused.
    pub feeds: usize,
    /// The maximum number of changed keys that one feed may have waiting to be sent. Above this
    /// limit, the feed resets its watch.
    pub due_keys: usize,
    /// The maximum number of keys waiting to be sent in all feeds together. Above this limit, the
    /// feeds with the longest queues reset their watches.
    pub due_keys_in_all: usize,
}

/// The reason why no feed was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenError {
    /// The replica cannot resume from the cursor. The client can still start the watch from the
    /// beginning.
    Reset(ResetReason),
    /// The replica serves no shard, or has not built its key index yet.
    NotReady,
    /// The replica has as many feeds as it may have.
    Full,
}

/// An open feed, and the reader that polls it.
#[derive(Debug)]
struct Subscription {
    feed: Feed,
    opened_at: u64,
    /// The reader that polls this feed. `None` until a poll has asked for the feed.
    reader: Option<ReaderId>,
    /// True if the reader has asked for the feed's next update, and the feed is not in the reader's
    /// `ready` queue yet.
    is_wanted: bool,
}

/// The state of one reader, which polls this replica for all watches of one HTTP worker.
#[derive(Debug, Default)]
struct Reader {
    /// The feeds that the reader has asked for and that have an update or have ended.
    ready: VecDeque<FeedId>,
    polled_at: u64,
    /// One more than the highest poll number received so far.
    next_number: u64,
    /// The number of a poll that has not arrived yet, although a later poll has. One such number
    /// suffices, because at most two polls are in flight.
    overtaken: Option<u64>,
}

impl Reader {
    /// Records the sequence number of a poll. Returns false if the poll is a duplicate.
    fn accept_number(&mut self, number: u64) -> bool {
        if number < self.next_number {
            return self.overtaken.take_if(|it| *it == number).is_some();
        }
        if number > self.next_number {
            self.overtaken = Some(number - 1);
        }
        self.next_number = number.saturating_add(1);
        true
    }
}

type Readers = BTreeMap<ReaderId, Reader>;

/// The change feeds that one replica serves for watches, and the readers that poll them.
#[derive(Debug)]
pub struct Feeds {
    subscriptions: BTreeMap<FeedId, Subscription>,
    /// An index of the feeds, first by the length of their key prefix and then by the prefix
    /// itself.
    by_prefix: BTreeMap<usize, BTreeMap<String, BTreeSet<FeedId>>>,
    readers: Readers,
    /// The replica's latest state; `None` until the first call of [`Feeds::advance`]. Its `now` and
    /// `merge_mark` never decrease, except that `now` is set back if it came from a wrong clock.
    progress: Option<FeedProgress>,
    expiries: ExpiryScan,
    pulses: u64,
    last_id: u64,
    limits: FeedLimits,
}

impl Feeds {
    /// Returns an empty set of feeds. Feed and reader IDs count up from `first_id`. That value must
    /// be far from the IDs of the node's earlier runs, so that no ID is reused.
    pub fn new(limits: FeedLimits, first_id: u64) -> Self {
        Self {
            subscriptions: BTreeMap::new(),
            by_prefix: BTreeMap::new(),
            readers: Readers::new(),
            progress: None,
            expiries: ExpiryScan::default(),
            pulses: 0,
            last_id: first_id,
            limits,
        }
    }

    /// True if there are no feeds and no readers. Key changes and calls of [`Feeds::pulse`] then
    /// have no effect.
    pub fn is_idle(&self) -> bool {
        self.subscriptions.is_empty() && self.readers.is_empty()
    }

    /// Returns the number of open feeds.
    pub fn count(&self) -> usize {
        self.subscriptions.len()
    }

    /// Returns the largest number of unsent keys that any feed has queued.
    pub fn longest_backlog(&self) -> usize {
        let backlogs = self.subscriptions.values().map(|it| it.feed.due_keys());
        backlogs.max().unwrap_or_default()
    }

    /// Records the replica's latest state. Also starts to queue the keys that have expired since
    /// the last call, in the feeds that watch them.
    pub fn advance(&mut self, mut progress: FeedProgress, store: &Store) {
        self.note_merge(progress.merge_mark);
        if let Some(previous) = self.progress.take() {
            if previous.writer != progress.writer {
                self.close_where(|_| true);
            }
            if previous.now > progress.time_limit {
                self.reset_all(ResetReason::WrongClock);
                self.expiries = ExpiryScan::starting_at(progress.now);
            } else {
                progress.now = progress.now.max(previous.now);
            }
            progress.merge_mark = previous.merge_mark;
        }
        if self.subscriptions.is_empty() {
            self.expiries = ExpiryScan::starting_at(progress.now);
        }
        self.progress = Some(progress);
        self.note_expiries(store);
    }

    /// Queues the changed and the expired keys in their feeds, as far as the store's work budget
    /// for this step allows.
    pub fn catch_up(&mut self, store: &mut Store) {
        if store.changed_keys().count() > CHANGES_MAX {
            store.changed_keys_mut().clear();
            self.reset_all(ResetReason::Slow);
        }
        // Handle expiries first, so that a steady stream of changes cannot use up the work budget
        // before them.
        self.note_expiries(store);
        while !store.meter().is_spent()
            && let Some(change) = store.changed_keys_mut().pop()
        {
            self.note_change(&change.key, change.visible_from, store.meter());
        }
    }

    fn note_expiries(&mut self, store: &Store) {
        let now = self.now();
        while !store.meter().is_spent()
            && let Some(keys) = self.expiries.next_keys(now, store)
        {
            for key in &keys {
                self.note_change(key, Timestamp::ZERO, store.meter());
            }
        }
    }

    fn now(&self) -> Timestamp {
        self.progress.as_ref().map_or(Timestamp::ZERO, |it| it.now)
    }

    /// Returns the time up to which the store may remove expired values. The feeds have not yet
    /// found the keys that expire later. The feeds would miss an expiry if the store removed the
    /// value first.
    pub fn removable_upto(&self) -> Timestamp {
        if self.subscriptions.is_empty() {
            Timestamp::MAX
        } else {
            self.expiries.found_upto()
        }
    }

    /// Resets all feeds if `mark` is new. `mark` is the latest time at which old data returned to
    /// the cluster, for example with a forgotten node. Such data can undo a delete, so call this
    /// method before the store applies the data.
    pub fn note_merge(&mut self, mark: Timestamp) {
        if let Some(progress) = self.progress.as_mut().filter(|it| mark > it.merge_mark) {
            progress.merge_mark = mark;
            self.reset_all(ResetReason::Merge);
        }
    }

    /// Queues `key` to be sent by each feed that watches the key. `visible_from` is the time from
    /// which readers can see the change. A feed whose current time is earlier is skipped.
    fn note_change(&mut self, key: &Key, visible_from: Timestamp, meter: &WorkMeter) {
        let now = self.now();
        meter.count_scan(8 * self.by_prefix.len());
        let text = key.as_str();
        for (length, prefixes) in self.by_prefix.range(..=text.len()) {
            let followers = text.get(..*length).and_then(|start| prefixes.get(start));
            for id in followers.into_iter().flatten() {
                if let Some(subscription) = self.subscriptions.get_mut(id)
                    && subscription.feed.time_at(now) >= visible_from
                {
                    meter.count_keys(1);
                    subscription.feed.make_due(key);
                    subscription.enqueue_if_ready(*id, &mut self.readers);
                }
            }
        }
    }

    /// Opens a feed for the replica's shard. The replica must already have checked that the
    /// cursor's [dependencies](Cursor::dependencies) are met.
    ///
    /// # Errors
    /// [`OpenError`] if no feed was opened.
    pub fn open(
        &mut self,
        query: WatchQuery,
        cursor: &Cursor,
        store: &Store,
    ) -> Result<FeedId, OpenError> {
        let progress = self.progress.as_ref().filter(|_| store.has_index());
        let serving = progress.and_then(|it| Some((it, it.writer?.range)));
        let (progress, range) = serving.ok_or(OpenError::NotReady)?;
        if let Some(reason) = reset_reason(cursor, progress, store) {
            return Err(OpenError::Reset(reason));
        }
        if self.count() >= self.limits.feeds {
            return Err(OpenError::Full);
        }
        let id = FeedId(self.next_id());
        let prefixes = self.by_prefix.entry(query.prefix.len()).or_default();
        prefixes.entry(query.prefix.clone()).or_default().insert(id);
        let subscription = Subscription {
            feed: Feed::new(query, range, cursor, self.limits.due_keys),
            opened_at: self.pulses,
            reader: None,
            is_wanted: false,
        };
        self.subscriptions.insert(id, subscription);
        Ok(id)
    }

    /// Records a poll, and returns its reader. Returns `None` if the reader is unknown, or the poll
    /// is a duplicate.
    pub fn poll(&mut self, poll: &FeedPoll) -> Option<ReaderId> {
        let reader = poll.reader.unwrap_or_else(|| self.add_reader());
        let state = self.readers.get_mut(&reader)?;
        if !state.accept_number(poll.number) {
            return None;
        }
        state.polled_at = self.pulses;
        for id in &poll.closed {
            self.remove(*id);
        }
        for id in &poll.wanted {
            // Only the feed's first reader may use the feed. If a reader's first poll arrives
            // twice, the two copies create two readers that ask for the same feeds.
            let subscription = self.subscriptions.get_mut(id);
            let own = subscription.filter(|it| it.reader.is_none_or(|owner| owner == reader));
            if let Some(subscription) = own {
                subscription.reader = Some(reader);
                subscription.is_wanted = true;
                subscription.enqueue_if_ready(*id, &mut self.readers);
            } else {
                enqueue(*id, Some(reader), &mut self.readers);
            }
        }
        Some(reader)
    }

    /// True if the reader has updates, or its poll has waited for a second.
    pub fn is_answer_due(&self, reader: ReaderId) -> bool {
        self.readers.get(&reader).is_none_or(|reader| {
            !reader.ready.is_empty() || self.pulses - reader.polled_at >= CHECKPOINT_PULSES
        })
    }

    /// Returns updates from the feeds that the reader has asked for, as many as fit into one
    /// response.
    pub fn take_updates(&mut self, reader: ReaderId, store: &Store) -> Vec<(FeedId, FeedUpdate)> {
        let mut updates = Vec::new();
        let mut total_cost = 0;
        let knows_all =
            store.changed_keys().count() == 0 && self.expiries.found_upto() >= self.now();
        while total_cost < RESPONSE_COST_MAX
            && let Some(id) = (self.readers.get_mut(&reader)).and_then(|it| it.ready.pop_front())
        {
            let subscription = self.subscriptions.get_mut(&id);
            let own = subscription.filter(|it| it.reader == Some(reader));
            let open = own.zip(self.progress.as_ref());
            let batch = open.map(|(it, progress)| it.feed.take_batch(store, progress, knows_all));
            let update = match batch {
                Some(Ok((batch, cost))) => {
                    total_cost += cost;
                    FeedUpdate::Batch(batch)
                }
                Some(Err(reason)) => {
                    self.remove(id);
                    FeedUpdate::Reset(reason)
                }
                None => FeedUpdate::Ended,
            };
            updates.push((id, update));
        }
        updates
    }

    /// Drops a reader and its feeds. Call it if a response did not reach the reader.
    pub fn drop_reader(&mut self, reader: ReaderId) {
        self.readers.remove(&reader);
        self.close_where(|subscription| subscription.reader == Some(reader));
    }

    /// Runs the periodic work. Asks a tenth of the feeds for a checkpoint, and drops abandoned
    /// readers and feeds.
    pub fn pulse(&mut self) {
        self.pulses += 1;
        self.limit_due_keys();
        let turn = self.pulses % CHECKPOINT_PULSES;
        for (id, subscription) in &mut self.subscriptions {
            if id.0 % CHECKPOINT_PULSES == turn {
                subscription.feed.request_checkpoint();
                subscription.enqueue_if_ready(*id, &mut self.readers);
            }
        }
        let Some(expired) = self.pulses.checked_sub(LEASE_PULSES).filter(|_| turn == 0) else {
            return;
        };
        let silent = self.readers.iter().filter(|it| it.1.polled_at <= expired);
        for reader in silent.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.drop_reader(reader);
        }
        self.close_where(|it| it.reader.is_none() && it.opened_at <= expired);
    }

    /// Enforces the limit on the unsent keys of all feeds together, by resetting the feeds with the
    /// longest queues first.
    fn limit_due_keys(&mut self) {
        let backlogs = self.subscriptions.values().map(|it| it.feed.due_keys());
        let mut total: usize = backlogs.sum();
        if total <= self.limits.due_keys_in_all {
            return;
        }
        let mut feeds: Vec<_> = self.subscriptions.iter_mut().collect();
        feeds.sort_by_key(|(_, it)| it.feed.due_keys());
        while total > self.limits.due_keys_in_all
            && let Some((id, subscription)) = feeds.pop()
        {
            total -= subscription.feed.due_keys();
            subscription.feed.reset(ResetReason::Slow);
            subscription.enqueue_if_ready(*id, &mut self.readers);
        }
    }

    fn next_id(&mut self) -> u64 {
        self.last_id = self.last_id.wrapping_add(1);
        self.last_id
    }

    fn add_reader(&mut self) -> ReaderId {
        let id = ReaderId(self.next_id());
        self.readers.insert(id, Reader::default());
        id
    }

    fn reset_all(&mut self, reason: ResetReason) {
        for (id, subscription) in &mut self.subscriptions {
            subscription.feed.reset(reason);
            subscription.enqueue_if_ready(*id, &mut self.readers);
        }
    }

    /// Removes the feeds that meet `condition`. A reader learns that a feed has ended when the
    /// reader asks for the feed's next update.
    fn close_where(&mut self, condition: impl Fn(&Subscription) -> bool) {
        let matching = self.subscriptions.iter().filter(|it| condition(it.1));
        for id in matching.map(|(id, _)| *id).collect::<Vec<_>>() {
            if let Some(closed) = self.remove(id).filter(|closed| closed.is_wanted) {
                enqueue(id, closed.reader, &mut self.readers);
            }
        }
    }

    fn remove(&mut self, id: FeedId) -> Option<Subscription> {
        let subscription = self.subscriptions.remove(&id)?;
        let prefix = subscription.feed.prefix();
        let prefixes = self.by_prefix.get_mut(&prefix.len())?;
        let followers = prefixes.get_mut(prefix)?;
        followers.remove(&id);
        if followers.is_empty() {
            prefixes.remove(prefix);
        }
        if prefixes.is_empty() {
            self.by_prefix.remove(&prefix.len());
        }
        Some(subscription)
    }
}

impl Subscription {
    fn enqueue_if_ready(&mut self, id: FeedId, readers: &mut Readers) {
        if self.is_wanted && self.feed.has_update() {
            self.is_wanted = false;
            enqueue(id, self.reader, readers);
        }
    }
}

fn enqueue(feed: FeedId, reader: Option<ReaderId>, readers: &mut Readers) {
    if let Some(reader) = reader.and_then(|reader| readers.get_mut(&reader)) {
        reader.ready.push_back(feed);
    }
}

/// Returns the reason why a feed cannot resume from `cursor`, or `None` if it can. A feed cannot
/// resume if a scan of `store` would miss changes that the client lacks.
fn reset_reason(cursor: &Cursor, progress: &FeedProgress, store: &Store) -> Option<ResetReason> {
    if cursor.is_start() {
        None
    } else if cursor.since < progress.merge_mark {
        Some(ResetReason::Merge)
    } else if cursor.sent.expired_upto.max(cursor.since) > progress.time_limit {
        Some(ResetReason::WrongClock)
    } else if cursor.since < store.recent_deletes().complete_after() {
        Some(ResetReason::Old)
    } else {
        None
    }
}

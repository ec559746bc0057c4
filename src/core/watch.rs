//! Watches: streams of the changes to the keys under a prefix. A client can resume a watch at any
//! node (protocol §19).
//!
//! A watch sends the current states of changed keys instead of a log of every write (ADR 20). It
//! has one *feed* for each shard, at one of the shard's owners. A feed holds only the keys that are
//! *due*: changed, and not sent yet. It reads a key's current version when it sends the key, so a
//! slow client skips intermediate states and costs little memory. The node that serves the client
//! merges the feeds, and gives each event a [`Cursor`].
//!
//! Invariants:
//! - Every change at or below the cursor's timestamp `since` has been sent. Any replica can find
//!   the later changes: each is either still in its store, or in its record of recently deleted
//!   keys.
//! - The cursor names every write above `since` that was sent. A replica opens a feed only if it
//!   has these writes, so the client never gets an older version of a key after a newer one.
//! - If a replica cannot prove that it has the history from which the cursor was issued, the watch
//!   is *reset*: the client discards its copy and gets all keys again.
//!
//! Start with the module `cursor`, which defines the position of a watch. At an owner, `feed`
//! implements one feed and `feeds` manages all of them. At the client's node, `merge` combines the
//! feeds' batches. `update` defines the messages between the two nodes. The rules for a cursor that
//! depend on vector clocks and membership are in `core::replica::admission::watching`.

mod cursor;
mod feed;
mod feeds;
mod merge;
mod update;

pub use self::cursor::{Cursor, MalformedCursor, RunId, SentWrites, WatchQuery, Witnesses};
pub use self::feed::FeedProgress;
pub use self::feeds::{FeedLimits, Feeds, OpenError, PULSE_MS};
pub use self::merge::{WatchEvent, WatchMerge, WatchUpdate};
pub use self::update::{
    FeedBatch, FeedCheckpoint, FeedId, FeedPoll, FeedUpdate, KeyChange, KeyState, PollResponse,
    ReaderId, ResetReason,
};

#[cfg(test)]
mod tests {
    //! Tests of the feeds over a store, and of the merge of several feeds.

    mod cursors;
    mod following;
    mod readers;
    mod resuming;

    use std::sync::Arc;

    use super::*;
    use crate::core::clock::watermark::Watermark;
    use crate::core::id::Key;
    use crate::core::id::timestamp::Timestamp;
    use crate::core::store::Store;
    use crate::core::testing::{member, write_id, writer};
    use crate::core::write::{Content, Value, Version, Write};

    const LIMITS: FeedLimits = FeedLimits {
        feeds: 20,
        due_keys: 5,
        due_keys_in_all: 1_000_000,
    };

    fn at(ms: u64) -> Timestamp {
        Timestamp::from_ms(ms)
    }

    fn key(name: &str) -> Key {
        Key::new(name).unwrap()
    }

    fn query(prefix: &str) -> WatchQuery {
        WatchQuery {
            prefix: prefix.to_owned(),
            values: true,
        }
    }

    fn witnesses(n: u16) -> Witnesses {
        [writer(n).generation.into(); 2]
    }

    fn since(ms: u64) -> Cursor {
        Cursor {
            since: at(ms),
            sent: SentWrites::default(),
            witnesses: vec![witnesses(1)],
        }
    }

    /// Returns member 1's write at `ms`.
    fn write(name: &str, ms: u64, content: Content) -> Write {
        let version = Version {
            id: write_id(1, ms),
            deps: Arc::default(),
            content,
        };
        Write {
            key: key(name),
            version: Arc::new(version),
        }
    }

    fn number(ms: u64) -> Value {
        Value::new(&ms.to_string()).unwrap()
    }

    /// Describes a put as `key=value`, and a delete as `-key`.
    fn describe(batch: &FeedBatch) -> Vec<String> {
        let describe = |change: &KeyChange| match &change.state {
            KeyState::Present(value) => {
                let value = value.as_ref().map_or("", Value::json);
                format!("{}={value}", change.key.as_str())
            }
            KeyState::Absent => format!("-{}", change.key.as_str()),
        };
        batch.changes.iter().map(describe).collect()
    }

    /// A store with its feeds and one reader, driven as the `Store` actor drives them.
    struct Owner {
        store: Store,
        feeds: Feeds,
        progress: FeedProgress,
        reader: ReaderId,
        polls: u64,
    }

    impl Owner {
        fn new() -> Self {
            let mut store = Store::default();
            let snapshot = store.begin_index();
            store.install_index(snapshot.build_index());
            store.changed_keys_mut().set_enabled(true);
            let progress = FeedProgress {
                writer: Some(writer(1)),
                now: at(1),
                time_limit: at(100_000),
                stable: Arc::default(),
                shared: Arc::default(),
                merge_mark: Timestamp::ZERO,
                horizon: Timestamp::ZERO,
                witnesses: witnesses(1),
                unreachable: 0,
            };
            let mut feeds = Feeds::new(LIMITS, 0);
            feeds.advance(progress.clone(), &store);
            let reader = feeds.poll(&FeedPoll::default()).unwrap();
            Self {
                store,
                feeds,
                progress,
                reader,
                polls: 1,
            }
        }

        fn apply(&mut self, write: Write) {
            self.store.apply(write);
            self.note_changes();
        }

        fn note_changes(&mut self) {
            self.feeds.catch_up(&mut self.store);
        }

        /// Writes the value `ms` at `ms`.
        fn put(&mut self, name: &str, ms: u64) {
            self.apply(write(name, ms, Content::Value(number(ms))));
        }

        fn put_until(&mut self, name: &str, ms: u64, deadline_ms: u64) {
            let content = Content::Expiring(number(ms), at(deadline_ms));
            self.apply(write(name, ms, content));
        }

        fn delete(&mut self, name: &str, ms: u64) {
            self.apply(write(name, ms, Content::Tombstone));
        }

        fn change_progress(&mut self, change: impl FnOnce(&mut FeedProgress)) {
            change(&mut self.progress);
            self.feeds.advance(self.progress.clone(), &self.store);
        }

        /// Sets the time and the GC horizon, and collects the garbage up to the horizon.
        fn tick(&mut self, now_ms: u64, horizon_ms: u64) {
            self.change_progress(|progress| {
                progress.now = at(now_ms);
                progress.horizon = at(horizon_ms);
                progress.stable = Arc::new(Watermark::from_iter([(member(1), at(horizon_ms))]));
                progress.shared = progress.stable.clone();
            });
            self.store.recent_deletes_mut().advance(now_ms);
            self.store.expire(at(horizon_ms));
            self.store.collect_tombstones(at(horizon_ms));
        }

        /// Lets a second pass, so that every feed owes a checkpoint.
        fn second(&mut self) {
            (0..1_000 / PULSE_MS).for_each(|_| self.feeds.pulse());
        }

        fn open(&mut self, prefix: &str, cursor: &Cursor) -> Result<FeedId, OpenError> {
            self.feeds.open(query(prefix), cursor, &self.store)
        }

        /// Opens a feed from the start, and reads its listing.
        fn follow(&mut self, prefix: &str) -> FeedId {
            let feed = self.open(prefix, &Cursor::default()).unwrap();
            self.drain(feed);
            feed
        }

        /// Returns the reader's next poll, without requests.
        fn next_poll(&mut self) -> FeedPoll {
            self.polls += 1;
            FeedPoll {
                reader: Some(self.reader),
                number: self.polls - 1,
                ..FeedPoll::default()
            }
        }

        fn want(&mut self, feeds: &[FeedId]) {
            let poll = FeedPoll {
                wanted: feeds.to_vec(),
                ..self.next_poll()
            };
            assert_eq!(self.feeds.poll(&poll), Some(self.reader));
        }

        fn updates(&mut self) -> Vec<(FeedId, FeedUpdate)> {
            self.feeds.take_updates(self.reader, &self.store)
        }

        /// Takes the feed's next update, if it has one. Otherwise the feed stays wanted.
        fn next(&mut self, feed: FeedId) -> Option<FeedUpdate> {
            let mut updates = self.updates();
            if updates.is_empty() {
                self.want(&[feed]);
                updates = self.updates();
            }
            assert!(updates.len() <= 1 && updates.iter().all(|(id, _)| *id == feed));
            updates.pop().map(|(_, update)| update)
        }

        fn batch(&mut self, feed: FeedId) -> FeedBatch {
            match self.next(feed) {
                Some(FeedUpdate::Batch(batch)) => batch,
                other => panic!("expected a batch, got {other:?}"),
            }
        }

        /// Describes all changes that the feed has to send.
        fn drain(&mut self, feed: FeedId) -> Vec<String> {
            let batches = std::iter::from_fn(|| self.next(feed)).map(|update| match update {
                FeedUpdate::Batch(batch) => batch,
                other => panic!("expected a batch, got {other:?}"),
            });
            batches.flat_map(|batch| describe(&batch)).collect()
        }

        fn resume(&mut self, cursor: &Cursor) -> Vec<String> {
            let feed = self.open("", cursor).unwrap();
            self.drain(feed)
        }
    }

    const NOTHING: [&str; 0] = [];
}

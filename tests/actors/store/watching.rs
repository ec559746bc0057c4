//! The feeds of watches: opening them, and the polls that wait for their updates.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use causet::core::gate::ClientOutcome;
use causet::core::id::timestamp::Timestamp;
use causet::core::request::ClientRefusal;
use causet::core::store::RepairPage;
use causet::core::watch::{
    Cursor, FeedId, FeedPoll, FeedProgress, FeedUpdate, PollResponse, ReaderId, ResetReason,
    SentWrites, WatchQuery,
};
use causet::messages::causality::ClientReply;
use causet::messages::store::{
    AdvanceFeeds, ApplyPage, AwaitChanges, FindKeys, OpenFeed, PollFeeds, ReadWatchStamp,
};
use tokio::sync::oneshot;

use super::{Fixture, collect_upto};
use crate::builders::{at, delete, generation, key, put, put_expiring, writer};
use crate::support::{answered, in_virtual_time, pass};

fn progress(now_ms: u64) -> FeedProgress {
    FeedProgress {
        writer: Some(writer(1)),
        now: at(now_ms),
        time_limit: Timestamp::MAX,
        stable: Arc::default(),
        shared: Arc::default(),
        merge_mark: Timestamp::ZERO,
        horizon: Timestamp::ZERO,
        witnesses: [generation(1).into(); 2],
        unreachable: 0,
    }
}

fn updates(response: PollResponse) -> Vec<FeedUpdate> {
    let PollResponse::Updates(_, updates) = response else {
        panic!("the reader is unknown");
    };
    updates.into_iter().map(|(_, update)| update).collect()
}

fn changed_keys(response: PollResponse) -> Vec<String> {
    let changes = updates(response)
        .into_iter()
        .flat_map(|update| match update {
            FeedUpdate::Batch(batch) => batch.changes,
            other => panic!("expected a batch, got {other:?}"),
        });
    changes.map(|it| it.key.as_str().to_owned()).collect()
}

impl Fixture {
    async fn open_feed(&self, cursor: Cursor) -> ClientOutcome {
        let response = self.actor.ask(|sender| OpenFeed {
            query: WatchQuery::default(),
            cursor,
            progress: progress(1),
            reply: ClientReply::new(sender),
        });
        response.await.outcome
    }

    fn poll(&self, reader: Option<ReaderId>, wanted: &[FeedId]) -> oneshot::Receiver<PollResponse> {
        // A reader's numbers only have to increase.
        static POLLS: AtomicU64 = AtomicU64::new(0);
        let poll = FeedPoll {
            reader,
            number: POLLS.fetch_add(1, Ordering::Relaxed),
            wanted: wanted.to_vec(),
            closed: Vec::new(),
        };
        self.actor.request(|reply| PollFeeds { poll, reply })
    }

    /// Opens a feed for all keys, and reads its listing.
    async fn follow(&self) -> (Option<ReaderId>, FeedId) {
        let ClientOutcome::FeedOpened(feed) = self.open_feed(Cursor::default()).await else {
            panic!("no feed was opened");
        };
        let PollResponse::Updates(reader, _) = self.poll(None, &[feed]).await.unwrap() else {
            panic!("no reader was added");
        };
        (Some(reader), feed)
    }

    fn advance(&self, now_ms: u64) {
        let progress = progress(now_ms);
        let uptime = now_ms;
        self.actor.tell(AdvanceFeeds { progress, uptime });
    }
}

#[test]
fn a_waiting_poll_is_answered_at_once_by_a_local_write_a_push_a_repair_and_an_expiry() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put_expiring("expiring", 1, 50)]);
        let (reader, feed) = store.follow().await;
        let repair = || {
            let page = RepairPage {
                writes: vec![put("repaired", 4)],
                ..RepairPage::default()
            };
            store.actor.tell(ApplyPage { page });
        };
        let causes: [(&str, &dyn Fn()); 4] = [
            ("local", &|| drop(store.begin_write(put("local", 2)))),
            ("pushed", &|| store.apply([put("pushed", 3)])),
            ("repaired", &repair),
            ("expiring", &|| store.advance(50)),
        ];
        for (name, cause) in causes {
            let mut poll = store.poll(reader, &[feed]);
            pass(1).await;
            assert!(answered(&mut poll).is_none());
            cause();
            pass(1).await;
            assert_eq!(changed_keys(answered(&mut poll).unwrap()), [name]);
        }
    });
}

#[test]
fn a_second_poll_replaces_the_first_and_gets_a_checkpoint_within_a_second() {
    in_virtual_time(async {
        let store = Fixture::new();
        let (reader, feed) = store.follow().await;
        let first = store.poll(reader, &[feed]);
        let mut second = store.poll(reader, &[]);
        assert_eq!(updates(first.await.unwrap()), []);
        pass(1_050).await;
        let updates = updates(answered(&mut second).unwrap());
        assert!(matches!(&updates[..], [FeedUpdate::Batch(it)] if it.checkpoint.is_some()));
        assert_eq!(store.metrics.feeds.get(), 1);
    });
}

#[test]
fn a_reader_that_misses_a_response_loses_its_feeds() {
    in_virtual_time(async {
        let store = Fixture::new();
        let (reader, feed) = store.follow().await;
        drop(store.poll(reader, &[feed]));
        store.apply([put("k", 1)]);
        let response = store.poll(reader, &[feed]).await.unwrap();
        assert_eq!(response, PollResponse::UnknownReader);
        pass(200).await;
        assert_eq!(store.metrics.feeds.get(), 0);

        let (reader, feed) = store.follow().await;
        store.apply([put("later", 2)]);
        let response = store.poll(reader, &[feed]).await.unwrap();
        assert_eq!(changed_keys(response), ["later"], "tracking has resumed");
    });
}

#[test]
fn returning_data_resets_a_feed_before_the_feed_can_send_it() {
    in_virtual_time(async {
        let store = Fixture::new();
        let (reader, feed) = store.follow().await;
        let poll = store.poll(reader, &[feed]);
        let page = RepairPage {
            writes: vec![put("late", 1)],
            merge_mark: at(9),
            ..RepairPage::default()
        };
        store.actor.tell(ApplyPage { page });
        let reset = FeedUpdate::Reset(ResetReason::Merge);
        assert_eq!(updates(poll.await.unwrap()), [reset]);
    });
}

#[test]
fn collected_deletes_are_kept_for_a_minute_apart_from_the_tombstones() {
    in_virtual_time(async {
        let store = Fixture::new();
        let cursor = Cursor {
            since: at(1),
            sent: SentWrites::default(),
            witnesses: vec![progress(1).witnesses],
        };
        store.apply([delete("k", 2)]);
        store.actor.tell(collect_upto(5));
        store.advance(59_999);
        let outcome = store.open_feed(cursor.clone()).await;
        assert!(matches!(outcome, ClientOutcome::FeedOpened(_)));
        assert_eq!(store.metrics.tombstones.get(), 0);
        assert!(store.metrics.recent_deletes_bytes.get() > 0);
        store.advance(60_000);
        let outcome = store.open_feed(cursor).await;
        assert!(matches!(
            outcome,
            ClientOutcome::CursorRejected(ResetReason::Old)
        ));
    });
}

#[test]
fn a_feed_beyond_the_limit_is_refused() {
    in_virtual_time(async {
        let store = Fixture::new();
        for _ in 0..4 {
            store.follow().await;
        }
        let outcome = store.open_feed(Cursor::default()).await;
        assert!(matches!(
            outcome,
            ClientOutcome::Refused(ClientRefusal::Overloaded)
        ));
    });
}

#[test]
fn the_longest_feeds_are_reset_when_all_together_have_too_many_due_keys() {
    in_virtual_time(async {
        let store = Fixture::new();
        let mut feeds = Vec::new();
        for _ in 0..2 {
            let ClientOutcome::FeedOpened(feed) = store.open_feed(Cursor::default()).await else {
                panic!("expected a feed");
            };
            feeds.push(feed);
        }
        store.apply((0..7).map(|number| put(&number.to_string(), 1)));
        pass(101).await;
        let updates = updates(store.poll(None, &feeds).await.unwrap());
        let is_reset = |it: &FeedUpdate| *it == FeedUpdate::Reset(ResetReason::Slow);
        assert_eq!(
            updates.iter().map(is_reset).collect::<Vec<_>>(),
            [false, true]
        );
    });
}

#[test]
fn an_awaited_key_signals_its_next_local_write_push_or_repair_and_no_other() {
    in_virtual_time(async {
        let store = Fixture::new();
        let repair = || {
            let page = RepairPage {
                writes: vec![put("jobs", 4)],
                ..RepairPage::default()
            };
            store.actor.tell(ApplyPage { page });
        };
        let causes: [&dyn Fn(); 3] = [
            &|| drop(store.begin_write(put("jobs", 2))),
            &|| store.apply([put("jobs", 3)]),
            &repair,
        ];
        for (cause, ms) in causes.into_iter().zip(10..) {
            let (changes, mut reported) = tokio::sync::mpsc::unbounded_channel();
            for (keys, dropped) in [
                (vec!["jobs", "other"], vec![]),
                (vec!["jobs"], vec!["other"]),
            ] {
                store.actor.tell(AwaitChanges {
                    keys: keys.into_iter().map(key).collect(),
                    dropped: dropped.into_iter().map(key).collect(),
                    changes: changes.clone(),
                });
            }
            store.apply([put("other", ms)]);
            pass(1).await;
            assert!(reported.is_empty());
            cause();
            pass(1).await;
            assert_eq!(reported.try_recv(), Ok(key("jobs")));
            assert!(reported.is_empty());
        }
    });
}

#[test]
fn only_the_keys_with_a_value_are_found() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("jobs", 2)]);
        let keys = vec![key("empty"), key("jobs")];
        let found = store.actor.ask(|reply| FindKeys { keys, reply }).await;
        assert_eq!(found, [false, true]);
    });
}

#[test]
fn a_watch_stamp_lasts_until_its_key_changes() {
    in_virtual_time(async {
        let store = Fixture::new();
        let stamp = async |watches| {
            let key = key("lock");
            let message = |reply| ReadWatchStamp {
                key,
                watches,
                reply,
            };
            store.actor.ask(message).await
        };
        assert_eq!(stamp(false).await, None);
        let first = stamp(true).await;
        store.apply([put("other", 2)]);
        assert!(first.is_some() && stamp(false).await == first);
        store.apply([put("lock", 3)]);
        assert_eq!(stamp(false).await, None);
        assert_ne!(stamp(true).await, first);
    });
}

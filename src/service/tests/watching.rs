//! Watches: one feed for each shard, their shared polls, and the ways in which a watch ends.

use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::watch::{
    Cursor, FeedBatch, FeedId, FeedUpdate, PollResponse, ReaderId, ResetReason, WatchEvent,
};
use crate::core::wire::forward::FeedOpening;
use crate::service::{ServiceError, Watch, WatchRequest};

const READER: ReaderId = ReaderId(1);

fn resuming() -> WatchRequest {
    let cursor = Cursor {
        since: Timestamp::from_ms(5),
        ..Cursor::default()
    };
    WatchRequest {
        cursor,
        ..WatchRequest::default()
    }
}

/// Prepares both shards to open a feed with the ID `feed`.
fn will_open(node: &Fixture, feed: u64) {
    let opened = ClientOutcome::FeedOpened(FeedId(feed));
    node.actors().outcomes.push_back(opened);
    let opened = FeedOpening::Opened(address(2), FeedId(feed));
    node.peers_will([Ok(ForwardResponse::Feed(opened))]);
}

async fn resumed(node: &Fixture, feed: u64) -> Watch {
    will_open(node, feed);
    node.router.watch(resuming()).await.unwrap()
}

/// Lets all tasks run, and takes the oldest poll of the local feeds.
async fn next_poll(node: &Fixture) -> PollFeeds {
    tokio::time::sleep(Duration::from_millis(1)).await;
    node.actors().polls.pop_front().expect("a poll")
}

fn answer(poll: PollFeeds, updates: Vec<(FeedId, FeedUpdate)>) {
    let response = PollResponse::Updates(READER, updates);
    poll.reply.send(response).unwrap();
}

#[actix_rt::test]
async fn watches_share_their_polls_and_a_dropped_watch_closes_only_its_own_feed() {
    let node = Fixture::new();
    let first = resumed(&node, 7).await;
    answer(next_poll(&node).await, Vec::new());
    let waiting = next_poll(&node).await;
    let mut second = resumed(&node, 8).await;
    let replacing = next_poll(&node).await;
    assert_eq!(replacing.poll.reader, Some(READER));
    assert_eq!(replacing.poll.wanted, [FeedId(8)]);
    drop(first);
    tokio::time::sleep(Duration::from_millis(1)).await;
    assert!(node.actors().polls.is_empty(), "at most two are in flight");
    answer(waiting, Vec::new());
    let closing = next_poll(&node).await;
    assert_eq!(closing.poll.closed, [FeedId(7)]);
    let scanning = FeedUpdate::Batch(FeedBatch::default());
    answer(replacing, vec![(FeedId(8), scanning)]);
    let event = second.next().await.unwrap().event;
    assert_eq!(event, WatchEvent::Changes(Vec::new()));
}

#[actix_rt::test]
async fn one_shard_that_rejects_the_cursor_restarts_all_feeds() {
    let node = Fixture::new();
    let opened = ClientOutcome::FeedOpened(FeedId(6));
    node.actors().outcomes.push_back(opened);
    let rejected = FeedOpening::Reset(ResetReason::Old);
    node.peers_will([Ok(ForwardResponse::Feed(rejected))]);
    let mut watch = resumed(&node, 7).await;
    assert_eq!(watch.next().await.unwrap().event, WatchEvent::Reset);
    let is_start = |it: &Operation| matches!(it, Operation::OpenFeed(it) if it.cursor.is_start());
    let starts: Vec<bool> = node.actors().operations.iter().map(is_start).collect();
    assert_eq!(starts, [false, true]);
    let resets = &node.handle().metrics().watch_resets;
    assert_eq!(resets.with_label_values(&["old"]).get(), 1);
}

#[actix_rt::test]
async fn a_feed_that_overflows_resets_the_watch_without_ending_it() {
    let node = Fixture::new();
    let mut watch = resumed(&node, 7).await;
    will_open(&node, 8);
    let overflow = FeedUpdate::Reset(ResetReason::Slow);
    answer(next_poll(&node).await, vec![(FeedId(7), overflow)]);
    assert_eq!(watch.next().await.unwrap().event, WatchEvent::Reset);
}

#[actix_rt::test]
async fn a_watch_ends_with_one_of_its_feeds_with_their_reader_and_at_shutdown() {
    let node = Fixture::new();
    let mut watch = resumed(&node, 7).await;
    let poll = next_poll(&node).await;
    poll.reply.send(PollResponse::UnknownReader).unwrap();
    assert_eq!(watch.next().await, None);

    let mut watch = resumed(&node, 8).await;
    answer(next_poll(&node).await, vec![(FeedId(8), FeedUpdate::Ended)]);
    assert_eq!(watch.next().await, None);

    let mut watch = resumed(&node, 9).await;
    let cut_off = || node.actors().set_unreachable(&[2]);
    assert_eq!(with_event(watch.next(), cut_off).await, None);

    node.actors().set_unreachable(&[]);
    let mut watch = resumed(&node, 10).await;
    let stop = || node.handle().begin_shutdown();
    assert_eq!(with_event(watch.next(), stop).await, None);
}

#[actix_rt::test]
async fn the_replicas_must_satisfy_the_cursor() {
    let node = Fixture::new();
    let opened = FeedOpening::Opened(address(2), FeedId(7));
    node.peers_will([Ok(ForwardResponse::Feed(opened))]);
    let parked = tokio::time::timeout(Duration::from_millis(1), node.router.watch(resuming()));
    assert!(parked.await.is_err());
    let base = node.actors().parked[0].metadata.deps.base;
    assert_eq!(base, resuming().cursor.since);
}

#[actix_rt::test]
async fn watches_leave_half_of_the_connections_to_requests() {
    let node = Fixture::with_limits(Limits {
        connections_max: 4,
        ..Limits::default()
    });
    let permits = [(); 2].map(|()| node.handle().permit_watch().unwrap());
    let refusal = node.handle().permit_watch().unwrap_err();
    assert_eq!(refusal, ServiceError::TooManyWatchers);
    assert!(
        node.handle()
            .metrics_text()
            .contains("\ncauset_watchers 2\n")
    );
    drop(permits);
    assert!(node.handle().permit_watch().is_ok());
}

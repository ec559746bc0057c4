//! Admitting the feeds of watches, and telling them of the replica's progress (protocol §19).

use causet::core::gate::{ClientOutcome, FeedStart, Operation};
use causet::core::id::writer::{ShardRange, WriteId};
use causet::core::request::ClientRefusal;
use causet::core::watch::{Cursor, FeedProgress, ResetReason, SentWrites, WatchQuery};

use super::fixtures::{generation, id, only, unmet};
use super::harness::{Harness, Periodic, ToStore};
use crate::support::{in_virtual_time, pass};

fn open_feed(cursor: Cursor, shard_range: ShardRange) -> Operation {
    Operation::OpenFeed(Box::new(FeedStart {
        query: WatchQuery::default(),
        cursor,
        shard_range,
    }))
}

fn last_progress(node: &Harness) -> FeedProgress {
    let mut sent = take!(node.periodic, Periodic::AdvanceFeeds);
    sent.pop().expect("every tick advances the feeds").progress
}

/// Returns a node whose GC horizon advances, and the cursor of a watch that has caught up with it.
async fn with_cursor() -> (Harness, Cursor) {
    let node = Harness::serving().await;
    node.hear_for(20, &[2, 3], &[]).await;
    let progress = last_progress(&node);
    let cursor = Cursor {
        since: progress.horizon,
        sent: SentWrites::default(),
        witnesses: vec![progress.witnesses],
    };
    assert!(!cursor.is_start());
    (node, cursor)
}

async fn rejection(node: &Harness, cursor: Cursor, deps: &[WriteId]) -> ResetReason {
    let response = node.submit(open_feed(cursor, ShardRange::ALL), deps).await;
    match response.await.unwrap().outcome {
        ClientOutcome::CursorRejected(reason) => reason,
        other => panic!("expected a rejection, got {other:?}"),
    }
}

#[test]
fn a_feed_goes_to_the_store_once_its_dependencies_are_met_in_the_right_shard() {
    in_virtual_time(async {
        let (node, cursor) = with_cursor().await;
        let open = |range| open_feed(cursor.clone(), range);
        let missing = [id(2, 6_000)];
        let refusal = node.refused(open(ShardRange::ALL), &missing).await;
        assert_eq!(refusal, unmet(&missing));
        let refusal = node.refused(open("0/2".parse().unwrap()), &[]).await;
        assert_eq!(refusal, ClientRefusal::Moved);

        let _response = node.submit(open(ShardRange::ALL), &[]).await;
        let opened = only(take!(node.store, ToStore::OpenFeed));
        assert_eq!(
            (opened.progress.horizon, opened.cursor),
            (cursor.since, cursor)
        );
    });
}

#[test]
fn a_cursor_with_a_lost_write_or_unknown_witnesses_is_rejected_without_reporting_a_loss() {
    in_virtual_time(async {
        let (node, mut cursor) = with_cursor().await;
        let reason = rejection(&node, cursor.clone(), &[id(2, 1)]).await;
        assert_eq!(reason, ResetReason::Lost);
        cursor.witnesses.push([generation(9).into(); 2]);
        assert_eq!(
            rejection(&node, cursor, &[]).await,
            ResetReason::OtherHistory
        );
        assert_eq!(node.metrics.responses_with_losses.get(), 0);
    });
}

#[test]
fn the_feeds_advance_before_each_collection_and_end_when_the_node_is_removed() {
    in_virtual_time(async {
        let (node, _) = with_cursor().await;
        node.periodic.borrow_mut().clear();
        pass(250).await;
        let is_in_order = matches!(
            &node.periodic.borrow()[..2],
            [Periodic::AdvanceFeeds(advance), Periodic::CollectGarbage(collect)]
                if advance.progress.now >= collect.expire_upto && advance.progress.writer.is_some()
        );
        assert!(is_in_order);
        node.set_removed(true).await;
        pass(250).await;
        assert_eq!(last_progress(&node).writer, None);
    });
}

//! Requests that wait until a condition holds on all peers, or until peers have copies of a write.

use causet::core::id::writer::WriteId;
use causet::messages::causality::{
    AwaitCondition, AwaitCopies, ClusterCondition, PushAcknowledged, ReadMemberProgress,
};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{oneshot, watch};

use super::fixtures::{address, id, key, member};
use super::harness::{Harness, Setup};
use crate::support::{answered, in_virtual_time, pass};

/// Asks the actor to reply once `condition` holds, and returns the receiver of that reply.
pub(super) async fn await_condition(
    node: &Harness,
    condition: ClusterCondition,
) -> oneshot::Receiver<()> {
    let request = |reply| AwaitCondition { condition, reply };
    let response = node.actor.request(request);
    pass(1).await;
    response
}

async fn await_copies(node: &Harness, write_id: WriteId, wanted: usize) -> watch::Receiver<usize> {
    let (copies, count) = watch::channel(0);
    let request = AwaitCopies {
        writes: vec![(key("k"), write_id)],
        wanted,
        copies,
    };
    node.send(request).await;
    count
}

async fn acknowledge(node: &Harness, peer: u8, write: WriteId) {
    let acknowledged = PushAcknowledged {
        peer: address(peer),
        writer: write.writer,
        upto: write.timestamp,
    };
    node.send(acknowledged).await;
}

/// Returns the number of copies of a write that the actor has counted, and whether the actor has
/// stopped counting.
fn progress(count: &watch::Receiver<usize>) -> (usize, bool) {
    (*count.borrow(), count.has_changed().is_err())
}

#[test]
fn a_wait_to_hear_from_all_peers_counts_only_later_heartbeats() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.hear(3, &[]).await;
        let mut heard = await_condition(&node, ClusterCondition::AllHeardFrom).await;
        node.hear(2, &[]).await;
        assert_eq!(answered(&mut heard), None);
        node.hear(3, &[]).await;
        assert_eq!(answered(&mut heard), Some(()));
    });
}

#[test]
fn a_wait_for_replication_ends_once_every_peer_that_is_up_reports_the_writes() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let written = node.put(&[]).await.id();
        let mut replicated = await_condition(&node, ClusterCondition::WritesReplicated).await;
        node.hear(2, &[written]).await;
        node.hear(3, &[]).await;
        assert_eq!(answered(&mut replicated), None);
        node.set_down(&[3]).await;
        assert_eq!(answered(&mut replicated), Some(()));
    });
}

#[test]
fn a_condition_that_already_holds_is_answered_at_once() {
    in_virtual_time(async {
        let node = Setup::of_size(1).serve().await;
        let mut heard = await_condition(&node, ClusterCondition::AllHeardFrom).await;
        assert_eq!(answered(&mut heard), Some(()));
    });
}

#[test]
fn at_most_64_requests_wait_for_conditions() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let wait = || await_condition(&node, ClusterCondition::AllHeardFrom);
        let mut waiting = Vec::new();
        for _ in 0..64 {
            waiting.push(wait().await);
        }
        assert_eq!(waiting[63].try_recv(), Err(TryRecvError::Empty));
        assert_eq!(wait().await.try_recv(), Err(TryRecvError::Closed));
        // A request whose sender has given up makes room for another.
        waiting.pop();
        assert_eq!(wait().await.try_recv(), Err(TryRecvError::Empty));
    });
}

#[test]
fn the_progress_report_lists_every_member_in_address_order() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.hear(2, &[]).await;
        node.set_down(&[3]).await;
        let report = node.actor.ask(|reply| ReadMemberProgress { reply }).await;
        let rows = report.iter().map(|it| (it.member, it.up, it.map, it.ready));
        let map = Some(node.cluster.active_map().id());
        let expected = [
            (member(1), true, map, true),
            (member(2), true, map, true),
            (member(3), false, None, false),
        ];
        assert_eq!(rows.collect::<Vec<_>>(), expected);
    });
}

#[test]
fn a_wait_for_copies_ends_once_enough_peers_have_acknowledged_the_write() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let earlier = node.put(&[]).await.id();
        let written = node.put(&[]).await.id();
        let count = await_copies(&node, written, 2).await;
        acknowledge(&node, 2, earlier).await;
        acknowledge(&node, 3, id(2, 9_000)).await;
        assert_eq!(progress(&count), (1, false));
        acknowledge(&node, 2, written).await;
        assert_eq!(progress(&count), (2, true));
    });
}

#[test]
fn heartbeats_count_as_copies_and_the_wait_ends_when_all_owners_have_one() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let written = node.put(&[]).await.id();
        acknowledge(&node, 2, written).await;
        let count = await_copies(&node, written, 5).await;
        assert_eq!(progress(&count), (2, false));
        node.hear(3, &[written]).await;
        assert_eq!(progress(&count), (3, true));
    });
}

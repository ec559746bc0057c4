//! Batches that peers push, and the causal buffer, which holds pushed writes until their
//! dependencies arrive (protocol §3).

use causet::core::id::timestamp::Timestamp;
use causet::core::wire::{PushRefusal, PushResponse};

use super::fixtures::{at, id, only, write};
use super::harness::{Harness, Setup, ToStore};
use crate::support::{answered, in_virtual_time};

/// Removes and returns the push responses that the actor has asked `Store` to send to peers.
fn acknowledged(node: &Harness) -> Vec<PushResponse> {
    let acknowledgements = take!(node.store, ToStore::AcknowledgePush);
    acknowledgements.iter().map(|it| it.response).collect()
}

#[test]
fn a_batch_is_applied_and_then_acknowledged_through_the_store() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let writes = vec![write(id(2, 1), &[]), write(id(2, 2), &[])];
        let mut response = node.push_after(Timestamp::ZERO, writes).await;
        assert!(matches!(
            node.store.borrow()[..],
            [ToStore::ApplyWrites(_), ToStore::AcknowledgePush(_)]
        ));
        assert_eq!(node.applied(), [id(2, 1), id(2, 2)]);
        assert_eq!(node.metrics.writes_delivered.get(), 2);
        assert!(answered(&mut response).is_none(), "the store answers");

        let acknowledgement = only(take!(node.store, ToStore::AcknowledgePush));
        let sent = acknowledgement.reply.send(acknowledgement.response);
        sent.unwrap();
        assert_eq!(response.await.unwrap(), PushResponse::Admitted(at(2)));
    });
}

#[test]
fn writes_pushed_out_of_order_reach_the_store_in_causal_order() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.push(write(id(3, 3), &[id(2, 2)])).await;
        node.push_after(at(1), vec![write(id(2, 2), &[])]).await;
        assert_eq!(node.applied(), []);
        assert_eq!(node.metrics.buffer_writes.get(), 2);
        assert!(node.metrics.buffer_bytes.get() > 0);
        let nothing = PushResponse::Admitted(Timestamp::ZERO);
        assert_eq!(acknowledged(&node), [nothing, nothing]);

        node.push(write(id(2, 1), &[])).await;
        assert_eq!(node.applied(), [id(2, 1), id(2, 2), id(3, 3)]);
        assert_eq!(acknowledged(&node), [PushResponse::Admitted(at(2))]);
        assert_eq!(node.metrics.buffer_writes.get(), 0);
        assert_eq!(node.metrics.buffer_bytes.get(), 0);
    });
}

#[test]
fn a_batch_pushed_twice_is_applied_once_and_acknowledged_twice() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        for _ in 0..2 {
            node.push(write(id(2, 1), &[])).await;
        }
        assert_eq!(node.applied(), [id(2, 1)]);
        assert_eq!(acknowledged(&node), [PushResponse::Admitted(at(1)); 2]);
    });
}

#[test]
fn writes_beyond_the_limit_of_the_causal_buffer_are_dropped() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let writes = [2, 3, 4].map(|ms| write(id(2, ms), &[]));
        node.push_after(at(1), writes.into()).await;
        assert_eq!(node.metrics.writes_parked.get(), 2);
        assert_eq!(node.metrics.writes_dropped.get(), 1);
        node.push(write(id(2, 1), &[])).await;
        assert_eq!(node.applied(), [id(2, 1), id(2, 2), id(2, 3)]);
    });
}

#[test]
fn the_closed_timestamp_empties_the_buffer_and_drops_late_pushes() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.push(write(id(3, 2), &[id(2, 1)])).await;
        assert_eq!(node.metrics.buffer_writes.get(), 1);
        node.hear_for(8, &[2], &[]).await;
        assert!(node.last_heartbeat().report.closed_timestamp > at(2));
        assert_eq!(node.metrics.buffer_writes.get(), 0);

        node.push(write(id(2, 1), &[])).await;
        assert_eq!(node.applied(), []);
        assert_eq!(node.metrics.writes_dropped.get(), 1);
    });
}

#[test]
fn a_push_is_refused_while_the_mailbox_of_the_store_is_full() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let backlog = node.store_mailbox.fill().await;
        let response = node.push(write(id(2, 1), &[])).await.await.unwrap();
        assert_eq!(response, PushResponse::Refused(PushRefusal::Overloaded));
        assert_eq!(node.applied(), []);
        drop(backlog);
        node.push(write(id(2, 1), &[])).await;
        assert_eq!(node.applied(), [id(2, 1)]);
    });
}

#[test]
fn a_starting_replica_accepts_pushes() {
    in_virtual_time(async {
        let node = Setup::default().start();
        node.push(write(id(2, 1), &[])).await;
        assert_eq!(node.applied(), [id(2, 1)]);
    });
}

#[test]
fn a_local_write_is_ordered_after_every_pushed_write() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        node.push(write(id(2, 30_000), &[])).await;
        assert!(node.put(&[]).await.id().timestamp > at(30_000));
    });
}

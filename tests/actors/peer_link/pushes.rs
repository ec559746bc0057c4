//! Outgoing pushes: one batch is in flight at a time, and a failed batch is never retried.

use causet::core::wire::{PushRefusal, PushResponse};
use causet::transport::Call;

use super::{Fixture, PEER};
use crate::builders::{address, at, writer};
use crate::fake_transport::PendingCall;
use crate::support::{in_virtual_time, pass};

/// Responds that the peer has node 1's writes up to `ms`, and lets the link react.
async fn admit(call: PendingCall, ms: u64) {
    call.respond(&PushResponse::Admitted(at(ms)));
    pass(1).await;
}

impl Fixture {
    fn push_count(&self, result: &str) -> u64 {
        self.metrics.pushes.with_label_values(&[PEER, result]).get()
    }
}

/// Starts a push and calls `end`, which must make the push fail. Checks that the metrics count the
/// push with the label `result`. Also checks that the link drops its queued writes and pushes only
/// newer ones.
async fn check_failed_push(link: &Fixture, result: &str, end: impl AsyncFnOnce(PendingCall)) {
    link.push([1, 2]).await;
    end(link.take_push().1).await;
    link.run(500).await;
    assert_eq!((link.backlog(), link.push_count(result)), (0, 1));
    assert!(link.sent_no_push());
    assert!(link.acknowledged.borrow().is_empty());
    link.push([3]).await;
    assert_eq!(link.take_push().0, [3]);
}

#[test]
fn a_write_is_pushed_at_once_and_writes_queued_meanwhile_form_the_next_batches() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        link.push(1..=5).await;
        assert_eq!(link.backlog(), 5);
        for expected in [&[1][..], &[2, 3, 4], &[5]] {
            let (times, call) = link.take_push();
            assert_eq!(times, expected);
            admit(call, times[times.len() - 1]).await;
        }
        assert!(link.sent_no_push());
        assert_eq!((link.backlog(), link.push_count("admitted")), (0, 3));
    });
}

#[test]
fn causality_learns_how_far_the_peer_has_acknowledged_the_writer() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        link.push([5]).await;
        // The peer has buffered the write, and has applied only earlier ones.
        admit(link.take_push().1, 3).await;
        let [it] = &link.acknowledged.take()[..] else {
            panic!("expected exactly one PushAcknowledged");
        };
        assert_eq!(
            (it.peer, it.writer, it.upto),
            (address(2), writer(1), at(3))
        );
    });
}

#[test]
fn an_admitted_push_keeps_the_link_alive_like_a_heartbeat_response() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        link.partition();
        for ms in 1..=5 {
            link.push([ms]).await;
            admit(link.take_push().1, ms).await;
            link.run(250).await;
        }
        assert_eq!(link.batch_refusal().await, None);
    });
}

#[test]
fn writes_made_before_the_peer_has_responded_are_never_pushed() {
    in_virtual_time(async {
        let link = Fixture::new();
        link.push([1]).await;
        link.run(500).await;
        assert!(link.sent_no_push());
        link.push([2]).await;
        assert_eq!(link.take_push().0, [2]);
    });
}

#[test]
fn an_overflowing_outbox_is_emptied_and_pushing_continues_with_later_writes() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        let overflows = link.metrics.outbox_overflows.with_label_values(&[PEER]);
        link.push(1..=6).await;
        assert_eq!((link.backlog(), overflows.get()), (6, 0));
        link.push([7]).await;
        assert_eq!((link.backlog(), overflows.get()), (1, 1));
        admit(link.take_push().1, 1).await;
        assert!(link.sent_no_push());
        link.push([8]).await;
        assert_eq!(link.take_push().0, [8]);
    });
}

#[test]
fn a_refused_push_drops_the_backlog_and_is_not_retried() {
    in_virtual_time(async {
        let refused = PushResponse::Refused(PushRefusal::Overloaded);
        let link = Fixture::steady().await;
        check_failed_push(&link, "overloaded", async |call| call.respond(&refused)).await;
    });
}

#[test]
fn a_failed_push_drops_the_backlog_and_is_not_retried() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        check_failed_push(&link, "failed", async |call| call.fail()).await;
    });
}

#[test]
fn a_push_that_times_out_drops_the_backlog_and_is_not_retried() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        check_failed_push(&link, "failed", async |_call| {
            link.run(1_990).await;
            assert_eq!(link.backlog(), 2);
        })
        .await;
    });
}

#[test]
fn a_malformed_push_response_is_counted_and_treated_as_a_failure() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        check_failed_push(&link, "failed", async |call| call.respond_with_garbage()).await;
        assert_eq!(link.malformed_count(Call::Push), 1);
    });
}

#[test]
fn the_response_to_an_abandoned_push_does_not_complete_a_later_push() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        link.push([1]).await;
        let (_, abandoned) = link.take_push();
        link.set_removed(true).await;
        link.set_removed(false).await;
        link.push([2, 3]).await;
        let (times, _in_flight) = link.take_push();
        assert_eq!(times, [2]);
        admit(abandoned, 1).await;
        assert!(link.sent_no_push(), "write 2 is still in flight");
        assert_eq!(link.backlog(), 2);
    });
}

#[test]
fn a_removed_peer_gets_heartbeats_but_no_writes_until_it_is_readmitted() {
    in_virtual_time(async {
        let link = Fixture::steady().await;
        link.push([1, 2]).await;
        let _in_flight = link.take_push();
        link.set_removed(true).await;
        assert_eq!(link.backlog(), 0);
        link.push([3]).await;
        link.run(1_000).await;
        assert!(link.sent_no_push());
        assert_eq!(link.heartbeats_sent(), 4);
        link.set_removed(false).await;
        link.push([4]).await;
        assert_eq!(link.take_push().0, [4]);
    });
}

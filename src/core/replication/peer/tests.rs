use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::testing::{member, write_after, writer};

const LINK: LinkRules = LinkRules {
    break_ms: 500,
    outage_long_ms: 1_000,
    settle_ms: 2_500,
    settle_at_most_ms: 5_000,
};

const OUTBOX: OutboxLimits = OutboxLimits {
    writes: 2,
    bytes: 1 << 20,
    batch_writes: 10,
    batch_bytes: 1 << 20,
};

const ADMITTED: Option<PushResponse> = Some(PushResponse::Admitted(Timestamp::ZERO));

/// A peer that has answered at 0.
fn peer() -> PeerChannel {
    let mut peer = PeerChannel::new(member(1).address(), LINK, OUTBOX);
    assert_eq!(
        peer.record_heartbeat_response(writer(1).generation, 0),
        Some(LinkChange::Fresh)
    );
    peer
}

fn pushed(ms: u64) -> PushedWrite {
    PushedWrite {
        write: write_after(9, ms, &[]),
        previous_timestamp: Timestamp::from_ms(ms - 1),
    }
}

#[test]
fn what_gathers_while_a_batch_is_in_flight_leaves_when_it_is_answered() {
    let mut peer = peer();
    assert_eq!(peer.publish(pushed(2), 1), PublishOutcome::Queued);
    let (flight, batch) = peer.next_push(1).unwrap();
    assert_eq!(batch.writes.len(), 1);
    peer.publish(pushed(3), 1);
    assert_eq!(peer.next_push(1), None);
    let ended = peer.finish_push(flight, ADMITTED, 2);
    assert_eq!(ended, PushOutcome::Admitted(LinkChange::None));
    assert!(peer.next_push(2).is_some());
}

#[test]
fn nothing_waits_for_a_peer_that_cannot_be_reached() {
    let mut unknown = PeerChannel::new(member(1).address(), LINK, OUTBOX);
    assert_eq!(unknown.publish(pushed(2), 1), PublishOutcome::Skipped);
    let mut peer = peer();
    assert_eq!(peer.poll_transition(0), LinkTransition::None);
    peer.publish(pushed(2), 1);
    assert_eq!(peer.poll_transition(600), LinkTransition::Broke);
    assert_eq!(peer.backlog(), 0);
    assert_eq!(peer.publish(pushed(3), 600), PublishOutcome::Skipped);
}

#[test]
fn the_answer_to_a_batch_that_was_given_up_is_late() {
    let mut peer = peer();
    peer.publish(pushed(2), 1);
    let (flight, _) = peer.next_push(1).unwrap();
    assert!(
        peer.record_inbound_heartbeat(writer(1).generation.next()),
        "it has restarted"
    );
    assert_eq!(peer.finish_push(flight, ADMITTED, 2), PushOutcome::Stale);
    assert!(!peer.record_inbound_heartbeat(writer(1).generation));
    assert_eq!(
        peer.record_heartbeat_response(writer(1).generation, 3),
        None,
        "a life that is over"
    );
}

#[test]
fn a_push_that_fails_gives_up_what_waits() {
    for answer in [None, Some(PushResponse::Refused(PushRefusal::Unsteady))] {
        let mut peer = peer();
        peer.publish(pushed(2), 1);
        let (flight, _) = peer.next_push(1).unwrap();
        peer.publish(pushed(3), 1);
        assert_eq!(peer.finish_push(flight, answer, 2), PushOutcome::Failed);
        assert_eq!(peer.backlog(), 0);
    }
}

#[test]
fn an_outbox_that_overflows_is_emptied() {
    let mut peer = peer();
    peer.publish(pushed(2), 1);
    peer.publish(pushed(3), 1);
    assert_eq!(peer.publish(pushed(4), 1), PublishOutcome::Overflow);
    assert_eq!(peer.backlog(), 0);
}

#[test]
fn a_removed_peer_gets_no_writes_and_its_own_are_not_taken() {
    let mut peer = peer();
    assert_eq!(peer.batch_refusal(1), None);
    peer.set_removed(true);
    assert_eq!(peer.publish(pushed(2), 1), PublishOutcome::Skipped);
    assert_eq!(peer.batch_refusal(1), Some(PushRefusal::NotServing));
    peer.set_removed(false);
    assert_eq!(peer.batch_refusal(600), Some(PushRefusal::Unsteady));
}

#[test]
fn the_answer_to_a_join_that_was_asked_for_before_a_long_outage_is_not_used() {
    let mut peer = peer();
    assert!(peer.may_repair(100) && peer.may_use_response(100, 700));
    peer.record_heartbeat_response(writer(1).generation, 1_500);
    assert!(!peer.may_use_response(100, 1_600) && !peer.may_repair(1_600));
    assert!(peer.may_use_response(1_550, 1_600));
}

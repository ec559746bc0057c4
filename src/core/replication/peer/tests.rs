use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::testing::{member, stream, write_after};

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

const ADMITTED: Option<PushAnswer> = Some(PushAnswer::Admitted(Timestamp::ZERO));

/// A peer that has answered at 0.
fn peer() -> Peer {
    let mut peer = Peer::new(member(1).address(), LINK, OUTBOX);
    assert_eq!(peer.answered(stream(1).since, 0), Some(Change::Fresh));
    peer
}

fn pushed(ms: u64) -> Pushed {
    Pushed {
        write: write_after(9, ms, &[]),
        after: Timestamp::at(ms - 1),
    }
}

#[test]
fn what_gathers_while_a_batch_is_in_flight_leaves_when_it_is_answered() {
    let mut peer = peer();
    assert_eq!(peer.publish(pushed(2), 1), Published::Waiting);
    let (flight, batch) = peer.next_push(1).unwrap();
    assert_eq!(batch.writes.len(), 1);
    peer.publish(pushed(3), 1);
    assert_eq!(peer.next_push(1), None);
    let ended = peer.push_answered(flight, ADMITTED, 2);
    assert_eq!(ended, Ended::Admitted(Change::None));
    assert!(peer.next_push(2).is_some());
}

#[test]
fn nothing_waits_for_a_peer_that_cannot_be_reached() {
    let mut unknown = Peer::new(member(1).address(), LINK, OUTBOX);
    assert_eq!(unknown.publish(pushed(2), 1), Published::Skipped);
    let mut peer = peer();
    assert_eq!(peer.look(0), Turn::None);
    peer.publish(pushed(2), 1);
    assert_eq!(peer.look(600), Turn::Broke);
    assert_eq!(peer.waiting(), 0);
    assert_eq!(peer.publish(pushed(3), 600), Published::Skipped);
}

#[test]
fn the_answer_to_a_batch_that_was_given_up_is_late() {
    let mut peer = peer();
    peer.publish(pushed(2), 1);
    let (flight, _) = peer.next_push(1).unwrap();
    assert!(peer.called(stream(1).since.next()), "it has restarted");
    assert_eq!(peer.push_answered(flight, ADMITTED, 2), Ended::Late);
    assert!(!peer.called(stream(1).since));
    assert_eq!(
        peer.answered(stream(1).since, 3),
        None,
        "a life that is over"
    );
}

#[test]
fn a_push_that_fails_gives_up_what_waits() {
    for answer in [None, Some(PushAnswer::Refused(PushRefusal::Unsteady))] {
        let mut peer = peer();
        peer.publish(pushed(2), 1);
        let (flight, _) = peer.next_push(1).unwrap();
        peer.publish(pushed(3), 1);
        assert_eq!(peer.push_answered(flight, answer, 2), Ended::GivenUp);
        assert_eq!(peer.waiting(), 0);
    }
}

#[test]
fn an_outbox_that_overflows_is_emptied() {
    let mut peer = peer();
    peer.publish(pushed(2), 1);
    peer.publish(pushed(3), 1);
    assert_eq!(peer.publish(pushed(4), 1), Published::Overflow);
    assert_eq!(peer.waiting(), 0);
}

#[test]
fn a_removed_peer_gets_no_writes_and_its_own_are_not_taken() {
    let mut peer = peer();
    assert_eq!(peer.refuses_batch(1), None);
    peer.set_removed(true);
    assert_eq!(peer.publish(pushed(2), 1), Published::Skipped);
    assert_eq!(peer.refuses_batch(1), Some(PushRefusal::NotServing));
    peer.set_removed(false);
    assert_eq!(peer.refuses_batch(600), Some(PushRefusal::Unsteady));
}

#[test]
fn the_answer_to_a_join_that_was_asked_for_before_a_long_outage_is_not_used() {
    let mut peer = peer();
    assert!(peer.may_join(100) && peer.may_use(100, 700));
    peer.answered(stream(1).since, 1_500);
    assert!(!peer.may_use(100, 1_600) && !peer.may_join(1_600));
    assert!(peer.may_use(1_550, 1_600));
}

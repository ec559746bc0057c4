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

/// Returns the channel to a peer that has responded at time 0.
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
fn writes_queued_behind_a_batch_in_flight_are_sent_after_its_response() {
    let mut peer = peer();
    assert_eq!(peer.publish(pushed(2), 1), PublishOutcome::Queued);
    let (epoch, batch) = peer.next_push(1).unwrap();
    assert_eq!(batch.writes.len(), 1);
    peer.publish(pushed(3), 1);
    assert_eq!(peer.next_push(1), None);
    let outcome = peer.finish_push(epoch, ADMITTED, 2);
    assert_eq!(outcome, PushOutcome::Admitted(LinkChange::None));
    assert!(peer.next_push(2).is_some());
}

#[test]
fn no_writes_are_queued_for_an_unreachable_peer() {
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
fn responses_to_a_dropped_batch_or_from_a_superseded_generation_are_ignored() {
    let mut peer = peer();
    peer.publish(pushed(2), 1);
    let (epoch, _) = peer.next_push(1).unwrap();
    assert!(
        peer.record_inbound_heartbeat(writer(1).generation.next()),
        "the peer has restarted"
    );
    assert_eq!(peer.finish_push(epoch, ADMITTED, 2), PushOutcome::Stale);
    assert!(!peer.record_inbound_heartbeat(writer(1).generation));
    assert_eq!(
        peer.record_heartbeat_response(writer(1).generation, 3),
        None,
        "this generation is superseded"
    );
}

#[test]
fn a_failed_push_drops_the_backlog() {
    for response in [None, Some(PushResponse::Refused(PushRefusal::Unsteady))] {
        let mut peer = peer();
        peer.publish(pushed(2), 1);
        let (epoch, _) = peer.next_push(1).unwrap();
        peer.publish(pushed(3), 1);
        assert_eq!(peer.finish_push(epoch, response, 2), PushOutcome::Failed);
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
fn pushes_to_and_from_a_removed_peer_are_refused() {
    let mut peer = peer();
    assert_eq!(peer.batch_refusal(1), None);
    peer.set_removed(true);
    assert_eq!(peer.publish(pushed(2), 1), PublishOutcome::Skipped);
    assert_eq!(peer.batch_refusal(1), Some(PushRefusal::NotServing));
    peer.set_removed(false);
    assert_eq!(peer.batch_refusal(600), Some(PushRefusal::Unsteady));
}

#[test]
fn a_repair_response_is_unusable_after_a_long_outage() {
    let mut peer = peer();
    assert!(peer.may_repair(100) && peer.may_use_response(100, 700));
    peer.record_heartbeat_response(writer(1).generation, 1_500);
    assert!(!peer.may_use_response(100, 1_600) && !peer.may_repair(1_600));
    assert!(peer.may_use_response(1_550, 1_600));
}

fn respond(peer: &mut PeerChannel, now: Millis) -> Option<LinkChange> {
    peer.record_heartbeat_response(writer(1).generation, now)
}

/// Runs `event` on a channel with one write in flight and one queued, and asserts that it drops
/// both.
fn assert_drops_backlog(event: impl FnOnce(&mut PeerChannel)) {
    let mut peer = peer();
    assert_eq!(peer.poll_transition(0), LinkTransition::None);
    peer.publish(pushed(2), 10);
    let (epoch, _) = peer.next_push(10).unwrap();
    peer.publish(pushed(3), 20);
    assert_eq!(peer.backlog(), 2);
    event(&mut peer);
    assert_eq!(peer.backlog(), 0);
    assert_eq!(peer.finish_push(epoch, ADMITTED, 9_000), PushOutcome::Stale);
}

#[test]
fn silence_an_outage_a_new_generation_and_a_removal_each_drop_the_backlog() {
    assert_drops_backlog(|peer| {
        assert_eq!(peer.poll_transition(499), LinkTransition::None);
        assert_eq!(peer.poll_transition(500), LinkTransition::Broke);
        assert_eq!(peer.poll_transition(600), LinkTransition::None);
    });
    assert_drops_backlog(|peer| {
        assert_eq!(respond(peer, 600), Some(LinkChange::Recovered(600)));
        for now in [1_000, 1_400] {
            respond(peer, now);
            assert_eq!(peer.poll_transition(now), LinkTransition::None);
        }
        respond(peer, 1_800);
        assert_eq!(peer.poll_transition(1_800), LinkTransition::Settled);
    });
    assert_drops_backlog(|peer| {
        assert!(peer.record_inbound_heartbeat(writer(1).generation.next()));
    });
    assert_drops_backlog(|peer| peer.set_removed(true));
}

#[test]
fn an_accepted_push_keeps_the_link_alive() {
    let mut peer = peer();
    peer.publish(pushed(2), 10);
    let (epoch, _) = peer.next_push(10).unwrap();
    peer.finish_push(epoch, ADMITTED, 400);
    assert_eq!(peer.link_state(899), LinkState::Steady);
}

#[test]
fn an_inbound_heartbeat_does_not_make_the_link_steady() {
    let mut peer = PeerChannel::new(member(1).address(), LINK, OUTBOX);
    peer.record_inbound_heartbeat(writer(1).generation);
    assert_eq!(peer.batch_refusal(0), Some(PushRefusal::Unsteady));
    assert_eq!(peer.publish(pushed(2), 0), PublishOutcome::Skipped);
    respond(&mut peer, 10);
    assert_eq!(peer.batch_refusal(10), None);
}

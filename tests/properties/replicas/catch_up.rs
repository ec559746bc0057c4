//! Tests of when a node counts as caught up since its start.

use std::sync::Arc;

use causet::core::Millis;
use causet::core::membership::liveness::{Contact, LinkStatus};
use causet::core::replica::CatchUpStatus;
use causet::core::wire::ServingStatus;

use crate::harness::Node;
use crate::testing::{connect, heartbeat, member, replica, wall};

/// Member 1, which serves and follows its own progress since time 0.
struct Restarted {
    node: Node,
}

impl Restarted {
    fn among(others: &[u16]) -> Self {
        Self {
            node: Node::empty(1, others),
        }
    }

    fn link(&mut self, peer: u16, contact: Contact) {
        connect(&mut self.node.replica, peer, contact, 0);
    }

    /// Receives a heartbeat of `peer` whose report is up to date, on a steady link.
    fn hear(&mut self, peer: &mut Node, now: Millis) {
        // A peer closes a timestamp only once a majority of its members has confirmed its clock.
        if peer.replica.cluster().is_member(member(1)) {
            peer.hear(heartbeat(&self.node.replica, now), now);
        }
        peer.tick(now);
        let status = LinkStatus {
            contact: Contact::Steady,
            ..LinkStatus::default()
        };
        self.node.set_link(peer.member(), Some(status));
        self.node.receive_heartbeat(peer, now);
    }

    fn status(&mut self, now: Millis) -> CatchUpStatus {
        self.node.catch_up_status(now)
    }
}

fn awaiting(members: &[u16]) -> CatchUpStatus {
    CatchUpStatus::Awaiting(members.iter().copied().map(member).collect())
}

/// Returns member 2, with a write that member 1 lacks.
fn peer_with_a_write() -> Node {
    let mut peer = Node::empty(2, &[1]);
    peer.put("missed", 15);
    peer
}

#[test]
fn a_single_node_has_caught_up_as_soon_as_it_serves() {
    let mut one = Restarted::among(&[]);
    one.node = Node::newcomer(&[]);
    assert_eq!(one.status(0), awaiting(&[]));
    assert_eq!(one.status(10), CatchUpStatus::CaughtUp);
}

#[test]
fn members_that_are_not_heard_are_awaited_for_ten_seconds() {
    let mut one = Restarted::among(&[2, 3]);
    one.link(2, Contact::Absent);
    assert_eq!(one.status(9_999), awaiting(&[2, 3]));
    assert_eq!(one.status(10_000), CatchUpStatus::CaughtUp);
}

#[test]
fn a_peer_that_is_heard_is_awaited_until_its_writes_have_arrived() {
    let mut one = Restarted::among(&[2]);
    let mut peer = peer_with_a_write();
    one.link(2, Contact::Steady);
    assert_eq!(one.status(20_000), awaiting(&[2]), "it has sent no report");
    one.hear(&mut peer, 30_000);
    assert_eq!(one.status(30_000), awaiting(&[2]));
    assert_eq!(one.status(60_000), awaiting(&[2]));
    one.node.repair_from(&mut peer, 60_000);
    assert_eq!(one.status(60_000), CatchUpStatus::CaughtUp);
}

#[test]
fn later_writes_do_not_move_the_target() {
    let mut one = Restarted::among(&[2]);
    let mut peer = peer_with_a_write();
    one.hear(&mut peer, 20);
    assert_eq!(one.status(20), awaiting(&[2]));
    one.node.repair_from(&mut peer, 20);
    peer.put("later", 25);
    one.hear(&mut peer, 30);
    assert_eq!(one.status(30), CatchUpStatus::CaughtUp);
}

#[test]
fn after_a_long_repair_the_target_moves_for_as_long_as_the_repairs_get_shorter() {
    for rounds_ms in [[9_000, 3_000, 1_000], [9_000, 5_000, 4_500]] {
        let mut one = Restarted::among(&[2]);
        let mut peer = peer_with_a_write();
        let mut now = 20;
        one.hear(&mut peer, now);
        for round_ms in rounds_ms {
            assert_eq!(one.status(now), awaiting(&[2]));
            assert_eq!(one.status(now + 1), awaiting(&[2]));
            now += round_ms;
            one.node.repair_from(&mut peer, now);
            peer.put("later", now);
            one.hear(&mut peer, now);
        }
        assert_eq!(one.status(now), CatchUpStatus::CaughtUp);
    }
}

#[test]
fn a_heartbeat_that_does_not_name_this_run_does_not_count() {
    let mut one = Restarted::among(&[2]);
    let mut peer = Node::new(replica(2, &[]));
    one.hear(&mut peer, 20);
    assert_eq!(one.status(20), awaiting(&[2]));
    peer.receive_heartbeat(&mut one.node, 30);
    one.hear(&mut peer, 30);
    assert_eq!(one.status(30), CatchUpStatus::CaughtUp);
}

#[test]
fn a_report_from_an_earlier_checkpoint_does_not_count() {
    let mut one = Restarted::among(&[2]);
    let mut peer = Node::empty(2, &[1]).with_disk();
    peer.persist(10);
    peer.put("not yet synced", 15);
    one.hear(&mut peer, 20);
    assert_eq!(one.status(20), awaiting(&[2]));
    peer.receive_heartbeat(&mut one.node, 30);
    peer.tick(30);
    peer.persist(30);
    one.hear(&mut peer, 30);
    assert_eq!(one.status(30), awaiting(&[2]));
    one.node.repair_from(&mut peer, 30);
    assert_eq!(one.status(30), CatchUpStatus::CaughtUp);
}

#[test]
fn a_closed_timestamp_that_stands_still_delays_the_check_by_ten_seconds() {
    let mut one = Restarted::among(&[2]);
    one.link(2, Contact::Steady);
    one.node.receive_heartbeat(&mut Node::empty(2, &[1]), 20);
    assert_eq!(one.status(20), awaiting(&[2]));
    assert_eq!(one.status(10_020), CatchUpStatus::CaughtUp);
}

#[test]
fn a_settling_link_is_awaited_but_not_for_ever() {
    for (contact, now) in [(Contact::Steady, 30), (Contact::Settling, 10_020)] {
        let mut one = Restarted::among(&[2]);
        one.hear(&mut Node::empty(2, &[1]), 20);
        one.link(2, Contact::Settling);
        assert_eq!(one.status(20), awaiting(&[2]));
        one.link(2, contact);
        assert_eq!(one.status(now), CatchUpStatus::CaughtUp);
    }
}

#[test]
fn the_wait_for_a_peer_that_falls_silent_counts_from_then() {
    let mut one = Restarted::among(&[2]);
    one.hear(&mut Node::empty(2, &[1]), 50_000);
    one.link(2, Contact::Settling);
    assert_eq!(one.status(50_000), awaiting(&[2]));
    one.link(2, Contact::Absent);
    assert_eq!(one.status(59_999), awaiting(&[2]));
    assert_eq!(one.status(60_000), CatchUpStatus::CaughtUp);
}

#[test]
fn the_writes_that_a_peer_has_lost_in_a_restart_are_not_awaited() {
    let mut one = Restarted::among(&[2]);
    one.hear(&mut peer_with_a_write(), 20);
    assert_eq!(one.status(20), awaiting(&[2]));
    let mut emptied = Node::empty(2, &[1]);
    emptied.renew(&[1], 30);
    one.hear(&mut emptied, 30);
    assert_eq!(one.status(30), CatchUpStatus::CaughtUp);
}

#[test]
fn a_removed_peer_counts_as_silent() {
    let mut one = Restarted::among(&[2]);
    let peer = peer_with_a_write();
    one.link(2, Contact::Steady);
    let removed = peer.replica.heartbeat(ServingStatus::Removed, wall(20));
    one.node.hear(Arc::new(removed), 20);
    assert_eq!(one.status(10_000), CatchUpStatus::CaughtUp);
}

#[test]
fn a_mismatch_holds_up_only_a_node_that_has_no_other_peer() {
    for mismatch in [Contact::Incompatible, Contact::OtherSecret] {
        let mut one = Restarted::among(&[2, 3]);
        one.link(3, mismatch);
        assert_eq!(one.status(600_000), awaiting(&[3]));
        one.hear(&mut Node::empty(2, &[1, 3]), 600_000);
        assert_eq!(one.status(600_000), CatchUpStatus::CaughtUp);
    }
}

#[test]
fn a_node_that_has_caught_up_stays_so() {
    let mut one = Restarted::among(&[2]);
    let mut peer = Node::empty(2, &[1]);
    one.hear(&mut peer, 20);
    assert_eq!(one.status(20), CatchUpStatus::CaughtUp);
    peer.put("missed", 25);
    one.hear(&mut peer, 30);
    one.link(2, Contact::OtherSecret);
    assert_eq!(one.status(30), CatchUpStatus::CaughtUp);
}

#[test]
fn a_silent_peer_with_missing_writes_is_awaited_until_another_owner_is_matched() {
    let mut one = Restarted::among(&[2, 3]);
    one.hear(&mut peer_with_a_write(), 20);
    one.link(2, Contact::Absent);
    assert_eq!(one.status(600_000), awaiting(&[2]));
    one.hear(&mut Node::empty(3, &[1, 2]), 600_000);
    assert_eq!(one.status(600_000), CatchUpStatus::CaughtUp);
}

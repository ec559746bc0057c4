//! Tests of when an empty replica stops looking for a peer with data.

use causet::core::Millis;
use causet::core::membership::liveness::Contact;
use causet::core::replica::ReplicaConfig;

use crate::harness::Node;
use crate::testing::{CONFIG, connect, heartbeat, member, replica_with};

/// Returns an empty replica that waits 3 s for pending links to members 2 and 3.
fn empty() -> Node {
    let config = ReplicaConfig {
        pending_max_ms: 3_000,
        ..CONFIG
    };
    Node::new(replica_with(config, 1, &[2, 3]))
}

fn starts_empty(node: &mut Node, now: Millis) -> bool {
    assert_eq!(node.repair_at_tick(now), None);
    node.replica.is_bootstrapped()
}

#[test]
fn a_pending_link_extends_the_wait_up_to_a_limit() {
    let mut node = empty();
    connect(&mut node.replica, 2, Contact::Absent, 0);
    assert!(!starts_empty(&mut node, 2_999));
    assert!(starts_empty(&mut node, 3_000));
}

#[test]
fn the_wait_is_short_if_all_members_are_out_of_reach() {
    let mut node = empty();
    connect(&mut node.replica, 2, Contact::Absent, 0);
    connect(&mut node.replica, 3, Contact::Left, 0);
    assert!(!starts_empty(&mut node, CONFIG.bootstrap_ms - 1));
    assert!(starts_empty(&mut node, CONFIG.bootstrap_ms));
}

#[test]
fn a_peer_that_is_heard_is_awaited_until_its_heartbeat_arrives() {
    let mut node = empty();
    connect(&mut node.replica, 2, Contact::Steady, 600);
    assert!(!starts_empty(&mut node, 5_000));
    node.hear(heartbeat(&Node::empty(2, &[1, 3]).replica, 5_000), 5_000);
    let (_, request) = node.next_repair().unwrap();

    node.fail_repair(request.number, 60_000);
    assert!(!starts_empty(&mut node, 60_000), "its heartbeats are late");
    connect(&mut node.replica, 2, Contact::Absent, 600);
    assert!(starts_empty(&mut node, 60_000));
}

#[test]
fn an_incompatible_member_blocks_an_empty_start_but_not_a_copy_from_another_peer() {
    let mut node = Node::newcomer(&[2, 3]);
    connect(&mut node.replica, 3, Contact::Incompatible, 0);
    assert!(!starts_empty(&mut node, 600_000));
    assert_eq!(*node.replica.bootstrap_blockers(), [member(3)].into());

    node.repair_from(&mut Node::empty(2, &[1, 3]), 600_000);
    assert!(node.replica.is_bootstrapped());
    assert!(node.replica.bootstrap_blockers().is_empty());
}

#[test]
fn a_replica_starts_empty_once_the_incompatible_member_is_gone() {
    let mut node = empty();
    connect(&mut node.replica, 2, Contact::Incompatible, 0);
    assert!(!starts_empty(&mut node, 5_000));
    connect(&mut node.replica, 2, Contact::Absent, 0);
    assert!(starts_empty(&mut node, 5_000));
}

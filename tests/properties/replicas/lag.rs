//! Tests of the estimate of how long a peer has lacked a write.

use causet::core::Millis;
use causet::core::id::writer::{Generation, WriteId};
use causet::core::replica::ReplicaEvent;

use crate::harness::Node;
use crate::testing::member;

fn lag(node: &mut Node, now: Millis) -> Millis {
    node.tick(now).lags_ms[&member(2)]
}

fn acknowledge(node: &mut Node, id: WriteId) {
    node.pass(ReplicaEvent::PushAcknowledged(
        member(2),
        id.writer,
        id.timestamp,
    ));
}

#[test]
fn the_lag_counts_from_the_missing_write_and_not_from_the_one_before() {
    let mut node = Node::empty(1, &[2]);
    let old = node.put("old", 20);
    acknowledge(&mut node, old);
    assert_eq!(lag(&mut node, 50_000), 0);
    let new = node.put("new", 60_000);
    assert_eq!([60_000, 63_000].map(|now| lag(&mut node, now)), [0, 3_000]);
    acknowledge(&mut node, new);
    assert_eq!(lag(&mut node, 63_250), 0);
}

#[test]
fn the_lag_of_a_peer_that_is_always_one_write_behind_does_not_grow() {
    let mut node = Node::empty(1, &[2]);
    let mut previous = node.put("k", 250);
    for now in (500..10_000).step_by(250) {
        acknowledge(&mut node, previous);
        previous = node.put("k", now);
        assert!(lag(&mut node, now) <= 250);
    }
}

#[test]
fn the_lag_survives_a_new_generation_and_ends_with_the_peers_report() {
    let mut node = Node::empty(1, &[2]);
    let mut peer = Node::empty(2, &[1]);
    node.put("k", 20);
    lag(&mut node, 20);
    node.renew(&[2], 30);
    assert_eq!(lag(&mut node, 5_020), 5_000);
    peer.repair_from(&mut node, 5_020);
    node.receive_heartbeat(&mut peer, 5_020);
    assert_eq!(lag(&mut node, 5_020), 0);
}

#[test]
fn the_acknowledgements_of_a_peer_end_with_its_generation() {
    let mut node = Node::empty(1, &[2]);
    let id = node.put("k", 20);
    acknowledge(&mut node, id);
    node.change_cluster(&[], 30, |it| {
        it.record_generation(member(2), Generation::new(9_000, 0));
    });
    assert_eq!([30, 130].map(|now| lag(&mut node, now)), [0, 100]);
}

//! Tests of the time that tells a `base` from before an empty start from one after it.

use std::sync::Arc;

use causet::core::id::timestamp::Timestamp;
use causet::core::metadata::Metadata;
use causet::core::replica::RequestScope;

use crate::harness::Node;
use crate::testing::{member, wall};

fn is_lost(node: &Node, base: Timestamp) -> bool {
    let mut metadata = Metadata::default();
    metadata.raise_base(base);
    node.replica
        .admit(RequestScope::All, &metadata)
        .unwrap()
        .base_is_lost
}

#[test]
fn no_base_of_a_new_cluster_is_reported_as_lost() {
    let mut nodes = [Node::empty(1, &[2]), Node::empty(2, &[1])];
    let mut bases = Vec::new();
    for step in 0..12 {
        let [node, peer] = nodes.get_disjoint_mut([step % 2, 1 - step % 2]).unwrap();
        let now = 10_000 + 100 * step as u64;
        node.receive_heartbeat(peer, now);
        node.tick(now);
        bases.push(node.replica.stable().highest());
    }
    assert!(bases.last() > Some(&Timestamp::ZERO));
    for base in bases {
        assert!(!nodes.iter().any(|node| is_lost(node, base)), "{base}");
    }
}

#[test]
fn a_slow_clock_does_not_date_an_empty_start_before_a_peers_watermark() {
    let mut node = Node::empty(1, &[2]);
    let mut peer = Node::empty(2, &[1]);
    peer.receive_heartbeat(&mut node, 10_000);
    peer.tick(10_000);
    let mut heartbeat = peer.heartbeat(wall(10_000));
    // The peer has this watermark for another shard, from before the node's start.
    let old_base = Timestamp::from_ms(70_000);
    let reported = &mut Arc::make_mut(&mut heartbeat.report).range_states[0];
    reported.coverage.watermark.raise(member(2), old_base);
    node.hear(Arc::new(heartbeat), 10_000);
    node.tick(10_000);
    assert!(
        node.replica
            .range_states()
            .iter()
            .all(|it| it.history.is_base_lost(old_base))
    );
}

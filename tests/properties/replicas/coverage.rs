//! Tests of the writes that a replica claims for a part of a snapshot.

use causet::core::store::PageLimits;

use crate::harness::Node;

#[test]
fn the_coverage_includes_a_write_only_once_every_slot_has_been_repaired() {
    let mut node = Node::empty(1, &[2]);
    let mut peer = Node::empty(2, &[1]);
    let ids: Vec<_> = (0..50)
        .map(|it| peer.put(&format!("k{it}"), 5_000))
        .collect();
    let covered = |node: &Node| node.replica.coverage().clock.get(&ids[0].writer);
    node.notice_missing_writes(&mut peer, 5_000);

    node.request_repair(&mut peer, PageLimits { bytes: 500 }, 5_000)
        .unwrap();
    assert!((1..50).contains(&node.keys().len()));
    assert!(covered(&node) < ids[0].timestamp);

    node.repair_from(&mut peer, 5_000);
    assert_eq!(covered(&node), ids[49].timestamp);
}

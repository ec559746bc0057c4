//! Tests of members that fall silent during a copy or a reshard, or that stay away.

use std::sync::Arc;

use causet::core::Millis;
use causet::core::id::writer::Generation;
use causet::core::metadata::Metadata;
use causet::core::replica::{CatchUpStatus, RequestScope};
use causet::core::sharding::map::{MapOrigin, ShardMap};
use causet::core::sharding::placement::slot_of;
use causet::core::store::{DeleteRetention, PageLimits};

use crate::harness::Node;
use crate::harness::scripted::{forget_decision, key, run, set};
use crate::replicas::SOURCE_PATIENCE_MS;
use crate::testing::{member, replica};

/// A time by which a node has stopped waiting for a source that fell silent at 20 ms.
const LATE: Millis = 20 + SOURCE_PATIENCE_MS;

impl Node {
    /// Returns whether the node serves at `now`, and whether it has a complete copy.
    fn review(&mut self, now: Millis) -> (bool, bool) {
        assert_eq!(self.repair_at_tick(now), None);
        (
            self.replica.is_bootstrapped(),
            self.replica.has_complete_copy(),
        )
    }

    pub(super) fn catch_up_status(&mut self, now: Millis) -> CatchUpStatus {
        self.tick(now);
        self.replica.catch_up_status().clone()
    }
}

/// Returns member 1, which has copied one of the two keys of member 2 by 20 ms, and member 2.
fn half_copied() -> (Node, Node) {
    let mut node = Node::newcomer(&[2]);
    let mut source = Node::empty(2, &[1]);
    source.put("a", 15);
    source.put("b", 16);
    node.receive_heartbeat(&mut source, 20);
    node.request_repair(&mut source, PageLimits { bytes: 1 }, 20);
    assert_eq!(node.keys().len(), 1);
    (node, source)
}

#[test]
fn half_a_copy_is_served_after_thirty_seconds_but_is_complete_only_with_its_source() {
    let (mut node, mut source) = half_copied();
    assert_eq!(node.review(LATE - 1), (false, false));
    assert_eq!(node.review(LATE), (true, false));
    assert_eq!(
        node.catch_up_status(LATE),
        CatchUpStatus::Awaiting([member(2)].into())
    );
    node.put("c", LATE);
    node.repair_from(&mut source, LATE);
    assert_eq!(node.review(LATE), (true, true));
    assert_eq!(node.keys(), set(&["a", "b", "c"]));
}

#[test]
fn half_a_copy_stays_incomplete_across_a_restart() {
    let (mut node, _) = half_copied();
    node.review(LATE);
    node.restart(&node.checkpoint(LATE), Generation::new(LATE, 0));
    assert_eq!(node.review(LATE), (true, false));
    assert_ne!(node.catch_up_status(LATE), CatchUpStatus::CaughtUp);
}

#[test]
fn only_an_operator_can_give_up_the_rest_of_a_copy() {
    let (mut node, _) = half_copied();
    node.forget(2, false);
    assert_eq!(node.review(LATE), (true, false));
    node.tick(LATE);
    assert_eq!(
        node.tick(LATE + 1).collect_upto.ms(),
        LATE + 1,
        "collection goes on"
    );
    node.forget(2, true);
    assert_eq!(node.review(LATE), (true, true));
    assert_eq!(node.catch_up_status(LATE), CatchUpStatus::CaughtUp);
}

#[test]
fn a_copy_of_half_a_copy_has_its_writes_and_is_incomplete_too() {
    let (mut half, _) = half_copied();
    half.review(LATE);
    half.put("a", LATE);
    half.put("b", LATE);
    let mut third = Node::new(replica(3, &[1, 2]));
    third.receive_heartbeat(&mut half, LATE);
    while third.keys().len() < 2 {
        assert!(!third.replica.is_bootstrapped());
        third
            .request_repair(&mut half, PageLimits { bytes: 1 }, LATE)
            .unwrap();
    }
    third.repair_from(&mut half, LATE);
    assert_eq!(third.review(LATE), (true, false));
}

/// Returns member 1, alone with the first of two shards, while a map of one shard is pending.
fn resharding(new_owners: [u16; 2]) -> Node {
    let active = ShardMap::initial([1, 2, 3, 4].map(member), 2).unwrap();
    let origin = MapOrigin {
        author: member(1),
        wall_ms: 1,
    };
    let pending = active.resharded(new_owners.map(member), 1, origin).unwrap();
    let mut node = Node::empty(1, &[2, 3, 4]);
    node.change_cluster(&[1], 20, |it| it.merge_active_map(&active));
    // The node has released the slots of the other shard.
    let owned = node.replica.owned_slots();
    node.amend(20, |checkpoint| {
        let report = Arc::make_mut(&mut checkpoint.report);
        report.range_states.retain(|it| it.slots.intersects(&owned));
    });
    node.tick(20);
    node.change_cluster(&[1], 20, |it| it.merge_map(&pending));
    node
}

#[test]
fn a_slot_of_a_pending_map_waits_until_an_operator_has_forgotten_its_silent_owners() {
    let mut node = resharding([1, 3]);
    for (n, by_operator) in [(2, true), (4, false), (4, true)] {
        assert_eq!(node.review(LATE), (true, true));
        assert_eq!(node.tick(LATE).activate_map, None);
        assert!(node.replica.awaited_members().contains(&member(n)));
        node.forget(n, by_operator);
    }
    node.review(LATE);
    assert!(node.tick(LATE).activate_map.is_some());
}

#[test]
fn a_map_stays_pending_while_no_new_owner_of_a_slot_is_up() {
    let mut node = resharding([2, 4]);
    assert!(node.report().ready);
    assert_eq!(node.tick(LATE).activate_map, None);
    assert_eq!(node.replica.awaited_members(), [2, 4].map(member).into());
}

#[test]
fn a_list_does_not_wait_for_the_copy_of_a_pending_map() {
    let mut node = resharding([1, 3]);
    let owned = node.replica.owned_slots();
    let mut keys = ["a", "b", "c", "d", "e", "f"].into_iter();
    let text = keys.find(|it| owned.contains(slot_of(&key(it)))).unwrap();
    node.put(text, LATE);
    let mut metadata = Metadata::default();
    metadata.observe(&node.store.get(&key(text)).unwrap());
    assert!(node.replica.admit(RequestScope::All, &metadata).is_ok());
}

#[test]
fn a_delete_outlasts_the_older_write_of_a_member_that_was_away() {
    let mut node = Node::empty(1, &[2]);
    let mut away = Node::empty(2, &[1]);
    node.receive_heartbeat(&mut away, 14);
    node.tick(14);
    away.put("x", 15);
    node.delete("x", 16);
    node.forget(2, false);
    node.tick(20);
    for now in [25, 30] {
        assert_eq!(node.tick(now).collect_upto.ms(), now);
    }
    away.renew(&[1], 30);
    let mut nodes = [node, away];
    run(&mut nodes, 40);
    for node in &nodes {
        assert_eq!(
            (node.keys(), node.store.summary().tombstones),
            (set(&[]), 0)
        );
    }
}

#[test]
fn deletes_are_kept_after_a_start_and_after_news_of_an_absence_that_is_over() {
    use DeleteRetention::{AwaitingWatermark, Unneeded};
    let mut node = Node::newcomer(&[]);
    assert_eq!(
        [20, 21].map(|now| node.tick(now).delete_retention),
        [AwaitingWatermark, Unneeded]
    );
    node.change_cluster(&[1], 20, |it| {
        it.forget(member(1), forget_decision());
        it.record_generation(member(1), Generation::new(9_000, 0));
    });
    assert_eq!(
        [30, 31].map(|now| node.tick(now).delete_retention),
        [AwaitingWatermark, Unneeded]
    );
}

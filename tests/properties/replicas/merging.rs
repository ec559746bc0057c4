//! Tests of the merge mark, which makes replicas compare all data after old data has returned.

use std::sync::Arc;

use causet::core::Millis;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::Generation;
use causet::core::store::Store;

use crate::harness::Node;
use crate::harness::scripted::{forget_decision, run, set};
use crate::testing::member;

/// Returns three nodes that disagree about the key `x`. Member 3 wrote `x` after the others had
/// stopped waiting for member 3. Member 1 deleted `x` later and still has the tombstone. Member 2
/// has garbage-collected that tombstone. Members 1 and 2 then fetched the old write from member 3.
fn diverged() -> [Node; 3] {
    let others = [(1, [2, 3]), (2, [1, 3]), (3, [1, 2])];
    let [mut one, mut two, mut three] = others.map(|(n, others)| Node::empty(n, &others));
    three.put("x", 15);
    one.delete("x", 20);
    two.repair_from(&mut one, 25);
    two.store.collect_tombstones(Timestamp::from_ms(20));
    for node in [&mut one, &mut two] {
        node.raise_watermark(3, 30, 40);
        node.tick(40);
        node.repair_from(&mut three, 40);
    }
    assert_eq!((one.keys(), two.keys()), (set(&[]), set(&["x"])));
    [one, two, three]
}

#[test]
fn a_write_that_met_its_tombstone_on_only_one_replica_is_settled_by_the_merge_mark() {
    let mut nodes = diverged();
    assert!(nodes[1].replica.pending_merge().is_some());
    run(&mut nodes, 60);
    for node in &nodes {
        assert_eq!(
            (node.keys(), node.replica.pending_merge()),
            (set(&[]), None)
        );
    }
}

/// Returns member 1, which has written at each of `times`, and member 2. Member 2 lacks those
/// writes, and its watermark is at `watermark_ms`.
fn returning_and_peer(times: &[Millis], watermark_ms: u64) -> (Node, Node) {
    let mut returning = Node::empty(1, &[2]);
    let mut peer = Node::empty(2, &[1]);
    for time in times {
        returning.put("x", *time);
    }
    peer.put("y", 35);
    peer.raise_watermark(1, watermark_ms, 35);
    (returning, peer)
}

#[test]
fn a_replica_sets_the_merge_mark_above_a_peers_watermark_that_has_passed_one_of_its_writes() {
    for (watermark_ms, is_merge) in [(14, false), (30, true), (900, true)] {
        let (mut returning, mut peer) = returning_and_peer(&[15], watermark_ms);
        returning.repair_from(&mut peer, 40);
        assert_eq!(returning.keys(), set(&["x", "y"]));
        let mark = returning.replica.pending_merge();
        assert_eq!(mark.is_some(), is_merge);
        assert!(mark.is_none_or(|mark| mark > Timestamp::from_ms(watermark_ms)));
    }
}

#[test]
fn further_repairs_from_a_peer_that_never_fetches_the_write_leave_the_merge_mark_alone() {
    let (mut returning, mut peer) = returning_and_peer(&[15], 30);
    returning.repair_from(&mut peer, 40);
    let mark = returning.replica.pending_merge();
    // The peer has resumed, and takes no write while it waits for the clocks of other members.
    peer.put("z", 550);
    returning.repair_from(&mut peer, 560);
    assert_eq!(returning.keys(), set(&["x", "y", "z"]));
    assert_eq!(returning.replica.pending_merge(), mark);
}

#[test]
fn a_forgotten_writer_sets_the_merge_mark_even_if_its_last_write_is_above_the_watermark() {
    for was_forgotten in [false, true] {
        let (mut returning, mut peer) = returning_and_peer(&[15, 33], 30);
        let generation = Generation::new(10_000, 0);
        returning.generation = generation;
        returning.change_cluster(&[], 38, |cluster| {
            if was_forgotten {
                cluster.forget(member(1), forget_decision());
            }
            cluster.record_generation(member(1), generation);
        });
        returning.repair_from(&mut peer, 40);
        assert_eq!(returning.keys(), set(&["x", "y"]));
        assert_eq!(returning.replica.pending_merge().is_some(), was_forgotten);
    }
}

#[test]
fn a_heartbeat_sets_the_merge_mark_if_its_watermark_has_passed_a_write_that_it_lacks() {
    for (watermark_ms, is_merge) in [(14, false), (30, true)] {
        let (mut returning, mut peer) = returning_and_peer(&[15], watermark_ms);
        returning.receive_heartbeat(&mut peer, 40);
        assert_eq!(returning.replica.pending_merge().is_some(), is_merge);
    }
}

#[test]
fn an_ended_writer_sets_the_merge_mark_at_a_peer_that_has_since_started_without_data() {
    for has_started_empty in [false, true] {
        let (mut returning, mut peer) = returning_and_peer(&[15, 33], 30);
        let generation = Generation::new(10_000, 0);
        returning.generation = generation;
        returning.change_cluster(&[], 38, |cluster| {
            cluster.record_generation(member(1), generation);
        });
        peer.amend(38, |checkpoint| {
            for state in &mut Arc::make_mut(&mut checkpoint.report).range_states {
                state.history.origin = Timestamp::from_ms(if has_started_empty { 20 } else { 0 });
            }
        });
        returning.receive_heartbeat(&mut peer, 40);
        let mark = returning.replica.pending_merge();
        assert_eq!(mark.is_some(), has_started_empty);
    }
}

#[test]
fn a_pending_merge_mark_survives_a_restart_and_passes_to_a_bootstrapping_replica() {
    let [_, mut two, _] = diverged();
    let mark = two.replica.pending_merge();
    assert!(mark.is_some());
    two.restart(&two.checkpoint(50), Generation::new(9_000, 0));
    assert_eq!(two.replica.pending_merge(), mark);
    let mut newcomer = Node::newcomer(&[2, 3]);
    newcomer.repair_from(&mut two, 60);
    assert_eq!(newcomer.replica.pending_merge(), mark);
}

#[test]
fn an_owner_with_nothing_to_fetch_joins_a_merge_unless_it_is_over() {
    for is_over in [false, true] {
        let mut nodes = [Node::empty(1, &[2]), Node::empty(2, &[1])];
        nodes[0].put("x", 15);
        let now = run(&mut nodes, 20);
        let [stayer, returning] = &mut nodes;
        let stable = stayer.replica.stable().highest();
        assert!(stable > Timestamp::ZERO);
        // Only the returning replica has applied a delete, and it has collected the tombstone.
        returning.store = Store::default();
        let mark = if is_over { stable } else { stable.next() };
        returning.amend(now, |it| it.merge_marks.latest = mark);
        stayer.receive_heartbeat(returning, now);
        assert_eq!(stayer.replica.pending_merge(), (!is_over).then_some(mark));
        if !is_over {
            returning.amend(now, |it| it.merge_marks.settled = mark);
            run(&mut nodes, now);
            assert_eq!(nodes[0].keys(), set(&[]));
        }
    }
}

#[test]
fn a_new_replica_does_not_repeat_a_completed_merge() {
    let mut source = Node::empty(2, &[1]);
    let mark = Timestamp::from_ms(10);
    source.amend(20, |checkpoint| {
        checkpoint.merge_marks.latest = mark;
        checkpoint.merge_marks.settled = mark;
    });
    let mut newcomer = Node::newcomer(&[2]);
    newcomer.repair_from(&mut source, 60);
    assert_eq!(newcomer.replica.pending_merge(), None);
}

//! Tests of the repairs that copy a peer's data, and of when a replica requests them.

use std::collections::BTreeSet;
use std::sync::Arc;

use causet::core::Millis;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::Generation;
use causet::core::membership::cluster::ClusterState;
use causet::core::metadata::Metadata;
use causet::core::replica::RequestScope;
use causet::core::sharding::placement::slot_of;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::PageLimits;
use causet::core::wire::{RepairQuery, ServingStatus};

use crate::harness::Node;
use crate::harness::scripted::{forget_decision, key, run, set};
use crate::testing::{CONFIG, batch, member, replica, wall, write_after, write_id};

/// Returns an empty node that sent a repair request at 20 ms and has no response yet. Also returns
/// the request's number.
fn repairing() -> (Node, u64) {
    let mut newcomer = Node::newcomer(&[2]);
    newcomer.receive_heartbeat(&mut Node::empty(2, &[1]), 20);
    let (_, request) = newcomer.next_repair().unwrap();
    (newcomer, request.number)
}

#[test]
fn a_replica_is_bootstrapped_once_it_has_copied_a_peers_writes() {
    let mut newcomer = Node::newcomer(&[2]);
    let mut source = Node::empty(2, &[1]);
    source.put("x", 15);
    assert!(!newcomer.replica.is_bootstrapped());
    newcomer.repair_from(&mut source, 20);
    assert!(newcomer.replica.is_bootstrapped());
    assert_eq!(newcomer.keys(), set(&["x"]));
}

#[test]
fn only_the_response_to_the_latest_repair_request_is_used() {
    let (mut newcomer, first) = repairing();
    newcomer.fail_repair(first, 21);
    let (_, second) = newcomer.repair_at_tick(22).unwrap();
    assert!(!newcomer.uses_response(first, 23));
    assert!(newcomer.uses_response(second.number, 23));
}

#[test]
fn the_response_of_a_peer_that_has_restarted_since_is_discarded() {
    let (mut newcomer, number) = repairing();
    newcomer.change_cluster(&[], 21, |it| {
        it.record_generation(member(2), Generation::new(9_000, 0));
    });
    assert!(!newcomer.uses_response(number, 22));
}

#[test]
fn writes_are_reported_as_lost_if_their_only_source_dies_during_a_bootstrap() {
    let mut newcomer = Node::newcomer(&[2]);
    let mut source = Node::empty(2, &[1]);
    let mut keys = [key("a"), key("b")];
    keys.sort_by_key(slot_of);
    source.put(keys[0].as_str(), 15);
    let newest = source.put(keys[1].as_str(), 16);
    newcomer.receive_heartbeat(&mut source, 20);
    newcomer.request_repair(&mut source, PageLimits { bytes: 1 }, 20);

    let alone = ClusterState::clone(replica(1, &[]).cluster());
    newcomer.set_cluster(alone, BTreeSet::new(), 40);
    assert_eq!(newcomer.repair_at_tick(60), None);
    newcomer.tick(60);
    newcomer.tick(70);
    let mut metadata = Metadata::default();
    metadata.observe(&source.store.get(&keys[1]).unwrap());
    let lost = keys.map(|key| {
        let admission = newcomer.replica.admit(RequestScope::Key(&key), &metadata);
        admission.unwrap().lost.get(&newest.writer).copied()
    });
    assert_eq!(lost, [None, Some((Timestamp::ZERO, newest.timestamp))]);
}

#[test]
fn a_watermark_that_rose_on_an_empty_node_deletes_nothing() {
    let mut old = Node::empty(1, &[]);
    let before = old.put("before", 15);
    old.tick(20);
    let mut metadata = Metadata::default();
    metadata.observe(&old.store.get(&key("before")).unwrap());

    // This node knows the first one only as a forgotten member, so its watermark passes the
    // write.
    let mut fresh = Node::empty(2, &[]);
    fresh.change_cluster(&[], 20, |it| it.forget(member(1), forget_decision()));
    fresh.put("meanwhile", 25);
    fresh.tick(30);
    let lost = |node: &Node| {
        node.replica
            .admit(RequestScope::Any, &metadata)
            .unwrap()
            .lost
    };
    assert!(lost(&fresh).contains_key(&before.writer));

    old.renew(&[], 30);
    let mut nodes = [old, fresh];
    run(&mut nodes, 40);
    for node in &nodes {
        assert_eq!(node.keys(), set(&["before", "meanwhile"]));
        assert!(lost(node).is_empty());
    }
}

#[test]
fn a_replica_that_missed_a_collected_tombstone_drops_the_key_and_does_not_spread_it() {
    let mut stale = Node::newcomer(&[2]);
    let mut deleter = Node::empty(2, &[1]);
    deleter.put("x", 15);
    deleter.put("y", 16);
    stale.repair_from(&mut deleter, 20);
    deleter.delete("x", 25);
    deleter.store.collect_tombstones(Timestamp::from_ms(25));
    deleter.repair_from(&mut stale, 30);
    stale.repair_from(&mut deleter, 30);
    assert_eq!((stale.keys(), deleter.keys()), (set(&["y"]), set(&["y"])));
}

#[test]
fn a_bootstrap_fetches_the_stable_clock_in_pages_and_sets_no_merge_mark() {
    let mut source = Node::empty(2, &[]);
    for round in 0..5 {
        let now = 20 + 10 * round;
        source.put("x", now);
        source.renew(&[], now);
        source.tick(now + 5);
    }
    assert_eq!(source.replica.clock_entries(), 5);
    let mut newcomer = Node::newcomer(&[2]);
    let requests = newcomer.repair_from(&mut source, 80);
    let is_fetch = |query: &&RepairQuery| matches!(query, RepairQuery::StableClock { .. });
    assert_eq!(requests.iter().filter(is_fetch).count(), 3, "two in a page");
    assert_eq!(newcomer.replica.clock_entries(), 5);
    assert_eq!(newcomer.keys(), set(&["x"]));
    assert_eq!(newcomer.replica.pending_merge(), None);
}

#[test]
fn replicas_with_equal_clocks_and_different_values_report_it_and_repair_once_a_minute() {
    let mut nodes = [Node::empty(1, &[2]), Node::empty(2, &[1])];
    nodes[0].put("x", 15);
    run(&mut nodes, 20);
    let [one, two] = &mut nodes;
    let mut corrupt_and_compare = |text: &str, now: Millis| {
        let mut stray = write_after(1, 1, &[]);
        stray.key = key(text);
        Arc::make_mut(&mut stray.version).id = write_id(1, 2);
        one.store.apply(stray);
        // The replica cannot know that its last digest is outdated.
        if let Some(digest) = one.heartbeat(wall(now)).digest {
            one.compute_digest(digest.scope, &SlotSet::all());
        }
        for at in [now, now + 1_000] {
            one.tick(at);
            two.tick(at);
        }
        one.receive_heartbeat(two, now + 1_000);
        assert_eq!(*one.replica.differing_peers(), [member(2)].into());
        one.repair_from(two, now + 1_000);
        (one.keys(), one.replica.differing_peers().len())
    };
    assert_eq!(corrupt_and_compare("stray", 1_000), (set(&["x"]), 0));
    assert_eq!(
        corrupt_and_compare("again", 3_000),
        (set(&["again", "x"]), 1)
    );
    assert_eq!(corrupt_and_compare("again", 63_000), (set(&["x"]), 0));
}

#[test]
fn a_missing_write_starts_a_repair_only_after_a_second_heartbeat_reports_it() {
    let mut node = Node::empty(1, &[2]);
    let mut peer = Node::empty(2, &[1]);
    node.receive_heartbeat(&mut peer, 12);
    peer.put("x", 15);
    node.receive_heartbeat(&mut peer, 20);
    assert_eq!(node.repair_at_tick(20), None, "the push may be in flight");
    node.receive_heartbeat(&mut peer, 21);
    assert!(node.next_repair().is_some() && node.replica.is_repairing());
    assert_eq!(node.repair_at_tick(22), None, "one request at a time");
}

#[test]
fn a_repair_releases_the_buffered_writes_that_waited_for_it() {
    let mut node = Node::empty(1, &[2]);
    let mut peer = Node::empty(2, &[1]);
    let cause = peer.put("cause", 15);
    let push = batch(0, vec![write_after(3, 16, &[cause])]);
    assert_eq!(node.deliver(push).waiting, 1);
    node.repair_from(&mut peer, 20);
    assert_eq!(node.keys(), set(&["cause", "k16"]));
    assert_eq!(node.replica.buffer().writes(), 0);
}

#[test]
fn a_repair_has_no_time_limit() {
    let (mut newcomer, number) = repairing();
    assert_eq!(newcomer.repair_at_tick(30_000), None);
    assert!(!newcomer.replica.is_bootstrapped());
    assert!(newcomer.uses_response(number, 30_000));
}

#[test]
fn a_peer_that_is_still_bootstrapping_is_no_source_and_the_slots_start_empty() {
    let mut node = Node::newcomer(&[2]);
    let peer = replica(2, &[1]);
    let starting = peer.heartbeat(ServingStatus::Starting, wall(5));
    node.hear(Arc::new(starting), 5);
    for (now, is_bootstrapped) in [(9, false), (CONFIG.bootstrap_ms, true)] {
        assert_eq!(node.repair_at_tick(now), None);
        assert_eq!(node.replica.is_bootstrapped(), is_bootstrapped);
    }
}

//! Tests of deadlines and repairs on long and slow links.

use causet::core::Millis;
use causet::core::id::writer::Member;
use causet::core::membership::liveness::Contact;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::PageLimits;
use causet::core::wire::{RepairQuery, RepairRequest};

use crate::harness::Node;
use crate::harness::scripted::set;
use crate::testing::{connect, member, wall};

const SMALL_PAGES: PageLimits = PageLimits { bytes: 500 };

fn requests(node: &mut Node) -> Vec<(Member, RepairRequest)> {
    node.repairs.drain(..).collect()
}

fn slots(request: &RepairRequest) -> SlotSet {
    let RepairQuery::PagedCells { ranges, .. } = &request.query else {
        panic!("expected a query for writes, got {request:?}");
    };
    (ranges.iter()).fold(SlotSet::empty(), |slots, it| slots.union(&it.slots))
}

fn fill(node: &mut Node, now: Millis) {
    for n in 0..400 {
        node.put(&format!("{now}/{n}"), now);
    }
}

/// Returns an empty node that has heard members 2, 3 and so on over links of these round trips.
fn hearing(round_trips_ms: &[u64]) -> Node {
    let peers: Vec<u16> = (2..).take(round_trips_ms.len()).collect();
    let mut node = Node::newcomer(&peers);
    for (n, round_trip_ms) in peers.iter().zip(round_trips_ms) {
        connect(&mut node.replica, *n, Contact::Steady, *round_trip_ms);
        node.receive_heartbeat(&mut Node::empty(*n, &[1]), 20);
    }
    // The node has asked the first peer before it knew the others. A new link lets it choose again.
    node.set_link(member(2), None);
    node.repairs.clear();
    connect(&mut node.replica, 2, Contact::Steady, round_trips_ms[0]);
    node.tick(20);
    node
}

#[test]
fn a_peer_stays_reachable_for_as_long_as_its_link_may_be_silent() {
    let node = hearing(&[0, 100]);
    let unreachable = |now| node.replica.feed_progress(true, wall(now), now).unreachable;
    assert_eq!([29, 30, 1_019, 1_020].map(unreachable), [0, 1, 1, 2]);
}

#[test]
fn the_margin_of_the_closed_timestamp_grows_with_the_largest_round_trip() {
    let mut node = Node::newcomer(&[2, 3]);
    connect(&mut node.replica, 2, Contact::Steady, 600);
    connect(&mut node.replica, 3, Contact::Steady, 50);
    node.receive_heartbeat(&mut Node::empty(2, &[1, 3]), 10_000);
    node.tick(10_000);
    assert_eq!(node.report().closed_timestamp.ms(), 7_600);
}

#[test]
fn a_bootstrap_asks_a_near_peer_once_and_a_distant_peer_for_disjoint_shares() {
    let [(_, request)] = &requests(&mut hearing(&[1]))[..] else {
        panic!("expected one request");
    };
    assert_eq!((slots(request), request.page_bytes), (SlotSet::all(), None));

    let sent = requests(&mut hearing(&[120]));
    let mut rest = SlotSet::all();
    for (_, request) in &sent {
        assert_eq!(slots(request).intersection(&rest).iter().count(), 2_048);
        rest = rest.difference(&slots(request));
    }
    assert!(rest.is_empty() && sent.len() == 8);
}

#[test]
fn the_nearest_peer_is_asked_first_and_all_peers_take_turns_after_failures() {
    let mut node = hearing(&[250, 80, 150]);
    for expected in [3, 4, 2, 3] {
        let sent = requests(&mut node);
        assert_ne!(
            sent,
            [] as [(
                causet::core::id::writer::Member,
                causet::core::wire::RepairRequest
            ); 0]
        );
        for (peer, request) in sent {
            assert_eq!(peer, member(expected));
            node.fail_repair(request.number, 20);
        }
        node.tick(20);
    }
}

#[test]
fn the_requests_on_a_link_that_has_stopped_are_abandoned() {
    let mut node = hearing(&[1, 80]);
    let (_, request) = node.next_repair().unwrap();
    node.set_link(member(2), None);
    assert!(!node.replica.is_repairing() && !node.uses_response(request.number, 21));
}

#[test]
fn range_states_unite_after_a_distant_bootstrap_under_writes_that_are_never_pushed() {
    let mut node = Node::newcomer(&[2]);
    let mut source = Node::empty(2, &[1]);
    fill(&mut source, 15);
    connect(&mut node.replica, 2, Contact::Steady, 120);
    let mut in_flight = Vec::new();
    let mut most_in_flight = 0;
    for step in 1..2_000 {
        let now = 20 * step;
        source.put(&format!("k{step}"), now);
        node.receive_heartbeat(&mut source, now);
        for (_, request) in requests(&mut node) {
            in_flight.push((request.number, source.respond(&request, SMALL_PAGES, now)));
        }
        most_in_flight = most_in_flight.max(in_flight.len());
        if !in_flight.is_empty() {
            let (number, response) =
                in_flight.remove(usize::try_from(step).unwrap() % in_flight.len());
            node.finish_repair(number, response, now);
        }
        if node.replica.is_bootstrapped() && node.replica.range_states().iter().count() == 1 {
            assert_eq!(most_in_flight, 8);
            node.repair_from(&mut source, now);
            return assert_eq!(node.keys(), source.keys());
        }
    }
    panic!("the range states did not unite");
}

#[test]
fn a_distant_repair_starts_with_one_request_and_widens_if_much_is_missing() {
    let mut node = Node::empty(1, &[2]);
    let mut source = Node::empty(2, &[1]);
    fill(&mut source, 15);
    connect(&mut node.replica, 2, Contact::Steady, 120);
    node.receive_heartbeat(&mut source, 20);
    let [(_, first)] = &requests(&mut node)[..] else {
        panic!("expected one request");
    };
    node.finish_repair(first.number, source.respond(first, SMALL_PAGES, 80), 140);
    assert_eq!(requests(&mut node).len(), 4);
}

#[test]
fn a_slow_page_is_applied_although_the_peers_stable_clock_has_changed_since() {
    let mut source = Node::empty(2, &[]);
    source.put("x", 20);
    source.renew(&[], 20);
    source.tick(22);
    source.tick(25);
    let mut node = Node::newcomer(&[2]);
    node.receive_heartbeat(&mut source, 30);
    node.request_repair(&mut source, SMALL_PAGES, 30);
    let (_, request) = node.next_repair().unwrap();
    let page = source.respond(&request, SMALL_PAGES, 30);
    node.tick(30_000);
    node.finish_repair(request.number, page, 30_000);
    assert_eq!(node.keys(), set(&["x"]));
}

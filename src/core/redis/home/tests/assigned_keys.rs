//! The keys that one site serves for all sites.

use super::node::{Node, address, report, zone};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::redis::home::{NextHop, TICK_MS};
use crate::core::wire::relay::Takeover;

/// Returns the hops of a plain command and of a decision, for keys of `site`.
fn hops(node: &Node, site: &str) -> [NextHop; 2] {
    [false, true].map(|it| node.homes.hop_for_assigned(&zone(site), it, node.now))
}

#[test]
fn a_home_stands_in_for_another_site_only_while_that_is_out_of_reach() {
    let mut node = Node::home();
    node.pass(LAST_RESORT_MS);
    assert_eq!(hops(&node, "west"), [NextHop::Here; 2]);
    node.link(3, report("west", None));
    assert_eq!(hops(&node, "west"), [NextHop::Wait; 2]);
    node.link(3, report("west", Some(1)));
    assert_eq!(hops(&node, "west"), [NextHop::To(address(3)); 2]);
    assert_eq!(hops(&node, "east"), [NextHop::Here; 2]);
    node.unlink(3);
    assert_eq!(hops(&node, "west"), [NextHop::Wait; 2]);
    node.pass(3 * TICK_MS);
    assert_eq!(hops(&node, "west"), [NextHop::Here; 2]);
}

#[test]
fn a_started_home_decides_on_assigned_keys_once_it_has_heard_the_other_sites_home() {
    let mut node = Node::home();
    node.link(3, report("west", None));
    node.pass(LAST_RESORT_MS / 2);
    assert_eq!(hops(&node, "east"), [NextHop::Here, NextHop::Wait]);
    node.link(3, report("west", Some(1)));
    assert_eq!(hops(&node, "east"), [NextHop::Here; 2]);
}

#[test]
fn a_node_that_wakes_before_its_link_awaits_the_site_that_it_had_heard() {
    for has_heard in [true, false] {
        let mut node = Node::home();
        node.link(3, report("west", Some(1)));
        if !has_heard {
            node.unlink(3);
        }
        node.now += 5_000;
        node.pass(TICK_MS);
        assert_eq!(hops(&node, "east")[1] == NextHop::Wait, has_heard);
        node.unlink(3);
        node.pass(LAST_RESORT_MS - TICK_MS);
        assert_eq!(hops(&node, "east")[1] == NextHop::Wait, has_heard);
        assert_eq!(node.hop(), NextHop::Here);
        node.pass(TICK_MS);
        assert_eq!(hops(&node, "east"), [NextHop::Here; 2]);
    }
}

#[test]
fn global_keys_belong_to_the_named_site_or_else_to_the_only_one() {
    for (other, named, expected) in [
        ("east", None, Some("east")),
        ("west", None, None),
        ("west", Some("west"), Some("west")),
    ] {
        let mut node = Node::knowing(&[(2, "east"), (3, other)]);
        node.homes = node.homes.with_global_site(named.map(zone));
        node.pass(TICK_MS);
        assert_eq!(node.homes.global_site(), expected.map(zone).as_ref());
    }
}

#[test]
fn a_take_over_and_its_end_spread_only_within_their_site() {
    let mut node = Node::knowing(&[(2, "east"), (3, "north")]);
    node.pass(LAST_RESORT_MS + TICK_MS);
    let mut hop_after = |peer, site, has_ended| {
        let mut report = report(site, None);
        let takeover = Takeover {
            began_ms: 5,
            has_ended,
        };
        report.queues.takeovers.insert(zone("west"), takeover);
        node.link(peer, report);
        node.unlink(peer);
        node.homes.hop_without_queue(&zone("west"), node.now)
    };
    assert_eq!(hop_after(3, "north", false), Some(NextHop::OutOfReach));
    assert_eq!(hop_after(2, "east", false), None);
    assert_eq!(hop_after(2, "east", true), Some(NextHop::OutOfReach));
    assert_eq!(hop_after(2, "east", false), Some(NextHop::OutOfReach));
}

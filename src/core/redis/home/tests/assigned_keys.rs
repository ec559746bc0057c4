//! The keys that one site serves for all sites.

use super::node::{EAST_KEYS, Node, WEST_KEYS, WEST_QUEUE, address, report, roles, zone};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::redis::home::{Place, TICK_MS};
use crate::core::roles::{KeyHome, KeyRoles};
use crate::core::wire::relay::Takeover;

/// Returns the places of a plain command and of a decision.
fn places(node: &Node, keys: KeyHome) -> [Place; 2] {
    [false, true].map(|it| node.homes.place(keys, it, node.now))
}

#[test]
fn a_home_stands_in_only_for_plain_commands_and_only_while_their_site_is_out_of_reach() {
    let standing_in = [Place::Here, Place::OutOfReach];
    let mut node = Node::home();
    node.pass(LAST_RESORT_MS);
    assert_eq!(places(&node, WEST_KEYS), standing_in);
    node.link(3, report("west", None));
    assert_eq!(places(&node, WEST_KEYS), [Place::Wait; 2]);
    node.link(3, report("west", Some(1)));
    assert_eq!(places(&node, WEST_KEYS), [Place::OtherSite(address(3)); 2]);
    assert_eq!(places(&node, EAST_KEYS), [Place::Here; 2]);
    node.unlink(3);
    assert_eq!(places(&node, WEST_KEYS), [Place::Wait; 2]);
    node.pass(3 * TICK_MS);
    assert_eq!(places(&node, WEST_KEYS), standing_in);
}

#[test]
fn a_take_over_lasts_until_its_site_has_a_home_or_no_keys() {
    let taken_over = || {
        let mut node = Node::home();
        node.step(|homes, _| homes.take_over(&zone("west")).unwrap());
        assert_eq!(places(&node, WEST_KEYS), [Place::Here; 2]);
        node
    };
    let mut node = taken_over();
    node.link(3, report("west", None));
    assert_eq!(places(&node, WEST_QUEUE), [Place::Here; 2]);
    node.link(3, report("west", Some(1)));
    assert_eq!(places(&node, WEST_QUEUE), [Place::OtherSite(address(3)); 2]);
    node.unlink(3);
    node.pass(3 * TICK_MS);
    assert_eq!(places(&node, WEST_QUEUE)[1], Place::OutOfReach);

    let mut node = taken_over();
    node.homes = node.homes.with_keys(&KeyRoles::default(), None);
    node.pass(TICK_MS);
    assert_eq!(node.homes.taken_over().count(), 0);
}

#[test]
fn a_third_site_sends_the_commands_of_a_lost_site_to_the_one_that_has_taken_it_over() {
    let mut node = Node::home();
    node.topology.sites.insert(address(2), zone("north"));
    node.pass(LAST_RESORT_MS);
    let mut north = report("north", Some(1));
    node.link(2, north.clone());
    assert_eq!(places(&node, WEST_QUEUE)[1], Place::OutOfReach);
    let takeover = Takeover {
        began_ms: 5,
        has_ended: false,
    };
    north.queues.takeovers.insert(zone("west"), takeover);
    node.link(2, north);
    assert_eq!(places(&node, WEST_QUEUE), [Place::OtherSite(address(2)); 2]);
    assert_eq!(node.homes.sites_out_of_reach(node.now).count(), 0);
}

#[test]
fn no_decision_runs_while_a_linked_peer_gives_its_keys_to_another_site() {
    let disputed = [Place::Here, Place::Disputed(address(3))];
    for (site, prefix, expected) in [
        ("west", "keys/east", disputed),
        ("west", "keys/", disputed),
        ("west", "keys/east/a", disputed),
        ("east", "keys/east", [Place::Here; 2]),
        ("west", "keys/west", [Place::Here; 2]),
    ] {
        let mut node = Node::home();
        let mut west = report("west", Some(1));
        west.queues.served = [(zone(site), prefix.to_owned())].into();
        node.link(3, west);
        assert_eq!(places(&node, EAST_KEYS), expected, "{site}={prefix}");
        node.unlink(3);
        assert_eq!(places(&node, EAST_KEYS), [Place::Here; 2]);
    }
}

#[test]
fn a_started_home_decides_on_assigned_keys_once_it_has_heard_the_other_sites_home() {
    let mut node = Node::home();
    node.link(3, report("west", None));
    node.pass(LAST_RESORT_MS / 2);
    assert_eq!(places(&node, EAST_KEYS), [Place::Here, Place::Wait]);
    node.link(3, report("west", Some(1)));
    assert_eq!(places(&node, EAST_KEYS), [Place::Here; 2]);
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
        assert_eq!(places(&node, EAST_KEYS)[1] == Place::Wait, has_heard);
        node.unlink(3);
        node.pass(LAST_RESORT_MS - TICK_MS);
        assert_eq!(places(&node, EAST_KEYS)[1] == Place::Wait, has_heard);
        assert_eq!(node.place(), Place::Here);
        node.pass(TICK_MS);
        assert_eq!(places(&node, EAST_KEYS), [Place::Here; 2]);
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
        node.homes = node.homes.with_keys(&roles(), named.map(zone));
        node.pass(TICK_MS);
        assert_eq!(
            node.homes.site_of(KeyHome::Global),
            expected.map(zone).as_ref()
        );
    }
}

#[test]
fn a_take_over_and_its_end_spread_only_within_their_site() {
    let mut node = Node::knowing(&[(2, "east"), (3, "north")]);
    node.pass(LAST_RESORT_MS + TICK_MS);
    let mut is_barred_after = |peer, site, has_ended| {
        let mut report = report(site, None);
        let takeover = Takeover {
            began_ms: 5,
            has_ended,
        };
        report.queues.takeovers.insert(zone("west"), takeover);
        node.link(peer, report);
        node.unlink(peer);
        node.homes.is_out_of_reach(WEST_QUEUE, node.now)
    };
    assert!(is_barred_after(3, "north", false));
    assert!(!is_barred_after(2, "east", false));
    assert!(is_barred_after(2, "east", true));
    assert!(is_barred_after(2, "east", false));
}

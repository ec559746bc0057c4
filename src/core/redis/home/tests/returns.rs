//! The wait of a site that has been down.

use super::node::{EAST_QUEUE, Node, address, report, zone};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::redis::home::{Place, ResumptionRefusal, TICK_MS};
use crate::core::wire::PROTOCOL;
use crate::core::wire::relay::{Resumption, SiteReport, Takeover};

/// Returns the home of a site with data, which has run for long without its peers' `sites`.
fn restarted(sites: [&str; 2]) -> Node {
    let mut node = Node::knowing(&[(2, sites[0]), (3, sites[1])]);
    node.health.has_data = true;
    node.pass(TICK_MS);
    let term = node.homes.own_term().unwrap();
    node.step(|homes, _| homes.begin_serving(term));
    node.pass(3 * LAST_RESORT_MS);
    assert!(node.homes.is_waiting());
    assert_eq!((node.place(), pop(&node)), (Place::Here, Place::OutOfReach));
    node
}

fn pop(node: &Node) -> Place {
    node.homes.place(EAST_QUEUE, true, node.now)
}

fn standing_in() -> SiteReport {
    let mut west = report("west", Some(1));
    west.queues.standing_in.insert(zone("east"));
    west
}

#[test]
fn a_restarted_site_decides_once_each_other_site_has_a_home_that_does_not_stand_in() {
    let mut node = restarted(["north", "west"]);
    node.link(2, report("north", Some(1)));
    node.unlink(2);
    node.pass(3 * TICK_MS);
    for west in [report("west", None), standing_in()] {
        node.link(3, west);
        assert_eq!(pop(&node), Place::Wait);
    }
    node.link(3, report("west", Some(1)));
    node.unlink(3);
    assert_eq!(pop(&node), Place::Here);
}

#[test]
fn a_site_that_was_only_cut_off_also_waits_for_the_end_of_a_stand_in() {
    let mut node = Node::home();
    node.pass(LAST_RESORT_MS);
    node.link(3, standing_in());
    assert_eq!(pop(&node), Place::Wait);
    node.link(3, report("west", Some(1)));
    assert_eq!(pop(&node), Place::Here);
}

#[test]
fn a_site_that_was_taken_over_or_forgotten_is_not_awaited() {
    let mut node = restarted(["west", "west"]);
    node.step(|homes, _| homes.take_over(&zone("west")).unwrap());
    assert_eq!(pop(&node), Place::Here);

    let mut node = restarted(["north", "west"]);
    let mut north = report("north", Some(1));
    let takeover = Takeover {
        began_ms: 1,
        has_ended: false,
    };
    north.queues.takeovers.insert(zone("west"), takeover);
    node.link(2, north);
    assert_eq!(pop(&node), Place::Here);

    let mut node = restarted(["west", "west"]);
    node.topology.view = [address(1)].into();
    node.pass(TICK_MS);
    assert_eq!(pop(&node), Place::Here);
}

#[test]
fn of_a_site_with_the_previous_release_only_the_writes_are_awaited() {
    let mut node = restarted(["west", "west"]);
    node.topology.versions.insert(address(3), PROTOCOL - 1);
    node.pass(TICK_MS);
    assert_ne!(pop(&node), Place::Here);
    node.health.has_caught_up = true;
    node.pass(TICK_MS);
    assert_eq!(pop(&node), Place::Here);
}

#[test]
fn an_order_to_resume_ends_the_wait_unless_it_is_for_another_term() {
    let mut node = restarted(["west", "west"]);
    node.homes.report.queues.resumption = Some(Resumption {
        term: node.homes.own_term().unwrap() - 1,
        ordered_ms: u64::MAX,
    });
    node.pass(TICK_MS);
    assert_eq!(pop(&node), Place::OutOfReach);
    node.step(|homes, _| assert_eq!(homes.resume(), Ok([zone("west")].into())));
    assert_eq!(pop(&node), Place::Here);

    let mut homeless = Node::knowing(&[(2, "east"), (3, "east")]);
    assert_eq!(homeless.homes.resume(), Err(ResumptionRefusal::NoHome));
}

#[test]
fn a_node_keeps_the_wait_of_its_home_for_the_successor() {
    let mut node = Node::knowing(&[(2, "east"), (3, "west")]);
    node.pass(LAST_RESORT_MS + TICK_MS);
    let mut home = report("east", Some(1));
    home.queues.unheard.insert(zone("west"));
    node.link(2, home);
    assert!(node.homes.is_waiting());
    node.unlink(2);
    assert_eq!(node.homes.report.queues.unheard, [zone("west")].into());
    node.link(2, report("east", Some(2)));
    assert!(!node.homes.is_waiting());
}

//! The home of the node's own site.

use super::node::{Node, address, report};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::redis::home::{Place, TICK_MS};
use crate::core::wire::PROTOCOL;
use crate::core::wire::relay::Condition;

#[test]
fn a_node_that_starts_before_its_network_does_not_elect_itself() {
    let mut node = Node::knowing(&[]);
    node.pass(3 * LAST_RESORT_MS);
    assert!(node.homes.own_term().is_none() && !node.homes.has_home(node.now));
    node.topology.without_port = [2, 3].map(address).into();
    node.pass(TICK_MS);
    assert!(node.homes.own_term().is_some());
}

#[test]
fn an_elected_node_takes_commands_only_once_it_has_prepared_for_that_term() {
    let mut node = Node::knowing(&[(2, "west"), (3, "west")]);
    node.pass(TICK_MS);
    let term = node.homes.own_term().unwrap();
    node.step(|homes, _| homes.begin_serving(term - 1));
    assert_eq!(node.place(), Place::Wait);
    node.step(|homes, _| homes.begin_serving(term));
    assert_eq!(node.place(), Place::Here);
}

#[test]
fn commands_go_to_the_home_of_the_latest_term_of_their_own_site() {
    let mut node = Node::knowing(&[(2, "east"), (3, "east")]);
    node.pass(TICK_MS);
    node.link(3, report("east", Some(4)));
    node.link(2, report("east", Some(5)));
    assert_eq!(node.place(), Place::Home(address(2)));
    node.unlink(2);
    node.link(3, report("west", Some(9)));
    assert_eq!(node.place(), Place::Wait);
}

#[test]
fn a_node_still_counts_as_having_a_home_for_the_time_of_one_election() {
    let mut node = Node::knowing(&[(2, "east"), (3, "east")]);
    node.pass(TICK_MS);
    assert!(!node.homes.has_home(node.now));
    node.link(2, report("east", Some(1)));
    node.unlink(2);
    node.pass(2_500 - TICK_MS);
    assert!(node.homes.has_home(node.now));
    node.pass(TICK_MS);
    assert!(!node.homes.has_home(node.now));
}

#[test]
fn a_home_gives_way_to_a_node_of_its_site_that_runs_the_previous_release() {
    let mut node = Node::home();
    node.topology.sites.remove(&address(2));
    node.topology.versions.insert(address(2), PROTOCOL - 1);
    node.pass(TICK_MS);
    assert_eq!(node.place(), Place::OldPeer(address(2)));
    assert!(!node.homes.has_home(node.now));
}

#[test]
fn a_disk_does_not_recover_between_two_slow_syncs() {
    let mut node = Node::home();
    node.health.disk_wait_ms = 2_000;
    node.pass(TICK_MS);
    node.health.disk_wait_ms = 0;
    node.pass(2_500);
    assert_eq!(node.homes.report.condition, Condition::SlowDisk);
    assert_eq!(node.place(), Place::Here, "the home has no heir");
    node.pass(500);
    assert_eq!(node.homes.report.condition, Condition::Healthy);
}

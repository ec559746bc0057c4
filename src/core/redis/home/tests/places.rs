//! The place of each kind of command, in each situation of a node.

use super::node::{
    EAST_KEYS, EAST_QUEUE, Node, WEST_KEYS, WEST_QUEUE, address, report, roles, zone,
};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::redis::home::Place::{self, Here, NoGlobalSite, OutOfReach, Wait};
use crate::core::roles::KeyHome;
use crate::core::wire::PROTOCOL;
use crate::core::wire::relay::Condition;

/// The site's own keys, its assigned keys, its queue, the global keys, and the assigned keys and
/// the queue of west.
const KEYS: [KeyHome; 6] = [
    KeyHome::Site,
    EAST_KEYS,
    EAST_QUEUE,
    KeyHome::Global,
    WEST_KEYS,
    WEST_QUEUE,
];

/// Checks the places of plain commands and of decisions on [`KEYS`]. West has the global keys.
#[track_caller]
fn assert_places(node: &Node, plain: [Place; 6], decisions: [Place; 6]) {
    let homes = (node.homes.clone()).with_keys(&roles(), Some(zone("west")));
    let places = |is_decision| KEYS.map(|it| homes.place(it, is_decision, node.now));
    assert_eq!([places(false), places(true)], [plain, decisions]);
}

/// Returns the places of decisions while west is out of reach.
fn without_west(own: Place) -> [Place; 6] {
    [own, own, own, OutOfReach, OutOfReach, OutOfReach]
}

#[test]
fn a_home_places_commands_by_what_it_knows_of_the_other_site() {
    let mut node = Node::home();
    assert_places(&node, [Here; 6], [Here, Wait, Wait, Wait, Wait, Wait]);

    node.pass(LAST_RESORT_MS);
    assert_places(&node, [Here; 6], without_west(Here));

    node.link(3, report("west", None));
    let without_home = [Here, Here, Here, Wait, Wait, Wait];
    assert_places(&node, without_home, without_home);

    let mut home = report("west", Some(1));
    node.link(3, home.clone());
    let west = Place::OtherSite(address(3));
    let with_home = [Here, Here, Here, west, west, west];
    assert_places(&node, with_home, with_home);

    home.condition = Condition::Stopping;
    node.link(3, home);
    assert_places(&node, without_home, without_home);
}

#[test]
fn any_other_node_sends_all_commands_to_its_home_but_the_decisions_of_a_lost_site() {
    let mut node = Node::knowing(&[(2, "east"), (3, "west")]);
    node.pass(LAST_RESORT_MS + 200);
    assert_places(&node, [Wait; 6], without_west(Wait));
    node.link(2, report("east", Some(1)));
    let home = Place::Home(address(2));
    assert_places(&node, [home; 6], without_west(home));
    node.link(3, report("west", Some(1)));
    assert_places(&node, [home; 6], [home; 6]);
}

#[test]
fn no_decision_runs_on_the_keys_of_a_site_with_the_previous_release() {
    let mut node = Node::home();
    node.topology.versions.insert(address(3), PROTOCOL - 1);
    node.pass(LAST_RESORT_MS);
    let old = Place::OldPeer(address(3));
    assert_places(&node, [Here; 6], [Here, Here, Here, old, old, old]);
}

#[test]
fn global_keys_have_no_place_among_several_sites_unless_the_settings_name_one() {
    let node = Node::home();
    assert_eq!(
        node.homes.place(KeyHome::Global, false, node.now),
        NoGlobalSite
    );
}

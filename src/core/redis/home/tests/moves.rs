//! Keys that new settings move from west to east.

use super::node::{EAST_QUEUE, Node, WEST_QUEUE, address, report, zone};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::redis::home::{Place, TICK_MS};
use crate::core::roles::{Assignments, KeyHome, RegionSettings};

const MOVED: &str = "queue/west";

/// Gives west's queue to east, and returns its new home.
fn move_queue(node: &mut Node) -> KeyHome {
    let mut settings = RegionSettings::default();
    let queues = ["queue/east", MOVED].map(|it| (zone("east"), it.to_owned()));
    settings.roles.assignments = Assignments::default().with_queues(queues);
    node.step(|homes, _| homes.configure(&settings));
    EAST_QUEUE
}

fn is_barred(node: &Node, keys: KeyHome) -> bool {
    node.homes.is_out_of_reach(keys, node.now)
}

#[test]
fn the_wait_ends_only_once_the_former_site_has_the_settings_or_is_forgotten() {
    let endings: [fn(&mut Node); 2] = [
        |node| node.link(3, report("west", Some(1))),
        |node| node.topology.view = [address(1)].into(),
    ];
    for end in endings {
        let mut node = Node::home();
        let queue = move_queue(&mut node);
        node.step(|homes, _| drop(homes.resume()));
        node.pass(2 * LAST_RESORT_MS);
        assert_eq!(node.homes.place(queue, true, node.now), Place::OutOfReach);
        assert!(node.homes.unreleasing_sites(node.now).eq([&zone("west")]));
        end(&mut node);
        node.pass(TICK_MS);
        assert_eq!(node.homes.place(queue, true, node.now), Place::Here);
    }
}

#[test]
fn the_keys_of_a_site_that_was_taken_over_move_at_once() {
    let mut node = Node::home();
    node.step(|homes, _| homes.take_over(&zone("west")).unwrap());
    assert!(!is_barred(&node, WEST_QUEUE));
    let queue = move_queue(&mut node);
    assert!(!is_barred(&node, queue));
}

#[test]
fn a_restarted_node_learns_of_the_move_from_its_home_and_keeps_it_for_a_successor() {
    let mut node = Node::knowing(&[(2, "east"), (3, "west")]);
    node.pass(TICK_MS);
    let mut home = report("east", Some(1));
    home.queues.served = node.homes.report.queues.served.clone();
    home.queues.unreleased = [(zone("west"), "queue/east".to_owned())].into();
    node.link(2, home.clone());
    node.unlink(2);
    assert!(is_barred(&node, EAST_QUEUE));
    home.queues.unreleased.clear();
    node.link(2, home);
    assert!(!is_barred(&node, EAST_QUEUE));
}

#[test]
fn a_node_that_starts_with_new_settings_waits_also_after_another_restart() {
    let mut notes = Node::home().homes.notes();
    for _ in 0..2 {
        let mut node = Node::knowing(&[(2, "west"), (3, "west")]);
        let queue = move_queue(&mut node);
        node.homes.report.queues.unreleased.clear();
        node.homes.restore(&notes);
        node.pass(2 * LAST_RESORT_MS);
        assert!(is_barred(&node, queue));
        notes = node.homes.notes();
        assert!(node.homes.has_notes(&notes));
    }
}

//! The changes of the roster.

use super::network::{FAILOVER_MS, LAG_MS, LEASE_MS, Network, RESIGN_MS};
use crate::core::redis::home::TICK_MS;

#[test]
fn only_an_even_number_of_members_gets_a_witness() {
    assert!(Network::settled(1, 1).has_roster(&[1], None));
    assert!(Network::settled(2, 1).has_roster(&[1, 2], Some(3)));
    assert!(Network::settled(3, 1).has_roster(&[1, 2, 3], None));
    assert!(Network::settled(4, 1).has_roster(&[1, 2, 3, 4], Some(5)));
}

#[test]
fn another_outside_node_replaces_a_lost_witness() {
    let mut network = Network::settled(2, 2);
    assert!(network.has_roster(&[1, 2], Some(3)));
    network.crash(3);
    network.until(2 * LAG_MS, |it| it.has_roster(&[1, 2], Some(4)));
}

#[test]
fn a_voter_leaves_only_if_it_is_much_slower_than_the_majority() {
    let mut network = Network::settled(3, 1);
    let [home, fast, slow] = network.cast();
    network.delay(slow, home, LAG_MS - 2 * TICK_MS);
    network.throughout(3_000, Network::is_whole);
    network.delay(slow, home, LAG_MS + 2 * TICK_MS);
    network.until(3_000, |it| it.has_roster(&[home, fast], Some(4)));
    network.heal();
    network.until(3_000, Network::is_whole);
}

#[test]
fn voters_that_are_equally_slow_all_stay() {
    let mut network = Network::settled(3, 0);
    let home = network.home();
    for peer in network.peers_of(home) {
        network.delay(peer, home, LAG_MS + 3 * TICK_MS);
    }
    network.throughout(5_000, Network::is_whole);
}

#[test]
fn a_stopping_node_leaves_at_once() {
    let mut network = Network::settled(3, 0);
    let [home, staying, stopping] = network.cast();
    network.node_mut(stopping).is_stopping = true;
    network.until(2 * TICK_MS, |it| it.has_roster(&[home, staying], None));
}

#[test]
fn a_restarted_node_leaves_the_roster_and_joins_only_once_it_has_the_writes() {
    let mut network = Network::settled(3, 0);
    let [home, staying, restarted] = network.cast();
    network.restart(restarted);
    network.node_mut(restarted).has_writes = false;
    network.until(2 * LAG_MS, |it| it.has_roster(&[home, staying], None));
    network.throughout(3_000, |it| it.has_roster(&[home, staying], None));
    network.node_mut(restarted).has_writes = true;
    network.until(2 * TICK_MS, Network::is_whole);
}

#[test]
fn an_isolated_home_cannot_drop_its_witness_and_go_on_alone() {
    let mut network = Network::settled(2, 1);
    let [home, successor, witness] = network.cast();
    network.cut(home, witness);
    network.until(2 * LAG_MS, |it| it.record(home).roster.witness.is_none());
    network.cut(home, successor);
    assert_eq!(network.await_successor(home, FAILOVER_MS), successor);
    network.throughout(20_000, |it| it.holder() == Some(successor));
}

#[test]
fn a_change_of_the_roster_stays_joint_until_a_majority_of_each_has_granted_it() {
    let mut network = Network::settled(2, 1);
    let [home, other, witness] = network.cast();
    network.cut(home, witness);
    network.until(2 * LAG_MS, |it| it.record(home).roster.witness.is_none());
    network.delay(other, home, 4 * TICK_MS);
    network.throughout(4 * TICK_MS, |it| it.record(home).former.witness.is_some());
    network.until(TICK_MS, |it| it.has_roster(&[1, 2], None));
}

#[test]
fn an_election_during_a_change_needs_a_majority_of_the_former_roster_too() {
    let mut network = Network::settled(2, 1);
    let [home, other, witness] = network.cast();
    network.cut(home, witness);
    network.until(2 * LAG_MS, |it| it.record(other).roster.witness.is_none());
    network.isolate(other);
    network.crash(home);
    network.throughout(20_000, |it| !it.is_in_office(other));
}

#[test]
fn a_deaf_home_does_not_drop_its_only_successor() {
    let mut network = Network::settled(2, 1);
    let [home, successor, witness] = network.cast();
    network.block(successor, home);
    network.block(witness, home);
    let voter = network.node(successor).voter;
    network.throughout(LEASE_MS + RESIGN_MS, |it| it.record(successor).lists(voter));
    assert_eq!(network.await_successor(home, FAILOVER_MS), successor);
}

//! A roster of two voters, of which one can be a majority.

use super::network::{FAILOVER_MS, LAG_MS, Network, PROMISE_MS, Process, STEP_MS};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::redis::home::TICK_MS;

#[test]
fn the_home_goes_on_alone_after_the_other_nodes_crash() {
    let mut network = Network::settled(2, 0);
    let [home, other] = network.cast();
    let term = network.term(home);
    network.crash(other);
    let waited_ms = network.until(FAILOVER_MS, |it| it.has_roster(&[home], None));
    assert!(waited_ms >= PROMISE_MS - TICK_MS);
    assert_eq!(network.term(home), term);
}

#[test]
fn a_site_of_two_survives_the_crash_of_its_home_after_the_loss_of_its_witness() {
    let mut network = Network::settled(2, 1);
    let [home, other, witness] = network.cast();
    network.crash(witness);
    network.until(2 * LAG_MS, |it| it.has_roster(&[1, 2], None));
    network.pass(TICK_MS);
    network.crash(home);
    network.throughout(PROMISE_MS - TICK_MS - STEP_MS, |it| it.holder().is_none());
    network.until(LAG_MS, |it| it.has_roster(&[other], None));
    assert!(network.record(other).absent.is_empty());
}

#[test]
fn a_woken_home_does_not_go_on_alone_at_once() {
    let mut network = Network::settled(2, 0);
    let [home, other] = network.cast();
    network.node_mut(home).process = Process::Frozen;
    // The pause breaks the link, so the home wakes without a message.
    network.cut(home, other);
    network.pass(5_000);
    network.node_mut(home).process = Process::Running;
    network.throughout(PROMISE_MS - TICK_MS, |it| it.holder() == Some(other));
    network.heal();
    network.throughout(3_000, |it| it.holder() == Some(other));
    assert!(network.is_whole());
}

#[test]
fn a_node_that_has_closed_its_own_links_never_goes_on_alone() {
    for role in 0..2 {
        let mut network = Network::settled(2, 0);
        let nodes: [u16; 2] = network.cast();
        let [deaf, other] = [nodes[role], nodes[1 - role]];
        network.node_mut(deaf).is_deaf = true;
        network.cut(deaf, other);
        network.pass(3 * LAST_RESORT_MS);
        assert!(network.has_roster(&[other], None) && !network.is_in_office(deaf));
        network.node_mut(deaf).is_deaf = false;
        network.pass(LAG_MS);
        network.heal();
        network.throughout(3_000, |it| it.holder() == Some(other));
        assert!(network.is_whole());
    }
}

#[test]
fn a_node_that_still_hears_the_other_does_not_go_on_alone() {
    let mut network = Network::settled(2, 0);
    let [home, other] = network.cast();
    network.block(other, home);
    network.throughout(20_000, |it| !it.is_in_office(other));
    assert!(network.has_roster(&[home], None));
}

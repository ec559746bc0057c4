//! The ways to become the home without a majority of the roster.

use std::collections::BTreeSet;

use super::network::{FAILOVER_MS, LAG_MS, Network, PROMISE_MS, RESIGN_MS, STEP_MS, address};
use crate::core::redis::election::{LAST_RESORT_MS, Promotion};
use crate::core::redis::home::TICK_MS;

/// Returns a cluster that starts without the nodes `down`.
fn starting_without(site_size: u16, outsiders: u16, down: &[u16]) -> Network {
    let mut network = Network::starting(site_size, outsiders);
    for node in down {
        network.crash(*node);
    }
    network
}

#[test]
fn a_site_of_one_node_has_its_home_at_the_first_tick() {
    let mut network = starting_without(1, 2, &[2, 3]);
    network.until(TICK_MS, |it| it.has_roster(&[1], None));
    assert!(network.leadership(1).must_catch_up);
}

#[test]
fn a_unanimous_vote_needs_no_wait_and_its_winner_fetches_from_all() {
    let mut network = Network::starting(3, 0);
    network.until(LAG_MS, |it| it.holder().is_some());
    let home = network.home();
    assert_eq!(network.leadership(home).sources, network.voters(&[1, 2, 3]));
    assert!(network.record(home).absent.is_empty());
}

#[test]
fn the_electors_join_the_first_roster_only_once_they_have_the_writes() {
    let mut network = Network::starting(3, 0);
    for node in [1, 2, 3] {
        network.node_mut(node).has_writes = false;
    }
    network.pass(3_000);
    assert!(network.has_roster(&[network.home()], None));
}

#[test]
fn a_restarted_site_begins_above_the_term_that_its_witness_remembers() {
    let mut network = Network::settled(2, 1);
    let term = network.term(3);
    for node in [1, 2] {
        network.restart(node);
    }
    network.until(FAILOVER_MS, Network::is_whole);
    assert!(network.term(network.home()) > term);
}

#[test]
fn most_nodes_choose_a_home_after_a_long_silence_and_name_the_absent_one() {
    let mut network = starting_without(3, 0, &[3]);
    network.throughout(LAST_RESORT_MS - STEP_MS, |it| it.holder().is_none());
    network.until(RESIGN_MS, |it| it.has_roster(&[1, 2], None));
    let home = network.home();
    assert_eq!(network.leadership(home).sources, network.voters(&[1, 2]));
    assert_eq!(network.record(home).absent, BTreeSet::from([address(3)]));
    network.restart(3);
    network.until(RESIGN_MS, Network::is_whole);
    assert!(network.record(home).absent.is_empty());
}

#[test]
fn each_elector_must_have_run_through_the_long_silence() {
    let mut network = starting_without(3, 0, &[2, 3]);
    network.pass(2 * LAST_RESORT_MS);
    network.restart(2);
    network.throughout(LAST_RESORT_MS - STEP_MS, |it| it.holder().is_none());
    network.until(RESIGN_MS, |it| it.holder().is_some());
}

#[test]
fn half_of_the_nodes_suffice_in_a_cluster_of_two_or_with_an_outside_vote() {
    for (site_size, outsiders, down, is_enough) in [
        (2, 0, &[2][..], true),
        (2, 1, &[2], true),
        (2, 1, &[2, 3], false),
        (4, 0, &[3, 4], false),
        (4, 1, &[3, 4], true),
        (3, 2, &[2, 3], false),
    ] {
        let mut network = starting_without(site_size, outsiders, down);
        network.throughout(LAST_RESORT_MS - STEP_MS, |it| it.holder().is_none());
        network.pass(LAST_RESORT_MS);
        let case = format!("{site_size} + {outsiders} nodes without {down:?}");
        assert_eq!(network.holder().is_some(), is_enough, "{case}");
    }
}

#[test]
fn an_outside_node_that_hears_the_home_breaks_no_tie() {
    let mut network = Network::settled(2, 1);
    let [home, other] = network.cast();
    network.cut(home, other);
    network.throughout(3 * LAST_RESORT_MS, |it| !it.is_in_office(other));
    assert_eq!(network.home(), home);
}

#[test]
fn an_operator_promotes_the_last_node() {
    let mut network = Network::settled(3, 0);
    let [home, second, last] = network.cast();
    network.crash(home);
    network.crash(second);
    network.throughout(2 * LAST_RESORT_MS, |it| it.holder().is_none());
    network.promote(last);
    network.until(RESIGN_MS + TICK_MS, |it| it.has_roster(&[last], None));
    assert_eq!(network.node(last).election.promotion(), None);
    assert_eq!(
        network.record(last).absent,
        [home, second].map(address).into()
    );
}

#[test]
fn a_promotion_is_refused_while_a_node_in_reach_hears_the_home() {
    for is_cut_from_home in [false, true] {
        let mut network = Network::settled(3, 0);
        let [home, promoted, third] = network.cast();
        if is_cut_from_home {
            network.cut(home, promoted);
        }
        network.pass(2 * PROMISE_MS);
        network.promote(promoted);
        network.throughout(2 * RESIGN_MS, |it| it.holder() == Some(home));
        let hearer = if is_cut_from_home { third } else { promoted };
        let refusal = Promotion::Refused(address(hearer));
        assert_eq!(network.node(promoted).election.promotion(), Some(refusal));
    }
}

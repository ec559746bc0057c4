//! Elections by a majority of the roster.

use super::network::{FAILOVER_MS, LAG_MS, Network, PROMISE_MS, STEP_MS};
use crate::core::redis::election::LAST_RESORT_MS;
use crate::core::redis::home::TICK_MS;
use crate::core::wire::election::{PollKind, Support};

#[test]
fn a_member_succeeds_a_crashed_home_once_the_promises_have_ended() {
    let mut network = Network::settled(3, 0);
    let [home, second, third] = network.cast();
    let term = network.term(home);
    network.crash(home);
    network.throughout(PROMISE_MS - TICK_MS - STEP_MS, |it| it.holder().is_none());
    let successor = network.await_successor(home, LAG_MS);
    assert_eq!(network.term(successor), term + 1);
    let leadership = network.leadership(successor);
    assert_eq!(leadership.sources, network.voters(&[1, 2, 3]));
    assert!(!leadership.must_catch_up);
    // The former home has been silent for long enough, and gets no further time to answer.
    network.until(2 * TICK_MS, |it| it.has_roster(&[second, third], None));
    assert!(network.record(successor).absent.is_empty());
}

#[test]
fn a_node_that_has_yielded_in_one_election_yields_in_the_next_too() {
    let mut network = Network::settled(3, 0);
    let [home, second, third] = network.cast();
    let term = network.term(home);
    network.poll(second, third, term + 1, PollKind::Trial);
    network.poll(third, second, term + 1, PollKind::Trial);
    network.pass(TICK_MS + STEP_MS);
    network.crash(home);
    // Both survivors stand before either has the other's poll.
    network.delay(second, third, TICK_MS);
    network.delay(third, second, TICK_MS);
    let successor = network.await_successor(home, FAILOVER_MS + 4 * TICK_MS);
    assert_eq!(network.term(successor), term + 1, "the vote was not split");
}

#[test]
fn the_trials_of_an_isolated_node_do_not_disturb_the_home_at_its_return() {
    let mut network = Network::settled(3, 0);
    let [home, isolated] = network.cast();
    let term = network.term(home);
    network.isolate(isolated);
    network.pass(2 * LAST_RESORT_MS);
    assert_eq!(network.term(isolated), term);
    network.heal();
    network.throughout(1_000, |it| it.holder() == Some(home));
    assert!(network.is_whole());
}

#[test]
fn a_voter_has_one_vote_in_a_term() {
    let mut network = Network::settled(2, 1);
    let term = network.term(1) + 1;
    for node in [1, 2] {
        network.crash(node);
    }
    network.pass(FAILOVER_MS);
    let mut support = |candidate, term| network.poll(candidate, 3, term, PollKind::Real).support;
    assert_eq!(support(1, term), Support::Free);
    assert_eq!(support(2, term), Support::None);
    assert_eq!(support(1, term), Support::Free);
    assert_eq!(support(2, term + 1), Support::Free);
    assert_eq!(support(1, term), Support::None);
}

#[test]
fn a_candidate_with_an_older_roster_gets_no_vote_and_learns_that_it_has_left() {
    let mut network = Network::settled(2, 1);
    let [home, outdated, witness] = network.cast();
    network.isolate(outdated);
    network.until(2 * LAG_MS, |it| it.has_roster(&[home], None));
    network.pass(TICK_MS);
    network.crash(home);
    network.heal();
    network.throughout(LAST_RESORT_MS - LAG_MS, |it| it.holder().is_none());
    assert_eq!(network.record(outdated), network.record(witness));
}

#[test]
fn a_voter_refuses_an_older_roster_and_sends_its_own() {
    let mut network = Network::settled(2, 1);
    let [home, outdated, witness] = network.cast();
    network.crash(outdated);
    network.pass(2 * LAG_MS);
    network.crash(home);
    network.pass(FAILOVER_MS);
    let vote = network.poll(outdated, witness, network.term(home) + 1, PollKind::Real);
    assert_eq!(vote.support, Support::None);
    assert_eq!(vote.record, *network.record(home));
}

#[test]
fn a_node_that_lacks_writes_is_not_elected_while_a_member_runs() {
    for place in [0, 1] {
        let mut network = Network::settled(3, 1);
        let home = network.home();
        let peers = network.peers_of(home);
        let behind = peers[place];
        let member = peers[1 - place];
        network.restart(behind);
        network.node_mut(behind).has_writes = false;
        network.pass(3_000);
        network.crash(home);
        assert_eq!(network.await_successor(home, FAILOVER_MS), member);
    }
}

#[test]
fn a_home_that_restarts_at_once_does_not_succeed_itself() {
    let mut network = Network::settled(3, 0);
    let home = network.home();
    network.restart(home);
    network.until(FAILOVER_MS, |it| it.holder().is_some());
    assert_ne!(network.home(), home);
}

#[test]
fn the_new_homes_timestamps_begin_above_the_clock_of_the_former_home() {
    let mut network = Network::settled(3, 0);
    let home = network.home();
    network.node_mut(home).clock_ahead_ms = 20_000;
    network.pass(2 * TICK_MS);
    network.isolate(home);
    network.until(FAILOVER_MS, |it| it.holder().is_none());
    let last_under_lease = network.clock(home);
    let successor = network.await_successor(home, FAILOVER_MS);
    assert!(network.leadership(successor).first_clock > last_under_lease);
}

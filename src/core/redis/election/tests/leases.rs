//! The home's lease, and the promises of the nodes that grant it.

use super::network::{
    FAILOVER_MS, LAG_MS, LEASE_MS, Network, PROMISE_MS, Process, RESIGN_MS, STEP_MS,
};
use crate::core::redis::election::{LAST_RESORT_MS, Timing};
use crate::core::redis::home::TICK_MS;
use crate::core::wire::election::{ElectionMessage, PollKind, Support};

#[test]
fn the_times_scale_with_the_break_of_a_link_down_to_a_floor() {
    let times = |link_break_ms| {
        let it = Timing::new(link_break_ms);
        [it.lag_ms, it.promise_ms, it.lease_ms, it.resign_ms]
    };
    assert_eq!(times(1_000), [LAG_MS, PROMISE_MS, LEASE_MS, RESIGN_MS]);
    assert_eq!(times(4_000), times(1_000).map(|it| 4 * it));
    assert_eq!(times(100), times(1_000).map(|it| it / 2));
}

#[test]
fn a_home_keeps_its_lease_and_its_term_while_a_majority_grants() {
    let mut network = Network::settled(3, 0);
    let [home, lost] = network.cast();
    let term = network.term(home);
    network.cut(home, lost);
    network.throughout(2 * LAST_RESORT_MS, |it| it.holder() == Some(home));
    assert_eq!(network.term(home), term);
}

#[test]
fn an_isolated_home_loses_its_lease_before_its_successor_has_one_and_then_resigns() {
    let mut network = Network::settled(3, 0);
    let home = network.home();
    network.isolate(home);
    let held_ms = network.until(LEASE_MS, |it| it.holder().is_none());
    assert!(held_ms >= LEASE_MS - 2 * TICK_MS);
    network.throughout(RESIGN_MS - TICK_MS - STEP_MS, |it| it.is_in_office(home));
    network.until(2 * TICK_MS, |it| !it.is_in_office(home));
    assert_ne!(network.home(), home);
}

#[test]
fn a_lease_counts_from_the_sending_of_a_renewal() {
    let mut network = Network::settled(3, 0);
    let home = network.home();
    for peer in network.peers_of(home) {
        network.delay(peer, home, 800);
    }
    network.pass(2_000);
    network.throughout(1_000, |it| {
        let until = it.node(home).lease_until();
        (it.now + 1..it.now - 800 + LEASE_MS).contains(&until)
    });
}

#[test]
fn a_node_that_has_granted_a_renewal_is_bound_by_its_promise() {
    let mut network = Network::settled(3, 0);
    let [home, voter, candidate] = network.cast();
    let term = network.term(home) + 1;
    network.isolate(voter);
    network.crash(candidate);
    network.pass(PROMISE_MS - TICK_MS - STEP_MS);
    let vote = network.poll(candidate, voter, term, PollKind::Trial);
    assert_eq!(vote.support, Support::IfUnanimous);
    network.pass(TICK_MS + STEP_MS);
    let vote = network.poll(candidate, voter, term, PollKind::Trial);
    assert_eq!(vote.support, Support::Free);
}

#[test]
fn a_restarted_node_keeps_the_promise_that_its_former_run_may_have_made() {
    let mut network = Network::settled(3, 0);
    let [home, voter, candidate] = network.cast();
    let term = network.term(home) + 1;
    network.isolate(voter);
    network.restart(voter);
    network.pass(PROMISE_MS - STEP_MS);
    let vote = network.poll(candidate, voter, term, PollKind::Trial);
    assert_eq!(vote.support, Support::IfUnanimous);
    network.pass(STEP_MS);
    let vote = network.poll(candidate, voter, term, PollKind::Trial);
    assert_eq!(vote.support, Support::Free);
}

#[test]
fn a_home_supports_no_candidate() {
    let mut network = Network::settled(3, 0);
    let [home, candidate] = network.cast();
    let vote = network.poll(candidate, home, network.term(home) + 1, PollKind::Real);
    assert_eq!(vote.support, Support::None);
    assert!(network.is_in_office(home));
}

#[test]
fn a_woken_home_has_no_lease_and_follows_its_successor() {
    let mut network = Network::settled(3, 0);
    let home = network.home();
    network.node_mut(home).process = Process::Frozen;
    let successor = network.await_successor(home, FAILOVER_MS);
    assert!(network.node(home).lease_until() <= network.now);
    network.node_mut(home).process = Process::Running;
    network.throughout(1_000, |it| it.holder() == Some(successor));
    assert!(!network.is_in_office(home) && network.is_whole());
}

#[test]
fn a_home_that_has_slept_for_long_begins_a_new_term_and_catches_up() {
    let mut network = Network::settled(1, 0);
    let term = network.term(1);
    network.node_mut(1).process = Process::Frozen;
    network.pass(LAST_RESORT_MS);
    network.node_mut(1).process = Process::Running;
    network.pass(TICK_MS);
    assert!(network.term(1) > term && network.leadership(1).must_catch_up);
}

#[test]
fn of_two_homes_the_later_term_stays_and_then_the_later_roster_or_address() {
    // The rival's lead in terms and in changes of the roster, and whether its address is greater.
    for (terms, changes, is_greater, does_rival_stay) in [
        (1, -1, false, true),
        (-1, 1, true, false),
        (0, 1, false, true),
        (0, -1, true, false),
        (0, 0, true, true),
        (0, 0, false, false),
    ] {
        let mut network = Network::settled(3, 0);
        if network.home() != 2 {
            network.hand_over(network.home(), 2);
            network.pass(1_000);
        }
        network.node_mut(3).is_stopping = true;
        network.until(1_000, |it| it.has_roster(&[1, 2], None));
        let rival = if is_greater { 3 } else { 1 };
        let mut record = network.record(2).clone();
        record.term = record.term.strict_add_signed(terms);
        record.number = record.number.strict_add_signed(changes);
        let renewal = ElectionMessage::Renewal(record, network.clock(rival), network.now);
        let answers = network.tell(rival, 2, renewal);
        let is_granted = matches!(answers[..], [(_, ElectionMessage::Grant(..))]);
        assert_eq!(
            is_granted, does_rival_stay,
            "{terms} {changes} {is_greater}"
        );
        assert_eq!(network.is_in_office(2), !does_rival_stay);
    }
}

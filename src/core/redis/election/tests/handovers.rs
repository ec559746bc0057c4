//! A home's invitation to its heir.

use super::network::{FAILOVER_MS, Network, STEP_MS};
use crate::core::redis::home::TICK_MS;
use crate::core::wire::election::{ElectionMessage, PollKind, Support};

#[test]
fn a_home_gives_up_its_lease_and_its_heir_has_one_within_a_tick() {
    for (site_size, outsiders) in [(2, 0), (2, 1), (3, 0), (4, 1)] {
        let mut network = Network::settled(site_size, outsiders);
        let [home, heir] = network.cast();
        let term = network.term(home);
        network.hand_over(home, heir);
        assert_eq!(network.holder(), None);
        assert_eq!(network.await_successor(home, TICK_MS), heir);
        assert_eq!(network.term(heir), term + 1);
        network.throughout(3_000, Network::is_whole);
    }
}

#[test]
fn the_voters_do_not_wait_for_an_heir_whose_predecessor_has_stopped() {
    let mut network = Network::settled(3, 0);
    let [home, heir] = network.cast();
    network.hand_over(home, heir);
    network.crash(home);
    assert_eq!(network.await_successor(home, TICK_MS), heir);
}

#[test]
fn the_invitation_carries_the_homes_clock() {
    let mut network = Network::settled(3, 0);
    let [home, heir] = network.cast();
    network.node_mut(home).clock_ahead_ms = 20_000;
    let clock = network.clock(home);
    network.hand_over(home, heir);
    network.await_successor(home, TICK_MS);
    assert!(network.leadership(heir).first_clock > clock);
}

#[test]
fn an_invitation_counts_only_in_the_next_term() {
    let mut network = Network::settled(3, 0);
    let [home, heir, third] = network.cast();
    let term = network.term(home);
    let invitation = ElectionMessage::Invitation(network.record(home).clone(), network.clock(home));
    network.hand_over(home, heir);
    network.pass(2 * TICK_MS);
    assert_eq!(network.tell(home, third, invitation), []);
    let vote = network.poll(third, home, term + 2, PollKind::Invited(term));
    assert_eq!(vote.support, Support::IfUnanimous);
}

#[test]
fn an_ordinary_election_follows_a_lost_invitation() {
    let mut network = Network::settled(3, 0);
    let [home, heir] = network.cast();
    network.crash(heir);
    network.hand_over(home, heir);
    network.until(FAILOVER_MS + STEP_MS, |it| it.holder().is_some());
}

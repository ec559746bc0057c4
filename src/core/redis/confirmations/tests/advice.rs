//! The nodes that must leave the roster, and those that may join it.

use super::fixture::{Home, LAG_MS, addresses, voter};
use crate::core::redis::confirmations::OUTSIDE_LAG_MS;

/// Returns the home of nodes 1 and 2, which have confirmed a write without the applicant, node 3.
fn with_applicant() -> Home {
    let mut home = Home::of_three();
    home.facts.members.remove(&voter(3));
    home.review();
    home.show(1, 5);
    home.answer(2);
    home.facts.applicants.insert(voter(3));
    home.review();
    home
}

#[test]
fn a_slow_member_holds_replies_until_it_has_left_the_roster() {
    let mut home = Home::of_three();
    let shown = home.show(1, 5);
    home.answer(2);
    assert!(home.pass(LAG_MS).lagging.is_empty());
    assert_eq!(home.pass(1).lagging, addresses(&[3]));
    assert!(!home.covers(&shown));
    home.facts.members.remove(&voter(3));
    home.review();
    assert!(home.covers(&shown));
}

#[test]
fn a_home_that_hears_no_majority_blames_no_member() {
    let mut home = Home::of_three();
    home.show(1, 5);
    home.now += 10 * LAG_MS;
    home.facts.prompt.insert(voter(1), home.now);
    assert!(home.review().lagging.is_empty());
}

#[test]
fn the_time_of_a_long_span_does_not_count_against_a_member() {
    let mut home = Home::of_three();
    home.show(1, 5);
    home.facts.has_long_span = true;
    assert!(home.pass(10 * LAG_MS).lagging.is_empty());
    home.facts.has_long_span = false;
    assert!(home.pass(LAG_MS).lagging.is_empty());
    assert_eq!(home.pass(1).lagging, addresses(&[2, 3]));
}

#[test]
fn the_crash_of_a_serving_owner_does_not_expel_its_healthy_peer() {
    let mut home = Home::of_two_shards();
    home.show(2, 5);
    home.silent = addresses(&[2]);
    assert!(home.pass(LAG_MS + 1).lagging.is_empty());
    home.facts.prompt.remove(&voter(2));
    assert!(home.pass(LAG_MS).lagging.is_empty());
    home.facts.members.remove(&voter(2));
    for _ in 0..2 {
        assert!(home.pass(2 * LAG_MS).lagging.is_empty());
    }
}

#[test]
fn a_member_has_longer_for_the_last_writes_of_an_outside_owner() {
    let mut home = Home::of_two_shards();
    home.facts.members.remove(&voter(2));
    home.facts.prompt.remove(&voter(2));
    home.pass(1);
    home.pass(1);
    let shown = home.show(2, 5);
    home.facts.serving = addresses(&[1, 4]);
    assert!(home.pass(LAG_MS + OUTSIDE_LAG_MS).lagging.is_empty());
    assert!(!home.covers(&shown));
    assert_eq!(home.pass(1).lagging, addresses(&[4]));
}

#[test]
fn replies_wait_for_a_returning_node_before_it_joins() {
    let mut home = with_applicant();
    let without = home.show(1, 6);
    home.answer(2);
    assert!(home.covers(&without));

    home.answer(3);
    let with = home.show(1, 7);
    home.answer(2);
    assert!(home.review().joining.is_empty());
    home.answer(3);
    assert_eq!(home.review().joining, [voter(3)].into());
    assert!(!home.covers(&with));
    home.answer(3);
    assert!(home.covers(&with));
}

#[test]
fn replies_do_not_wait_for_an_applicant_that_is_slow_or_becomes_slow() {
    let mut home = with_applicant();
    home.pass(LAG_MS);
    home.answer(3);
    let shown = home.show(1, 6);
    home.answer(2);
    assert!(home.covers(&shown));

    home.answer(3);
    let shown = home.show(1, 7);
    home.answer(2);
    assert!(!home.covers(&shown));
    assert!(home.pass(LAG_MS + 1).joining.is_empty());
    assert!(home.covers(&shown));
}

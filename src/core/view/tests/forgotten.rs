//! Whom nobody waits for any longer.

use super::*;
use crate::core::cluster::Meeting;

fn members(node: &Membership) -> Vec<Address> {
    node.cluster().members().map(Member::address).collect()
}

/// Node 1 of three, which has met the others, and what there is.
fn joined(forget_after_ms: u64) -> Membership {
    let parameters = Parameters {
        forget_after_ms,
        ..PARAMETERS
    };
    let mut node = node_with(parameters, 3);
    for number in [2, 3] {
        meet(&mut node, &mut swim(number, 1_000), 0);
        hear(&mut node, number, 1_000, 0);
    }
    node.set_joined(true);
    node
}

#[test]
fn a_member_that_is_forgotten_is_waited_for_no_more_until_it_returns_in_a_later_life() {
    let mut node = joined(0);
    assert_eq!(
        node.forget(address(9), 0, 5_000).0,
        RemoveOutcome::NotInView
    );
    let (outcome, effects) = node.forget(address(3), 0, 5_000);
    assert_eq!(outcome, RemoveOutcome::Forgotten);
    let forgets = Event::Forgets(address(3), ForgetReason::Operator);
    assert!(events(&effects).contains(&forgets));
    assert_eq!(members(&node), view(&[1, 2]));
    let (meeting, _) = node.hear(stranger(3, 1_000), &cluster(3, 1_000), 1, 1);
    assert_eq!(meeting, Meeting::Ignore);
    // It has heard of it by then.
    let mut theirs = node.cluster().clone();
    theirs.meet(Member::at(address(3)), life(9_000));
    let (meeting, _) = node.hear(stranger(3, 9_000), &theirs, 2, 2);
    assert_eq!(meeting, Meeting::Heed);
    assert_eq!(members(&node), view(&[1, 2, 3]));
}

#[test]
fn who_hears_that_it_was_forgotten_begins_anew() {
    let (mut node, mut other) = (joined(0), cluster(2, 1_000));
    let decision = crate::core::cluster::Decision {
        at: crate::core::stamp::Stamp::at(5_000),
        by: Member::at(address(2)),
        up: 2,
    };
    other.forget(Member::at(address(1)), decision);
    let (meeting, effects) = node.hear(stranger(2, 1_000), &other, 1, 5_001);
    assert_eq!(meeting, Meeting::BeginAnew);
    assert!(known(&effects).life > life(5_000));
    assert!(members(&node).contains(&address(1)));
}

#[test]
fn who_is_down_for_as_long_as_the_settings_say_is_forgotten_once_more_than_half_have_been_up_for_a_while()
 {
    let mut node = joined(60_000);
    run(&mut node, 70_000);
    node.forget_overdue(70_000, 70_000);
    assert_eq!(members(&node), view(&[1, 2, 3]), "it may be cut off itself");
    meet(&mut node, &mut swim(2, 2_000), 70_001);
    node.forget_overdue(70_001, 70_001);
    assert_eq!(
        members(&node),
        view(&[1, 2, 3]),
        "the third may be about to answer, too"
    );
    node.forget_overdue(75_001, 75_001);
    assert_eq!(members(&node), view(&[1, 2]));
}

#[test]
fn an_empty_node_turns_to_a_forgotten_one_only_when_no_member_has_anything() {
    let mut node = joined(0);
    node.forget(address(3), 0, 5_000);
    node.set_joined(false);
    let mut hear = |now| {
        node.hear(stranger(3, 1_000), &cluster(3, 1_000), now, 5_000 + now)
            .0
    };
    assert_eq!(hear(1), Meeting::Ignore);
    assert_eq!(hear(3_000), Meeting::BeginAnew);
}

#[test]
fn a_member_whose_start_is_heard_of_late_gets_the_whole_time_before_it_is_forgotten() {
    let mut node = joined(60_000);
    run(&mut node, 70_000);
    node.forget_overdue(70_000, 70_000);
    meet(&mut node, &mut swim(2, 2_000), 70_001);
    let mut theirs = cluster(2, 2_000);
    theirs.meet(Member::at(address(3)), life(75_000));
    node.hear(stranger(2, 2_000), &theirs, 75_000, 75_000);
    node.forget_overdue(75_001, 75_001);
    assert_eq!(members(&node), view(&[1, 2, 3]));
    node.forget_overdue(135_000, 135_000);
    assert_eq!(members(&node), view(&[1, 2]));
}

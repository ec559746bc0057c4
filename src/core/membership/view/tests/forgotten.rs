//! Whom nobody waits for any longer.

use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::membership::cluster::ForgetDecision;

fn members(node: &Membership) -> Vec<Address> {
    node.cluster().members().map(Member::address).collect()
}

/// A decision that this node took by itself at 5,000 ms.
fn decision_by(number: u8) -> ForgetDecision {
    ForgetDecision {
        decided_at: Timestamp::from_ms(5_000),
        decided_by: Member::new(address(number)),
        by_operator: false,
    }
}

/// Node 1 of three, which has met the others, and what there is.
fn joined(forget_after_ms: u64) -> Membership {
    let parameters = MembershipConfig {
        forget_after_ms,
        ..PARAMETERS
    };
    let mut node = node_with(parameters, 3);
    for number in [2, 3] {
        meet(&mut node, &mut swim(number, 1_000), 0);
        hear(&mut node, number, 1_000, 0);
    }
    node.set_bootstrapped(true);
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
    let forgets = MembershipEvent::ForgottenLocally(address(3), ForgetReason::Operator);
    assert!(events(&effects).contains(&forgets));
    assert_eq!(members(&node), view(&[1, 2]));
    let (meeting, _) = node.merge_peer_state(stranger(3, 1_000), &cluster(3, 1_000), 1, 1);
    assert_eq!(meeting, SenderState::Ignored);
    // It has heard of it by then.
    let mut theirs = node.cluster().clone();
    theirs.record_generation(Member::new(address(3)), generation(9_000));
    let (meeting, _) = node.merge_peer_state(stranger(3, 9_000), &theirs, 2, 2);
    assert_eq!(meeting, SenderState::Current);
    assert_eq!(members(&node), view(&[1, 2, 3]));
}

#[test]
fn a_node_that_hears_that_it_was_forgotten_takes_a_later_generation() {
    let (mut node, mut other) = (joined(0), cluster(2, 1_000));
    other.forget(Member::new(address(1)), decision_by(2));
    let (meeting, effects) = node.merge_peer_state(stranger(2, 1_000), &other, 1, 5_001);
    assert_eq!(meeting, SenderState::Current);
    assert!(events(&effects).contains(&MembershipEvent::GenerationRenewed));
    assert!(known(&effects).generation > generation(5_000));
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
fn an_address_that_an_operator_has_forgotten_is_not_called_until_it_is_added() {
    let mut node = joined(0);
    run(&mut node, 20_000);
    node.forget(address(3), 20_000, 20_000);
    let calls = |effects: &[MembershipEffect]| receivers(effects).contains(&address(3));
    assert!(!calls(&run(&mut node, 30_000)));
    assert_eq!(node.snapshot().links, [(address(2), false)]);

    let identity = Identity::new(address(1), generation(31_000));
    let (stored, rng) = (node.cluster().clone(), ChaCha8Rng::seed_from_u64(1));
    let mut node = Membership::new(PARAMETERS, identity, &view(&[2, 3]), (stored, None), rng, 0);
    assert!(!calls(&run(&mut node, 5_000)), "although VIEW names it");
    assert!(calls(&node.add(address(3), 5_000, 36_000).1));
}

#[test]
fn an_address_that_a_node_has_forgotten_by_itself_is_still_called() {
    let (mut node, mut other) = (joined(0), cluster(2, 1_000));
    other.forget(Member::new(address(3)), decision_by(2));
    run(&mut node, 20_000);
    node.merge_peer_state(stranger(2, 1_000), &other, 20_000, 20_000);
    assert_eq!(members(&node), view(&[1, 2]));
    assert!(receivers(&run(&mut node, 22_000)).contains(&address(3)));
}

#[test]
fn a_node_that_an_operator_has_forgotten_renews_only_when_it_is_added() {
    let mut node = joined(0);
    node.forget(address(1), 0, 5_000);
    hear(&mut node, 2, 1_000, 1);
    assert_eq!(node.identity().generation, generation(1_000));
    let (_, effects) = node.add(address(1), 2, 5_002);
    assert!(known(&effects).generation > generation(5_000));
    assert_eq!(members(&node), view(&[1, 2, 3]));
}

#[test]
fn a_member_whose_start_is_heard_of_late_gets_the_whole_time_before_it_is_forgotten() {
    let mut node = joined(60_000);
    run(&mut node, 70_000);
    node.forget_overdue(70_000, 70_000);
    meet(&mut node, &mut swim(2, 2_000), 70_001);
    let mut theirs = cluster(2, 2_000);
    theirs.record_generation(Member::new(address(3)), generation(75_000));
    node.merge_peer_state(stranger(2, 2_000), &theirs, 75_000, 75_000);
    node.forget_overdue(75_001, 75_001);
    assert_eq!(members(&node), view(&[1, 2, 3]));
    node.forget_overdue(135_000, 135_000);
    assert_eq!(members(&node), view(&[1, 2]));
}

//! Tests how a node stops waiting for a member, and what happens when that member returns.

use super::*;
use crate::core::id::timestamp::Timestamp;
use crate::core::membership::cluster::ForgetDecision;

/// Returns a decision to forget a member, made automatically by node `number` at 5,000 ms.
fn decision_by(number: u8) -> ForgetDecision {
    ForgetDecision {
        decided_at: Timestamp::from_ms(5_000),
        decided_by: Member::new(address(number)),
        by_operator: false,
    }
}

/// Returns node 1 of a three-node cluster. It has copied its initial data. Its links to both peers
/// have just broken, so these are up for one more second.
fn bootstrapped(forget_after_ms: u64) -> Membership {
    let config = MembershipConfig {
        forget_after_ms,
        ..CONFIG
    };
    let mut node = node_with(config, 3);
    for number in [2, 3] {
        meet(&mut node, number, 1_000, 0);
    }
    cut_off(&mut node, &[2, 3], 0);
    node.set_bootstrapped(true);
    node
}

#[test]
fn a_forgotten_node_is_not_a_member_until_it_returns_with_a_later_generation() {
    let mut node = bootstrapped(0);
    assert_eq!(
        node.forget(address(9), 0, 5_000).0,
        RemoveOutcome::NotInView
    );
    let (outcome, effects) = node.forget(address(3), 0, 5_000);
    assert_eq!(outcome, RemoveOutcome::Forgotten);
    let forgotten = MembershipEvent::ForgottenLocally(address(3), ForgetReason::Operator);
    assert!(events(&effects).contains(&forgotten));
    assert_eq!(members(&node), view(&[1, 2]));
    let (sender, _) = merge(&mut node, identity(3, 1_000), &cluster(3, 1_000), 1, 1);
    assert_eq!(sender, SenderState::Ignored);
    // The returning node has learned of the decision.
    let mut theirs = node.cluster().clone();
    theirs.record_generation(Member::new(address(3)), generation(9_000));
    let (sender, _) = merge(&mut node, identity(3, 9_000), &theirs, 2, 2);
    assert_eq!(sender, SenderState::Current);
    assert_eq!(members(&node), view(&[1, 2, 3]));
}

#[test]
fn a_node_that_learns_that_it_was_forgotten_takes_a_later_generation() {
    let mut node = bootstrapped(0);
    let mut other = cluster(2, 1_000);
    other.forget(Member::new(address(1)), decision_by(2));
    let (sender, effects) = merge(&mut node, identity(2, 1_000), &other, 1, 5_001);
    assert_eq!(sender, SenderState::Current);
    assert!(events(&effects).contains(&MembershipEvent::GenerationRenewed));
    assert!(published(&effects).generation > generation(5_000));
    assert!(members(&node).contains(&address(1)));
}

#[test]
fn an_overdue_member_is_forgotten_only_after_a_majority_has_been_up_for_five_seconds() {
    let mut node = bootstrapped(60_000);
    run(&mut node, 70_000);
    node.forget_overdue(70_000, 70_000);
    assert_eq!(
        members(&node),
        view(&[1, 2, 3]),
        "this node may be isolated"
    );
    meet(&mut node, 2, 2_000, 70_001);
    node.forget_overdue(70_001, 70_001);
    assert_eq!(
        members(&node),
        view(&[1, 2, 3]),
        "node 3 may be about to return too"
    );
    node.forget_overdue(75_001, 75_001);
    assert_eq!(members(&node), view(&[1, 2]));
}

#[test]
fn an_address_that_an_operator_has_forgotten_is_not_called_until_it_is_added() {
    let mut node = bootstrapped(0);
    run(&mut node, 20_000);
    node.forget(address(3), 20_000, 20_000);
    let calls = |effects: &[MembershipEffect]| {
        let is_linked = |effect: &MembershipEffect| matches!(effect, MembershipEffect::Changed(it) if it.links.iter().any(|(to, _)| *to == address(3)));
        probes(effects).contains(&address(3)) || effects.iter().any(is_linked)
    };
    assert!(!calls(&run(&mut node, 30_000)));
    assert_eq!(node.snapshot().links, [(address(2), false)]);

    let restarted = identity(1, 31_000);
    let stored = node.cluster().clone();
    let rng = ChaCha8Rng::seed_from_u64(1);
    let mut node = Membership::new(CONFIG, restarted, &view(&[2, 3]), stored, None, rng, 0);
    assert!(!calls(&run(&mut node, 5_000)), "although VIEW names it");
    assert!(calls(&node.add(address(3), 5_000, 36_000).1));
}

#[test]
fn an_automatically_forgotten_address_is_probed() {
    let mut node = bootstrapped(0);
    let mut other = cluster(2, 1_000);
    other.forget(Member::new(address(3)), decision_by(2));
    run(&mut node, 20_000);
    merge(&mut node, identity(2, 1_000), &other, 20_000, 20_000);
    assert_eq!(members(&node), view(&[1, 2]));
    assert!(probes(&run(&mut node, 22_000)).contains(&address(3)));
}

#[test]
fn a_node_that_an_operator_has_forgotten_renews_only_when_it_is_added() {
    let mut node = bootstrapped(0);
    node.forget(address(1), 0, 5_000);
    heartbeat(&mut node, 2, 1_000, 1);
    assert_eq!(node.identity().generation, generation(1_000));
    let (_, effects) = node.add(address(1), 2, 5_002);
    assert!(published(&effects).generation > generation(5_000));
    assert_eq!(members(&node), view(&[1, 2, 3]));
}

#[test]
fn learning_of_a_later_generation_restarts_the_downtime_of_a_member() {
    let mut node = bootstrapped(60_000);
    run(&mut node, 70_000);
    node.forget_overdue(70_000, 70_000);
    meet(&mut node, 2, 2_000, 70_001);
    let mut theirs = cluster(2, 2_000);
    theirs.record_generation(Member::new(address(3)), generation(75_000));
    merge(&mut node, identity(2, 2_000), &theirs, 75_000, 75_000);
    node.forget_overdue(75_001, 75_001);
    assert_eq!(members(&node), view(&[1, 2, 3]));
    node.forget_overdue(135_000, 135_000);
    assert_eq!(members(&node), view(&[1, 2]));
}

/// Delivers a heartbeat which says that node 2 has automatically forgotten the nodes in `numbers`.
fn learn_forgotten(node: &mut Membership, numbers: &[u8], now: Millis) -> Vec<MembershipEffect> {
    let mut theirs = cluster(2, 1_000);
    for number in numbers {
        theirs.forget(Member::new(address(*number)), decision_by(2));
    }
    merge(node, identity(2, 1_000), &theirs, now, now).1
}

#[test]
fn a_forgotten_node_keeps_its_link_only_while_it_is_up() {
    let mut node = bootstrapped(0);
    let (_, effects) = node.forget(address(3), 1, 5_000);
    assert_eq!(node.view(), view(&[1, 2]));
    assert_eq!(
        published(&effects).links,
        [(address(2), false), (address(3), true)]
    );
    let effects = run(&mut node, 20_000);
    assert_eq!(published(&effects).links, [(address(2), false)]);
    assert_eq!(
        node.forget(address(3), 20_000, 25_000).0,
        RemoveOutcome::Forgotten
    );
    assert_eq!(
        node.remove(address(3), 20_000, 25_000).0,
        RemoveOutcome::NotInView
    );
}

#[test]
fn a_node_that_has_forgotten_itself_may_not_forget_others() {
    let mut node = bootstrapped(0);
    let (outcome, effects) = node.forget(address(1), 0, 5_000);
    assert_eq!(outcome, RemoveOutcome::Forgotten);
    assert!(published(&effects).removed);
    assert_eq!(
        node.forget(address(3), 1, 5_001).0,
        RemoveOutcome::SelfForgotten
    );
    node.add(address(1), 2, 5_002);
    assert_eq!(
        node.forget(address(3), 3, 5_003).0,
        RemoveOutcome::Forgotten
    );
}

#[test]
fn a_member_that_was_never_seen_can_be_forgotten_and_can_start_later() {
    let mut node = node(2);
    assert_eq!(
        node.forget(address(2), 0, 5_000).0,
        RemoveOutcome::Forgotten
    );
    heartbeat(&mut node, 2, 4_999, 1);
    assert_eq!(members(&node), view(&[1]));
    heartbeat(&mut node, 2, 6_000, 2);
    assert_eq!(members(&node), view(&[1, 2]));
}

#[test]
fn adding_a_forgotten_address_starts_a_grace_period_without_making_it_a_member() {
    let mut node = bootstrapped(0);
    run(&mut node, 20_000);
    node.forget(address(3), 20_000, 20_000);
    assert_eq!(node.add(address(3), 21_000, 21_000).0, AddOutcome::Added);
    run(&mut node, 30_999);
    assert_eq!(
        (node.view(), members(&node)),
        (view(&[1, 3]), view(&[1, 2]))
    );
    run(&mut node, 31_000);
    assert_eq!(linked(&node), view(&[2]));
}

#[test]
fn a_forgotten_node_that_restarts_joins_the_view_like_a_new_node() {
    let mut node = bootstrapped(0);
    run(&mut node, 20_000);
    node.forget(address(3), 20_000, 20_000);
    let effects = meet(&mut node, 3, 21_000, 21_000);
    assert_eq!(events(&effects), [MembershipEvent::Joined(address(3))]);
    assert_eq!(node.view(), view(&[1, 3]));
}

#[test]
fn a_report_about_a_forgotten_node_does_not_bring_it_back() {
    let mut node = node(1);
    meet(&mut node, 2, 1_000, 0);
    learn_forgotten(&mut node, &[3, 4], 0);
    report(&mut node, 2, &[1, 3], &[4]);
    run(&mut node, 1_000);
    assert_eq!((node.view(), linked(&node)), (view(&[1, 2]), view(&[2])));
}

#[test]
fn a_forgotten_run_that_connects_stays_out_until_it_takes_a_later_generation() {
    let mut node = node(1);
    learn_forgotten(&mut node, &[3], 0);
    assert_eq!(meet(&mut node, 3, 1_000, 1), []);
    let effects = heartbeat(&mut node, 3, 6_000, 2);
    assert_eq!(events(&effects), [MembershipEvent::Joined(address(3))]);
}

#[test]
fn outdated_state_from_a_peer_does_not_bring_a_forgotten_member_back() {
    let mut node = bootstrapped(0);
    learn_forgotten(&mut node, &[3], 0);
    for (generation_ms, expected) in [(1_000, view(&[1, 2])), (6_000, view(&[1, 2, 3]))] {
        let mut theirs = cluster(2, 1_000);
        theirs.record_generation(Member::new(address(3)), generation(generation_ms));
        merge(&mut node, identity(2, 1_000), &theirs, 1, 1);
        assert_eq!(members(&node), expected);
    }
}

#[test]
fn a_decision_is_merged_even_from_a_superseded_sender_and_is_logged_once() {
    let mut node = bootstrapped(0);
    heartbeat(&mut node, 2, 2_000, 0);
    let expected = MembershipEvent::ForgottenByPeer {
        address: address(3),
        decided_by: Member::new(address(2)),
    };
    assert_eq!(events(&learn_forgotten(&mut node, &[3], 1)), [expected]);
    assert_eq!(events(&learn_forgotten(&mut node, &[3], 2)), []);
}

#[test]
fn forgotten_addresses_are_probed_in_turn_one_in_each_round() {
    let mut node = node(1);
    learn_forgotten(&mut node, &[3, 4], 0);
    let contacted = probes(&run(&mut node, 6 * ROUND_MS));
    assert_eq!(contacted, view(&[3, 4, 3, 4]));
}

#[test]
fn forgotten_members_do_not_count_against_the_member_limit() {
    let config = MembershipConfig {
        members_max: 3,
        ..CONFIG
    };
    let mut node = node_with(config, 1);
    let mut now = 0;
    for number in 2..30 {
        let effects = meet(&mut node, number, 1_000, now);
        assert!(events(&effects).contains(&MembershipEvent::Joined(address(number))));
        cut_off(&mut node, &[number], now);
        now += 10_000;
        run(&mut node, now);
        assert_eq!(
            node.forget(address(number), now, now).0,
            RemoveOutcome::Forgotten
        );
        node.set_link(address(number), None, now);
        assert!(node.peers.is_empty());
    }
}

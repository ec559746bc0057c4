//! A node can decide to remove a member, or to forget it and so stop waiting for it. Nodes that
//! know the same decisions agree on which members are removed or forgotten. Every forgotten node
//! can rejoin (protocol §8).

use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::Generation;
use causet::core::membership::cluster::{ClusterState, ForgetDecision, NodeIdentity};
use causet::core::sharding::map::ShardMap;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::strategies::member;

const MEMBERS: u8 = 6;

/// A decision by member `by` to forget (stop waiting for), remove or add member `about`.
#[derive(Debug, Clone, Copy)]
struct Decision {
    by: u8,
    about: u8,
    wall_ms: u64,
    kind: Kind,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Forget,
    Remove,
    Add,
}

fn any_decision() -> impl Strategy<Value = Decision> {
    let kind = prop_oneof![2 => Just(Kind::Forget), 1 => Just(Kind::Remove), 1 => Just(Kind::Add)];
    (0..MEMBERS, 0..MEMBERS, 1..9_u64, kind).prop_map(|(by, about, seconds, kind)| Decision {
        by,
        about,
        wall_ms: seconds * 1_000,
        kind,
    })
}

fn first_generation() -> Generation {
    Generation::new(1_000, 0)
}

fn initial_state() -> ClusterState {
    let mut state = ClusterState::new(member(0), first_generation(), &[], ShardMap::unsharded());
    for n in 1..MEMBERS {
        state.record_generation(member(n), first_generation());
    }
    state
}

/// Returns the state of a node that has made `decision` and knows of no other.
fn state_after(decision: Decision) -> ClusterState {
    let mut state = initial_state();
    let about = member(decision.about);
    match decision.kind {
        Kind::Forget => {
            let forget = ForgetDecision {
                decided_at: Timestamp::from_ms(decision.wall_ms),
                decided_by: member(decision.by),
                by_operator: false,
            };
            state.forget(about, forget);
        }
        Kind::Remove => state.set_removal_mark(about, first_generation(), true, decision.wall_ms),
        Kind::Add => state.set_removal_mark(about, first_generation(), false, decision.wall_ms),
    }
    state
}

fn merged<'a>(decisions: impl IntoIterator<Item = &'a Decision>) -> ClusterState {
    let mut state = initial_state();
    for decision in decisions {
        state.merge(&state_after(*decision));
    }
    state
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn the_order_grouping_and_repetition_of_decisions_do_not_matter(
        (decisions, shuffled) in vec(any_decision(), 0..20)
            .prop_flat_map(|decisions| (Just(decisions.clone()), Just(decisions).prop_shuffle())),
        repeated in 0..20_usize,
    ) {
        let expected = merged(&decisions);
        prop_assert_eq!(&merged(shuffled.iter().chain(shuffled.iter().take(repeated))), &expected);
        let (first, second) = decisions.split_at(decisions.len() / 2);
        let mut combined = merged(second);
        combined.merge(&merged(first));
        prop_assert_eq!(combined, expected);
    }

    /// A decision to forget a member stays valid even if the cluster also forgets the node that
    /// made it. No other decision can undo it.
    #[test]
    fn exactly_the_members_that_some_decision_names_are_forgotten(
        decisions in vec(any_decision(), 0..20),
    ) {
        let state = merged(&decisions);
        for n in 0..MEMBERS {
            let forgets = |decision: &Decision| {
                decision.about == n && matches!(decision.kind, Kind::Forget)
            };
            prop_assert_eq!(!state.is_member(member(n)), decisions.iter().any(forgets));
        }
    }

    /// A forgotten node can always rejoin. This holds even if both sides of a partition have
    /// forgotten each other.
    #[test]
    fn every_node_returns_with_a_later_generation_even_if_its_clock_is_behind(
        decisions in vec(any_decision(), 0..20),
        (wall_ms, random) in (0..10_000_u64, any::<u64>()),
    ) {
        let outdated = merged(&decisions);
        let mut state = outdated.clone();
        for member in (0..MEMBERS).map(member) {
            let generation = state.generation(member).successor(wall_ms, random);
            state.record_generation(member, generation);
            state.merge(&outdated);
            let identity = NodeIdentity { member, generation };
            prop_assert!(state.is_member(member) && !state.has_ended(identity));
        }
    }
}

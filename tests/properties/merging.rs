//! Membership states merge to the same result in any order.

use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::Generation;
use causet::core::membership::cluster::{ClusterState, ForgetDecision};
use causet::core::sharding::map::ShardMap;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::strategies::member;

/// Generates one node's membership state. The node knows the current run (generation) of some
/// members, and has stopped waiting for others.
fn any_cluster() -> impl Strategy<Value = ClusterState> {
    vec((0..4_u8, 1..5_u64, 0..4_u8), 0..6).prop_map(|events| {
        let own = member(0);
        let generation = Generation::new(1, 0);
        let with_view =
            |view: &[_]| ClusterState::new(own, generation, view, ShardMap::unsharded());
        let mut cluster = with_view(&[own, member(1)]);
        for (n, step, kind) in events {
            if kind < 2 {
                let decision = ForgetDecision {
                    decided_at: Timestamp::from_ms(100 * step),
                    decided_by: member(kind),
                    by_operator: kind == 0,
                };
                let mut decider = with_view(&[]);
                decider.forget(member(n), decision);
                cluster.merge(&decider);
            } else {
                cluster.record_generation(member(n), Generation::new(100 * step, 0));
            }
        }
        cluster
    })
}

fn merged(one: &ClusterState, other: &ClusterState) -> ClusterState {
    let mut both = one.clone();
    both.merge(other);
    both
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn merging_membership_states_is_commutative_and_associative(
        a in any_cluster(), b in any_cluster(), c in any_cluster()
    ) {
        prop_assert_eq!(merged(&a, &b), merged(&b, &a));
        prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        prop_assert!(merged(&a, &b).agrees_with(&merged(&b, &a)));
    }
}

//! Vector clocks form a lattice. `merge` is the join, `meet` is the meet, and `dominates` is the
//! partial order.

use causet::core::clock::Clock;
use causet::core::wire;
use proptest::prelude::*;

use crate::strategies::any_clock;

fn merged(a: &Clock, b: &Clock) -> Clock {
    let mut merged = a.clone();
    merged.merge(b);
    merged
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn merging_is_commutative_associative_and_idempotent(
        a in any_clock(), b in any_clock(), c in any_clock(),
    ) {
        prop_assert_eq!(merged(&a, &b), merged(&b, &a));
        prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        prop_assert_eq!(&merged(&a, &a), &a);
    }

    #[test]
    fn merge_is_the_pointwise_maximum_and_meet_the_pointwise_minimum(
        a in any_clock(), b in any_clock(),
    ) {
        let upper = merged(&a, &b);
        let lower = a.meet(&b);
        for (writer, _) in a.iter().chain(b.iter()).chain(upper.iter()).chain(lower.iter()) {
            prop_assert_eq!(upper.get(&writer), a.get(&writer).max(b.get(&writer)));
            prop_assert_eq!(lower.get(&writer), a.get(&writer).min(b.get(&writer)));
        }
    }

    #[test]
    fn a_clock_dominates_another_exactly_if_merging_changes_nothing(
        a in any_clock(), b in any_clock(),
    ) {
        let both: Clock = a.iter().chain(b.iter()).collect();
        prop_assert_eq!(a.dominates(&b), both == a);
        prop_assert_eq!(a.dominates(&b), a.meet(&b) == b);
        prop_assert!(both.dominates(&a) && both.dominates(&b));
    }

    #[test]
    fn clocks_and_their_combinations_survive_the_wire(a in any_clock(), b in any_clock()) {
        for clock in [merged(&a, &b), a.meet(&b), a] {
            prop_assert_eq!(wire::decode::<Clock>(&wire::encode(&clock)), Ok(clock));
        }
    }
}

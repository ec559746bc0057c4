//! A set of slots behaves like a `BTreeSet` of the same slots.

use std::collections::BTreeSet;

use causet::core::sharding::placement::{SLOTS, Slot};
use causet::core::sharding::slots::SlotSet;
use causet::core::wire;
use proptest::prelude::*;

/// Returns slots from both ends of the key space, in short runs that often touch or overlap.
fn any_runs() -> impl Strategy<Value = Vec<(Slot, Slot)>> {
    let first = prop_oneof![0..24_u16, SLOTS - 24..SLOTS];
    let run = (first, 0..5_u16).prop_map(|(first, more)| (first, (first + more).min(SLOTS - 1)));
    prop::collection::vec(run, 0..6)
}

fn set_and_model(runs: Vec<(Slot, Slot)>) -> (SlotSet, BTreeSet<Slot>) {
    let model = runs.iter().flat_map(|(first, last)| *first..=*last);
    let model = model.collect();
    (SlotSet::try_from(runs).unwrap(), model)
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn queries_match_the_model(runs in any_runs()) {
        let (set, model) = set_and_model(runs);
        prop_assert!(set.iter().eq(model.iter().copied()));
        prop_assert_eq!(set.is_empty(), model.is_empty());
        for slot in (0..32).chain(SLOTS - 32..=SLOTS) {
            prop_assert_eq!(set.contains(slot), model.contains(&slot));
            prop_assert_eq!(set.first_from(slot), model.range(slot..).next().copied());
        }
        prop_assert_eq!(wire::decode::<SlotSet>(&wire::encode(&set)), Ok(set));
    }

    #[test]
    fn combinations_match_the_model(a in any_runs(), b in any_runs()) {
        let (a, model_a) = set_and_model(a);
        let (b, model_b) = set_and_model(b);
        prop_assert_eq!(a.union(&b), SlotSet::from_iter(&model_a | &model_b));
        prop_assert_eq!(a.intersection(&b), SlotSet::from_iter(&model_a & &model_b));
        prop_assert_eq!(a.difference(&b), SlotSet::from_iter(&model_a - &model_b));
        prop_assert_eq!(a.intersects(&b), !model_a.is_disjoint(&model_b));
    }
}

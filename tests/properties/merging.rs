//! What replicas tell each other is merged, in whatever order it comes, and however often.

use causet::core::causality::clock::Watermark;
use causet::core::causality::range_state::Coverage;
use causet::core::causality::vector_clock::VectorClock;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{Generation, Member, ShardRange, Writer};
use causet::core::membership::cluster::{ClusterState, ForgetDecision};
use causet::core::sharding::map::ShardMap;
use causet::core::sharding::slots::SlotSet;
use proptest::collection::vec;
use proptest::prelude::{Strategy, prop_assert, prop_assert_eq, proptest};

pub(crate) fn member(n: u8) -> Member {
    Member::new(format!("10.0.0.{}:8090", n + 1).parse().unwrap())
}

pub(crate) fn stream(n: u8) -> Writer {
    Writer {
        range: ShardRange::ALL,
        member: member(n % 4),
        generation: Generation::new(1_000 + u64::from(n), 0),
    }
}

fn any_covered() -> impl Strategy<Value = Coverage> {
    let entries = || vec((0..8_u8, 0..9_u64), 0..6);
    (entries(), entries(), entries()).prop_map(|(watermark, stable, recent)| {
        let mut clock = VectorClock::default();
        for (entries, is_stable) in [(stable, true), (recent, false)] {
            for (n, ms) in entries {
                clock.raise(stream(n), Timestamp::from_ms(ms));
            }
            clock.stabilize(|_, _| is_stable);
        }
        let watermark = watermark
            .iter()
            .map(|(n, ms)| (member(*n), Timestamp::from_ms(*ms)));
        let watermark: Watermark = watermark.collect();
        Coverage { watermark, clock }
    })
}

/// What a node knows that has met or forgotten some others, each in some generation.
fn any_cluster() -> impl Strategy<Value = ClusterState> {
    vec((0..4_u8, 1..5_u64, 0..4_u8), 0..6).prop_map(|met| {
        let (own, generation) = (member(0), Generation::new(1, 0));
        let mut cluster =
            ClusterState::new(own, generation, &[own, member(1)], ShardMap::unsharded());
        for (n, step, kind) in met {
            let (at, by) = (Timestamp::from_ms(100 * step), member(kind));
            let by_operator = kind == 0;
            match kind {
                0 | 1 => {
                    let mut decider =
                        ClusterState::new(own, generation, &[], ShardMap::unsharded());
                    decider.forget(
                        member(n),
                        ForgetDecision {
                            decided_at: at,
                            decided_by: by,
                            by_operator,
                        },
                    );
                    cluster.merge(&decider);
                }
                _ => cluster.record_generation(member(n), Generation::new(100 * step, 0)),
            }
        }
        cluster
    })
}

fn merged(one: &Coverage, other: &Coverage) -> Coverage {
    let mut both = one.clone();
    both.watermark.merge(&other.watermark);
    both.clock.merge(&other.clock);
    both
}

fn learned(one: &ClusterState, other: &ClusterState) -> ClusterState {
    let mut both = one.clone();
    both.merge(other);
    both
}

proptest! {
    #[test]
    fn the_order_in_which_coverage_is_merged_does_not_matter(
        a in any_covered(), b in any_covered(), c in any_covered()
    ) {
        prop_assert_eq!(merged(&a, &b), merged(&b, &a));
        prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        prop_assert_eq!(merged(&a, &a), a);
    }

    #[test]
    fn what_is_merged_covers_what_either_covered(a in any_covered(), b in any_covered()) {
        let both = merged(&a, &b);
        prop_assert!(both.watermark.dominates(&a.watermark) && both.watermark.dominates(&b.watermark));
        let covers = |it: &Coverage| both.clock.covers_clock(&it.clock, &SlotSet::all());
        prop_assert!(covers(&a) && covers(&b));
        for writer in (0..8).map(stream) {
            let larger = a.clock.get(&writer).max(b.clock.get(&writer));
            prop_assert_eq!(both.clock.get(&writer), larger);
        }
        prop_assert!(a.watermark.dominates(&a.watermark.meet(&b.watermark)));
    }

    #[test]
    fn a_clock_sent_to_a_peer_never_claims_more_than_it_covers(
        own in any_covered(), peer in any_covered()
    ) {
        let sent = own.clock.relative_to(&peer.clock, &SlotSet::all());
        prop_assert!(own.clock.covers_clock(&sent, &SlotSet::all()));
        let covers_peer = |clock: &VectorClock| clock.covers_clock(&peer.clock, &SlotSet::all());
        prop_assert_eq!(covers_peer(&sent), covers_peer(&own.clock));
    }

    #[test]
    fn the_order_in_which_nodes_hear_of_others_does_not_matter(
        a in any_cluster(), b in any_cluster(), c in any_cluster()
    ) {
        prop_assert_eq!(learned(&a, &b), learned(&b, &a));
        prop_assert_eq!(learned(&learned(&a, &b), &c), learned(&a, &learned(&b, &c)));
        prop_assert!(learned(&a, &b).agrees_with(&learned(&b, &a)));
    }
}

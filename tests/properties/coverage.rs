//! A vector clock or a watermark describes a set of writes. Each operation on them must match the
//! same operation on those sets. A clock stores the entries of ended writers apart from its recent
//! entries, and that split must not affect any result.

use std::collections::BTreeSet;

use causet::core::clock::range_state::Coverage;
use causet::core::clock::vector_clock::VectorClock;
use causet::core::id::timestamp::Timestamp;
use causet::core::id::writer::{WriteId, Writer};
use causet::core::sharding::slots::SlotSet;
use causet::core::wire;
use proptest::collection::vec;
use proptest::prelude::*;

use crate::strategies::{member, writer};

const WRITERS: u8 = 8;
const END_MS: u64 = 9;

fn any_coverage() -> impl Strategy<Value = Coverage> {
    let entries = || vec((0..WRITERS, (0..END_MS).prop_map(Timestamp::from_ms)), 0..6);
    (entries(), entries(), entries()).prop_map(|(watermark, stable, recent)| {
        let mut clock = VectorClock::default();
        for (entries, is_stable) in [(stable, true), (recent, false)] {
            for (n, timestamp) in entries {
                clock.raise(writer(n), timestamp);
            }
            clock.stabilize(|_, _| is_stable);
        }
        let watermark = watermark
            .into_iter()
            .map(|(n, to)| (member(n), to))
            .collect();
        Coverage { watermark, clock }
    })
}

/// Returns all write IDs that satisfy `predicate`, among those that the generated test cases can
/// contain.
fn writes_where(predicate: impl Fn(&WriteId) -> bool) -> BTreeSet<WriteId> {
    let writes = (0..WRITERS).map(writer).flat_map(|writer| {
        let timestamps = (1..=END_MS).map(Timestamp::from_ms);
        timestamps.map(move |timestamp| WriteId { timestamp, writer })
    });
    writes.filter(predicate).collect()
}

fn covered(clock: &VectorClock) -> BTreeSet<WriteId> {
    writes_where(|write| clock.covers(write))
}

fn awaited(coverage: &Coverage) -> BTreeSet<WriteId> {
    writes_where(|write| coverage.awaits(write))
}

fn merged(a: &Coverage, b: &Coverage) -> Coverage {
    let mut both = a.clone();
    both.watermark.merge(&b.watermark);
    both.clock.merge(&b.clock);
    both
}

proptest! {
    #![proptest_config(crate::seeded())]

    #[test]
    fn merging_is_commutative_associative_and_idempotent(
        a in any_coverage(), b in any_coverage(), c in any_coverage()
    ) {
        prop_assert_eq!(merged(&a, &b), merged(&b, &a));
        prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
        prop_assert_eq!(merged(&a, &a), a);
    }

    #[test]
    fn a_merge_covers_what_either_side_covered(a in any_coverage(), b in any_coverage()) {
        let both = merged(&a, &b);
        for side in [&a, &b] {
            prop_assert!(both.watermark.dominates(&side.watermark));
            prop_assert!(both.clock.covers_clock(&side.clock, &SlotSet::all()));
        }
        for writer in (0..WRITERS).map(writer) {
            let larger = a.clock.get(&writer).max(b.clock.get(&writer));
            prop_assert_eq!(both.clock.get(&writer), larger);
        }
        prop_assert!(a.watermark.dominates(&a.watermark.meet(&b.watermark)));
    }

    #[test]
    fn a_merge_awaits_only_the_writes_that_both_sides_awaited(
        a in any_coverage(), b in any_coverage()
    ) {
        prop_assert_eq!(awaited(&merged(&a, &b)), &awaited(&a) & &awaited(&b));
    }

    #[test]
    fn a_clock_covers_another_exactly_if_it_covers_all_its_writes(
        a in any_coverage(), b in any_coverage()
    ) {
        let is_superset = covered(&a.clock).is_superset(&covered(&b.clock));
        prop_assert_eq!(a.clock.covers_clock(&b.clock, &SlotSet::all()), is_superset);
    }

    #[test]
    fn a_clock_is_behind_on_exactly_the_writers_whose_writes_it_lacks(
        have in any_coverage(), need in any_coverage()
    ) {
        let need = need.clock.recent();
        let missing = &covered(&need.clone().into()) - &covered(&have.clock);
        let writers: BTreeSet<Writer> = missing.iter().map(|write| write.writer).collect();
        let behind: BTreeSet<Writer> = have.clock.behind_on(need, &SlotSet::all()).collect();
        prop_assert_eq!(behind, writers);
    }

    #[test]
    fn stabilizing_entries_does_not_change_what_a_clock_covers(
        before in any_coverage(), horizon_ms in 0..END_MS
    ) {
        let mut after = before.clock.clone();
        after.stabilize(|_, last| last.ms() <= horizon_ms);
        prop_assert_eq!(covered(&after), covered(&before.clock));
        prop_assert!(after.recent().iter().all(|(_, last)| last.ms() > horizon_ms));
    }

    #[test]
    fn a_clock_sent_to_a_peer_never_claims_more_than_it_covers(
        own in any_coverage(), peer in any_coverage()
    ) {
        let sent = own.clock.relative_to(&peer.clock, &SlotSet::all());
        prop_assert!(own.clock.covers_clock(&sent, &SlotSet::all()));
        let covers_peer = |clock: &VectorClock| clock.covers_clock(&peer.clock, &SlotSet::all());
        prop_assert_eq!(covers_peer(&sent), covers_peer(&own.clock));
    }

    #[test]
    fn coverage_survives_the_wire_once_its_stable_part_is_resolved(sent in any_coverage()) {
        let mut received: Coverage = wire::decode(&wire::encode(&sent)).unwrap();
        prop_assert!(covered(&received.clock).is_subset(&covered(&sent.clock)));
        prop_assert!(received.clock.resolve(|_| Some(sent.clock.stable().clone())));
        prop_assert_eq!(covered(&received.clock), covered(&sent.clock));
        prop_assert_eq!(received, sent);
    }
}

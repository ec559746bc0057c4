//! Random runs of the model store: a correct store is accepted, and each bug is caught quickly.

use causet::checker::{Kind, Report, check};
use proptest::prelude::*;

use crate::checker::model::{Bug, Plan, run};

const SEEDS: u64 = 40;

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..crate::seeded() })]

    #[test]
    fn a_correct_store_is_never_rejected(
        seed in any::<u64>(),
        operations in 1..150_u64,
        keys in 1..5_usize,
        delivery in 0.01..0.5,
        identifies_deletes in any::<bool>(),
    ) {
        let report = check(&run(Plan { seed, operations, keys, delivery, bug: Bug::None, identifies_deletes }));
        prop_assert!(report.holds(), "{report}");
    }
}

/// Runs each seed twice: once with two heavily used keys and once with many keys. Returns, for each
/// seed, the reports that contain a violation.
fn caught(bug: Bug, identifies_deletes: bool) -> Vec<Vec<Report>> {
    let report = |seed, keys, delivery| {
        check(&run(Plan {
            seed,
            operations: 250,
            keys,
            delivery,
            bug,
            identifies_deletes,
        }))
    };
    let both = |seed| [report(seed, 2, 0.1), report(seed, 40, 0.05)];
    let rejected = |seed| both(seed).into_iter().filter(|report| !report.holds());
    (0..SEEDS).map(|seed| rejected(seed).collect()).collect()
}

fn count(caught: &[Vec<Report>]) -> usize {
    caught.iter().filter(|reports| !reports.is_empty()).count()
}

#[test]
fn each_bug_is_reported_as_the_expected_kind_of_violation() {
    let has = |bug, kind: Kind| {
        let reports = caught(bug, true);
        let shown = reports.iter().flatten().any(|report| report.has(kind));
        assert!(shown, "{bug:?} never shows as {kind}");
    };
    has(Bug::DeleteSkipped, Kind::Resurrection);
    has(Bug::TombstoneDropped, Kind::WriteCoInitRead);
    has(Bug::ArrivalWins, Kind::CyclicCf);
    has(Bug::ArrivalWins, Kind::Divergence);
    has(Bug::WriteLost, Kind::LostWrite);
    has(Bug::OlderVersion, Kind::WriteCoRead);
    has(Bug::ReadsUnchecked, Kind::WriteCoInitRead);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn every_observable_bug_is_caught_by_many_seeds() {
        let bugs = [
            (Bug::ReadsUnchecked, 35, 35),
            (Bug::ReadForgotten, 20, 10),
            (Bug::WriteForgotten, 35, 35),
            (Bug::OlderVersion, 35, 35),
            (Bug::WriteLost, 28, 25),
            (Bug::TimeIgnoresPast, 35, 35),
            (Bug::ArrivalWins, 35, 35),
            (Bug::TombstoneDropped, 35, 20),
            (Bug::DeleteSkipped, 35, 35),
        ];
        for (bug, at_least, at_least_without_identities) in bugs {
            let identified = count(&caught(bug, true));
            let unspecified = count(&caught(bug, false));
            println!(
                "{bug:?}: caught by {identified} of {SEEDS} seeds, {unspecified} without delete IDs"
            );
            assert!(
                identified >= at_least && unspecified >= at_least_without_identities,
                "{bug:?}: {identified}, {unspecified}"
            );
        }
        assert_eq!(count(&caught(Bug::None, true)), 0);
        // Clients cannot observe this bug, so it is not a violation; see `Bug::DeliveryUnchecked`.
        assert_eq!(count(&caught(Bug::DeliveryUnchecked, true)), 0);
    }
}

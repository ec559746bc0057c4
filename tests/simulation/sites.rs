//! Seeds of the web site in two regions, which is judged by what its users expect.

use std::ops::Range;

use causet_simulator::batch::BatchSummary;
use causet_simulator::site::simulation::SitePlan;

use crate::seeds::assert_occur;

fn run_all(seeds: Range<u64>) -> BatchSummary {
    let mut batch = BatchSummary::default();
    for seed in seeds {
        batch.add_report(seed, SitePlan::from_seed(seed).run());
        assert!(batch.failures.is_empty(), "{:#?}", batch.failures);
    }
    batch
}

/// Seeds 4 and 11 catch the mutants that name this test.
#[test]
fn a_site_meets_the_expectations_of_its_users() {
    assert!(run_all(4..12).counts["merges"] > 0);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn more_sites_meet_the_expectations_of_their_users() {
        assert_eq!(run_all(12..24).site_coverage_gaps(), [""; 0]);
    }

    #[test]
    #[ignore = "second tier"]
    fn a_site_whose_logins_are_strings_meets_the_expectations_of_its_users() {
        let mut batch = BatchSummary::default();
        for seed in 4..8 {
            batch.add_report(seed, SitePlan::from_seed(seed).with_strings().run());
        }
        assert!(batch.failures.is_empty(), "{:#?}", batch.failures);
        assert_occur(&batch, &["merges", "stray logins", "contested logouts"]);
    }
}

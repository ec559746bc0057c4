//! Runs the simulator with two sets of seeds: one is fixed, and the other changes with every test
//! run.

use std::time::{SystemTime, UNIX_EPOCH};

use causet::sim::batch::BatchSummary;
use causet::sim::plan::Plan;
use causet::sim::run::run;
use tokio::time::{Duration, Instant};

use crate::simulation::paused;

/// The real time to spend on seeds that differ from one test run to the next.
const FRESH_SEEDS_BUDGET: Duration = Duration::from_secs(20);

/// Like [`run_all`], with watching clients. A seed that reproduces one particular history must stay
/// as it was found, because watchers change the timing of a run.
fn run_watched(seeds: std::ops::Range<u64>, plan: fn(u64) -> Plan) -> BatchSummary {
    run_all(seeds, |seed| plan(seed).with_watchers())
}

/// Asserts that the watchers' checks were not vacuous: a reset would hide any earlier gap.
fn assert_most_resumes_need_no_reset(batch: &BatchSummary) {
    let resumes = batch.counts["watch resumes"];
    let resets = batch.counts["watch resumes with a reset"];
    assert!(resets > 0 && 4 * resets < resumes, "{resets} of {resumes}");
}

/// Runs one simulation for each seed, and asserts that none finds a violation. `plan` turns a seed
/// into the plan of its simulation.
fn run_all(seeds: std::ops::Range<u64>, plan: impl Fn(u64) -> Plan) -> BatchSummary {
    let mut batch = BatchSummary::default();
    for seed in seeds {
        let plan = plan(seed);
        batch.add(&plan, run(&plan, paused));
    }
    assert!(batch.failures.is_empty(), "{:#?}", batch.failures);
    batch
}

#[test]
fn pinned_seeds_pass_and_together_cover_all_required_events() {
    let batch = run_watched(1..41, Plan::from_seed);
    assert_eq!(batch.coverage_gaps(), [""; 0]);
    assert_most_resumes_need_no_reset(&batch);
}

#[test]
fn pinned_seeds_with_lifecycle_faults_pass() {
    run_watched(1..16, Plan::with_lifecycle_faults);
}

#[test]
fn the_judge_waits_for_watermarks_to_pass_a_parked_write_applied_after_the_last_fault() {
    run_all(260..261, Plan::with_lifecycle_faults);
}

#[test]
fn writes_that_only_a_forgotten_node_has_are_noted_as_missing_in_time() {
    run_all(36_401_896..36_401_897, Plan::with_lifecycle_faults);
}

#[test]
fn a_node_returns_to_all_views_even_if_a_later_generation_of_it_has_run() {
    for seed in [36_701_148, 36_900_288] {
        run_all(seed..seed + 1, Plan::with_lifecycle_faults);
    }
}

#[test]
fn slots_that_a_repair_had_not_reached_may_report_a_dead_nodes_writes_as_lost() {
    for seed in [8_200_366, 8_200_800] {
        run_all(seed..seed + 1, Plan::with_lifecycle_faults);
    }
}

#[test]
fn pinned_seeds_with_shards_pass() {
    run_watched(1..9, Plan::with_shards);
}

#[test]
fn pinned_seeds_with_reshards_pass() {
    assert_most_resumes_need_no_reset(&run_watched(1..11, Plan::with_reshards));
}

#[test]
fn pinned_seeds_with_disks_pass() {
    run_watched(1..13, |seed| Plan::from_seed(seed).on_disks());
}

#[test]
fn pinned_seeds_with_accidents_pass() {
    let mut batch = run_watched(1..13, |seed| Plan::from_seed(seed).with_accidents());
    batch.merge(run_watched(1..5, |seed| {
        Plan::with_reshards(seed).with_accidents()
    }));
    assert!(batch.counts["merges"] > 0 && batch.counts["writes that returned"] > 0);
}

#[test]
fn pinned_seeds_with_distant_regions_pass() {
    let mut batch = run_watched(1..7, |seed| Plan::from_seed(seed).at_distance());
    batch.merge(run_watched(1..4, |seed| {
        Plan::with_reshards(seed).at_distance()
    }));
    assert!(batch.kinds.contains_key("LargeValues"));
}

#[test]
fn a_writer_becomes_stable_when_its_node_returns_to_the_same_shard_range() {
    run_all(55..56, Plan::with_reshards);
}

#[test]
fn replicas_converge_after_a_node_with_a_fast_clock_has_forgotten_all_others() {
    run_all(7_000_030..7_000_031, |seed| {
        Plan::from_seed(seed).with_accidents()
    });
}

#[test]
fn the_judge_waits_for_a_slow_save_and_for_the_deadline_of_a_slowed_link() {
    for seed in [11_000_055, 11_000_666] {
        run_all(seed..seed + 1, |seed| {
            Plan::from_seed(seed).with_accidents()
        });
    }
}

#[test]
fn the_judge_waits_for_reports_that_cross_both_slow_links_and_checkpoints() {
    run_watched(16_000_884..16_000_885, |seed| {
        Plan::with_reshards(seed).with_accidents()
    });
}

#[test]
fn watches_are_reset_when_a_directory_returns_to_a_shard_whose_owners_have_changed() {
    run_watched(18_000_952..18_000_953, |seed| {
        Plan::with_reshards(seed).with_accidents()
    });
}

#[test]
fn a_cursor_from_a_node_that_had_forgotten_all_others_is_reset_when_they_return() {
    run_watched(22_000_495..22_000_496, |seed| {
        Plan::with_reshards(seed).with_accidents()
    });
}

#[test]
fn the_judge_knows_that_a_forgotten_node_can_write_below_its_peers_watermarks() {
    run_watched(19_500_430..19_500_431, |seed| {
        Plan::from_seed(seed).with_accidents()
    });
}

#[test]
fn a_lost_repair_request_after_a_delayed_handshake_is_repeated_in_time() {
    run_watched(24_500_765..24_500_766, Plan::with_lifecycle_faults);
    run_watched(24_300_773..24_300_774, |seed| {
        Plan::from_seed(seed).with_accidents()
    });
}

#[test]
fn the_judge_knows_that_handoff_copies_may_be_released_just_after_all_new_owners_crash() {
    run_watched(23_500_993..23_500_994, Plan::with_reshards);
}

#[test]
fn replicas_converge_after_most_clocks_are_set_back_past_an_expiry() {
    let batch = run_watched(23_700_244..23_700_245, |seed| {
        Plan::from_seed(seed).at_distance()
    });
    assert!(batch.counts["digest_mismatches"] > 0);
}

#[test]
fn fresh_seeds_pass() {
    let (started, mut batch) = (Instant::now(), BatchSummary::default());
    let mut seed = fresh_seed();
    println!("fresh seeds from {seed}");
    while started.elapsed() < FRESH_SEEDS_BUDGET {
        let plan = match seed % 3 {
            0 => Plan::from_seed(seed),
            1 => Plan::with_shards(seed),
            _ => Plan::with_reshards(seed),
        };
        let plan = plan.with_watchers();
        batch.add(&plan, run(&plan, paused));
        seed += 1;
    }
    assert!(
        batch.failures.is_empty(),
        "replay with `cargo run --release --example simulate -- --seed N`; \
         add `--shards` if N % 3 is 1, or `--reshard` if it is 2: {:#?}",
        batch.failures
    );
}

#[test]
fn the_same_plan_gives_the_same_events_twice() {
    let distant = Plan::from_seed(3).at_distance();
    for plan in [Plan::from_seed(11), Plan::with_reshards(2), distant] {
        let plan = plan.with_watchers();
        let (first, again) = (run(&plan, paused), run(&plan, paused));
        assert_eq!(again.events, first.events);
        assert_eq!(again.counts, first.counts);
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "the current time gives seeds that no earlier run has used"
)]
fn fresh_seed() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    1_000_000 * (now.as_secs() % 1_000_000_000)
}

//! Plans from seeds: some that every run begins with, and some that were never run before.

use std::time::{SystemTime, UNIX_EPOCH};

use causet::sim::batch::BatchSummary;
use causet::sim::plan::Plan;
use causet::sim::run::run;
use tokio::time::{Duration, Instant};

use crate::simulation::paused;

/// How long fresh seeds are run.
const FRESH: Duration = Duration::from_secs(20);

/// Runs these, which must break no promise.
fn run_all(seeds: std::ops::Range<u64>, plan: fn(u64) -> Plan) -> BatchSummary {
    let mut batch = BatchSummary::default();
    for seed in seeds {
        let plan = plan(seed);
        batch.add(&plan, run(&plan, paused));
    }
    assert!(batch.failures.is_empty(), "{:#?}", batch.failures);
    batch
}

#[test]
fn pinned_seeds_break_no_promise_and_between_them_everything_happens() {
    let batch = run_all(1..41, Plan::from_seed);
    assert_eq!(batch.coverage_gaps(), [""; 0]);
}

#[test]
fn pinned_seeds_with_ends_of_lives_break_no_promise() {
    run_all(1..16, Plan::with_lifecycle_faults);
}

#[test]
fn floors_get_their_time_for_a_parked_write_that_is_done_after_the_last_fault() {
    run_all(260..261, Plan::with_lifecycle_faults);
}

#[test]
fn writes_that_only_a_forgotten_node_has_are_noted_as_missing_in_time() {
    run_all(36_401_896..36_401_897, Plan::with_lifecycle_faults);
}

#[test]
fn a_node_gets_back_into_all_views_though_only_swim_knew_a_later_life_of_it() {
    for seed in [36_701_148, 36_900_288] {
        run_all(seed..seed + 1, Plan::with_lifecycle_faults);
    }
}

#[test]
fn pinned_seeds_with_shards_break_no_promise() {
    run_all(1..9, Plan::with_shards);
}

#[test]
fn pinned_seeds_with_reshards_break_no_promise() {
    run_all(1..11, Plan::with_reshards);
}

#[test]
fn pinned_seeds_with_disks_break_no_promise() {
    run_all(1..13, |seed| Plan::from_seed(seed).on_disks());
}

#[test]
fn pinned_seeds_with_accidents_break_no_promise() {
    let mut batch = run_all(1..13, |seed| Plan::from_seed(seed).with_accidents());
    batch.merge(run_all(1..5, |seed| {
        Plan::with_reshards(seed).with_accidents()
    }));
    assert!(batch.counts["merges"] > 0 && batch.counts["writes that returned"] > 0);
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
fn fresh_seeds_break_no_promise() {
    let (began, mut batch) = (Instant::now(), BatchSummary::default());
    let mut seed = fresh_seed();
    println!("fresh seeds from {seed}");
    while began.elapsed() < FRESH {
        let plan = match seed % 3 {
            0 => Plan::from_seed(seed),
            1 => Plan::with_shards(seed),
            _ => Plan::with_reshards(seed),
        };
        batch.add(&plan, run(&plan, paused));
        seed += 1;
    }
    assert!(
        batch.failures.is_empty(),
        "replay with `cargo run --release --example simulate -- --seed N`, and `--shards` if N leaves 1 when divided by 3, `--reshard` if 2: {:#?}",
        batch.failures
    );
}

#[test]
fn the_same_plan_gives_the_same_events_twice() {
    for plan in [Plan::from_seed(11), Plan::with_reshards(2)] {
        let (first, again) = (run(&plan, paused), run(&plan, paused));
        assert_eq!(again.events, first.events);
        assert_eq!(again.counts, first.counts);
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "to start where no run has started before"
)]
fn fresh_seed() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    1_000_000 * (now.as_secs() % 1_000_000_000)
}

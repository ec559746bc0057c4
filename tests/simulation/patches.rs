//! Runs the simulator with patch clients, on a few fixed seeds of each mode.

use causet_simulator::plan::Plan;

use crate::seeds::{assert_occur, run_all};

/// The events that show that the oracle had something to judge.
const JUDGED: [&str; 6] = [
    "patches acknowledged",
    "conditional patches accepted",
    "writes in batches of patches",
    "snapshots of patched keys",
    "watch changes of patched keys",
    "parts judged",
];

#[track_caller]
fn assert_pass(seeds: std::ops::Range<u64>, plan: fn(u64) -> Plan, events: &[&str]) {
    let patched = |seed| plan(seed).with_watchers().with_patches();
    let batch = run_all(seeds, |seed| patched(seed).with_increment_bursts());
    assert_occur(&batch, &[&JUDGED[..], events].concat());
}

#[test]
fn patch_clients_leave_the_other_requests_and_the_faults_of_a_plan_unchanged() {
    let plain = Plan::with_reshards(1).with_watchers();
    let patched = plain.clone().with_patches();
    assert_eq!(patched.operations, plain.operations);
    assert_eq!(patched.faults, plain.faults);
    assert!(plain.patch_requests.is_empty() && !patched.patch_requests.is_empty());
}

#[test]
fn patches_pass_with_basic_faults() {
    let events = [
        "parts expired",
        "increments erased by a concurrent reset",
        "patches of the wrong type",
        "parts hidden by another type",
    ];
    assert_pass(52..56, Plan::from_seed, &events);
}

#[track_caller]
fn assert_touches_pass(seeds: std::ops::Range<u64>, plan: fn(u64) -> Plan) {
    let touched = |seed| plan(seed).with_watchers().with_patches().with_touches();
    let batch = run_all(seeds, |seed| touched(seed).with_increment_bursts());
    assert_occur(
        &batch,
        &["touches acknowledged", "parts expired", "parts judged"],
    );
}

#[test]
fn touches_pass_with_basic_faults_and_tiny_budgets() {
    assert_touches_pass(1..4, |seed| Plan::from_seed(seed).with_tiny_budgets());
}

/// A node starts from a disk on which it has forgotten all others, and serves two reads before it
/// learns better.
#[test]
fn a_write_is_out_of_reach_even_if_a_node_does_without_its_holders_for_only_a_moment() {
    assert_touches_pass(7_710_174..7_710_175, |seed| {
        let plan = Plan::from_seed(seed).with_accidents().with_batches();
        plan.with_tiny_budgets()
    });
}

/// One node finishes a merge alone. Another returns, and has no write for it to fetch.
#[test]
fn an_owner_with_nothing_to_fetch_joins_the_merge_of_a_returning_member() {
    let plan = |seed| Plan::from_seed(seed).with_accidents();
    let patched = |seed| plan(seed).with_watchers().with_patches();
    let events = [&JUDGED[..], &["merges", "ForgottenShard"]].concat();
    assert_occur(&run_all(70_100_935..70_100_936, patched), &events);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn patches_pass_with_lifecycle_faults() {
        assert_pass(1..4, Plan::with_lifecycle_faults, &["tombstones_collected"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn patches_pass_with_shards_batches_and_clients_that_prefer_availability() {
        let plan = |seed| {
            Plan::with_shards(seed)
                .with_batches()
                .with_available_clients()
        };
        assert_pass(1..3, plan, &["batches answered"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn patches_pass_with_reshards() {
        assert_pass(1..3, Plan::with_reshards, &["reshards completed"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn patches_pass_with_disks() {
        assert_pass(1..3, |seed| Plan::from_seed(seed).on_disks(), &["PowerCut"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn patches_pass_with_accidents() {
        let plan = |seed| Plan::with_lifecycle_faults(seed).with_accidents();
        assert_pass(1..4, plan, &["writes that returned"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn patches_pass_with_distance_and_outages() {
        let plan = |seed| Plan::from_seed(seed).at_distance().with_outages();
        assert_pass(1..3, plan, &["Distance"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn touches_pass_with_reshards_and_batches() {
        assert_touches_pass(1..3, |seed| Plan::with_reshards(seed).with_batches());
    }

    #[test]
    #[ignore = "second tier"]
    fn touches_pass_with_accidents_and_batches() {
        assert_touches_pass(1..4, |seed| {
            Plan::from_seed(seed).with_accidents().with_batches()
        });
    }
}

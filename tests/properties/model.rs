//! A randomized model test of the protocol: replicas and stores without actors, under crashes,
//! partitions, message loss and reshards.
//!
//! Each run has its own seed, which a failure reports. To replay one run with a trace, use
//! `CAUSET_MODEL_SEED=17 cargo test --test properties model::`. `CAUSET_MODEL_FIRST` and
//! `CAUSET_MODEL_RUNS` select another range of seeds.

mod clients;
mod faults;
mod host;
mod invariants;
mod world;

use std::collections::BTreeMap;

use world::{FIRST_FAULT_MS, World};

/// The number of seeds per test in the first tier.
const RUNS: u64 = 10;

/// Runs the model for each seed. The default seeds must produce each of the `required` events, so
/// that a run in which nothing happens does not pass.
fn run(faults: faults::Faults, default_runs: u64, required: &[&str]) {
    let setting = |name| std::env::var(name).ok()?.parse().ok();
    let only: Option<u64> = setting("CAUSET_MODEL_SEED");
    let first = setting("CAUSET_MODEL_FIRST").unwrap_or(0);
    let runs = setting("CAUSET_MODEL_RUNS").unwrap_or(default_runs);
    let seeds = only.map_or(first..first + runs, |seed| seed..seed + 1);
    let mut failures = BTreeMap::new();
    let mut counts = BTreeMap::new();
    for seed in seeds.clone() {
        let mut world = World::new(seed, faults, only.is_some());
        world.run();
        for (event, count) in world.counts {
            *counts.entry(event).or_insert(0) += count;
        }
        for (name, text) in world.failures {
            println!("seed {seed}: {name}");
            let (times, _) = failures
                .entry(name)
                .or_insert((0, format!("first with seed {seed}: {text}")));
            *times += 1;
        }
    }
    println!("{counts:?}");
    assert!(failures.is_empty(), "{failures:#?}");
    if seeds == (0..default_runs) {
        for event in ["writes", "refused", "crashes"].iter().chain(required) {
            assert!(counts.contains_key(event), "no run had {event}");
        }
    }
}

#[test]
fn an_unsharded_cluster_stays_consistent_under_faults() {
    run(
        faults::Faults::UNSHARDED,
        RUNS,
        &["partitions", "forgotten", "renewals"],
    );
}

#[test]
fn a_sharded_cluster_stays_consistent_under_faults_and_reshards() {
    run(
        faults::Faults::ALL,
        RUNS,
        &["partitions", "forgotten", "reshards"],
    );
}

#[test]
fn clusters_that_ran_separately_converge_after_they_meet() {
    run(
        faults::Faults::SEPARATE_CLUSTERS,
        RUNS,
        &["clusters introduced"],
    );
}

/// One cluster writes while the only node of the other is down.
#[test]
fn a_node_that_restarts_in_a_separate_cluster_does_not_answer_for_the_others_writes() {
    let mut worlds = (0..).map(|seed| World::new(seed, faults::Faults::SEPARATE_CLUSTERS, false));
    let mut world = worlds.find(|world| world.sides[1] == 1).unwrap();
    world.hosts[0] = None;
    world.step(FIRST_FAULT_MS - 1);
    assert!(world.writes.iter().any(|write| !write.missing));
    world.start(0);
    assert!(world.writes.iter().all(|write| write.missing));
    world.run();
    assert_eq!(world.failures, BTreeMap::new());
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn an_unsharded_cluster_stays_consistent_under_faults() {
        run(
            faults::Faults::UNSHARDED,
            100,
            &["partitions", "forgotten", "renewals"],
        );
    }

    #[test]
    #[ignore = "second tier"]
    fn a_sharded_cluster_stays_consistent_under_faults_and_reshards() {
        run(
            faults::Faults::ALL,
            100,
            &["partitions", "forgotten", "reshards"],
        );
    }

    #[test]
    #[ignore = "second tier"]
    fn clusters_that_ran_separately_converge_after_they_meet() {
        run(
            faults::Faults::SEPARATE_CLUSTERS,
            100,
            &["clusters introduced"],
        );
    }
}

//! Runs the simulator with fixed seeds. `cargo simulate` runs fresh ones.

use causet_simulator::batch::BatchSummary;
use causet_simulator::plan::Plan;
use causet_simulator::run::run;

const MERGE_RESET: &str = "watch_resets reason=\"merge\"";

fn reshards_and_accidents(seed: u64) -> Plan {
    Plan::with_reshards(seed).with_accidents()
}

/// Returns the seeds that `CAUSET_SEEDS` names, or else `default`.
pub(crate) fn chosen_or(default: std::ops::Range<u64>) -> std::ops::Range<u64> {
    std::env::var("CAUSET_SEEDS").map_or(default, |seeds| {
        let (first, end) = seeds.split_once("..").expect("CAUSET_SEEDS is FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    })
}

/// Asserts that these events or kinds of faults have occurred. If a change of timing takes one
/// away, the test needs another seed.
#[track_caller]
pub(crate) fn assert_occur(batch: &BatchSummary, names: &[&str]) {
    for name in names {
        let count = batch.counts.get(*name).or(batch.kinds.get(*name));
        assert!(count > Some(&0), "no {name} with {:?}", batch.kinds);
    }
}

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
pub(crate) fn run_all(seeds: std::ops::Range<u64>, plan: impl Fn(u64) -> Plan) -> BatchSummary {
    let mut batch = BatchSummary::default();
    for seed in seeds {
        let plan = plan(seed);
        batch.add(&plan, run(&plan));
    }
    assert!(batch.failures.is_empty(), "{:#?}", batch.failures);
    batch
}

/// A shard loses its data while one owner's clock is 71 s behind, and a reshard follows.
#[test]
fn a_watch_is_reset_after_an_empty_start_with_a_slow_clock() {
    let plan = |seed| Plan::with_reshards(seed).with_batches();
    assert_occur(
        &run_watched(68_120_571..68_120_572, plan),
        &["watch resumes with a reset"],
    );
}

/// A node compares all keys with four owners in turn, at round trips of 600 ms. The judge's bound
/// does not grow with the number of pages, so the seed's own pages of 1 kB could exceed it.
#[test]
fn a_merge_with_four_distant_owners_settles_in_time_with_pages_of_the_usual_size() {
    let batch = run_all(7_702_655..7_702_656, |seed| {
        let plan = Plan::with_reshards(seed)
            .at_distance()
            .with_batches()
            .with_watchers();
        let mut plan = plan.with_patches().with_touches().with_increment_bursts();
        plan.cluster.small_limits = false;
        plan
    });
    assert_occur(&batch, &["merges"]);
}

#[test]
fn a_touch_counts_from_the_corrected_time_if_the_clock_goes_back_during_its_check() {
    let batch = run_all(10_004_041..10_004_042, |seed| {
        let plan = Plan::with_reshards_and_lifecycle_faults(seed)
            .with_accidents()
            .at_distance()
            .with_available_clients();
        plan.with_watchers().with_tiny_budgets().with_strings()
    });
    assert_occur(&batch, &["other writes of strings"]);
}

#[test]
fn the_judge_waits_for_a_slow_save_and_for_the_deadline_of_a_slowed_link() {
    let plan = |seed| Plan::from_seed(seed).with_accidents();
    let mut batch = run_all(11_000_055..11_000_056, plan);
    batch.merge(run_all(11_000_666..11_000_667, plan));
    assert_occur(&batch, &["Burst", "merges", "SlowNode"]);
}

#[test]
fn the_judge_waits_for_reports_that_cross_both_slow_links_and_checkpoints() {
    let batch = run_watched(16_000_884..16_000_885, reshards_and_accidents);
    assert_occur(&batch, &["SlowHeartbeats", "tombstones_collected"]);
}

#[test]
fn a_cursor_from_a_node_that_had_forgotten_all_others_is_reset_when_they_return() {
    let batch = run_watched(22_000_495..22_000_496, reshards_and_accidents);
    assert_occur(
        &batch,
        &[
            "MutualForgetting",
            "writes out of reach: Forgotten",
            MERGE_RESET,
        ],
    );
}

#[test]
fn a_lost_repair_request_after_a_delayed_handshake_is_repeated_in_time() {
    for batch in [
        run_watched(24_500_765..24_500_766, Plan::with_lifecycle_faults),
        run_watched(24_300_773..24_300_774, |seed| {
            Plan::from_seed(seed).with_accidents()
        }),
    ] {
        assert_occur(&batch, &["Loss", "repairs result=\"failed\""]);
    }
}

#[test]
fn a_minority_on_slow_links_removes_expired_values_in_time() {
    let batch = run_watched(61_000_987..61_000_988, |seed| {
        Plan::from_seed(seed).with_outages()
    });
    assert_occur(&batch, &["SlowNode", "Partition", "FullStore"]);
}

#[test]
fn a_reshard_is_judged_by_the_maps_on_its_own_side_of_a_partition() {
    let batch = run_watched(62_100_652..62_100_653, Plan::with_reshards);
    assert_occur(&batch, &["Partition", "reshards completed"]);
}

#[test]
fn a_buffered_write_that_no_push_will_release_is_repaired() {
    for seed in [62_000_472, 62_000_862] {
        let batch = run_watched(seed..seed + 1, |seed| Plan::from_seed(seed).with_outages());
        assert_occur(&batch, &["relayed_keys", "repairs result=\"failed\""]);
    }
}

#[test]
fn a_watch_is_reset_at_a_replica_whose_copy_lost_its_source() {
    let batch = run_watched(64_000_765..64_000_766, |seed| {
        Plan::from_seed(seed).with_outages()
    });
    assert_occur(
        &batch,
        &["LastCopy", "ClockJump", "watch resumes with a reset"],
    );
}

#[test]
fn the_deletes_of_a_returning_side_displace_none_of_the_majority() {
    let batch = run_watched(65_000_746..65_000_747, |seed| {
        Plan::from_seed(seed).with_outages()
    });
    assert_occur(&batch, &["writes that returned"]);
}

#[test]
fn the_judge_waits_until_a_clock_that_stepped_back_has_passed_every_closed_timestamp() {
    let batch = run_watched(7_300_058..7_300_059, |seed| {
        Plan::from_seed(seed).with_accidents()
    });
    assert_occur(&batch, &["ClockJump", "PowerCut", "tombstones_collected"]);
}

#[test]
fn returning_disks_start_a_merge_even_if_the_nodes_that_ran_without_them_end_at_once() {
    let batch = run_watched(7_400_168..7_400_169, |seed| {
        Plan::from_seed(seed).with_accidents()
    });
    assert_occur(&batch, &["writes that returned", "merges"]);
}

/// A heal evicts keys with late writes, and all disks are restored a moment later.
#[test]
fn an_eviction_by_a_repair_may_be_lost_with_its_disk() {
    let batch = run_all(8_800_190..8_800_191, |seed| {
        let plan = Plan::from_seed(seed)
            .with_accidents()
            .with_eviction()
            .with_watchers();
        plan.with_tiny_budgets()
            .with_patches()
            .with_touches()
            .with_increment_bursts()
    });
    assert_occur(&batch, &["late evictions", "MutualForgetting"]);
}

#[test]
fn the_same_plan_gives_the_same_events_twice() {
    let distant = Plan::from_seed(3).at_distance();
    for plan in [
        Plan::from_seed(11),
        Plan::with_reshards(2).with_outages(),
        distant,
    ] {
        let plan = plan.with_watchers();
        let first = run(&plan);
        let again = run(&plan);
        assert_eq!(again.events, first.events);
        assert_eq!(again.transcript, first.transcript);
        assert_eq!(again.counts, first.counts);
    }
}

#[test]
fn one_seed_of_each_unsharded_mode_passes() {
    let modes: [fn(u64) -> Plan; 6] = [
        |seed| Plan::from_seed(seed).with_available_clients(),
        |seed| Plan::from_seed(seed).with_accidents(),
        |seed| Plan::from_seed(seed).at_distance(),
        |seed| Plan::from_seed(seed).on_disks().with_outages(),
        |seed| {
            Plan::with_lifecycle_faults(seed)
                .on_disks()
                .with_tiny_budgets()
        },
        |seed| Plan::with_lifecycle_faults(seed).on_disks().with_eviction(),
    ];
    let mut batch = BatchSummary::default();
    for plan in modes {
        batch.merge(run_watched(1..2, plan));
    }
    assert_occur(
        &batch,
        &["tombstones_collected", "evictions", "watch resumes"],
    );
}

#[test]
fn one_seed_of_each_sharded_mode_passes() {
    let mut batch = run_watched(1..2, Plan::with_shards);
    batch.merge(run_watched(2..3, |seed| {
        Plan::with_reshards(seed).with_batches()
    }));
    assert_occur(&batch, &["reshards completed", "snapshots checked"]);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_pass_and_together_cover_all_required_events() {
        let batch = run_watched(1..41, Plan::from_seed);
        assert_eq!(batch.coverage_gaps(), [""; 0]);
        assert_most_resumes_need_no_reset(&batch);
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_lifecycle_faults_pass() {
        let batch = run_watched(1..16, Plan::with_lifecycle_faults);
        assert_occur(&batch, &["begun_anew", "writes that returned"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_shards_pass() {
        let batch = run_watched(1..9, Plan::with_shards);
        assert_occur(&batch, &["members added", "ShardOutage"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_reshards_pass() {
        let batch = run_watched(1..11, Plan::with_reshards);
        assert_occur(&batch, &["reshards completed"]);
        assert_most_resumes_need_no_reset(&batch);
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_snapshots_and_batches_pass() {
        let plan = |seed| Plan::with_reshards(seed).with_batches();
        let events = ["snapshots checked", "batches answered", "lists answered"];
        assert_occur(&run_watched(1..7, plan), &events);
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_clients_that_prefer_availability_pass() {
        let unsharded = |seed| Plan::from_seed(seed).with_available_clients();
        let sharded = |seed| {
            Plan::with_reshards(seed)
                .with_outages()
                .with_available_clients()
        };
        for batch in [run_watched(1..4, unsharded), run_watched(1..4, sharded)] {
            assert_occur(&batch, &["requests served without missing writes"]);
        }
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_disks_pass() {
        let batch = run_watched(1..13, |seed| Plan::from_seed(seed).on_disks());
        assert_occur(&batch, &["Blackout", "refusals for lack of room"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_accidents_pass() {
        let mut batch = run_watched(1..13, |seed| Plan::from_seed(seed).with_accidents());
        batch.merge(run_watched(1..5, |seed| {
            Plan::with_reshards(seed).with_accidents()
        }));
        assert!(batch.counts["merges"] > 0 && batch.counts["writes that returned"] > 0);
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_tiny_budgets_pass() {
        let mut batch = run_watched(1..4, |seed| {
            Plan::with_lifecycle_faults(seed)
                .on_disks()
                .with_tiny_budgets()
        });
        batch.merge(run_all(4..10, |seed| {
            let plan = Plan::with_reshards(seed).with_outages().with_watchers();
            plan.with_tiny_budgets().with_patches()
        }));
        assert_occur(&batch, &["tombstones_collected", "reshards completed"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_eviction_pass() {
        let mut batch = run_watched(1..3, |seed| {
            Plan::with_lifecycle_faults(seed).on_disks().with_eviction()
        });
        batch.merge(run_watched(3..5, |seed| {
            let plan = Plan::with_reshards(seed).with_eviction().with_batches();
            plan.with_tiny_budgets().with_patches().with_touches()
        }));
        assert_occur(&batch, &["evictions", "reshards completed"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_distant_regions_pass() {
        let mut batch = run_watched(1..7, |seed| Plan::from_seed(seed).at_distance());
        batch.merge(run_watched(1..4, |seed| {
            Plan::with_reshards(seed).at_distance()
        }));
        assert!(batch.kinds.contains_key("LargeValues"));
    }

    #[test]
    #[ignore = "second tier"]
    fn pinned_seeds_with_outages_pass() {
        let mut batch = run_watched(8..16, |seed| {
            Plan::from_seed(seed).on_disks().with_outages()
        });
        batch.merge(run_watched(1..6, |seed| {
            Plan::with_reshards(seed).with_outages()
        }));
        assert_occur(
            &batch,
            &[
                "status well",
                "new disks caught up",
                "disks replaced after the checks",
                "refusals for lack of room",
                "lists answered",
                "write concerns answered",
                "writes out of reach: Away",
                "HungDisk",
                "ZoneOutage",
                "Replacement",
            ],
        );
    }

    #[test]
    #[ignore = "second tier"]
    fn a_merge_with_many_distant_owners_settles_in_time_and_holds_up_no_reshard() {
        for seed in [9_908_979, 9_908_017] {
            let batch = run_all(seed..seed + 1, |seed| {
                let plan = Plan::with_reshards_and_lifecycle_faults(seed)
                    .with_accidents()
                    .at_distance();
                let plan = plan
                    .with_batches()
                    .with_available_clients()
                    .with_watchers()
                    .with_tiny_budgets();
                plan.with_patches().with_touches().with_increment_bursts()
            });
            assert_occur(&batch, &["merges"]);
        }
    }

    #[test]
    #[ignore = "second tier"]
    fn the_judge_knows_the_room_and_the_map_of_a_node_that_has_just_started() {
        let plan = |seed| Plan::with_reshards(seed).on_disks().with_outages();
        let batch = run_watched(61_100_581..61_100_582, plan);
        assert_occur(&batch, &["ZoneOutage", "refusals for lack of room"]);
        let batch = run_watched(61_100_820..61_100_823, plan);
        assert_occur(&batch, &["PowerCut", "reshards completed"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn a_write_concern_counts_no_replica_that_lacks_the_slot_under_another_map() {
        let plan = |seed| Plan::with_reshards(seed).on_disks().with_outages();
        let batch = run_watched(64_010_417..64_010_418, plan);
        assert_occur(&batch, &["Reshard", "write concerns answered"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn digests_agree_after_a_lone_node_with_a_fast_clock_has_removed_values_that_it_dated_ahead() {
        let batch = run_all(10_001_017..10_001_018, |seed| {
            let plan = Plan::with_lifecycle_faults(seed)
                .with_accidents()
                .with_available_clients();
            plan.with_watchers().with_tiny_budgets()
        });
        assert_occur(&batch, &["IsolatedRestart", "WrongClock"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn watches_are_reset_when_a_directory_returns_to_a_shard_whose_owners_have_changed() {
        let batch = run_watched(18_000_952..18_000_953, reshards_and_accidents);
        assert_occur(
            &batch,
            &[
                "writes out of reach: Offline",
                "reshards completed",
                MERGE_RESET,
            ],
        );
    }
}

//! Seeds of `cargo simulate --homes`, `--groups`, `--counts`, `--queues` and `--long-groups`.

use causet_simulator::batch::BatchSummary;
use causet_simulator::homes::HomesPlan;

use crate::seeds::assert_occur;

fn run_all(seeds: impl IntoIterator<Item = u64>) -> BatchSummary {
    run_plans(HomesPlan::from_seed, seeds)
}

fn run_plans(plan: fn(u64) -> HomesPlan, seeds: impl IntoIterator<Item = u64>) -> BatchSummary {
    let mut batch = BatchSummary::default();
    for seed in seeds {
        batch.add_report(seed, plan(seed).run());
    }
    assert!(batch.failures.is_empty(), "{:#?}", batch.failures);
    batch
}

#[test]
fn each_site_behaves_like_one_redis() {
    let events = [
        "rolling restart: site locks granted",
        "reshard: site locks granted",
        "recovered: global locks granted",
    ];
    // Seed 24 stops an owner during a slow save. In seed 10001, a starting home forwards an INCR.
    assert_occur(&run_all([9, 11, 13, 15, 24, 10_001]), &events);
}

/// In the first seed, a returning link closes again at once. In the others, a peer of the home
/// crashes right after their start.
#[test]
fn a_short_lived_link_disturbs_no_spared_command() {
    run_all([14_000_128, 14_000_291, 13_500_142, 14_300_149]);
}

/// An owner wakes while a write is on its way to the distant one.
#[test]
fn a_home_keeps_to_one_owner_until_a_returning_one_is_healthy() {
    run_all([14_100_947]);
}

/// An owner runs transactions of both scopes while a link withholds a global write.
#[test]
fn a_delegated_group_brings_no_foreign_write_into_its_site() {
    run_all([15_000_116]);
}

#[test]
fn a_seed_replays_exactly() {
    let [first, second] = [(); 2].map(|()| HomesPlan::from_seed(1).run());
    assert_eq!(first.events, second.events);
    assert_eq!(first.transcript, second.transcript);
}

/// The labels of list elements contain random numbers, which reach the disks and the peers.
#[test]
fn a_seed_of_queues_replays_exactly() {
    let [first, second] = [(); 2].map(|()| HomesPlan::with_queues(1).run());
    assert_eq!(first.events, second.events);
    assert_eq!(first.transcript, second.transcript);
}

#[test]
fn no_site_shows_half_of_a_group() {
    assert_occur(
        &run_plans(HomesPlan::with_groups, 9..15),
        &["crash: groups judged", "audit: groups judged"],
    );
}

/// Between two reads of a transaction, another client of its node gains a dependency that is still
/// on its way.
#[test]
fn a_transaction_reads_from_one_state() {
    run_plans(HomesPlan::with_groups, [33_000_284]);
}

#[test]
fn counts_add_up_across_sites() {
    assert_occur(
        &run_plans(HomesPlan::with_counts, 9..15),
        &["audit: increments required"],
    );
}

/// The pop waits at a starting home, and another node of the site catches up first.
#[test]
fn a_waiting_pop_follows_its_home_to_the_successor() {
    run_plans(HomesPlan::with_queues, [47_000_872]);
}

#[test]
fn a_planned_stop_in_a_backlog_hides_no_write_of_its_site() {
    let batch = run_plans(|it| HomesPlan::from_seed(it).varied(), 1..5);
    assert_occur(&batch, &["stop in a backlog: site numbers"]);
}

/// The sites are 5 ms apart, and the link between their homes is broken.
#[test]
fn no_command_waits_for_a_write_of_a_near_site_that_a_broken_link_withholds() {
    run_plans(|it| HomesPlan::from_seed(it).varied(), [129]);
}

/// A backlog holds up the handover, and afterwards the node's last writes.
#[test]
fn a_node_that_passes_its_writes_on_closes_its_connections_without_an_error() {
    run_plans(|it| HomesPlan::from_seed(it).varied(), [150]);
}

#[test]
fn under_the_role_queue_no_cut_doubles_a_job_and_no_worker_gets_an_error() {
    let batch = run_plans(|it| HomesPlan::with_queues(it).varied(), [3, 4, 21, 23, 55]);
    assert_occur(
        &batch,
        &["cut: excused closed connection", "cut: take-overs"],
    );
}

#[test]
fn long_groups_stay_whole_and_disturb_nothing() {
    assert_occur(
        &run_plans(HomesPlan::with_long_groups, [1, 3, 8, 9, 14]),
        &[
            "calm: cooldowns judged",
            "pause: updates that overtook a group",
        ],
    );
}

/// A transaction is delegated behind a script that claims its other key.
#[test]
fn a_delegated_script_does_not_wait_for_a_command_that_waits_for_it() {
    run_plans(HomesPlan::with_long_groups, [1115]);
}

/// A long group arrives in the last moment before the handover.
#[test]
fn no_long_group_holds_up_the_handover_of_a_stopping_home() {
    run_plans(HomesPlan::with_long_groups, [20_370, 20_762]);
}

/// A client's next long script is for the shard of a write that has waited for its last one.
#[test]
fn the_cooldown_of_a_home_also_holds_a_group_for_another_shard() {
    run_plans(HomesPlan::with_long_groups, [700_838]);
}

/// The home lacks a write that a crash has destroyed, and asks the restarted node to stand in.
#[test]
fn no_read_waits_until_a_restarted_node_has_checked_its_clock() {
    run_plans(
        |it| HomesPlan::with_long_groups(it).varied(),
        [123_950_423, 123_950_847],
    );
}

#[test]
fn a_write_that_has_waited_through_a_pause_goes_to_the_new_home() {
    run_plans(HomesPlan::with_long_groups, [700_709]);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn more_long_groups_stay_whole() {
        assert_eq!(
            run_plans(HomesPlan::with_long_groups, 15..130).long_group_coverage_gaps(),
            [""; 0]
        );
    }

    #[test]
    #[ignore = "second tier"]
    fn more_queues_keep_their_promise() {
        assert_eq!(
            run_plans(HomesPlan::with_queues, 15..45).queue_coverage_gaps(),
            [""; 0]
        );
    }

    #[test]
    #[ignore = "second tier"]
    fn more_counts_add_up() {
        assert_eq!(
            run_plans(HomesPlan::with_counts, 15..45).count_coverage_gaps(),
            [""; 0]
        );
    }

    #[test]
    #[ignore = "second tier"]
    fn the_judge_notices_a_repair_whose_pages_are_slow_on_a_narrow_link() {
        let batch = run_plans(|it| HomesPlan::with_groups(it).varied(), [127_000_005]);
        assert_occur(&batch, &["stop in a backlog: excused half during a repair"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn more_groups_stay_whole() {
        assert_eq!(
            run_plans(HomesPlan::with_groups, 9..60).group_coverage_gaps(),
            [""; 0]
        );
    }

    #[test]
    #[ignore = "second tier"]
    fn more_sites_behave_like_one_redis() {
        assert_eq!(run_all(9..90).home_coverage_gaps(), [""; 0]);
    }

    /// A move and a pop reach their home after the crash of their node, and take a job pushed since.
    #[test]
    #[ignore = "second tier"]
    fn the_job_of_a_pop_that_outlives_its_node_is_traced() {
        assert_occur(
            &run_plans(|it| HomesPlan::with_queues(it).varied(), [11, 33]),
            &[
                "audit: jobs moved without an answer",
                "audit: jobs in a reply that did not arrive",
            ],
        );
    }

    #[test]
    #[ignore = "second tier"]
    fn a_seed_of_long_groups_replays_exactly() {
        let [first, second] = [(); 2].map(|()| HomesPlan::with_long_groups(3).run());
        assert_eq!(first.events, second.events);
        assert_eq!(first.transcript, second.transcript);
    }

    /// An owner of the site has a broken link. In turn: both owners count as slow, only the latest
    /// responder has the dependencies, the link leads to the other site, and only the lacking owner
    /// is fit.
    #[test]
    #[ignore = "second tier"]
    fn a_group_goes_to_the_owner_that_has_its_dependencies() {
        run_plans(
            |it| HomesPlan::from_seed(it).varied(),
            [124_500_007, 125_452_355, 124_600_303, 124_600_631],
        );
    }

    #[test]
    #[ignore = "second tier"]
    fn a_short_break_of_the_link_does_not_end_the_wait_of_a_planned_stop() {
        let batch = run_plans(|it| HomesPlan::from_seed(it).varied(), [47, 53]);
        assert_occur(&batch, &["stop in a backlog: breaks within a stop"]);
    }

    #[test]
    #[ignore = "second tier"]
    fn each_job_is_handed_out_once_unless_a_fault_excuses_it() {
        assert_occur(
            &run_plans(HomesPlan::with_queues, 9..15),
            &["recovered: jobs", "audit: jobs"],
        );
    }
}

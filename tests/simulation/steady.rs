//! Under a long, steady load with restarts, a node's state does not grow. `cargo steady`
//! runs the same check for a simulated month.

use causet_simulator::steady::{SteadyPlan, SteadyReport, grown, run};

const BASE_PLAN: SteadyPlan = SteadyPlan {
    nodes: 3,
    seed: 5,
    clients: 4,
    keys_each: 16,
    request_every_ms: 1_000,
    restart_every_ms: 16_000,
    down_ms: 2_000,
    measure_after: Vec::new(),
    idle_week: false,
};

/// Runs the steady load that `plan` describes. Asserts that the run deleted keys, made repairs and
/// collected tombstones often enough to be a meaningful test.
fn run_checked(plan: &SteadyPlan) -> SteadyReport {
    let report = run(plan, || None, |_| {});
    assert!(
        report.violations.is_empty(),
        "{plan:?}: {:#?}",
        report.violations
    );
    let restarts = u64::from(*plan.measure_after.last().unwrap());
    for (name, at_least) in [
        ("tombstones_collected", restarts),
        ("repairs result=\"ok\"", restarts),
        ("deletes", restarts),
    ] {
        let count = report.counts.get(name).copied().unwrap_or(0);
        assert!(count >= at_least, "{name}: {count} of {at_least}");
    }
    report
}

fn assert_nothing_grows(report: &SteadyReport) {
    let first = &report.measurements[0];
    assert!(first.sizes["bytes of a heartbeat"] > 0);
    for measurement in &report.measurements {
        let writers = u64::from(BASE_PLAN.nodes) + u64::from(measurement.restarts);
        assert_eq!(measurement.sizes["causet_clock_entries"], writers);
    }
    for later in &report.measurements[1..] {
        let names = grown(first, later);
        assert_eq!(names, [""; 0], "{first:#?} {later:#?}");
    }
}

#[test]
fn the_state_is_no_larger_after_twenty_restarts_than_after_ten() {
    let plan = SteadyPlan {
        measure_after: vec![10, 20],
        ..BASE_PLAN
    };
    assert_nothing_grows(&run_checked(&plan));
}

mod long {
    use super::*;

    #[test]
    #[ignore = "second tier"]
    fn hours_of_writes_deletes_and_restarts_do_not_grow_the_state() {
        let plan = SteadyPlan {
            keys_each: 40,
            restart_every_ms: 4 * 60_000,
            down_ms: 30_000,
            measure_after: vec![6, 12, 18, 24],
            ..BASE_PLAN
        };
        assert_nothing_grows(&run_checked(&plan));
    }

    #[test]
    #[ignore = "second tier"]
    fn the_state_is_no_larger_after_a_hundred_restarts_than_after_ten() {
        let plan = SteadyPlan {
            measure_after: vec![10, 100],
            ..BASE_PLAN
        };
        assert_nothing_grows(&run_checked(&plan));
    }
}

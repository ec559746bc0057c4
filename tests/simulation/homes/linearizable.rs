//! Seeds of `cargo simulate --linearizable`, and each kind of event at the home of three nodes.

use causet_simulator::batch::BatchSummary;
use causet_simulator::homes::Layout;
use causet_simulator::homes::linearizable::{Event, EventKind, LinearizablePlan};

use super::{layout, sharded};
use crate::seeds::assert_occur;

#[track_caller]
fn run_all(plans: impl IntoIterator<Item = LinearizablePlan>) -> BatchSummary {
    let mut batch = BatchSummary::default();
    for plan in plans {
        batch.add_report(plan.seed, plan.run());
    }
    let violations = batch.failures.iter().map(|(seed, it)| (seed, &it[0]));
    let texts: Vec<_> = violations
        .map(|(seed, it)| format!("seed {seed}: {}: {}", it.name, it.text))
        .collect();
    assert!(texts.is_empty(), "{}", texts.join("\n"));
    batch
}

/// Lets each of `kinds` hit the first region's home for 3 s, in a run of its own.
#[track_caller]
fn assert_survives(layout: &Layout, kinds: &[EventKind]) {
    assert_survives_for(3_000, layout, kinds);
}

#[track_caller]
fn assert_survives_for(lasts_ms: u64, layout: &Layout, kinds: &[EventKind]) {
    let plan = |(kind, seed): (&EventKind, u64)| LinearizablePlan {
        seed,
        layout: Layout {
            freezes: true,
            ..layout.clone()
        },
        has_long_spans: false,
        shares_keys: false,
        has_pipelines: false,
        events: vec![Event {
            kind: *kind,
            region: 0,
            hits_home: true,
            lasts_ms,
        }],
    };
    let batch = run_all(kinds.iter().zip(1..).map(plan));
    for kind in kinds {
        assert_occur(&batch, &[&format!("{kind:?}: judged")]);
    }
}

#[test]
fn planned_changes_give_no_wrong_reply_and_no_doubt() {
    use EventKind::{Reshard, RollingRestart, Stop};
    assert_survives(&layout(&[3]), &[Stop, RollingRestart]);
    assert_survives(&sharded(&[4]), &[Reshard]);
}

#[test]
fn a_region_is_one_redis_through_the_failure_of_its_home() {
    use EventKind::{Crash, Freeze, FullDisk, HungDisk, LostDisk, SlowDisk};
    let kinds = [Crash, LostDisk, Freeze, SlowDisk, HungDisk, FullDisk];
    assert_survives(&layout(&[3]), &kinds);
}

#[test]
fn a_region_is_one_redis_through_the_failure_of_a_link() {
    use EventKind::{BrokenLink, OneWayLink, SlowLink};
    assert_survives(&layout(&[3]), &[BrokenLink, OneWayLink, SlowLink]);
}

#[test]
fn a_region_is_one_redis_through_the_isolation_of_its_home() {
    use EventKind::{Deafness, Isolation, IsolationAndCrash, Muteness};
    let kinds = [Isolation, Deafness, Muteness, IsolationAndCrash];
    assert_survives(&layout(&[3]), &kinds);
}

#[test]
fn a_region_of_two_is_one_redis_with_and_without_its_witness() {
    use EventKind::{Cut, Isolation, LostRegion};
    assert_survives(&layout(&[2, 2]), &[Isolation, Cut, LostRegion]);
}

/// After 10 s, the node closes its links, and so hears nothing from the other.
#[test]
fn a_region_of_two_is_one_redis_while_a_disk_hangs_for_long() {
    assert_survives_for(14_000, &layout(&[2]), &[EventKind::HungDisk]);
}

#[test]
fn drawn_regions_are_linearizable() {
    let batch = run_all((1..=4).map(LinearizablePlan::from_seed));
    assert_occur(&batch, &["replies judged"]);
}

#[test]
fn the_commands_of_pipelines_are_linearizable() {
    let plan = |seed| LinearizablePlan {
        has_pipelines: true,
        ..LinearizablePlan::from_seed(seed)
    };
    let batch = run_all((5..=6).map(plan));
    assert_occur(&batch, &["replies judged"]);
}

#[test]
fn two_regions_share_each_global_key_and_queue_as_one_object() {
    use EventKind::{Crash, Cut, RegionRestart};
    let kinds = [Crash, Cut, RegionRestart, RegionRestart];
    let plan = |(kind, seed): (EventKind, u64)| LinearizablePlan {
        seed,
        layout: layout(&[2, 2]),
        has_long_spans: false,
        shares_keys: true,
        has_pipelines: false,
        events: vec![Event {
            kind,
            region: 0,
            hits_home: true,
            lasts_ms: 12_000,
        }],
    };
    let batch = run_all(kinds.into_iter().zip(1..).map(plan));
    assert_occur(&batch, &["Cut: judged", "RegionRestart: judged"]);
}

#[test]
fn a_transaction_whose_first_write_finds_no_owner_fails_as_a_whole_at_its_home_too() {
    let batch = run_all([LinearizablePlan::with_shared_keys(147_100_442)]);
    assert_occur(&batch, &["RegionRestart: judged"]);
}

#[test]
fn a_seed_replays_exactly() {
    let [first, second] = [(); 2].map(|()| LinearizablePlan::from_seed(1).run());
    assert_eq!(first.events, second.events);
    assert_eq!(first.transcript, second.transcript);
}

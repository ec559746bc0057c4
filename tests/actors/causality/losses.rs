//! The reports of losses after a restart, and the ways in which they end (protocol §7).

use causet::core::replica::durability::persistence::SyncPolicy;
use causet::core::replica::{DroppedTombstones, LossReports, LostWriteReport};
use causet::core::sharding::slots::SlotSet;
use causet::messages::causality::DismissLosses;

use super::fixtures::{START_MS, clock, id, only};
use super::harness::{CONFIG, Harness, Setup, ToStore};
use super::persistence::{complete, tick};
use crate::support::{in_virtual_time, pass};

const DAY_MS: u64 = 86_400_000;

/// Starts an actor from a checkpoint with a loss of this age, and with dropped deletes.
async fn restart(age_ms: u64) -> Harness {
    let with_disk = |checkpoint| Setup {
        sync: Some(SyncPolicy::Always),
        checkpoint,
        ..Setup::default()
    };
    let earlier = with_disk(None).serve().await;
    let mut checkpoint = only(take!(earlier.store, ToStore::Persist)).checkpoint;
    let lost = LostWriteReport {
        slots: SlotSet::all(),
        clock: clock(&[id(2, 1)]).into(),
        found_wall_ms: START_MS - age_ms,
    };
    checkpoint.losses = Some(LossReports {
        lost: [lost].into(),
        dropped: DroppedTombstones {
            deletes: true,
            expired: false,
        },
    });
    let node = with_disk(Some(checkpoint)).start();
    pass(1).await;
    node
}

/// Returns 0 if no loss is reported.
fn age_s(node: &Harness) -> i64 {
    node.metrics.data_loss_age.with_label_values(&["s0"]).get()
}

/// Asserts that the first checkpoint has the loss, and that a second one without it is due.
async fn assert_ended(node: &Harness) {
    assert_eq!(age_s(node), 0);
    let first = only(take!(node.store, ToStore::Persist));
    complete(node, &first).await;
    assert!(!first.checkpoint.losses.unwrap().is_empty());
    assert!(tick(node).await.checkpoint.losses.unwrap().is_empty());
}

#[test]
fn a_restart_continues_the_reports_with_their_age() {
    in_virtual_time(async {
        let node = restart(90_000).await;
        assert_eq!(age_s(&node), 90);
        assert!(matches!(&node.store.borrow()[0], ToStore::RestoreDropped(it) if it.0.deletes));
        pass(10_000).await;
        assert_eq!(age_s(&node), 100);
    });
}

#[test]
fn a_restored_report_does_not_end_with_time() {
    in_virtual_time(async {
        let node = restart(4 * DAY_MS).await;
        node.hear(2, &[]).await;
        node.hear(3, &[]).await;
        pass(CONFIG.heartbeat_ms).await;
        assert!(age_s(&node) >= 4 * 86_400);
    });
}

#[test]
fn a_clock_that_is_ahead_at_the_start_does_not_erase_a_report() {
    in_virtual_time(async {
        let node = restart(90_000).await;
        for ahead_ms in [4 * DAY_MS, 0] {
            node.wall.set_ahead(ahead_ms);
            pass(CONFIG.heartbeat_ms).await;
        }
        assert_eq!(age_s(&node), 90);
    });
}

#[test]
fn a_restored_report_ends_when_the_writes_return() {
    in_virtual_time(async {
        let node = restart(90_000).await;
        node.hear(2, &[id(2, 1)]).await;
        pass(CONFIG.heartbeat_ms).await;
        assert_ended(&node).await;
    });
}

#[test]
fn a_dismissal_ends_the_report_and_is_answered_by_the_store() {
    in_virtual_time(async {
        let node = restart(90_000).await;
        let mut done = node.actor.request(|reply| DismissLosses { reply });
        pass(1).await;
        let passed_on = only(take!(node.store, ToStore::DismissLosses));
        assert_ended(&node).await;
        passed_on.reply.send(()).unwrap();
        assert_eq!(done.try_recv(), Ok(()));
    });
}

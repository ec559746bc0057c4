//! Checkpoints, with and without a data directory (protocol §14).

use std::sync::Arc;

use causet::actors::causality::CausalityConfig;
use causet::core::id::writer::WriteId;
use causet::core::replica::durability::persistence::{DiskRoom, SyncPolicy};
use causet::core::request::ClientRefusal;
use causet::core::sharding::slots::SlotSet;
use causet::core::wire::{ProgressReport, PushRefusal, PushResponse, ServingStatus};
use causet::core::write::{Content, Value};
use causet::messages::causality::{AcknowledgementRequested, PersistTick, Persisted, ReadStatus};
use causet::messages::store::Persist;

use super::fixtures::{
    generation, get, id, later_generation, member, metadata, only, put, unmet, write,
};
use super::harness::{CONFIG, Harness, Setup, ToBroadcaster, ToStore, ToView};
use crate::support::{in_virtual_time, pass};

/// Returns an actor that serves clients, has a disk, and has persisted its first checkpoint.
pub(super) async fn serving_with_disk(policy: SyncPolicy) -> Harness {
    let setup = Setup {
        sync: Some(policy),
        ..Setup::default()
    };
    let node = setup.serve().await;
    complete(&node, &only(take!(node.store, ToStore::Persist))).await;
    node
}

/// Delivers the one `PersistTick` that the actor has scheduled, and takes the `Persist` request
/// that the actor then sends to `Store`.
pub(super) async fn tick(node: &Harness) -> Persist {
    only(node.persist_ticks.take());
    node.send(PersistTick).await;
    only(take!(node.store, ToStore::Persist))
}

fn persisted(report: Arc<ProgressReport>) -> Persisted {
    Persisted {
        report,
        room: DiskRoom::UNLIMITED,
        is_compacting: false,
    }
}

pub(super) async fn complete(node: &Harness, persist: &Persist) {
    let report = persist.checkpoint.report.clone();
    node.send(persisted(report)).await;
}

fn covers(report: &ProgressReport, write: WriteId) -> bool {
    let mut range_states = report.range_states.iter();
    range_states.any(|it| it.coverage.clock.covers(&write))
}

/// Waits for the next heartbeat, and returns whether it reports the write.
async fn is_reported(node: &Harness, write: WriteId) -> bool {
    pass(CONFIG.heartbeat_ms).await;
    covers(&node.last_heartbeat().report, write)
}

#[test]
fn a_replica_without_a_disk_never_persists() {
    in_virtual_time(async {
        let node = Harness::serving().await;
        let written = node.put(&[]).await.id();
        node.send(PersistTick).await;
        let report = node.report(1, &[]).into();
        node.send(persisted(report)).await;
        pass(2_000).await;
        assert!(node.persist_ticks.borrow().is_empty());
        assert!(node.store.borrow().is_empty());
        assert!(is_reported(&node, written).await);
    });
}

#[test]
fn writes_that_arrive_before_the_tick_share_one_checkpoint() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Always).await;
        let local = node.put(&[]).await.id();
        node.push(write(id(2, 1), &[])).await;
        let persist = tick(&node).await;
        assert!(persist.sync);
        let report = &persist.checkpoint.report;
        assert!(covers(report, local) && covers(report, id(2, 1)));
    });
}

#[test]
fn a_write_that_directly_follows_the_tick_shares_its_checkpoint() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Always).await;
        let first = node.put(&[]).await.id();
        only(node.persist_ticks.take());
        node.actor.tell(PersistTick);
        let second = node.put(&[]).await.id();
        let persist = only(take!(node.store, ToStore::Persist));
        let report = &persist.checkpoint.report;
        assert!(persist.sync && covers(report, first) && covers(report, second));
        complete(&node, &persist).await;
        assert!(node.persist_ticks.borrow().is_empty());
    });
}

#[test]
fn a_stream_of_pushes_shares_checkpoints_unless_its_sender_waits() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Always).await;
        pass(20).await;
        node.push(write(id(2, 1), &[])).await;
        complete(&node, &tick(&node).await).await;

        node.push(write(id(3, 1), &[])).await;
        assert!(node.persist_ticks.borrow().is_empty());
        pass(10).await;
        let gathered = tick(&node).await;
        assert!(covers(&gathered.checkpoint.report, id(3, 1)));
        complete(&node, &gathered).await;

        node.send(AcknowledgementRequested).await;
        assert!(node.persist_ticks.borrow().is_empty(), "nothing is new");
        node.push(write(id(4, 1), &[])).await;
        node.send(AcknowledgementRequested).await;
        assert!(covers(&tick(&node).await.checkpoint.report, id(4, 1)));
    });
}

#[test]
fn a_write_during_a_checkpoint_goes_into_the_next_one() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Always).await;
        node.put(&[]).await;
        let first = tick(&node).await;
        let later = node.put(&[]).await.id();
        assert!(node.persist_ticks.borrow().is_empty());
        node.send(PersistTick).await;
        assert!(node.store.borrow().is_empty(), "one checkpoint at a time");

        complete(&node, &first).await;
        assert!(!covers(&first.checkpoint.report, later));
        assert!(covers(&tick(&node).await.checkpoint.report, later));
    });
}

#[test]
fn heartbeats_report_a_write_only_after_it_is_persisted() {
    in_virtual_time(async {
        for (policy, syncs) in [(SyncPolicy::Always, true), (SyncPolicy::Never, false)] {
            let node = serving_with_disk(policy).await;
            let written = node.put(&[]).await.id();
            let persist = tick(&node).await;
            assert_eq!(persist.sync, syncs);
            assert!(!is_reported(&node, written).await, "{policy:?}");
            complete(&node, &persist).await;
            assert!(is_reported(&node, written).await, "{policy:?}");
        }
    });
}

#[test]
fn with_a_sync_interval_a_timer_syncs_the_last_write_and_only_then_it_is_reported() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Interval(800)).await;
        let written = node.put(&[]).await.id();
        let unsynced = tick(&node).await;
        assert!(!unsynced.sync);
        complete(&node, &unsynced).await;
        assert!(!is_reported(&node, written).await);

        pass(50).await;
        let synced = only(take!(node.store, ToStore::Persist));
        assert!(synced.sync);
        complete(&node, &synced).await;
        assert!(is_reported(&node, written).await);
    });
}

#[test]
fn a_compaction_gets_its_next_checkpoint_without_a_write() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Always).await;
        node.put(&[]).await;
        let mut done = persisted(tick(&node).await.checkpoint.report);
        done.is_compacting = true;
        node.send(done).await;
        complete(&node, &tick(&node).await).await;
        assert!(node.persist_ticks.borrow().is_empty());
    });
}

#[test]
fn a_push_is_refused_while_the_disk_has_no_room_for_its_values() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Always).await;
        node.put(&[]).await;
        let mut done = persisted(tick(&node).await.checkpoint.report);
        done.room.for_clients = 0;
        done.room.for_peers = 0;
        node.send(done).await;
        let response = node.push(write(id(2, 1), &[])).await.await.unwrap();
        assert_eq!(response, PushResponse::Refused(PushRefusal::Overloaded));
    });
}

#[test]
fn an_idle_replica_persists_its_progress_once_a_second() {
    in_virtual_time(async {
        let alone = Setup {
            sync: Some(SyncPolicy::Always),
            ..Setup::of_size(1)
        };
        let node = alone.serve().await;
        complete(&node, &only(take!(node.store, ToStore::Persist))).await;
        pass(490).await;
        assert!(node.store.borrow().is_empty());
        pass(10).await;
        only(take!(node.store, ToStore::Persist));
    });
}

#[test]
fn a_change_of_the_cluster_state_is_persisted() {
    in_virtual_time(async {
        let mut node = serving_with_disk(SyncPolicy::Always).await;
        node.change_cluster(|it| it.record_generation(member(4), generation(4)))
            .await;
        assert_eq!(*tick(&node).await.checkpoint.cluster, node.cluster);
    });
}

#[test]
fn a_replica_that_resumes_from_a_checkpoint_serves_the_persisted_writes_without_a_bootstrap() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Always).await;
        let persisted = node.put(&[]).await.id();
        let checkpoint = tick(&node).await.checkpoint;
        let unpersisted = node.put(&[]).await.id();

        let mut cluster = node.cluster.clone();
        cluster.record_generation(member(1), later_generation());
        let setup = Setup {
            cluster,
            sync: Some(SyncPolicy::Always),
            checkpoint: Some(checkpoint),
            ..Setup::default()
        };
        let resumed = setup.start();
        assert_eq!(resumed.status().await, ServingStatus::Serving);
        // A peer's heartbeat confirms the wall time, for which requests wait after a start.
        resumed.hear(2, &[]).await;
        let _read = resumed.request(get(), metadata(&[persisted]), None);
        let refusal = resumed.refused(get(), &[unpersisted]).await;
        assert_eq!(refusal, unmet(&[unpersisted]));
        only(take!(resumed.store, ToStore::ReadKey));
        let next = resumed.put(&[]).await.id();
        assert!(next.timestamp > persisted.timestamp);
        assert_eq!(next.writer.generation, later_generation());
    });
}

#[test]
fn a_checkpoint_that_takes_ten_seconds_takes_the_node_down_until_it_completes() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Always).await;
        let assert_announced = async |is_hung| {
            assert_eq!(
                only(take!(node.view, ToView::DiskStateChanged)).is_hung,
                is_hung
            );
            assert_eq!(
                only(take!(node.broadcaster, ToBroadcaster::DiskStateChanged)).is_hung,
                is_hung
            );
            let status = node.actor.ask(|reply| ReadStatus { reply }).await;
            assert_eq!(status.is_disk_hung, is_hung);
            assert_eq!(node.metrics.disk_hung.get(), i64::from(is_hung));
        };
        node.put(&[]).await;
        let stuck = tick(&node).await;
        pass(9_900).await;
        node.put(&[]).await;
        pass(500).await;
        assert_announced(true).await;
        assert_eq!(node.refused(put(), &[]).await, ClientRefusal::DiskHung);
        let _read = node.submit(get(), &[]).await;
        only(take!(node.store, ToStore::ReadKey));

        complete(&node, &stuck).await;
        assert_announced(false).await;
        node.put(&[]).await;
    });
}

#[test]
fn a_repair_requests_its_next_page_only_when_the_disk_has_taken_the_earlier_ones() {
    in_virtual_time(async {
        let node = serving_with_disk(SyncPolicy::Never).await;
        let applied = [id(2, 1)];
        let fetch = node.provoke_repair(2, &applied).await;
        let mut large = write(applied[0], &[]);
        let value = Value::new(&"1".repeat(3 << 20)).unwrap();
        Arc::make_mut(&mut large.version).content = Content::Value(value);
        let slot = causet::core::sharding::placement::slot_of(&large.key);
        let mut page = node.page(2, &applied, vec![large]);
        page.parts[0].range_state.slots = SlotSet::between(0, slot);
        node.answer_repair(&fetch, page).await;
        let persist = tick(&node).await;
        node.hear(2, &applied).await;
        assert!(node.fetches().is_empty());
        complete(&node, &persist).await;
        only(node.fetches());
    });
}

#[test]
fn writes_are_refused_while_too_many_values_wait_for_the_disk_even_if_their_clients_have_gone() {
    in_virtual_time(async {
        let setup = Setup {
            sync: Some(SyncPolicy::Never),
            config: CausalityConfig {
                disk_backlog_bytes: 0,
                ..CONFIG
            },
            ..Setup::default()
        };
        let node = setup.serve().await;
        complete(&node, &only(take!(node.store, ToStore::Persist))).await;
        node.put(&[]).await;
        assert_eq!(node.refused(put(), &[]).await, ClientRefusal::Overloaded);
        complete(&node, &tick(&node).await).await;
        node.put(&[]).await;
    });
}

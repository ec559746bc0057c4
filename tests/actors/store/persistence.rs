//! A store with a disk responds to writes only after it has persisted them.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use causet::core::membership::cluster::ClusterState;
use causet::core::membership::view::MemberNotes;
use causet::core::redis::home::SiteNotes;
use causet::core::replica::durability::persistence::DiskRoom;
use causet::core::replica::{DroppedTombstones, LossReports, MergeMarks, ReplicaCheckpoint};
use causet::core::sharding::map::ShardMap;
use causet::core::sharding::placement::SLOTS;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::{DeleteRetention, LogUsage, SegmentUsage, StoreReplay};
use causet::core::wire::{PushResponse, RepairPage};
use causet::disk::{Disk, PersistBatch, PersistOutcome};
use causet::messages::causality::{ClientReply, DismissLosses};
use causet::messages::store::{
    AcknowledgePush, ApplyPage, CollectGarbage, Persist, RestoreDropped,
};
use futures::future::LocalBoxFuture;
use tokio::sync::oneshot;

use super::Outcome::{Created, Found};
use super::{Fixture, Outcome, Setup, collect_upto, local_write};
use crate::builders::{at, generation, member, put, report, times_of};
use crate::support::{answered, in_virtual_time, pass};

const SUCCESS: PersistOutcome = PersistOutcome::Persisted {
    room: DiskRoom::UNLIMITED,
    usage: None,
};

/// A disk on which each batch stays pending until the test completes it.
#[derive(Debug, Default)]
struct FakeDisk {
    pending: RefCell<VecDeque<(PersistBatch, oneshot::Sender<PersistOutcome>)>>,
    is_full: Cell<bool>,
    syncs: RefCell<Vec<oneshot::Sender<bool>>>,
}

impl Disk for FakeDisk {
    fn persist(&self, batch: PersistBatch) -> LocalBoxFuture<'static, PersistOutcome> {
        let (sender, outcome) = oneshot::channel();
        self.pending.borrow_mut().push_back((batch, sender));
        Box::pin(async { outcome.await.unwrap_or(PersistOutcome::Failed) })
    }

    fn sync(&self) -> LocalBoxFuture<'static, bool> {
        let (sender, outcome) = oneshot::channel();
        self.syncs.borrow_mut().push(sender);
        Box::pin(async { outcome.await.unwrap_or(false) })
    }

    fn store_notes(&self, _: MemberNotes) {}

    fn store_site_notes(&self, _: SiteNotes) -> LocalBoxFuture<'static, ()> {
        unreachable!("`Store` stores no notes on its site")
    }

    fn is_full(&self) -> bool {
        self.is_full.get()
    }

    fn finish(&self) -> LocalBoxFuture<'static, ()> {
        Box::pin(async {})
    }
}

impl FakeDisk {
    /// Completes the oldest pending batch, lets the store react, and returns the batch.
    async fn complete(&self, outcome: PersistOutcome) -> PersistBatch {
        let (batch, sender) = self
            .pending
            .borrow_mut()
            .pop_front()
            .expect("a pending batch");
        sender.send(outcome).unwrap();
        pass(1).await;
        batch
    }
}

fn store_with_disk() -> (Fixture, Rc<FakeDisk>) {
    let disk = Rc::new(FakeDisk::default());
    let mut setup = Setup {
        disk: Some(disk.clone()),
        ..Setup::default()
    };
    setup.versions.start_change_log(0);
    (Fixture::start(setup), disk)
}

/// Returns a checkpoint that is marked with `number`, so that tests can tell checkpoints apart.
fn checkpoint(number: u64) -> ReplicaCheckpoint {
    let cluster = ClusterState::new(member(1), generation(1), &[], ShardMap::unsharded());
    ReplicaCheckpoint {
        member: member(1),
        generation: generation(1),
        hlc: at(number),
        report: report(number),
        stable: Arc::default(),
        cluster: Arc::new(cluster),
        merge_marks: MergeMarks::default(),
        losses: None,
    }
}

/// Returns the timestamps of the writes that recovery would find in this batch alone.
fn recovered_times(batch: &PersistBatch) -> Vec<u64> {
    let mut replay = StoreReplay::default();
    replay
        .apply(&batch.changes.clone().take_bytes(), |_| true)
        .unwrap();
    let mut times = times_of(&replay.store().writes().collect::<Vec<_>>());
    times.sort_unstable();
    times
}

impl Fixture {
    async fn persist(&self, number: u64, sync: bool) {
        let checkpoint = checkpoint(number);
        self.actor.tell(Persist {
            checkpoint,
            sync,
            synced: None,
        });
        pass(1).await;
    }

    fn begin_acknowledge(&self) -> oneshot::Receiver<PushResponse> {
        let response = PushResponse::Admitted(at(1));
        self.actor
            .request(|reply| AcknowledgePush { response, reply })
    }
}

#[test]
fn a_client_gets_its_response_only_after_its_write_is_persisted() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        let mut response = store.begin_write(put("k", 1));
        store.persist(1, true).await;
        assert!(answered(&mut response).is_none());
        assert_eq!(store.read("k").await, Found(1), "reads do not wait");
        disk.complete(SUCCESS).await;
        assert_eq!(Outcome::of(&answered(&mut response).unwrap()), Created(1));
    });
}

#[test]
fn a_write_of_a_run_is_answered_at_once_and_signals_when_it_is_persisted() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        let (signal, mut persisted) = oneshot::channel();
        let response = store.actor.ask(|sender| {
            let reply = ClientReply::before_persisting(sender, signal);
            local_write(put("k", 1), None, 0, reply)
        });
        assert_eq!(Outcome::of(&response.await), Created(1));
        store.persist(1, true).await;
        assert_eq!(answered(&mut persisted), None);
        disk.complete(SUCCESS).await;
        assert_eq!(answered(&mut persisted), Some(()));
    });
}

#[test]
fn a_push_is_acknowledged_only_after_it_is_persisted() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        store.apply([put("k", 1)]);
        let mut response = store.begin_acknowledge();
        store.persist(1, true).await;
        assert_eq!(answered(&mut response), None);
        disk.complete(SUCCESS).await;
        assert_eq!(answered(&mut response), Some(PushResponse::Admitted(at(1))));
    });
}

#[test]
fn a_batch_holds_the_changes_since_the_previous_one_with_the_checkpoint_and_sync_flag() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        for (number, name, sync) in [(1, "a", true), (2, "b", false)] {
            store.apply([put(name, number)]);
            store.persist(number, sync).await;
            let batch = disk.complete(SUCCESS).await;
            assert_eq!(recovered_times(&batch), [number]);
            assert_eq!((batch.checkpoint, batch.sync), (checkpoint(number), sync));
            let durations = store.metrics.saves.with_label_values(&[&sync.to_string()]);
            assert_eq!(durations.get_sample_count(), 1);
        }
    });
}

#[test]
fn causality_gets_the_report_of_a_checkpoint_once_it_is_persisted() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        store.persist(5, true).await;
        assert!(store.persisted.borrow().is_empty());
        disk.complete(SUCCESS).await;
        let reports = store.persisted.take().into_iter().map(|it| it.report);
        assert_eq!(reports.collect::<Vec<_>>(), [report(5)]);
    });
}

#[test]
fn a_write_that_arrives_while_a_batch_is_pending_waits_for_the_next_batch() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        store.persist(1, true).await;
        let mut response = store.begin_write(put("k", 2));
        pass(1).await;
        assert_eq!(recovered_times(&disk.complete(SUCCESS).await), [0_u64; 0]);
        assert!(answered(&mut response).is_none());
        store.persist(2, true).await;
        assert_eq!(recovered_times(&disk.complete(SUCCESS).await), [2]);
        assert!(answered(&mut response).is_some());
    });
}

#[test]
fn unpersisted_changes_keep_their_places_in_the_mailbox() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        let _response = store.begin_write(put("a", 1));
        store.apply([put("b", 2)]);
        let page = RepairPage::default();
        store.actor.tell(ApplyPage { page });
        store.read("a").await;
        store.persist(1, true).await;
        assert_eq!(store.actor.depth.waiting(), 3);
        disk.complete(SUCCESS).await;
        assert_eq!(store.actor.depth.waiting(), 0);
    });
}

#[test]
fn a_failed_batch_is_acknowledged_to_no_client_peer_or_actor() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        let client = store.begin_write(put("k", 1));
        let peer = store.begin_acknowledge();
        store.persist(1, true).await;
        disk.complete(PersistOutcome::Failed).await;
        assert!(client.await.is_err());
        assert!(peer.await.is_err());
        assert!(store.persisted.borrow().is_empty());
    });
}

#[test]
fn the_store_counts_as_full_while_its_disk_is_nearly_full() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        for disk_full in [true, true, false] {
            store.persist(1, true).await;
            disk.is_full.set(disk_full);
            disk.complete(SUCCESS).await;
        }
        assert_eq!(store.store_full_reports().await, [true, false]);
    });
}

#[test]
fn a_log_that_reports_garbage_is_compacted_by_the_next_batch() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        store.apply([put("k", 1)]);
        store.persist(1, true).await;
        let bytes = 10 << 20;
        let slots = (0..SLOTS).collect();
        let room = DiskRoom::UNLIMITED;
        let segments = vec![SegmentUsage { bytes, slots }];
        let usage = Some(LogUsage {
            segments,
            room: 1 << 20,
        });
        disk.complete(PersistOutcome::Persisted { room, usage })
            .await;
        store.persist(2, true).await;
        let batch = disk.complete(SUCCESS).await;
        assert_eq!(batch.changes.complete_slots, SlotSet::all());
        assert_eq!(recovered_times(&batch), [1]);
        let reports = store.persisted.take().into_iter();
        assert!(reports.map(|it| it.is_compacting).eq([true, false]));
    });
}

#[test]
fn a_store_without_a_disk_ignores_persist() {
    in_virtual_time(async {
        let store = Fixture::new();
        store.apply([put("k", 1)]);
        store.persist(1, true).await;
        assert!(store.persisted.borrow().is_empty());
        assert_eq!(store.actor.depth.waiting(), 0);
    });
}

#[test]
fn dropped_deletes_are_in_every_checkpoint_until_their_dismissal() {
    in_virtual_time(async {
        let (store, disk) = store_with_disk();
        let persist = async || {
            let checkpoint = ReplicaCheckpoint {
                losses: Some(LossReports::default()),
                ..checkpoint(1)
            };
            let sync = true;
            store.actor.tell(Persist {
                checkpoint,
                sync,
                synced: None,
            });
            pass(1).await;
            let batch = disk.complete(SUCCESS).await;
            batch.checkpoint.losses.unwrap().dropped
        };
        let dropped = DroppedTombstones {
            deletes: true,
            expired: false,
        };
        store.actor.tell(RestoreDropped(dropped));
        store.actor.tell(CollectGarbage {
            delete_retention: DeleteRetention::MemberAway,
            ..collect_upto(1)
        });
        assert_eq!([persist().await, persist().await], [dropped; 2]);
        assert_eq!(store.metrics.deletes_dropped.get(), 1);

        store.persist(2, true).await;
        let mut done = store.actor.request(|reply| DismissLosses { reply });
        pass(1).await;
        disk.complete(SUCCESS).await;
        assert_eq!(answered(&mut done), None, "that batch began earlier");
        assert!(persist().await.is_empty());
        assert_eq!(answered(&mut done), Some(()));
        assert_eq!(store.metrics.deletes_dropped.get(), 0);
    });
}

#[test]
fn a_write_does_not_await_a_sync_in_the_background_of_which_only_a_success_is_reported() {
    for has_succeeded in [true, false] {
        in_virtual_time(async move {
            let (store, disk) = store_with_disk();
            let mut response = store.begin_write(put("k", 1));
            let mut synced = store.actor.request(|reply| Persist {
                checkpoint: checkpoint(1),
                sync: false,
                synced: Some(reply),
            });
            pass(1).await;
            disk.complete(SUCCESS).await;
            assert!(answered(&mut response).is_some() && answered(&mut synced).is_none());
            disk.syncs.take().remove(0).send(has_succeeded).unwrap();
            assert_eq!(synced.await.is_ok(), has_succeeded);
        });
    }
}

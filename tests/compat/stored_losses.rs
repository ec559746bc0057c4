//! The reports of losses in a data directory of format 5.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use causet::core::clock::vector_clock::VectorClock;
use causet::core::membership::cluster::ClusterState;
use causet::core::replica::{
    DroppedTombstones, LossReports, LostWriteReport, MergeMarks, ReplicaCheckpoint,
};
use causet::core::sharding::map::ShardMap;
use causet::core::sharding::slots::SlotSet;
use causet::core::store::StoreChanges;
use causet::core::wire::{ProgressReport, ServingStatus};
use causet::disk::{self, DataDirectory, Disk, PersistBatch, PersistOutcome, RecoveredState};
use tempfile::TempDir;
use tokio::sync::oneshot;

use crate::samples::{self, at, generation, member};

const FIXTURE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/fixtures/directory-5-reports/replica-1"
);

fn reports() -> LossReports {
    let mut clock = VectorClock::from(samples::clock());
    clock.stabilize(|_, _| true);
    clock.raise(samples::writer(2), at(900));
    let lost = LostWriteReport {
        slots: samples::slots(),
        clock,
        found_wall_ms: at(1_000).ms(),
    };
    LossReports {
        lost: [lost].into(),
        dropped: DroppedTombstones {
            deletes: true,
            expired: false,
        },
    }
}

fn open(directory: &Path) -> RecoveredState<DataDirectory> {
    disk::open(directory, None, at(0).ms(), 0, oneshot::channel().0).unwrap()
}

/// Returns the reports that a node would find after a crash.
fn recover(directory: &Path) -> Option<LossReports> {
    let copy = TempDir::new().unwrap();
    for file in fs::read_dir(directory).unwrap().flatten() {
        fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    open(copy.path()).checkpoint.unwrap().losses
}

/// Writes a checkpoint that makes all earlier segments obsolete.
async fn persist(disk: &DataDirectory, losses: &LossReports) {
    let cluster = ClusterState::new(member(1), generation(1), &[], ShardMap::unsharded());
    let checkpoint = ReplicaCheckpoint {
        member: member(1),
        generation: generation(1),
        hlc: at(0),
        report: Arc::new(ProgressReport {
            status: ServingStatus::Serving,
            wall_ms: 0,
            closed_timestamp: at(0),
            watermark: samples::uniform_watermark(0),
            range_states: Vec::new(),
            ready: true,
        }),
        stable: Arc::default(),
        cluster: Arc::new(cluster),
        merge_marks: MergeMarks::default(),
        losses: Some(losses.clone()),
    };
    let mut changes = StoreChanges::default();
    changes.complete_slots = SlotSet::all();
    let batch = PersistBatch {
        changes,
        checkpoint,
        sync: false,
    };
    assert_ne!(disk.persist(batch).await, PersistOutcome::Failed);
}

#[test]
fn the_stored_directory_has_its_reports() {
    let found = recover(Path::new(FIXTURE)).unwrap();
    assert_eq!(found, reports());
    assert_eq!(**found.lost[0].clock.stable().entries(), samples::clock());
}

#[tokio::test]
async fn reports_outlast_the_segment_in_which_they_began() {
    let directory = TempDir::new().unwrap();
    let disk = open(directory.path()).disk;
    let reports = reports();
    while directory.path().join("000000000001.log").exists() {
        persist(&disk, &reports).await;
    }
    assert_eq!(recover(directory.path()), Some(reports));
    persist(&disk, &LossReports::default()).await;
    assert_eq!(recover(directory.path()), None);
}

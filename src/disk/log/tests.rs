use std::collections::BTreeMap;
use std::sync::Arc;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use tokio::sync::oneshot;

use super::super::error::LogError;
use super::super::frame::HEADER_BYTES;
use super::super::log_end;
use super::super::record::{CheckpointEncoder, Recovery};
use super::super::scan::scan;
use super::super::segment::{segment_numbers, segment_path};
use super::super::{DataDirectory, Disk, PersistBatch, PersistOutcome};
use super::*;
use crate::core::causality::clock::Clock;
use crate::core::causality::range_state::RangeState;
use crate::core::causality::watermark::Watermark;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Generation;
use crate::core::membership::cluster::ClusterState;
use crate::core::replication::replica::{MergeMarks, ReplicaCheckpoint};
use crate::core::sharding::map::ShardMap;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{Store, StoreChanges};
use crate::core::testing::{member, write_after, write_id};
use crate::core::wire::Level;
use crate::core::wire::{ProgressReport, ServingStatus};

fn open(path: &Path, replay: impl FnMut(Record, &Arc<SlotSet>)) -> Result<Log, LogError> {
    Ok(Log::resume(scan(path, replay)?).unwrap())
}

impl Log {
    /// Appends and commits a record, and returns its size in bytes.
    fn write(&mut self, record: &Record, sync: bool) -> Result<usize, WriteError> {
        self.append(record)?;
        self.commit(sync).map(|()| self.buffer.len())
    }
}

/// A temporary directory for one log.
struct LogDirectory(TempDir);

impl LogDirectory {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        format_file::FormatFile::open_or_create(directory.path(), None, 0).unwrap();
        Self(directory)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    /// Opens the log and returns the numbers of the records that [`write_generations`] wrote.
    fn read(&self) -> Result<Vec<u64>, LogError> {
        let mut generations = Vec::new();
        open(self.path(), |record, _| {
            if let Record::Generation(generation) = record {
                generations.push(generation.wall_ms() - 1_000);
            }
        })?;
        Ok(generations)
    }

    /// Removes the segment that opening the log has started, and the record of it.
    fn undo_open(&self) {
        fs::remove_file(self.last_segment()).unwrap();
        fs::remove_file(self.path().join(log_end::FILE_NAME)).unwrap();
    }

    fn last_segment(&self) -> PathBuf {
        let last = segment_numbers(self.path())
            .unwrap()
            .into_iter()
            .max()
            .unwrap();
        segment_path(self.path(), last)
    }
}

/// Writes generation records of equal length, numbered 1 to `records`. Syncs the log after record
/// number `synced`. Returns the segment's bytes and the offset of the first generation record.
fn write_generations(directory: &LogDirectory, records: u64, synced: u64) -> (Vec<u8>, usize) {
    let mut log = open(directory.path(), |_, _| ()).unwrap();
    let start = fs::read(directory.last_segment()).unwrap().len();
    for n in 1..=records {
        let record = Record::Generation(Generation::new(1_000 + n, 0));
        log.write(&record, n == synced).unwrap();
    }
    (fs::read(directory.last_segment()).unwrap(), start)
}

#[test]
fn a_log_truncated_within_a_record_keeps_all_earlier_records() {
    let directory = LogDirectory::new();
    let (bytes, start) = write_generations(&directory, 3, 1);
    let (file, record) = (directory.last_segment(), (bytes.len() - start) / 3);
    for length in start + record..bytes.len() {
        fs::write(&file, &bytes[..length]).unwrap();
        let complete = ((length - start) / record) as u64;
        assert_eq!(
            directory.read().unwrap(),
            (1..=complete).collect::<Vec<_>>()
        );
        let next = directory.last_segment();
        assert_ne!(next, file, "opening starts a new segment");
        directory.undo_open();
    }
}

#[test]
fn a_log_whose_last_segment_was_never_completely_created_opens_repeatedly() {
    for length in [0, HEADER_BYTES] {
        let directory = LogDirectory::new();
        let (bytes, _) = write_generations(&directory, 2, 2);
        fs::write(segment_path(directory.path(), 2), &bytes[..length]).unwrap();
        for _ in 0..3 {
            assert_eq!(directory.read().unwrap(), [1, 2]);
        }
    }
}

#[test]
fn a_flipped_bit_is_corruption_in_synced_data_and_the_end_of_the_log_in_unsynced_data() {
    let directory = LogDirectory::new();
    let (bytes, start) = write_generations(&directory, 4, 2);
    let (file, record) = (directory.last_segment(), (bytes.len() - start) / 4);
    let unsynced = start + 2 * record;
    for at in 0..bytes.len() {
        let mut corrupted = bytes.clone();
        corrupted[at] ^= 1 << (at % 8);
        fs::write(&file, &corrupted).unwrap();
        match directory.read() {
            // The headers of the last two records show that the first two were synced.
            Err(LogError::Corrupt(path, _)) => assert!(at < unsynced && path == file, "{at}"),
            Err(other) => panic!("{other:?}"),
            Ok(generations) => {
                assert!(at >= unsynced, "{at}");
                let before = ((at - start) / record) as u64;
                assert_eq!(generations, (1..=before).collect::<Vec<_>>());
                directory.undo_open();
            }
        }
    }
}

#[test]
fn a_missing_or_truncated_segment_is_an_error() {
    let directory = LogDirectory::new();
    let (bytes, _) = write_generations(&directory, 2, 0);
    let first = directory.last_segment();
    write_generations(&directory, 1, 0);
    for length in [0, bytes.len() - 1] {
        fs::write(&first, &bytes[..length]).unwrap();
        assert!(matches!(directory.read(), Err(LogError::Corrupt(..))));
    }
    fs::remove_file(&first).unwrap();
    let read = directory.read();
    assert!(matches!(read, Err(LogError::Missing(path)) if path == first));
}

#[test]
fn a_log_whose_newest_segment_is_missing_or_empty_is_an_error() {
    let directory = LogDirectory::new();
    write_generations(&directory, 1, 1);
    write_generations(&directory, 1, 1);
    let newest = directory.last_segment();
    fs::write(&newest, "").unwrap();
    assert!(matches!(directory.read(), Err(LogError::Corrupt(_, 0))));
    fs::remove_file(&newest).unwrap();
    assert!(matches!(directory.read(), Err(LogError::Missing(path)) if path == newest));
    fs::remove_file(directory.last_segment()).unwrap();
    assert!(matches!(directory.read(), Err(LogError::NoSegments)));
}

#[test]
fn a_directory_opens_wherever_its_creation_was_interrupted() {
    let complete = LogDirectory::new();
    let read = |name| fs::read(complete.path().join(name)).unwrap();
    let (end, format) = (read("log-end"), read("causet-format"));
    let (segment, start) = write_generations(&complete, 0, 0);
    let steps: [(&str, &[u8]); 9] = [
        ("log-end", b""),
        ("log-end", &end),
        ("causet-format.new", b""),
        ("causet-format.new", &format),
        ("causet-format", &format),
        ("lock", b""),
        ("000000000001.log", b""),
        ("000000000001.log", &segment[..start - 1]),
        ("000000000001.log", &segment),
    ];
    for done in 0..=steps.len() {
        let directory = TempDir::new().unwrap();
        for (name, contents) in &steps[..done] {
            fs::write(directory.path().join(name), contents).unwrap();
        }
        let opened = crate::disk::open(directory.path(), None, 1_000, 0, oneshot::channel().0);
        assert!(opened.is_ok(), "after {done} steps: {:?}", opened.err());
    }
}

#[test]
fn compaction_resumes_at_the_start_of_oldest_slots_that_wrap_around() {
    let directory = LogDirectory::new();
    let mut log = open(directory.path(), |_, _| ()).unwrap();
    mark_rewritten(&mut log.rewritten_in, &SlotSet::between(100, 199), 2);
    assert_eq!(log.oldest_slot(), 200);
}

#[test]
fn a_log_reopens_after_obsolete_segments_were_deleted() {
    let directory = LogDirectory::new();
    let mut log = open(directory.path(), |_, _| ()).unwrap();
    let checkpoint = checkpoint(Generation::new(1_000, 0));
    let mut persist = |complete_slots: SlotSet| {
        let changes = StoreChanges {
            bytes: vec![0; 700_000],
            complete_slots,
            ..StoreChanges::default()
        };
        let (checkpoint, sync) = (checkpoint.clone(), false);
        let batch = PersistBatch {
            changes,
            checkpoint,
            sync,
        };
        log.write(&CheckpointEncoder::default().encode(batch), sync)
            .unwrap();
    };
    (0..5).for_each(|_| persist(SlotSet::empty()));
    let first = fs::read(segment_path(directory.path(), 1)).unwrap();
    persist(SlotSet::all());
    persist(SlotSet::empty());
    assert!(!segment_path(directory.path(), 1).exists());
    drop(log);
    // A power failure may undo one deletion and keep a later one.
    assert!(!segment_path(directory.path(), 2).exists());
    fs::write(segment_path(directory.path(), 1), first).unwrap();
    for _ in 0..2 {
        open(directory.path(), |_, _| ()).unwrap();
    }
}

/// Returns the checkpoint of a new replica without peers.
fn checkpoint(generation: Generation) -> ReplicaCheckpoint {
    let cluster = ClusterState::new(member(1), generation, &[], ShardMap::unsharded());
    ReplicaCheckpoint {
        member: member(1),
        generation,
        hlc: Timestamp::ZERO,
        report: Arc::new(ProgressReport {
            status: ServingStatus::Serving,
            wall_ms: 0,
            closed_timestamp: Timestamp::ZERO,
            watermark: Watermark::default(),
            range_states: Vec::new(),
            ready: true,
        }),
        stable: Arc::default(),
        cluster: Arc::new(cluster),
        merge_marks: MergeMarks::default(),
        level: Level::Plain,
    }
}

fn contents(store: &Store) -> BTreeMap<Key, u64> {
    let writes = store.writes();
    writes
        .map(|write| (write.key.clone(), write.id().timestamp.ms()))
        .collect()
}

/// Persists random writes and random removals of whole slots. Then simulates a power failure by
/// discarding a random part of the unsynced data.
#[test]
fn after_a_power_failure_the_store_recovers_to_the_last_synced_checkpoint_or_a_later_one() {
    for seed in 0..30 {
        let (mut rng, directory) = (ChaCha8Rng::seed_from_u64(seed), LogDirectory::new());
        let mut log = open(directory.path(), |_, _| ()).unwrap();
        let (mut store, mut encoder) = (Store::default(), CheckpointEncoder::default());
        store.start_change_log(0);
        let checkpoint = checkpoint(Generation::new(1_000, 0));
        let (mut persisted, mut synced) = (vec![contents(&store)], 0);
        for n in 1..=40 {
            for _ in 0..rng.random_range(1..6) {
                let mut write = write_after(1, 10 * n + rng.random_range(0..10), &[write_id(2, 7)]);
                write.key = Key::new(&format!("k{}", rng.random_range(0..20))).unwrap();
                store.apply(write);
            }
            if rng.random_bool(0.1) {
                let released = (0..SLOTS).filter(|_| rng.random_bool(0.3)).collect();
                drop(store.release(&released));
            }
            let sync = rng.random_bool(0.2);
            let batch = PersistBatch {
                changes: store.take_changes(),
                checkpoint: checkpoint.clone(),
                sync,
            };
            log.write(&encoder.encode(batch), sync).unwrap();
            persisted.push(contents(&store));
            synced = if sync { persisted.len() - 1 } else { synced };
        }
        let (file, synced_bytes) = (
            directory.last_segment(),
            usize::try_from(log.current.synced).unwrap(),
        );
        let mut bytes = fs::read(&file).unwrap();
        let (from, to) = (rng.random_range(synced_bytes..=bytes.len()), bytes.len());
        if rng.random_bool(0.5) {
            bytes.truncate(from);
        } else {
            // The file has its full length, but a range of it never reached the disk.
            bytes[from..rng.random_range(from..=to)].fill(0);
        }
        fs::write(&file, bytes).unwrap();
        let mut recovery = Recovery::start();
        open(directory.path(), |record, superseded| {
            recovery.replay(record, superseded);
        })
        .unwrap();
        let found = contents(&recovery.finish().unwrap().2);
        assert!(
            persisted[synced..].contains(&found),
            "seed {seed}: {found:?}"
        );
    }
}

fn empty_batch(sync: bool) -> PersistBatch {
    PersistBatch {
        changes: StoreChanges::default(),
        checkpoint: checkpoint(Generation::new(1_000, 0)),
        sync,
    }
}

#[tokio::test]
async fn a_failed_sync_is_reported_and_fails_all_later_batches() {
    let directory = LogDirectory::new();
    let mut log = open(directory.path(), |_, _| ()).unwrap();
    // A pipe accepts writes but cannot be synced.
    let (_reader, writer) = io::pipe().unwrap();
    let segment = std::mem::replace(
        &mut log.current.file,
        std::os::fd::OwnedFd::from(writer).into(),
    );
    let (failed, failure) = oneshot::channel();
    let disk = DataDirectory::start(
        (
            log,
            format_file::FormatFile::open_or_create(directory.path(), None, 0).unwrap(),
        ),
        (directory.path().to_owned(), Generation::UNKNOWN),
        vec![segment],
        failed,
    )
    .unwrap();
    assert_eq!(
        disk.persist(empty_batch(true)).await,
        PersistOutcome::Failed
    );
    assert_eq!(
        disk.persist(empty_batch(false)).await,
        PersistOutcome::Failed
    );
    let message = failure.await.unwrap().to_string();
    assert!(message.contains("fix the problem and restart"), "{message}");
}

#[test]
fn the_stable_clock_is_written_once_per_segment_and_recovered_with_the_merge_state() {
    let mut range_state = RangeState::default();
    for n in 0..1_000 {
        let mut write = write_id(2, 7 + n);
        write.writer.generation = Generation::new(2 * n + 1, 0);
        range_state
            .coverage
            .clock
            .raise(write.writer, write.timestamp);
    }
    range_state.coverage.clock.stabilize(|_, _| true);
    let mut persisted = checkpoint(Generation::new(1_000, 0));
    Arc::make_mut(&mut persisted.report).range_states = vec![range_state];
    persisted.merge_marks.latest = Timestamp::from_ms(9);

    let directory = LogDirectory::new();
    let (mut log, mut encoder) = (
        open(directory.path(), |_, _| ()).unwrap(),
        CheckpointEncoder::default(),
    );
    let collected: Clock = [(write_id(1, 5).writer, Timestamp::from_ms(5))]
        .into_iter()
        .collect();
    let [first, second] = [(); 2].map(|()| {
        let mut batch = empty_batch(true);
        (batch.checkpoint, batch.changes.collected) = (persisted.clone(), collected.clone());
        log.write(&encoder.encode(batch), true).unwrap()
    });
    assert!(first > 10_000 && second < 500, "{first}, {second}");

    let mut recovery = Recovery::start();
    open(directory.path(), |record, superseded| {
        recovery.replay(record, superseded);
    })
    .unwrap();
    let (_, read, mut store) = recovery.finish().unwrap();
    let clock = &read.as_ref().unwrap().report.range_states[0].coverage.clock;
    assert_eq!(clock.stable().entries().len(), 1_000);
    assert_eq!(read, Some(persisted));
    store.start_change_log(0);
    assert_eq!(store.take_changes().collected, collected);
}

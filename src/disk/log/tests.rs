use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use tokio::sync::oneshot;

use super::super::record::{Known, Told};
use super::super::{DataDirectory, Disk, PersistBatch, PersistOutcome};
use super::*;
use crate::core::causality::clock::{Clock, Watermark};
use crate::core::causality::range_state::RangeState;
use crate::core::id::Key;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Generation;
use crate::core::membership::cluster::ClusterState;
use crate::core::replication::replica::{MergeMarks, ReplicaCheckpoint};
use crate::core::sharding::map::ShardMap;
use crate::core::store::{Store, StoreChanges};
use crate::core::testing::{member, write_after, write_id};
use crate::core::wire::{ProgressReport, ServingStatus};

/// A directory of its own, which goes with the test.
struct Place(PathBuf);

impl Place {
    fn new() -> Self {
        static MADE: AtomicU64 = AtomicU64::new(0);
        let (process, number) = (std::process::id(), MADE.fetch_add(1, Ordering::Relaxed));
        let path = std::env::temp_dir().join(format!("causet-log-{process}-{number}"));
        fs::create_dir(&path).unwrap();
        Self(path)
    }

    /// The lives that the log tells of, in order.
    fn read(&self) -> Result<Vec<u64>, LogError> {
        let mut generations = Vec::new();
        Log::open(&self.0, |record, _| {
            if let Record::Generation(generation) = record {
                generations.push(generation.wall_ms() - 1_000);
            }
        })?;
        Ok(generations)
    }

    fn last_segment(&self) -> PathBuf {
        let last = numbers(&self.0).unwrap().into_iter().max().unwrap();
        segment(&self.0, last)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// A log of lives 1, 2, …, which take as many bytes each, and of which the first `synced` were synced. Its bytes, and where the first one begins.
fn log_of(place: &Place, records: u64, synced: u64) -> (Vec<u8>, usize) {
    let mut log = Log::open(&place.0, |_, _| ()).unwrap();
    let begins = fs::read(place.last_segment()).unwrap().len();
    for n in 1..=records {
        let record = Record::Generation(Generation::new(1_000 + n, 0));
        log.write(&record, n == synced).unwrap();
    }
    (fs::read(place.last_segment()).unwrap(), begins)
}

#[test]
fn a_log_that_ends_anywhere_in_a_record_has_all_before_it() {
    let place = Place::new();
    let (bytes, begins) = log_of(&place, 3, 1);
    let (file, record) = (place.last_segment(), (bytes.len() - begins) / 3);
    for length in begins + record..bytes.len() {
        fs::write(&file, &bytes[..length]).unwrap();
        let whole = ((length - begins) / record) as u64;
        assert_eq!(place.read().unwrap(), (1..=whole).collect::<Vec<_>>());
        let next = place.last_segment();
        assert_ne!(next, file, "it goes on in another segment");
        fs::remove_file(next).unwrap();
    }
}

#[test]
fn a_log_that_ends_while_a_segment_is_begun_opens_at_every_later_start() {
    for length in [0, HEAD] {
        let place = Place::new();
        let (bytes, _) = log_of(&place, 2, 2);
        fs::write(segment(&place.0, 2), &bytes[..length]).unwrap();
        for _ in 0..3 {
            assert_eq!(place.read().unwrap(), [1, 2]);
        }
    }
}

#[test]
fn a_flipped_bit_is_damage_if_it_had_reached_the_disk_and_else_the_end() {
    let place = Place::new();
    let (bytes, begins) = log_of(&place, 4, 2);
    let (file, record) = (place.last_segment(), (bytes.len() - begins) / 4);
    let unsynced = begins + 2 * record;
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 1 << (at % 8);
        fs::write(&file, &damaged).unwrap();
        match place.read() {
            // The last two were written when these were known to be on the disk.
            Err(LogError::Damaged(path, _)) => assert!(at < unsynced && path == file, "{at}"),
            Err(other) => panic!("{other:?}"),
            Ok(generations) => {
                assert!(at >= unsynced, "{at}");
                let before = ((at - begins) / record) as u64;
                assert_eq!(generations, (1..=before).collect::<Vec<_>>());
                fs::remove_file(place.last_segment()).unwrap();
            }
        }
    }
}

#[test]
fn a_segment_that_is_missing_or_cut_is_told_unless_it_is_the_last() {
    let place = Place::new();
    let (bytes, _) = log_of(&place, 2, 0);
    let first = place.last_segment();
    log_of(&place, 1, 0);
    for length in [0, bytes.len() - 1] {
        fs::write(&first, &bytes[..length]).unwrap();
        assert!(matches!(place.read(), Err(LogError::Damaged(..))));
    }
    fs::remove_file(&first).unwrap();
    let read = place.read();
    assert!(matches!(read, Err(LogError::Missing(path)) if path == first));
}

#[test]
fn a_log_opens_again_after_segments_have_gone_that_nobody_needs() {
    let place = Place::new();
    let mut log = Log::open(&place.0, |_, _| ()).unwrap();
    let memory = memory(Generation::new(1_000, 0));
    let mut save = |whole: SlotSet| {
        let changes = StoreChanges {
            bytes: vec![0; 700_000],
            complete_slots: whole,
            ..StoreChanges::default()
        };
        let (memory, sync) = (memory.clone(), false);
        let save = PersistBatch {
            changes,
            checkpoint: memory,
            sync,
        };
        log.write(&Known::default().record(save), sync).unwrap();
    };
    (0..5).for_each(|_| save(SlotSet::empty()));
    let first = fs::read(segment(&place.0, 1)).unwrap();
    save(SlotSet::all());
    save(SlotSet::empty());
    assert!(!segment(&place.0, 1).exists());
    drop(log);
    // A power cut may undo one removal and keep a later one.
    assert!(!segment(&place.0, 2).exists());
    fs::write(segment(&place.0, 1), first).unwrap();
    for _ in 0..2 {
        Log::open(&place.0, |_, _| ()).unwrap();
    }
}

/// What a replica that knows next to nothing saves along with what its store has.
fn memory(generation: Generation) -> ReplicaCheckpoint {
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
    }
}

fn contents(store: &Store) -> BTreeMap<Key, u64> {
    let writes = store.writes();
    writes
        .map(|write| (write.key.clone(), write.id().timestamp.ms()))
        .collect()
}

/// Writes, deletes that are collected, and slots that go, saved one by one; then any part of what was not synced is gone.
#[test]
fn whatever_the_power_takes_all_before_it_is_there_and_nothing_that_was_gone() {
    for seed in 0..30 {
        let (mut rng, place) = (ChaCha8Rng::seed_from_u64(seed), Place::new());
        let mut log = Log::open(&place.0, |_, _| ()).unwrap();
        let (mut store, mut known) = (Store::default(), Known::default());
        store.start_change_log(0);
        let memory = memory(Generation::new(1_000, 0));
        let (mut saved, mut synced) = (vec![contents(&store)], 0);
        for n in 1..=40 {
            for _ in 0..rng.random_range(1..6) {
                let mut write = write_after(1, 10 * n + rng.random_range(0..10), &[write_id(2, 7)]);
                write.key = Key::new(&format!("k{}", rng.random_range(0..20))).unwrap();
                store.apply(write);
            }
            if rng.random_bool(0.1) {
                let gone = (0..SLOTS).filter(|_| rng.random_bool(0.3)).collect();
                drop(store.release(&gone));
            }
            let sync = rng.random_bool(0.2);
            let save = PersistBatch {
                changes: store.take_changes(),
                checkpoint: memory.clone(),
                sync,
            };
            log.write(&known.record(save), sync).unwrap();
            saved.push(contents(&store));
            synced = if sync { saved.len() - 1 } else { synced };
        }
        let (file, on_disk) = (place.last_segment(), usize::try_from(log.synced).unwrap());
        let mut bytes = fs::read(&file).unwrap();
        let (from, to) = (rng.random_range(on_disk..=bytes.len()), bytes.len());
        if rng.random_bool(0.5) {
            bytes.truncate(from);
        } else {
            // The length was written, and not the rest, or only what comes later.
            bytes[from..rng.random_range(from..=to)].fill(0);
        }
        fs::write(&file, bytes).unwrap();
        let mut told = Told::nothing();
        Log::open(&place.0, |record, void| told.take(record, void)).unwrap();
        let found = contents(&told.finish().unwrap().2);
        assert!(saved[synced..].contains(&found), "seed {seed}: {found:?}");
    }
}

fn empty_save(sync: bool) -> PersistBatch {
    PersistBatch {
        changes: StoreChanges::default(),
        checkpoint: memory(Generation::new(1_000, 0)),
        sync,
    }
}

#[tokio::test]
async fn after_a_sync_has_failed_nothing_is_saved_and_the_replica_is_told_to_end() {
    let place = Place::new();
    let mut log = Log::open(&place.0, |_, _| ()).unwrap();
    // A pipe takes writes and refuses syncs.
    let (_reader, writer) = io::pipe().unwrap();
    let segment = std::mem::replace(&mut log.file, std::os::fd::OwnedFd::from(writer).into());
    let (failed, failure) = oneshot::channel();
    let disk =
        DataDirectory::start(log, (place.0.clone(), Generation::UNKNOWN), segment, failed).unwrap();
    assert_ne!(disk.save(empty_save(false)).await, PersistOutcome::Failed);
    assert_eq!(disk.save(empty_save(true)).await, PersistOutcome::Failed);
    assert_eq!(disk.save(empty_save(false)).await, PersistOutcome::Failed);
    let said = failure.await.unwrap().to_string();
    assert!(said.contains("mend that and start again"), "{said}");
}

#[test]
fn the_stable_clock_is_written_once_a_segment_and_read_back_with_the_merge_state() {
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
    let mut saved = memory(Generation::new(1_000, 0));
    Arc::make_mut(&mut saved.report).range_states = vec![range_state];
    saved.merge_marks.latest = Timestamp::from_ms(9);

    let place = Place::new();
    let (mut log, mut known) = (Log::open(&place.0, |_, _| ()).unwrap(), Known::default());
    let collected: Clock = [(write_id(1, 5).writer, Timestamp::from_ms(5))]
        .into_iter()
        .collect();
    let [first, second] = [(); 2].map(|()| {
        let mut save = empty_save(true);
        (save.checkpoint, save.changes.collected) = (saved.clone(), collected.clone());
        log.write(&known.record(save), true).unwrap()
    });
    assert!(first > 10_000 && second < 500, "{first}, {second}");

    let mut told = Told::nothing();
    Log::open(&place.0, |record, void| told.take(record, void)).unwrap();
    let (_, read, mut store) = told.finish().unwrap();
    let clock = &read.as_ref().unwrap().report.range_states[0].coverage.clock;
    assert_eq!(clock.stable().entries().len(), 1_000);
    assert_eq!(read, Some(saved));
    store.start_change_log(0);
    assert_eq!(store.take_changes().collected, collected);
}

//! Simulated disks. They have latency, can fill up, hang or fail, and lose unsynced data.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use causet::core::clock::Clock;
use causet::core::clock::range_state::RangeState;
use causet::core::id::writer::Generation;
use causet::core::membership::view::MemberNotes;
use causet::core::redis::home::SiteNotes;
use causet::core::replica::ReplicaCheckpoint;
use causet::core::replica::durability::persistence::DiskRoom;
use causet::core::sharding::placement::SLOTS;
use causet::core::store::{Store, StoreReplay};
use causet::disk::{Disk, PersistBatch, PersistOutcome, RecoveredState};
use futures::future::LocalBoxFuture;
use rand::rngs::ChaCha8Rng;
use rand::{Rng, RngExt, SeedableRng};
use tokio::time::Instant;

use super::clock::elapsed_ms;
use super::plan::DiskState;
use super::transcript::{Observable, Transcript};

/// The longest time that a save takes, in microseconds.
pub(super) const SLOW_SAVE_US: u64 = 400_000;

/// How often a save on a hung disk checks whether it can go on.
const HANG_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The storage of one machine: its disk, and the writes that its operating system has not synced.
#[derive(Debug)]
pub(super) struct Machine(Rc<RefCell<DiskImage>>);

#[derive(Debug)]
struct DiskImage {
    /// The keys that are durable. They were synced, or they were still on disk when the last
    /// process ended.
    replay: StoreReplay,
    collected: Clock,
    checkpoint: Option<ReplicaCheckpoint>,
    notes: MemberNotes,
    site_notes: SiteNotes,
    generation: Generation,
    /// Saves that have completed but are not yet durable, oldest first.
    unsynced: VecDeque<PersistBatch>,
    /// The save that is in progress or has failed.
    in_flight: Option<PersistBatch>,
    /// The start of the latest save.
    save_started: Instant,
    state: DiskState,
    /// Increases whenever a process starts or ends on this machine. A save fails if this number has
    /// changed since its process started.
    process_number: u64,
    rng: ChaCha8Rng,
}

impl DiskImage {
    fn write(
        &mut self,
        PersistBatch {
            changes,
            checkpoint,
            ..
        }: PersistBatch,
    ) {
        if self.state == DiskState::Lying {
            return;
        }
        let read = self.replay.apply(&changes.clone().take_bytes(), |_| true);
        read.expect("the store can decode its own changes");
        self.collected = changes.collected;
        self.checkpoint = Some(checkpoint);
    }

    /// Returns a copy of the synced keys.
    fn copy_store(&self) -> Store {
        let mut store = Store::default();
        for write in self.replay.store().writes() {
            store.apply(write);
        }
        store.record_collected(&self.collected);
        store
    }

    /// Returns the room for new values. For about half of all processes, a full disk has no room
    /// for the values of peers either.
    fn room(&self) -> DiskRoom {
        if self.state != DiskState::Full {
            return DiskRoom::UNLIMITED;
        }
        let is_exhausted = self.generation.wall_ms().is_multiple_of(2);
        DiskRoom {
            for_clients: 0,
            for_peers: if is_exhausted { 0 } else { u64::MAX },
        }
    }

    fn sync(&mut self) {
        while let Some(batch) = self.unsynced.pop_front() {
            self.write(batch);
        }
    }
}

impl Machine {
    pub(super) fn new(seed: u64) -> Self {
        Self(Rc::new(RefCell::new(DiskImage {
            replay: StoreReplay::default(),
            collected: Clock::default(),
            checkpoint: None,
            notes: MemberNotes::default(),
            site_notes: SiteNotes::default(),
            generation: Generation::UNKNOWN,
            unsynced: VecDeque::new(),
            in_flight: None,
            save_started: Instant::now(),
            state: DiskState::Healthy,
            process_number: 0,
            rng: ChaCha8Rng::seed_from_u64(seed ^ 0xD15C),
        })))
    }

    /// Starts a process on this machine, and returns the state that it recovers from the disk.
    pub(super) fn start_process(&self, wall_ms: u64, transcript: Transcript) -> RecoveredState {
        let mut image = self.0.borrow_mut();
        image.sync();
        image.process_number += 1;
        image.state = DiskState::Healthy;
        let random = image.rng.next_u64();
        image.generation = image.generation.successor(wall_ms, random);
        let mut versions = image.copy_store();
        versions.start_change_log(image.rng.random_range(0..SLOTS));
        RecoveredState {
            disk: Rc::new(SimulatedDisk {
                image: self.0.clone(),
                process_number: image.process_number,
                transcript,
            }),
            directory_id: String::new(),
            generation: image.generation,
            checkpoint: image.checkpoint.clone(),
            notes: image.notes.clone(),
            site_notes: image.site_notes.clone(),
            versions,
        }
    }

    /// Ends the process. With `power_cut`, the disk may also lose its most recent unsynced saves;
    /// how many is random.
    pub(super) fn end_process(&self, power_cut: bool) {
        let mut image = self.0.borrow_mut();
        image.process_number += 1;
        // A save in progress is either complete or torn. The log ends before a torn save.
        if let Some(batch) = image.in_flight.take()
            && image.rng.random_bool(0.5)
        {
            image.unsynced.push_back(batch);
        }
        if power_cut {
            let unsynced = image.unsynced.len();
            let kept = image.rng.random_range(0..=unsynced);
            image.unsynced.truncate(kept);
        }
        image.sync();
    }

    /// Returns a new machine whose disk holds a copy of this machine's synced data.
    pub(super) fn snapshot(&self, seed: u64) -> Self {
        let image = self.0.borrow();
        let snapshot = Self::new(seed);
        {
            let mut copy = snapshot.0.borrow_mut();
            copy.replay = image.replay.store().writes().collect();
            copy.collected = image.collected.clone();
            copy.checkpoint.clone_from(&image.checkpoint);
            copy.notes.clone_from(&image.notes);
            copy.site_notes.clone_from(&image.site_notes);
            copy.generation = image.generation;
        }
        snapshot
    }

    /// Returns the age of the save in progress, or 0 if there is none.
    pub(super) fn saving_for_ms(&self) -> u64 {
        let image = self.0.borrow();
        image
            .in_flight
            .as_ref()
            .map_or(0, |_| elapsed_ms(image.save_started))
    }

    /// Lets a hung disk continue.
    pub(super) fn end_hang(&self) {
        if self.0.borrow().state == DiskState::Hung {
            self.set_disk_state(DiskState::Healthy);
        }
    }

    pub(super) fn set_disk_state(&self, state: DiskState) {
        self.0.borrow_mut().state = state;
    }

    /// Returns the replication progress in the last synced checkpoint. Each entry is a set of slots
    /// with its vector clock.
    pub(super) fn range_states(&self) -> Vec<RangeState> {
        let image = self.0.borrow();
        let checkpoint = image.checkpoint.as_ref();
        checkpoint.map_or_else(Vec::new, |checkpoint| {
            checkpoint.report.range_states.clone()
        })
    }
}

#[derive(Debug)]
struct SimulatedDisk {
    image: Rc<RefCell<DiskImage>>,
    process_number: u64,
    transcript: Transcript,
}

impl Observable for PersistBatch {
    fn add_to(&self, transcript: &Transcript) {
        transcript.add_bytes(&self.changes.clone().take_bytes());
        transcript.add(&(&self.changes.collected, &self.checkpoint, self.sync));
    }
}

impl SimulatedDisk {
    fn replace_file(&self, write: impl FnOnce(&mut DiskImage)) {
        let mut image = self.image.borrow_mut();
        let is_lost = matches!(image.state, DiskState::Failing | DiskState::Lying);
        if image.process_number == self.process_number && !is_lost {
            write(&mut image);
        }
    }
}

impl Disk for SimulatedDisk {
    fn persist(&self, batch: PersistBatch) -> LocalBoxFuture<'static, PersistOutcome> {
        self.transcript.record(&batch);
        let image = self.image.clone();
        let process_number = self.process_number;
        let sync = batch.sync;
        if image.borrow().process_number == process_number {
            image.borrow_mut().in_flight = Some(batch);
            image.borrow_mut().save_started = Instant::now();
        }
        let latency = {
            let rng = &mut image.borrow_mut().rng;
            // One save in a hundred may take much longer, as on a busy disk.
            let latency_max_us = if rng.random_bool(0.01) {
                SLOW_SAVE_US
            } else {
                3_000
            };
            Duration::from_micros(rng.random_range(50..latency_max_us))
        };
        Box::pin(async move {
            tokio::time::sleep(latency).await;
            while image.borrow().state == DiskState::Hung {
                tokio::time::sleep(HANG_CHECK_INTERVAL).await;
            }
            let mut image = image.borrow_mut();
            if image.process_number != process_number || image.state == DiskState::Failing {
                return PersistOutcome::Failed;
            }
            let written = image.in_flight.take();
            image.unsynced.extend(written);
            if sync {
                image.sync();
            }
            let room = image.room();
            let usage = None;
            PersistOutcome::Persisted { room, usage }
        })
    }

    fn sync(&self) -> LocalBoxFuture<'static, bool> {
        let image = self.image.clone();
        let process_number = self.process_number;
        let count = image.borrow().unsynced.len() + usize::from(image.borrow().in_flight.is_some());
        let latency_us = image.borrow_mut().rng.random_range(50..SLOW_SAVE_US / 2);
        Box::pin(async move {
            loop {
                tokio::time::sleep(Duration::from_micros(latency_us)).await;
                let mut image = image.borrow_mut();
                if image.process_number != process_number || image.state == DiskState::Failing {
                    return false;
                }
                if image.state != DiskState::Hung && image.unsynced.len() >= count {
                    let later = image.unsynced.split_off(count);
                    image.sync();
                    image.unsynced = later;
                    return true;
                }
            }
        })
    }

    fn store_notes(&self, notes: MemberNotes) {
        self.replace_file(|image| image.notes = notes);
    }

    fn store_site_notes(&self, site_notes: SiteNotes) -> LocalBoxFuture<'static, ()> {
        self.replace_file(|image| image.site_notes = site_notes);
        Box::pin(async {})
    }

    fn is_full(&self) -> bool {
        self.image.borrow().room().is_full()
    }

    fn finish(&self) -> LocalBoxFuture<'static, ()> {
        let image = self.image.clone();
        Box::pin(async move { image.borrow_mut().sync() })
    }
}

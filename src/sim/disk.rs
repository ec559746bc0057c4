//! Disks that take their time, fill up, fail, and lose what was not synced when the power goes.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use rand::rngs::ChaCha8Rng;
use rand::{Rng, RngExt, SeedableRng};

use super::plan::DiskState;
use crate::core::causality::clock::Clock;
use crate::core::causality::range_state::RangeState;
use crate::core::id::writer::Generation;
use crate::core::replication::replica::ReplicaCheckpoint;
use crate::core::sharding::placement::SLOTS;
use crate::core::store::Store;
use crate::disk::{Disk, PersistBatch, PersistOutcome, RecoveredState};

/// What a machine keeps while it has no power, and what its operating system has yet to write.
#[derive(Debug)]
pub(super) struct Machine(Rc<RefCell<DiskImage>>);

#[derive(Debug)]
struct DiskImage {
    /// What was synced, or outlived the last process.
    store: Store,
    collected: Clock,
    checkpoint: Option<ReplicaCheckpoint>,
    generation: Generation,
    unsynced: VecDeque<PersistBatch>,
    /// The save that is under way, or has failed.
    in_flight: Option<PersistBatch>,
    state: DiskState,
    /// How often a process has begun with it: an ended one writes nothing more.
    process_number: u64,
    rng: ChaCha8Rng,
}

impl DiskImage {
    fn write(
        &mut self,
        PersistBatch {
            changes,
            checkpoint: memory,
            ..
        }: PersistBatch,
    ) {
        let read = self.store.replay(&changes.bytes, |_| true);
        read.expect("what was written is read");
        self.collected = changes.collected;
        self.checkpoint = Some(memory);
    }

    /// Returns a copy of the synced keys.
    fn copy_store(&self) -> Store {
        let mut store = Store::default();
        for write in self.store.writes() {
            store.apply(write);
        }
        store.record_collected(&self.collected);
        store
    }

    fn sync(&mut self) {
        while let Some(save) = self.unsynced.pop_front() {
            self.write(save);
        }
    }
}

impl Machine {
    pub(super) fn new(seed: u64) -> Self {
        Self(Rc::new(RefCell::new(DiskImage {
            store: Store::default(),
            collected: Clock::default(),
            checkpoint: None,
            generation: Generation::UNKNOWN,
            unsynced: VecDeque::new(),
            in_flight: None,
            state: DiskState::Healthy,
            process_number: 0,
            rng: ChaCha8Rng::seed_from_u64(seed ^ 0xD15C),
        })))
    }

    /// What a process begins with that starts here.
    pub(super) fn start_process(&self, wall_ms: u64) -> RecoveredState {
        let mut image = self.0.borrow_mut();
        image.sync();
        image.process_number += 1;
        image.state = DiskState::Healthy;
        let random = image.rng.next_u64();
        image.generation = image.generation.successor(wall_ms, random);
        let mut winners = image.copy_store();
        winners.start_change_log(image.rng.random_range(0..SLOTS));
        RecoveredState {
            disk: Rc::new(SimulatedDisk {
                image: self.0.clone(),
                process_number: image.process_number,
            }),
            directory_id: String::new(),
            generation: image.generation,
            checkpoint: image.checkpoint.clone(),
            versions: winners,
        }
    }

    /// The process has ended, perhaps for want of power: then any part of what was not synced is gone, the last first.
    pub(super) fn end_process(&self, power_cut: bool) {
        let mut image = self.0.borrow_mut();
        image.process_number += 1;
        // It is whole, or torn: then the log ends before it.
        if let Some(save) = image.in_flight.take()
            && image.rng.random_bool(0.5)
        {
            image.unsynced.push_back(save);
        }
        if power_cut {
            let unsynced = image.unsynced.len();
            let kept = image.rng.random_range(0..=unsynced);
            image.unsynced.truncate(kept);
        }
        image.sync();
    }

    /// Returns a machine with a crash-consistent copy of this one's disk.
    pub(super) fn snapshot(&self, seed: u64) -> Self {
        let (image, snapshot) = (self.0.borrow(), Self::new(seed));
        {
            let mut copy = snapshot.0.borrow_mut();
            (copy.store, copy.collected) = (image.copy_store(), image.collected.clone());
            (copy.checkpoint, copy.generation) = (image.checkpoint.clone(), image.generation);
        }
        snapshot
    }

    pub(super) fn set_disk_state(&self, state: DiskState) {
        self.0.borrow_mut().state = state;
    }

    /// What a process would have that starts here now.
    pub(super) fn range_states(&self) -> Vec<RangeState> {
        let image = self.0.borrow();
        let memory = image.checkpoint.as_ref();
        memory.map_or_else(Vec::new, |memory| memory.report.range_states.clone())
    }
}

#[derive(Debug)]
struct SimulatedDisk {
    image: Rc<RefCell<DiskImage>>,
    process_number: u64,
}

impl Disk for SimulatedDisk {
    fn save(&self, save: PersistBatch) -> LocalBoxFuture<'static, PersistOutcome> {
        let (image, start) = (self.image.clone(), self.process_number);
        let sync = save.sync;
        if image.borrow().process_number == start {
            image.borrow_mut().in_flight = Some(save);
        }
        let takes = {
            let rng = &mut image.borrow_mut().rng;
            // Now and then a disk is busy with something else.
            let most = if rng.random_bool(0.01) {
                400_000
            } else {
                3_000
            };
            Duration::from_micros(rng.random_range(50..most))
        };
        Box::pin(async move {
            tokio::time::sleep(takes).await;
            let mut image = image.borrow_mut();
            if image.process_number != start || image.state == DiskState::Failing {
                return PersistOutcome::Failed;
            }
            let written = image.in_flight.take();
            image.unsynced.extend(written);
            if sync {
                image.sync();
            }
            let full = image.state == DiskState::Full;
            PersistOutcome::Persisted { disk_full: full }
        })
    }

    fn finish(&self) -> LocalBoxFuture<'static, ()> {
        let image = self.image.clone();
        Box::pin(async move { image.borrow_mut().sync() })
    }
}

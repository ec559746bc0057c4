//! Reads back what was saved, in a thread for each core: each of them has some of the slots.

use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::thread::{self, JoinHandle};

use bytes::Bytes;

use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{MalformedChanges, Store};

/// More threads would wait for what is read.
const THREADS_MAX: usize = 4;
/// Changes are handed over in heaps of so many bytes, of which some may wait.
const HEAP_BYTES: usize = 1 << 20;
const WAITING_MAX: usize = 4;

/// Changes, and the slots of which they do not count.
type Part = (Bytes, Arc<SlotSet>);

/// Some threads that take in the same changes.
#[derive(Debug)]
pub(super) struct Readers {
    threads: Vec<(SyncSender<Heap>, Reader)>,
    heap: Vec<Part>,
    bytes: usize,
}

type Reader = JoinHandle<Result<Store, MalformedChanges>>;

type Heap = Arc<Vec<Part>>;

impl Readers {
    pub(super) fn start() -> Self {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let threads = threads.min(THREADS_MAX);
        let start = |number| {
            let (changes, received) = mpsc::sync_channel::<Heap>(WAITING_MAX);
            let keeps = move |slot: Slot| usize::from(slot) % threads == number;
            let reader = thread::spawn(move || {
                let mut store = Store::default();
                for heap in received {
                    for (changes, void) in heap.iter() {
                        store.replay(changes, |slot| keeps(slot) && !void.contains(slot))?;
                    }
                }
                Ok(store)
            });
            (changes, reader)
        };
        Self {
            threads: (0..threads).map(start).collect(),
            heap: Vec::new(),
            bytes: 0,
        }
    }

    /// Takes in the next ones, but for those of some slots.
    pub(super) fn take(&mut self, changes: Bytes, void: &Arc<SlotSet>) {
        self.bytes += changes.len();
        self.heap.push((changes, void.clone()));
        if self.bytes >= HEAP_BYTES {
            self.hand_over();
        }
    }

    fn hand_over(&mut self) {
        self.bytes = 0;
        let heap = Arc::new(std::mem::take(&mut self.heap));
        for (reader, _) in &self.threads {
            // One that has ended says so in the end.
            let _ = reader.send(heap.clone());
        }
    }

    /// What all changes together have made.
    ///
    /// # Errors
    /// When some were none.
    pub(super) fn finish(mut self) -> Result<Store, MalformedChanges> {
        self.hand_over();
        let mut all = Store::default();
        for (changes, reader) in self.threads {
            drop(changes);
            all.absorb(reader.join().map_err(|_| MalformedChanges)??);
        }
        Ok(all)
    }
}

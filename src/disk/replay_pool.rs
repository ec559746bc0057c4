//! Rebuilds the store from the log in parallel. Every worker thread sees all changes, and applies
//! only those in its own share of the slots.

use std::sync::Arc;
use std::sync::mpsc::{self, SyncSender};
use std::thread::{self, JoinHandle};

use bytes::Bytes;

use crate::core::sharding::placement::Slot;
use crate::core::sharding::slots::SlotSet;
use crate::core::store::{MalformedChanges, Store, StoreReplay};

/// The maximum number of worker threads. More workers would not help, because the thread that reads
/// the log is then the bottleneck.
const THREADS_MAX: usize = 4;
/// Changes are sent to the workers in chunks of at least this many bytes.
const CHUNK_BYTES: usize = 1 << 20;
/// The log reader blocks when this many chunks are queued for one worker.
const QUEUED_CHUNKS_MAX: usize = 4;

/// The encoded changes of one log record, and the slots whose changes replay skips. A later record
/// holds a complete copy of those slots.
type RecordChanges = (Bytes, Arc<SlotSet>);

/// Worker threads that replay the log's changes. Each worker builds a store for its own share of
/// the slots.
#[derive(Debug)]
pub(super) struct ReplayPool {
    threads: Vec<(SyncSender<Chunk>, Worker)>,
    /// The changes that have not been sent to the workers yet.
    chunk: Vec<RecordChanges>,
    /// The size of `chunk` in bytes.
    bytes: usize,
}

type Worker = JoinHandle<Result<StoreReplay, MalformedChanges>>;

type Chunk = Arc<Vec<RecordChanges>>;

impl ReplayPool {
    /// Starts one worker for each core, up to [`THREADS_MAX`].
    pub(super) fn start() -> Self {
        let threads = thread::available_parallelism().map_or(1, usize::from);
        let threads = threads.min(THREADS_MAX);
        let start = |number| {
            let (sender, receiver) = mpsc::sync_channel::<Chunk>(QUEUED_CHUNKS_MAX);
            let owns = move |slot: Slot| usize::from(slot) % threads == number;
            let worker = thread::spawn(move || {
                let mut replay = StoreReplay::default();
                for chunk in receiver {
                    for (changes, superseded) in chunk.iter() {
                        replay.apply(changes, |slot| owns(slot) && !superseded.contains(slot))?;
                    }
                }
                Ok(replay)
            });
            (sender, worker)
        };
        Self {
            threads: (0..threads).map(start).collect(),
            chunk: Vec::new(),
            bytes: 0,
        }
    }

    /// Queues the changes of the next record. Changes in the `superseded` slots will be skipped.
    pub(super) fn push(&mut self, changes: Bytes, superseded: &Arc<SlotSet>) {
        self.bytes += changes.len();
        self.chunk.push((changes, superseded.clone()));
        if self.bytes >= CHUNK_BYTES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        self.bytes = 0;
        let chunk = Arc::new(std::mem::take(&mut self.chunk));
        for (sender, _) in &self.threads {
            // Sending fails only if the worker has failed, which `finish` reports.
            let _ = sender.send(chunk.clone());
        }
    }

    /// Waits for the workers and merges their stores.
    ///
    /// # Errors
    /// Fails if any of the changes could not be decoded.
    pub(super) fn finish(mut self) -> Result<Store, MalformedChanges> {
        self.flush();
        let mut merged = StoreReplay::default();
        for (sender, worker) in self.threads {
            drop(sender);
            merged.absorb(worker.join().map_err(|_| MalformedChanges)??);
        }
        Ok(merged.finish())
    }
}

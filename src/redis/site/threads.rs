//! Chooses the thread that runs the commands which a peer relays. The rule is the same as for
//! client connections (ADR 21).
//!
//! A relayed message runs on the actors' thread if one of that thread's limited permits is free,
//! and otherwise on a worker thread.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::spawn_local;

use super::hosting;
use crate::redis::exec::Executor;
use crate::service::site::RelayedCommands;

/// The most relayed messages that a node runs at once. Further messages are declined, and their
/// senders try again.
pub(super) const RUNNING_MAX: usize = 1_024;

/// A message of commands from a peer, with the permit that counts it against `RUNNING_MAX`.
#[derive(Debug)]
pub(crate) struct RelayJob {
    relayed: RelayedCommands,
    slot: OwnedSemaphorePermit,
}

impl RelayJob {
    pub(crate) async fn run(self, executor: Rc<Executor>) {
        hosting::host(&executor, self.relayed).await;
        drop(self.slot);
    }
}

/// Limits the relayed messages that run at once, and distributes them among the threads.
#[derive(Debug)]
pub(crate) struct RelayThreads {
    slots: Arc<Semaphore>,
    /// Permits to run on the actors' thread. Client connections take these permits too.
    inline_places: Arc<Semaphore>,
    /// The job channels of the worker threads, used round-robin. They are bounded in effect,
    /// because each job holds a permit from `slots`.
    workers: Mutex<VecDeque<mpsc::UnboundedSender<RelayJob>>>,
}

impl RelayThreads {
    pub(crate) fn new(inline_places: Arc<Semaphore>) -> Self {
        Self {
            slots: Arc::new(Semaphore::new(RUNNING_MAX)),
            inline_places,
            workers: Mutex::default(),
        }
    }

    /// Registers a worker thread, and returns the channel on which it receives its jobs.
    pub(crate) fn add_worker(&self) -> mpsc::UnboundedReceiver<RelayJob> {
        let (worker, jobs) = mpsc::unbounded_channel();
        self.workers.lock().push_back(worker);
        jobs
    }

    pub(super) fn running(&self) -> usize {
        RUNNING_MAX - self.slots.available_permits()
    }

    /// Starts running a relayed message, or declines it if too many are running. It must be called
    /// on the actors' thread, whose executor is `inline`.
    pub(super) fn start(&self, relayed: RelayedCommands, inline: &Rc<Executor>) {
        let Ok(slot) = self.slots.clone().try_acquire_owned() else {
            return relayed.channel.decline(relayed.id);
        };
        let mut job = RelayJob { relayed, slot };
        let place = self.inline_places.clone().try_acquire_owned();
        let mut workers = self.workers.lock();
        if place.is_err() && !workers.is_empty() {
            workers.rotate_left(1);
            match workers[0].send(job) {
                Ok(()) => return,
                Err(refused) => job = refused.0,
            }
        }
        let executor = inline.clone();
        spawn_local(async move {
            job.run(executor).await;
            drop(place);
        });
    }
}

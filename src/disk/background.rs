//! The thread that syncs the log while the writer thread goes on appending (ADR 55).
//!
//! Invariants: jobs run in order, and none runs after one has failed. The writer thread never calls
//! fsync itself while a job is unfinished, because Linux reports a write failure to only one of two
//! concurrent fsyncs.
//!
//! A rotation (the switch to a new log segment) takes several syncs. A sync request that arrives
//! during a rotation is deferred: when the rotation's next sync ends, the sender is told to ask
//! again. The sender thus does not mistake several syncs for a single slow one.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::{io, thread};

use tokio::sync::oneshot;

/// A task for the sync thread. It makes at most one fsync.
pub(super) type Job = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// The progress of the latest rotation, which is the switch to a new log segment.
#[derive(Debug, Default)]
struct Rotation {
    steps_left: usize,
    /// The signal of a sync request that arrived during the rotation. The signal is dropped when
    /// the rotation's next step ends, which tells the requester to ask again.
    waiting: Option<oneshot::Sender<()>>,
    /// True from the deferral of a sync request until the request is repeated. No further rotation
    /// begins meanwhile.
    owes_sync: bool,
}

/// The handle of the thread that syncs the log in the background.
#[derive(Debug)]
pub(super) struct BackgroundSyncer {
    jobs: mpsc::Sender<Job>,
    rotation: Arc<Mutex<Rotation>>,
}

impl BackgroundSyncer {
    /// Starts the thread. It passes the first error to `on_failure`, and then ends.
    pub(super) fn start(on_failure: impl FnOnce(io::Error) + Send + 'static) -> io::Result<Self> {
        let (jobs, queued) = mpsc::channel::<Job>();
        let thread = thread::Builder::new().name("sync".to_owned());
        thread.spawn(move || {
            if let Err(error) = queued.iter().try_for_each(|job| job()) {
                on_failure(error);
            }
        })?;
        Ok(Self {
            jobs,
            rotation: Arc::default(),
        })
    }

    fn submit(&self, job: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
        self.jobs.send(Box::new(job)).map_err(|_| earlier_failure())
    }

    /// Queues `sync`, and sends `signal` once the sync has succeeded. During a segment rotation,
    /// skips `sync` and drops `signal` after the rotation's next step, so that the caller asks
    /// again.
    pub(super) fn submit_sync(&self, sync: Job, signal: oneshot::Sender<()>) -> io::Result<()> {
        let mut rotation = lock(&self.rotation);
        rotation.owes_sync = rotation.steps_left > 0;
        if rotation.owes_sync {
            rotation.waiting = Some(signal);
            return Ok(());
        }
        self.submit(move || sync().map(|()| _ = signal.send(())))
    }

    pub(super) fn submit_rotation(&self, steps: Vec<Job>) -> io::Result<()> {
        lock(&self.rotation).steps_left = steps.len();
        steps.into_iter().try_for_each(|step| {
            let shared = self.rotation.clone();
            self.submit(move || {
                step()?;
                let mut rotation = lock(&shared);
                rotation.steps_left -= 1;
                rotation.waiting = None;
                Ok(())
            })
        })
    }

    pub(super) fn is_rotating(&self) -> bool {
        let rotation = lock(&self.rotation);
        rotation.steps_left > 0 || rotation.owes_sync
    }

    /// Waits until all jobs have succeeded.
    pub(super) fn drain(&self) -> io::Result<()> {
        let (signal, drained) = mpsc::channel();
        self.submit(move || signal.send(()).map_err(io::Error::other))?;
        drained.recv().map_err(|_| earlier_failure())
    }
}

fn earlier_failure() -> io::Error {
    io::Error::other("an earlier sync has failed")
}

fn lock(rotation: &Mutex<Rotation>) -> MutexGuard<'_, Rotation> {
    rotation.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_step_of_a_rotation_defers_a_sync_which_then_precedes_the_next_rotation() {
        let syncer = BackgroundSyncer::start(drop).unwrap();
        let (gates, steps): (Vec<_>, Vec<_>) = (0..3)
            .map(|_| {
                let (gate, opened) = mpsc::channel();
                (
                    gate,
                    Box::new(move || opened.recv().map_err(io::Error::other)) as Job,
                )
            })
            .unzip();
        syncer.submit_rotation(steps).unwrap();
        let request = || {
            let (signal, outcome) = oneshot::channel();
            syncer.submit_sync(Box::new(|| Ok(())), signal).unwrap();
            outcome
        };
        for gate in gates {
            let outcome = request();
            gate.send(()).unwrap();
            assert!(outcome.blocking_recv().is_err() && syncer.is_rotating());
        }
        assert!(request().blocking_recv().is_ok() && !syncer.is_rotating());
    }
}

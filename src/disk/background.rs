//! The thread that syncs the log while the writer goes on appending (ADR 55).
//!
//! Invariants: jobs run in order, and none runs after one has failed. The writer makes no sync of
//! its own while a job is left, because Linux reports a failure to only one of two syncs.

use std::sync::{Arc, mpsc};
use std::{io, thread};

type Job = Box<dyn FnOnce() -> io::Result<()> + Send>;

#[derive(Debug)]
pub(super) struct BackgroundSyncer {
    jobs: mpsc::Sender<Job>,
    /// A change of the segment holds a clone until it is complete.
    rotation: Arc<()>,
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
        Ok(Self { jobs, rotation: Arc::default() })
    }

    pub(super) fn submit(&self, job: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
        self.jobs.send(Box::new(job)).map_err(|_| earlier_failure())
    }

    /// Like [`BackgroundSyncer::submit`], for a change of the segment.
    pub(super) fn submit_rotation(&self, job: impl FnOnce() -> io::Result<()> + Send + 'static) -> io::Result<()> {
        let running = self.rotation.clone();
        self.submit(move || job().map(|()| drop(running)))
    }

    pub(super) fn is_rotating(&self) -> bool {
        Arc::strong_count(&self.rotation) > 1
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

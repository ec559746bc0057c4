//! Runs a measurement that may block forever, such as reading the free space of a hung disk.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;

/// How long the caller waits for a measurement. After that, the gauges keep their previous values.
const PATIENCE: Duration = Duration::from_millis(200);

/// Runs measurements on background threads, one at a time, so that a hung disk blocks at most one
/// thread.
#[derive(Debug, Default)]
pub(super) struct Detached(Arc<Mutex<()>>);

impl Detached {
    /// Runs `measure` on a new thread, and waits a limited time for `measure` to return. This
    /// method avoids the runtime's thread pool, because a hung thread there would block the
    /// runtime's shutdown.
    pub(super) async fn run(&self, measure: impl FnOnce() + Send + 'static) {
        let finished = async {
            let turn = self.0.clone().lock_owned().await;
            // If no thread can be started, the closure is dropped, which releases the lock.
            let _ = thread::Builder::new()
                .name("measure".to_owned())
                .spawn(move || {
                    measure();
                    drop(turn);
                });
            drop(self.0.lock().await);
        };
        let _ = timeout(PATIENCE, finished).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_measurement_that_hangs_blocks_no_caller_and_is_not_repeated_meanwhile() {
        let detached = Detached::default();
        let (release, released) = channel();
        let is_run = async || {
            let (sender, receiver) = channel();
            detached.run(move || sender.send(()).unwrap()).await;
            receiver.recv().is_ok()
        };
        detached.run(move || released.recv().unwrap()).await;
        assert!(!is_run().await);
        release.send(()).unwrap();
        drop(detached.0.lock().await);
        assert!(is_run().await);
    }
}

//! A clock for unit tests that use real sockets.
//!
//! Such a test cannot use the real clock, because a busy machine makes its deadlines pass. A paused
//! tokio clock is no better: it jumps to the next deadline whenever all tasks wait, even if they
//! wait for bytes that are on their way.

use std::pin::pin;
use std::sync::mpsc;
use std::time::Duration;

use tokio::task::spawn_blocking;
use tokio::time::{Instant, advance};

/// After this much real time, tokio resumes auto-advancing the paused clock. The deadlines of the
/// code under test then end a test that would otherwise hang.
const PATIENCE: Duration = Duration::from_secs(60);

/// Stops the runtime's clock, which then moves only with [`tokio::time::advance`].
pub(crate) struct StoppedClock {
    stopped_at: Instant,
    /// Keeps a blocking task running, during which tokio does not advance a paused clock.
    _keep_stopped: mpsc::Sender<()>,
}

impl StoppedClock {
    pub(crate) fn new() -> Self {
        tokio::time::pause();
        let (sender, receiver) = mpsc::channel();
        spawn_blocking(move || receiver.recv_timeout(PATIENCE));
        Self {
            stopped_at: Instant::now(),
            _keep_stopped: sender,
        }
    }

    /// Returns how far the clock has advanced. Zero shows that no deadline has passed.
    pub(crate) fn elapsed(&self) -> Duration {
        self.stopped_at.elapsed()
    }
}

/// Waits until `condition` holds, without advancing the clock.
pub(crate) async fn wait_until(condition: impl Fn() -> bool) {
    for _ in 0..PATIENCE.as_millis() {
        if condition() {
            return;
        }
        wait_in_real_time(Duration::from_millis(1)).await;
    }
    panic!("the condition never held");
}

/// Advances the stopped clock by `step` repeatedly until `event` completes. Use it if the code
/// under test starts a sleep of `step` at a moment that the test cannot observe.
///
/// The real time between two advances doubles, so even a very slow machine takes only a few steps.
pub(crate) async fn advance_until<T>(step: Duration, event: impl Future<Output = T>) -> T {
    let mut event = pin!(event);
    let mut interval = Duration::from_millis(10);
    while interval < PATIENCE {
        tokio::select! {
            biased;
            output = &mut event => return output,
            () = wait_in_real_time(interval) => advance(step).await,
        }
        interval *= 2;
    }
    panic!("the event never happened");
}

async fn wait_in_real_time(duration: Duration) {
    let (_cancel_on_drop, receiver) = mpsc::channel::<()>();
    let waited = spawn_blocking(move || receiver.recv_timeout(duration).is_err());
    waited.await.unwrap();
}

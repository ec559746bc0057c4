//! Waits for conditions, each with a deadline. No other test module sleeps.

use std::fmt::Debug;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The deadline for events that have no time limit in the contract. It is long enough for a busy
/// machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);

#[expect(
    clippy::disallowed_methods,
    reason = "replica processes run in real time"
)]
pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Sleeps. Use it only where the contract states a wait, or to show that nothing happens.
#[expect(
    clippy::disallowed_methods,
    reason = "replica processes run in real time"
)]
pub(crate) fn sleep(duration: Duration) {
    std::thread::sleep(duration);
}

/// Sleeps for one polling interval.
pub(crate) fn pause() {
    sleep(POLL_INTERVAL);
}

/// Repeats `attempt` until it succeeds. After `timeout`, panics with the last error.
#[track_caller]
pub(crate) fn eventually<T, E: Debug>(
    timeout: Duration,
    what: &str,
    mut attempt: impl FnMut() -> Result<T, E>,
) -> T {
    let start = now();
    loop {
        match attempt() {
            Ok(result) => return result,
            Err(last) if start.elapsed() >= timeout => {
                panic!("not within {timeout:?}: {what}; last seen: {last:?}")
            }
            Err(_) => pause(),
        }
    }
}

/// Polls until `condition` holds. Panics after `timeout`.
#[track_caller]
pub(crate) fn until(timeout: Duration, what: &str, mut condition: impl FnMut() -> bool) {
    eventually(timeout, what, || if condition() { Ok(()) } else { Err(()) });
}

/// Repeats the assertions in `check` until `span` has passed since `start`, and at least once.
pub(crate) fn always(start: Instant, span: Duration, mut check: impl FnMut()) {
    check();
    while start.elapsed() < span {
        pause();
        check();
    }
}

/// Sets its flag when it is dropped. Threads that run until the flag is set then also end if the
/// test panics.
#[derive(Debug)]
pub(crate) struct SetOnDrop<'a>(pub(crate) &'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

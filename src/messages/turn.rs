//! Measures an actor's *turn*: the time from when it gets the thread until it gives it back.
//!
//! A turn consists of steps: the messages that were waiting, and any timers. No other actor and no
//! link runs meanwhile, so the longest turn bounds the latency of every client.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

/// The name of the work in a turn that no message has caused.
const UNNAMED: &str = "a timer";

#[derive(Debug, Clone, Copy)]
struct Steps {
    current: &'static str,
    began: Instant,
    longest: &'static str,
    longest_duration: Duration,
}

impl Steps {
    fn end_current(&mut self, now: Instant) {
        let duration = now.saturating_duration_since(self.began);
        if duration >= self.longest_duration {
            self.longest = self.current;
            self.longest_duration = duration;
        }
        self.began = now;
    }
}

thread_local! {
    /// `None` outside a measured turn.
    static STEPS: Cell<Option<Steps>> = const { Cell::new(None) };
}

/// Tells the turn in progress, if there is one, that its next step begins. `name` is the path of a
/// message's type, or the name of a job.
pub fn begin_step(name: &'static str) {
    if let Some(mut steps) = STEPS.get() {
        // Messages come first in a turn, so the first step began with it.
        if steps.current != UNNAMED {
            steps.end_current(Instant::now());
        }
        steps.current = name;
        STEPS.set(Some(steps));
    }
}

/// Runs a turn that begins at `began`. Returns its result, the name of its longest step, and its
/// end.
pub fn measure<T>(began: Instant, turn: impl FnOnce() -> T) -> (T, &'static str, Instant) {
    STEPS.set(Some(Steps {
        current: UNNAMED,
        began,
        longest: UNNAMED,
        longest_duration: Duration::ZERO,
    }));
    let result = turn();
    let ended = Instant::now();
    let longest = STEPS.take().map_or(UNNAMED, |mut steps| {
        steps.end_current(ended);
        steps.longest
    });
    (result, longest, ended)
}

/// Waits until the thread has polled its sockets and `ms` milliseconds have passed. The wait runs
/// in a separate task, because a message to the actor would end a yield within the actor's task
/// early.
pub(crate) async fn pause(ms: u64) {
    let task = actix_rt::spawn(async move {
        if ms == 0 {
            tokio::task::yield_now().await;
        } else {
            tokio::time::sleep(Duration::from_millis(ms)).await;
        }
    });
    // The task fails only if the runtime is ending.
    let _ = task.await;
}

//! Measures an actor's *turn*: the time from when it gets the thread until it gives it back.
//!
//! A turn consists of steps: the messages that were waiting, and any timers. No other actor and no
//! link runs meanwhile, so a long turn delays every client.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

/// The label for an actor's work that no message has caused. The warning about a slow actor may
/// show it.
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
    /// The timing of the actor that is running on this thread. `None` outside a call of `measure`.
    static STEPS: Cell<Option<Steps>> = const { Cell::new(None) };
}

/// Marks the start of a step (one message or background job) in the running actor, so that
/// `measure` can name the longest step. `name` is the path of the message's type, or the job's
/// name.
pub fn begin_step(name: &'static str) {
    if let Some(mut steps) = STEPS.get() {
        // The first step keeps the start time that `measure` has set, because an actor handles its
        // messages before anything else.
        if steps.current != UNNAMED {
            steps.end_current(Instant::now());
        }
        steps.current = name;
        STEPS.set(Some(steps));
    }
}

/// Runs `turn`, one uninterrupted run of an actor. `began` is the turn's start time. Returns the
/// turn's result, the name of its longest step (a message or job), and the time at which the turn
/// ended.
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

/// Yields until the thread has polled its sockets and `ms` milliseconds have passed. The wait runs
/// in a separate task. In the actor's own task, any incoming message would end the yield early.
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

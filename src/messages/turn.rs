//! Measures an actor's *turn*: the time from when it gets the thread until it gives it back.
//!
//! A turn consists of steps: the messages that were waiting, and any timers. No other actor and no
//! link runs meanwhile, so the longest turn bounds the latency of every client.

use std::cell::Cell;
use std::time::Duration;

use tokio::time::Instant;

/// The name of the work in a turn that no message has caused.
const UNNAMED: &str = "a timer";

/// A step, or a whole turn with the name of its longest step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Measured {
    /// The path of a message's type, or the name of a job.
    pub name: &'static str,
    /// The wall time that it took.
    pub duration: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Steps {
    current: &'static str,
    began: Instant,
    longest: Measured,
}

impl Steps {
    fn end_current(&mut self, now: Instant) {
        let duration = now.saturating_duration_since(self.began);
        if duration >= self.longest.duration {
            let name = self.current;
            self.longest = Measured { name, duration };
        }
        self.began = now;
    }
}

thread_local! {
    /// `None` outside a measured turn.
    static STEPS: Cell<Option<Steps>> = const { Cell::new(None) };
}

/// Tells the turn in progress, if there is one, that its next step begins.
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

/// Runs a turn. Returns its result, its duration with its longest step, and its end.
pub fn measure<T>(turn: impl FnOnce() -> T) -> (T, Measured, Instant) {
    let began = Instant::now();
    let mut measured = Measured {
        name: UNNAMED,
        duration: Duration::ZERO,
    };
    STEPS.set(Some(Steps {
        current: UNNAMED,
        began,
        longest: measured,
    }));
    let result = turn();
    let ended = Instant::now();
    if let Some(mut steps) = STEPS.take() {
        steps.end_current(ended);
        measured.name = steps.longest.name;
    }
    measured.duration = ended.saturating_duration_since(began);
    (result, measured, ended)
}

//! Shows the progress of a benchmark run on standard error.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use tokio::time::{Instant, Interval, MissedTickBehavior};

use crate::prose::pluralize;
use crate::tools::bench::{Phase, Settings};

const UPDATE_INTERVAL: Duration = Duration::from_millis(250);

/// The time between progress lines if standard error is not a terminal. A change of phase also
/// prints a line.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The benchmark's progress display on standard error. On a terminal, the display is one line that
/// is rewritten in place, and erased when this value is dropped.
#[derive(Debug)]
pub(super) struct ProgressLine<'a> {
    settings: &'a Settings,
    is_terminal: bool,
    ticks: Interval,
    /// The phase that was last shown, and when it was first shown.
    phase: (Phase, Instant),
    logged_at: Instant,
    /// The number of characters on the terminal's current line.
    width: usize,
}

impl<'a> ProgressLine<'a> {
    pub(super) fn new(settings: &'a Settings) -> Self {
        let now = Instant::now();
        let mut ticks = tokio::time::interval_at(now + UPDATE_INTERVAL, UPDATE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            settings,
            is_terminal: io::stderr().is_terminal(),
            ticks,
            phase: (Phase::Connect, now),
            logged_at: now,
            width: 0,
        }
    }

    /// Waits until the next update is due.
    pub(super) async fn tick(&mut self) {
        self.ticks.tick().await;
    }

    pub(super) fn show(&mut self, phase: Phase, requests: u64) {
        let is_new = phase != self.phase.0;
        if is_new {
            self.phase = (phase, Instant::now());
        }
        let text = self.describe(requests);
        if self.is_terminal {
            self.width = self.width.max(text.len());
            let _ = write!(io::stderr(), "\r{text:0$}", self.width);
        } else if is_new || self.logged_at.elapsed() >= LOG_INTERVAL {
            self.logged_at = Instant::now();
            let _ = writeln!(io::stderr(), "{text}");
        }
    }

    /// Erases the line, so that a message can take its place.
    pub(super) fn clear(&mut self) {
        if self.width > 0 {
            // The terminal may have echoed `^C` after the text.
            let _ = write!(io::stderr(), "\r{:1$}\r", "", self.width + 2);
            self.width = 0;
        }
    }

    fn describe(&self, requests: u64) -> String {
        let settings = self.settings;
        let seconds = self.phase.1.elapsed().as_secs();
        let timed = |name: &str, length: Duration| {
            let requests = pluralize(requests, "request");
            format!(
                "{name}: {seconds} of {} s, {requests}",
                length.as_secs_f64()
            )
        };
        match self.phase.0 {
            Phase::Connect => "connecting".to_owned(),
            Phase::Fill => format!("filling: {requests} of {} keys", settings.keys),
            Phase::WarmUp => timed("warming up", settings.warmup),
            Phase::Measure => timed("measuring", settings.duration),
            Phase::CleanUp => format!("cleaning up: {}", pluralize(requests, "delete")),
        }
    }
}

impl Drop for ProgressLine<'_> {
    fn drop(&mut self) {
        self.clear();
    }
}

//! Progress lines for the stages before the first write, which a count of keys would misrepresent.

use std::time::Duration;

use tokio::time::Instant;

use crate::terminal::progress::KeyCounter;

const INTERVAL: Duration = Duration::from_secs(5);

/// Holds the time of the last line, or of the start. A short stage prints nothing.
pub(super) struct Ticker(Instant);

impl Ticker {
    pub(super) fn start() -> Self {
        Self(Instant::now())
    }

    /// Prints `line` to standard error if one is due.
    pub(super) fn tick(&mut self, line: impl FnOnce() -> String) {
        if self.0.elapsed() >= INTERVAL {
            self.0 = Instant::now();
            KeyCounter::overwrite(&line());
        }
    }
}

//! Prints periodic progress lines for work whose progress cannot be shown as a count of keys, such
//! as the work on one very large key.

use std::time::Duration;

use tokio::time::Instant;

use super::progress::KeyCounter;

const INTERVAL: Duration = Duration::from_secs(5);

/// A rate limiter that allows one progress line per `INTERVAL`, so that a short task prints none.
/// The field is the time of the last line, or the start time if no line has been printed.
pub(crate) struct Ticker(Instant);

impl Ticker {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    /// Prints `line` to standard error, if a full interval has passed since the last line or the
    /// start.
    pub(crate) fn tick(&mut self, line: impl FnOnce() -> String) {
        if self.0.elapsed() >= INTERVAL {
            self.0 = Instant::now();
            KeyCounter::overwrite(&line());
        }
    }
}

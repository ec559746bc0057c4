//! Progress lines for work that a count of keys would misrepresent, such as the work on one very
//! large key.

use std::time::Duration;

use tokio::time::Instant;

use super::progress::KeyCounter;

const INTERVAL: Duration = Duration::from_secs(5);

/// Limits progress lines to one in each interval, so that a short stage of work prints none. Holds
/// the time of the last line, or of the start.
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

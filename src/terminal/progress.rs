//! Progress messages for commands that move many keys.

use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use tokio::time::Instant;

use super::eprint_line;

/// The time between two updates of the count on a terminal.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// If standard error is not a terminal, progress is printed after this time or after `LOG_KEYS`
/// more keys. A small job therefore prints no progress.
const LOG_INTERVAL: Duration = Duration::from_secs(10);
const LOG_KEYS: u64 = 100_000;

/// Shows on standard error how many keys a command has processed so far.
#[derive(Debug)]
pub(crate) struct KeyCounter {
    is_terminal: bool,
    /// The count that was last shown, and when. Initially zero and the start time.
    shown: (u64, Instant),
}

impl Default for KeyCounter {
    fn default() -> Self {
        Self {
            is_terminal: io::stderr().is_terminal(),
            shown: (0, Instant::now()),
        }
    }
}

impl KeyCounter {
    /// Shows `keys` if an update is due. On a terminal, the new count replaces the previous count.
    /// Elsewhere, each count is a line of its own.
    pub(crate) fn update(&mut self, keys: u64) {
        if let Some(text) = self.due_text(keys) {
            let _ = io::stderr().write_all(text.as_bytes());
        }
    }

    fn due_text(&mut self, keys: u64) -> Option<String> {
        let shown = self.shown.0;
        let elapsed = self.shown.1.elapsed();
        let noun = if keys == 1 { "key" } else { "keys" };
        let text = if self.is_terminal {
            let is_first = shown == 0 && keys > 0;
            (is_first || elapsed >= UPDATE_INTERVAL).then(|| format!("\r{keys} {noun} "))
        } else {
            let is_due = elapsed >= LOG_INTERVAL || keys >= shown + LOG_KEYS;
            is_due.then(|| format!("{keys} {noun} so far\n"))
        }?;
        self.shown = (keys, Instant::now());
        Some(text)
    }

    /// Prints a line to standard error. On a terminal, the line overwrites the running count of
    /// keys.
    pub(crate) fn overwrite(line: &str) {
        let carriage_return = if io::stderr().is_terminal() { "\r" } else { "" };
        eprint_line(&format!("{carriage_return}{line}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_log_gets_a_line_after_many_keys_or_a_long_time() {
        let mut counter = KeyCounter {
            is_terminal: false,
            ..KeyCounter::default()
        };
        let lines = (1..=250_000).filter_map(|keys| counter.due_text(keys));
        let expected = "100000 keys so far\n200000 keys so far\n";
        assert_eq!(lines.collect::<String>(), expected);
        tokio::time::advance(LOG_INTERVAL).await;
        assert_eq!(counter.due_text(250_001).unwrap(), "250001 keys so far\n");
    }
}

//! Logs the progress of a long pass over the write-ahead log.

use std::time::Duration;

use tokio::time::Instant;

/// The time between two progress lines. A pass that ends sooner logs nothing.
const LINE_EVERY: Duration = Duration::from_secs(2);

/// Counts the bytes that one pass over the log has read.
#[derive(Debug)]
pub(super) struct Progress {
    /// The name of the pass, such as "replaying".
    activity: &'static str,
    read_bytes: u64,
    total_bytes: u64,
    logged_at: Instant,
}

impl Progress {
    pub(super) fn start(activity: &'static str, total_bytes: u64) -> Self {
        Self {
            activity,
            read_bytes: 0,
            total_bytes,
            logged_at: Instant::now(),
        }
    }

    /// Counts `bytes` as read, and logs a line if one is due.
    pub(super) fn advance(&mut self, bytes: usize) {
        if let Some(line) = self.line_after(bytes, Instant::now()) {
            log::info!("{line}");
        }
    }

    fn line_after(&mut self, bytes: usize, now: Instant) -> Option<String> {
        self.read_bytes += bytes as u64;
        if now - self.logged_at < LINE_EVERY {
            return None;
        }
        self.logged_at = now;
        let activity = self.activity;
        let read = self.read_bytes;
        let total = self.total_bytes;
        let percent = 100 * read / total.max(1);
        Some(format!(
            "{activity} the log: {read} of {total} bytes ({percent}%)"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_pass_logs_its_bytes_at_intervals() {
        let mut progress = Progress::start("replaying", 400);
        let due = progress.logged_at + LINE_EVERY;
        assert_eq!(progress.line_after(50, progress.logged_at), None);
        let line = progress.line_after(50, due).unwrap();
        assert_eq!(line, "replaying the log: 100 of 400 bytes (25%)");
        assert_eq!(progress.line_after(50, due), None);
    }
}

//! Paces and limits the waits of an export.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::terminal::progress::KeyCounter;
use crate::tools::admin::STALL_TIMEOUT;

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A shorter wait is normal while clients write, and is not worth a message.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// One wait for the cluster, which ends after [`STALL_TIMEOUT`].
pub(super) struct Patience {
    since: Instant,
    /// False once the user has been told, or if the message would land in the data.
    owes_notice: bool,
}

impl Patience {
    pub(super) fn new(is_quiet: bool) -> Self {
        Self {
            since: Instant::now(),
            owes_notice: !is_quiet,
        }
    }

    /// Pauses before the next attempt. Returns `reason` as the error once the time is up.
    pub(super) async fn wait<E: Display>(&mut self, reason: E) -> Result<(), E> {
        let waited = self.since.elapsed();
        if waited >= STALL_TIMEOUT {
            return Err(reason);
        }
        if waited >= NOTICE_AFTER && std::mem::take(&mut self.owes_notice) {
            KeyCounter::overwrite(&format!("waiting up to {STALL_TIMEOUT:?}: {reason}"));
        }
        sleep(RETRY_INTERVAL).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_with_its_reason_after_the_stall_timeout() {
        let start = Instant::now();
        let mut patience = Patience::new(true);
        let reason = loop {
            if let Err(reason) = patience.wait("behind").await {
                break reason;
            }
        };
        assert_eq!((reason, start.elapsed()), ("behind", STALL_TIMEOUT));
    }
}

//! The pace and the deadline of all retries of the import and the export.
//!
//! A caller tells transient failures from fatal ones, and a [`Patience`] decides whether and when
//! another attempt follows. A failure that has used up its time is final: no outer step retries it.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::endpoint::Endpoint;
use super::error::{AdminError, RequestError};
use crate::terminal::progress::KeyCounter;
use crate::terminal::ticker::Ticker;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The time for which the import retries a request. The client's own limit for a replica without
/// progress is longer.
const REQUEST_TIME: Duration = Duration::from_secs(30);

/// A shorter wait is normal while clients write, and is not worth a message.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// The reason why an attempt has no result.
pub(crate) enum AttemptError<E = String> {
    /// A repetition may succeed. Writes may have been applied.
    Transient(E),
    Fatal(E),
}

impl AttemptError {
    /// Classifies a request to `node` that has no response. Only a denial is fatal.
    pub(crate) fn of_request(node: &Endpoint, error: RequestError) -> Self {
        match error {
            RequestError::Denied(_) => Self::Fatal(AdminError::at(node, error).to_string()),
            _ => Self::Transient(format!("no response from {node}: {error}")),
        }
    }
}

/// The messages that the user has yet to get about a wait.
enum Notice {
    Never,
    Once,
    Regular(Ticker),
}

/// The time that one step may spend on attempts.
pub(crate) struct Patience {
    limit: Duration,
    /// `None` if the time begins with the next failure.
    since: Option<Instant>,
    notice: Notice,
}

impl Patience {
    /// Returns a silent wait that begins now.
    pub(crate) fn up_to(limit: Duration) -> Self {
        Self {
            limit,
            since: Some(Instant::now()),
            notice: Notice::Never,
        }
    }

    /// Returns a silent wait that begins with the first failure, however long that attempt takes.
    pub(crate) fn after_failure(limit: Duration) -> Self {
        Self {
            since: None,
            ..Self::up_to(limit)
        }
    }

    /// For a request of the import of a file. Many run at once, so none prints its failures.
    pub(crate) fn for_request() -> Self {
        Self::up_to(REQUEST_TIME)
    }

    /// For a step of the copy of a Redis, of which one attempt may write a key of any size.
    pub(crate) fn for_step() -> Self {
        Self {
            notice: Notice::Regular(Ticker::start()),
            ..Self::after_failure(REQUEST_TIME)
        }
    }

    /// Tells the user once why the wait goes on, and for how long at most.
    pub(crate) fn announced(self) -> Self {
        Self {
            notice: Notice::Once,
            ..self
        }
    }

    /// Grants the whole time again, after progress.
    pub(crate) fn renew(&mut self) {
        self.since = Some(Instant::now());
    }

    pub(crate) fn has_time(&self) -> bool {
        self.since.is_none_or(|it| it.elapsed() < self.limit)
    }

    /// Repeats `attempt` until it succeeds, fails for good, or has used up the time.
    pub(crate) async fn retry<T, E: Display>(
        &mut self,
        mut attempt: impl AsyncFnMut() -> Result<T, AttemptError<E>>,
    ) -> Result<T, E> {
        loop {
            match attempt().await {
                Ok(result) => return Ok(result),
                Err(AttemptError::Transient(reason)) => self.wait(reason).await?,
                Err(AttemptError::Fatal(reason)) => return Err(reason),
            }
        }
    }

    /// Pauses before the next attempt, for a step whose attempts differ. Returns `reason` as the
    /// error once the time is up.
    pub(crate) async fn wait<E: Display>(&mut self, reason: E) -> Result<(), E> {
        let waited = self.since.get_or_insert_with(Instant::now).elapsed();
        if !self.has_time() {
            return Err(reason);
        }
        match &mut self.notice {
            Notice::Once if waited >= NOTICE_AFTER => {
                KeyCounter::overwrite(&format!("waiting up to {:?}: {reason}", self.limit));
                self.notice = Notice::Never;
            }
            Notice::Regular(ticker) => ticker.tick(|| format!("trying again: {reason}")),
            Notice::Once | Notice::Never => {}
        }
        Self::pause().await;
        Ok(())
    }

    /// Pauses between two polls of a wait without a deadline.
    pub(crate) async fn pause() {
        sleep(RETRY_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::admin::STALL_TIMEOUT;

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_with_its_reason_after_the_stall_timeout() {
        let start = Instant::now();
        let mut patience = Patience::up_to(STALL_TIMEOUT);
        let reason = loop {
            if let Err(reason) = patience.wait("behind").await {
                break reason;
            }
        };
        assert_eq!((reason, start.elapsed()), ("behind", STALL_TIMEOUT));
    }

    #[tokio::test(start_paused = true)]
    async fn a_fatal_failure_ends_the_retries() {
        let mut results = vec![
            Ok(()),
            Err(AttemptError::Fatal("denied")),
            Err(AttemptError::Transient("busy")),
        ];
        let attempt = async || results.pop().unwrap();
        assert_eq!(Patience::for_request().retry(attempt).await, Err("denied"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_first_attempt_uses_up_the_time_of_a_request_but_not_of_a_step() {
        let mut request = Patience::for_request();
        let mut step = Patience::for_step();
        sleep(STALL_TIMEOUT).await;
        assert_eq!(request.wait("stalled").await, Err("stalled"));
        assert_eq!(step.wait("stalled").await, Ok(()));
        request.renew();
        assert!(request.has_time());
    }
}

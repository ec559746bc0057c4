//! The retry policy of the import and the export: the pause between attempts, and the time limit.
//!
//! The caller classifies each failure as transient or fatal, and a [`Patience`] decides whether and
//! when another attempt follows. Once the time limit has passed, the failure is final: no enclosing
//! operation retries it.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::endpoint::Endpoint;
use super::error::{AdminError, RequestError};
use crate::terminal::progress::KeyCounter;
use crate::terminal::ticker::Ticker;

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The time for which the import retries a request. This time is shorter than `STALL_TIMEOUT`,
/// after which the client gives up on a replica that makes no progress.
const REQUEST_TIME: Duration = Duration::from_secs(30);

/// The user is told of a wait only after this time, because shorter waits are normal while clients
/// write.
const NOTICE_AFTER: Duration = Duration::from_secs(1);

/// The failure of one attempt, classified by whether a retry may succeed.
pub(crate) enum AttemptError<E = String> {
    /// A retry may succeed. The failed attempt may have applied some writes.
    Transient(E),
    Fatal(E),
}

impl AttemptError {
    /// Classifies the `error` of a request to `node`. Refused credentials are fatal, and all other
    /// errors are transient.
    pub(crate) fn of_request(node: &Endpoint, error: RequestError) -> Self {
        match error {
            RequestError::Denied(_) => Self::Fatal(AdminError::at(node, error).to_string()),
            _ => Self::Transient(format!("no response from {node}: {error}")),
        }
    }
}

/// How often a retry policy prints the reason why the command is waiting.
enum Notice {
    Never,
    Once,
    Regular(Ticker),
}

/// A retry policy with a time limit. It pauses between the attempts of one operation, and gives up
/// once the limit has passed.
pub(crate) struct Patience {
    limit: Duration,
    /// The instant from which `limit` counts. `None` if `limit` counts from the next failure.
    since: Option<Instant>,
    notice: Notice,
}

impl Patience {
    /// Returns a policy that retries for `limit` from now, and prints nothing.
    pub(crate) fn up_to(limit: Duration) -> Self {
        Self {
            limit,
            since: Some(Instant::now()),
            notice: Notice::Never,
        }
    }

    /// Returns a policy that retries for `limit` from the first failure, however long the first
    /// attempt takes. The policy prints nothing.
    pub(crate) fn after_failure(limit: Duration) -> Self {
        Self {
            since: None,
            ..Self::up_to(limit)
        }
    }

    /// Returns the retry policy for one request of a file import. The policy prints no failures,
    /// because many such requests run at once.
    pub(crate) fn for_request() -> Self {
        Self::up_to(REQUEST_TIME)
    }

    /// Returns the retry policy for one step of copying a live Redis. The time limit counts from
    /// the first failure, because one attempt may write a key of any size. The policy prints
    /// failures regularly.
    pub(crate) fn for_step() -> Self {
        Self {
            notice: Notice::Regular(Ticker::start()),
            ..Self::after_failure(REQUEST_TIME)
        }
    }

    /// Makes the policy tell the user once why the command is waiting, and for how long at most.
    pub(crate) fn announced(self) -> Self {
        Self {
            notice: Notice::Once,
            ..self
        }
    }

    /// Restarts the time limit. Callers do so when their operation has made progress.
    pub(crate) fn renew(&mut self) {
        self.since = Some(Instant::now());
    }

    pub(crate) fn has_time(&self) -> bool {
        self.since.is_none_or(|it| it.elapsed() < self.limit)
    }

    /// Repeats `attempt` until it succeeds, returns a fatal error, or fails after the time limit
    /// has passed.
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

    /// Pauses before the next attempt, for a caller that runs its own retry loop. Returns `reason`
    /// as the error once the time limit has passed.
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

    /// Sleeps for one retry interval, for a caller that polls without a time limit.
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

//! Decides which refusals the Redis port retries, and for how long.
//!
//! Applications expect no transient errors from Redis, and most Redis clients do not retry.
//!
//! [`until_served`] is the only loop that repeats a request. Each attempt goes to the shard's
//! serving owner of that moment.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::core::request::ClientRefusal::{
    Evicting, LongSpan, Moved, Overloaded, Paused, Starting, UnmetDependencies,
};
use crate::service::error::ServiceError;

/// How long one attempt of a request waits for its causal dependencies. The next attempt may be
/// able to skip the missing writes.
pub(super) const ATTEMPT_WAIT_MS: u64 = 250;

/// The time from a request's first refusal to its last attempt. Three attempts wait for
/// dependencies outside this time, so a request waits 3 s in total.
const RETRY_TIME: Duration = Duration::from_millis(3_000 - 3 * ATTEMPT_WAIT_MS);

/// The time from the first refusal to the last attempt, if the node is overloaded or is evicting
/// keys. Evicting tiny entries frees space only once their tombstones are collected.
const ROOM_TIME: Duration = Duration::from_secs(9);

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(25);

/// The reason why an attempt has no result.
#[derive(Debug)]
pub(super) enum AttemptFailure {
    /// Retried if the error [is transient](is_transient).
    Error(ServiceError),
    /// The shard has an owner that is up, but none that serves yet. The request is retried for
    /// `RETRY_TIME`.
    OwnersStarting,
    /// The request has stopped waiting for some missing writes. The next attempt skips those
    /// writes, and therefore starts at once, even if the time for retries is up.
    WritesGivenUp,
    /// A long-running Redis transaction or script blocks the request. The wait does not count
    /// towards the time for retries.
    LongSpan {
        /// True if the request is not retried here. The caller then waits for the transaction or
        /// script to end, and restarts the whole command.
        is_final: bool,
    },
}

impl From<ServiceError> for AttemptFailure {
    fn from(error: ServiceError) -> Self {
        Self::Error(error)
    }
}

/// Repeats `attempt` until it succeeds, fails for good, or has used up its time.
pub(super) async fn until_served<T, E: Into<AttemptFailure>>(
    mut attempt: impl AsyncFnMut(&Retries) -> Result<T, E>,
) -> Result<T, ServiceError> {
    let mut retries = Retries::default();
    loop {
        let (patience, error) = match attempt(&retries).await.map_err(Into::into) {
            Ok(result) => return Ok(result),
            Err(AttemptFailure::WritesGivenUp) => continue,
            Err(AttemptFailure::LongSpan { is_final: true }) => return Err(LongSpan.into()),
            Err(AttemptFailure::LongSpan { is_final: false }) => {
                retries = Retries::default();
                sleep(PAUSE_MAX).await;
                continue;
            }
            Err(AttemptFailure::OwnersStarting) => {
                (Some(RETRY_TIME), ServiceError::NoOwnerAvailable)
            }
            Err(AttemptFailure::Error(error)) => (patience(&error), error),
        };
        match patience {
            Some(patience) if retries.pause(patience).await => {}
            _ => return Err(error),
        }
    }
}

/// The retry state of one request: when it was first refused, and whether this is its last attempt.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// The time of the first refusal, if there has been one.
    refused_at: Option<Instant>,
    is_last: bool,
}

impl Retries {
    pub(super) fn is_first(&self) -> bool {
        self.refused_at.is_none()
    }

    /// True if the time for retries is used up, so the current attempt is the last.
    pub(super) fn is_last(&self) -> bool {
        self.is_last
    }

    /// Pauses before the next attempt. Returns false if no attempt is left, because `patience` has
    /// passed since the first refusal.
    async fn pause(&mut self, patience: Duration) -> bool {
        match self.refused_at.map(|it| it.elapsed()) {
            None => self.refused_at = Some(Instant::now()),
            Some(waited) if waited < patience => sleep(waited.clamp(PAUSE_MIN, PAUSE_MAX)).await,
            Some(_) if self.is_last => return false,
            Some(_) => self.is_last = true,
        }
        true
    }
}

pub(super) fn is_transient(error: &ServiceError) -> bool {
    patience(error).is_some()
}

fn patience(error: &ServiceError) -> Option<Duration> {
    match error {
        ServiceError::Refused(Overloaded | Evicting | LongSpan) => Some(ROOM_TIME),
        ServiceError::Refused(UnmetDependencies { .. } | Starting | Moved | Paused)
        | ServiceError::NoSnapshot => Some(RETRY_TIME),
        _ => None,
    }
}

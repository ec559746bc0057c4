//! Decides which refusals a shared client waits out, and for how long.
//!
//! Applications expect no transient errors from Redis, and most of its clients retry none.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::core::request::ClientRefusal::{
    Evicting, Moved, Overloaded, Paused, Starting, UnmetDependencies,
};
use crate::service::error::ServiceError;

/// The wait of one attempt for its dependencies. The next attempt may be able to waive them.
pub(super) const ATTEMPT_WAIT_MS: u64 = 250;

/// The time from the first refusal to the last attempt. With three attempts, a request waits 3 s.
const RETRY_TIME: Duration = Duration::from_millis(3_000 - 3 * ATTEMPT_WAIT_MS);

/// The same for a lack of room. Evicting tiny entries frees it only once their tombstones are
/// collected.
const ROOM_TIME: Duration = Duration::from_secs(9);

const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(25);

/// The attempts of one request.
#[derive(Debug, Default)]
pub(super) struct Retries {
    /// `None` until the first refusal.
    refused_at: Option<Instant>,
    is_last: bool,
}

impl Retries {
    pub(super) fn is_first(&self) -> bool {
        self.refused_at.is_none()
    }

    /// True once the time is used up.
    pub(super) fn is_last(&self) -> bool {
        self.is_last
    }

    /// Waits for the next attempt, or returns `error` if there is none.
    pub(super) async fn pause(&mut self, error: ServiceError) -> Result<(), ServiceError> {
        let Some(patience) = patience(&error) else {
            return Err(error);
        };
        match self.refused_at.map(|it| it.elapsed()) {
            None => self.refused_at = Some(Instant::now()),
            Some(waited) if waited < patience => sleep(waited.clamp(PAUSE_MIN, PAUSE_MAX)).await,
            Some(_) if self.is_last => return Err(error),
            Some(_) => self.is_last = true,
        }
        Ok(())
    }
}

pub(super) fn is_transient(error: &ServiceError) -> bool {
    patience(error).is_some()
}

fn patience(error: &ServiceError) -> Option<Duration> {
    match error {
        ServiceError::Refused(Overloaded | Evicting) => Some(ROOM_TIME),
        ServiceError::Refused(UnmetDependencies { .. } | Starting | Moved | Paused)
        | ServiceError::NoSnapshot => Some(RETRY_TIME),
        _ => None,
    }
}

//! The timeout of a call (an HTTP request to a peer): how long the call may go without progress.
//!
//! The timeout follows the measured round-trip time to the peer, and can change while a call runs.
//! That matters for a new connection, whose only measurement comes from its handshake. A pause or a
//! partition can inflate that measurement to seconds. The first repair starts before the next
//! measurement, and would otherwise keep a timeout of up to 40 s.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::CallError;

/// The timeout of one call.
#[derive(Debug, Clone)]
pub enum CallTimeout {
    /// The timeout does not change.
    Fixed(Duration),
    /// The timeout is the channel's latest value. A change also applies to a call in progress.
    Following(watch::Receiver<Duration>),
}

impl From<Duration> for CallTimeout {
    fn from(timeout: Duration) -> Self {
        Self::Fixed(timeout)
    }
}

impl CallTimeout {
    /// Returns the timeout as it is now.
    pub fn current(&self) -> Duration {
        match self {
            Self::Fixed(timeout) => *timeout,
            Self::Following(timeout) => *timeout.borrow(),
        }
    }

    /// Runs `work`, and gives up once the timeout has passed since `last_progress`. The time that
    /// `last_progress` returns may be in the future.
    ///
    /// # Errors
    /// [`CallError::TimedOut`], or the error of `work`.
    pub async fn watch<T>(
        mut self,
        last_progress: impl Fn() -> Instant,
        work: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let stalled = async {
            while last_progress() + self.current() > Instant::now() {
                // During an upload `last_progress` may be in the future, and it jumps back when the
                // response starts. Count from the present at the latest, so that the next check is
                // not late after such a jump.
                let check = last_progress().min(Instant::now()) + self.current();
                let _ = timeout_at(check, self.changed()).await;
            }
            self.current()
        };
        tokio::select! {
            biased;
            result = work => result,
            timeout = stalled => Err(CallError::TimedOut(timeout)),
        }
    }

    async fn changed(&mut self) {
        if let Self::Following(timeout) = self
            && timeout.changed().await.is_ok()
        {
            return;
        }
        pending::<()>().await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_in_progress_follows_its_timeout() {
        for (changed_s, ends_s) in [(1, 3), (5, 5), (20, 20)] {
            let (sender, receiver) = watch::channel(Duration::from_secs(10));
            let start = Instant::now();
            let changed = Duration::from_secs(changed_s);
            let work = async {
                sleep(Duration::from_secs(3)).await;
                sender.send_replace(changed);
                pending::<Result<(), _>>().await
            };
            let result = CallTimeout::Following(receiver).watch(|| start, work).await;
            assert_eq!(result, Err(CallError::TimedOut(changed)));
            assert_eq!(start.elapsed().as_secs(), ends_s);
        }
    }
}

//! Lets SCRIPT KILL end the running scripts.
//!
//! As in Redis, the command ends only a script that has run for 5 s, and waits until the script has
//! run that long. This is also the longest time for which a script's writes stay one atomic batch
//! (its span). A script that finishes within that time is therefore never left half applied.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::core::redis::span::{LONG_SPAN_US, SPAN_MAX_US};

const KILLABLE_AGE: Duration = Duration::from_micros(SPAN_MAX_US);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The kill flags that are shared by all scripts which have started between two SCRIPT KILL
/// commands.
#[derive(Debug, Default)]
struct Generation {
    is_doomed: AtomicBool,
    /// True once one of these scripts has ended after the kill, and was old enough to be killed.
    has_victim: AtomicBool,
}

#[derive(Debug, Default)]
pub(crate) struct ScriptKills(Mutex<Arc<Generation>>);

impl ScriptKills {
    /// Counts a script as running until the result is dropped.
    pub(crate) fn register(&self) -> RunningScript {
        RunningScript {
            generation: self.latest().clone(),
            began_at: Instant::now(),
        }
    }

    /// Tells the running scripts to end, and waits until they have ended. Returns false if all of
    /// them have ended before they could be killed.
    pub(crate) async fn kill(&self) -> bool {
        let doomed = std::mem::take(&mut *self.latest());
        doomed.is_doomed.store(true, Ordering::Relaxed);
        while Arc::strong_count(&doomed) > 1 {
            sleep(POLL_INTERVAL).await;
        }
        doomed.has_victim.load(Ordering::SeqCst)
    }

    fn latest(&self) -> MutexGuard<'_, Arc<Generation>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Debug)]
pub(crate) struct RunningScript {
    generation: Arc<Generation>,
    began_at: Instant,
}

impl RunningScript {
    pub(crate) fn age(&self) -> Duration {
        self.began_at.elapsed()
    }

    /// True once the script has run for `LONG_SPAN_US`, the time from which a transaction or script
    /// counts as long.
    pub(crate) fn is_slow(&self) -> bool {
        self.age() >= Duration::from_micros(LONG_SPAN_US)
    }

    pub(crate) fn is_killable(&self) -> bool {
        self.age() >= KILLABLE_AGE
    }

    pub(crate) fn is_killed(&self) -> bool {
        self.generation.is_doomed.load(Ordering::Relaxed) && self.is_killable()
    }
}

impl Drop for RunningScript {
    fn drop(&mut self) {
        if self.is_killed() {
            self.generation.has_victim.store(true, Ordering::SeqCst);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_kill_ends_only_a_script_that_was_running_and_has_outlasted_its_span() {
        let kills = ScriptKills::default();
        assert!(!kills.kill().await);

        let short = kills.register();
        let end_early = async {
            sleep(KILLABLE_AGE / 2).await;
            assert!(!short.is_killed());
            drop(short);
        };
        assert!(!tokio::join!(kills.kill(), end_early).0);

        let endless = kills.register();
        let end_when_killed = async {
            let later = kills.register();
            sleep(KILLABLE_AGE).await;
            assert!(endless.is_killed() && !later.is_killed());
            drop(endless);
        };
        assert!(tokio::join!(biased; kills.kill(), end_when_killed).0);
    }
}

//! A script holds this mutex from its first undeclared key on. A turn at that key could deadlock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::PoisonError;
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, timeout};

use crate::lua::ScriptHash;
use crate::redis::resp::error::{CommandError, CommandResult};

const WAIT_MAX: Duration = Duration::from_secs(3);

/// A longer turn ends its script if another waits, which would otherwise be the one to fail.
const CONTENDED_TURN_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct UndeclaredKeys {
    mutex: Mutex<()>,
    /// Each script that waits holds a clone.
    waiters: Arc<()>,
    /// For recent scripts with keys in another shard, true if any run has used undeclared keys.
    habits: std::sync::Mutex<BTreeMap<ScriptHash, bool>>,
}

pub(crate) struct UndeclaredTurn<'a> {
    _guard: MutexGuard<'a, ()>,
    waiters: &'a Arc<()>,
    started: Instant,
}

impl UndeclaredKeys {
    pub(crate) fn record_run(&self, script: ScriptHash, has_used_any: bool) {
        const HABITS_MAX: usize = 4_096;
        let mut habits = self.habits.lock().unwrap_or_else(PoisonError::into_inner);
        if habits.len() == HABITS_MAX {
            habits.clear();
        }
        *habits.entry(script).or_default() |= has_used_any;
    }

    /// True if the script has run here, and always with only its declared keys.
    pub(crate) fn are_unused_by(&self, script: ScriptHash) -> bool {
        let habits = self.habits.lock().unwrap_or_else(PoisonError::into_inner);
        habits.get(&script) == Some(&false)
    }

    pub(crate) async fn turn(&self) -> CommandResult<UndeclaredTurn<'_>> {
        let _waiting = Arc::clone(&self.waiters);
        let guard = timeout(WAIT_MAX, self.mutex.lock()).await;
        Ok(UndeclaredTurn {
            _guard: guard.or(Err(CommandError::NoUndeclaredTurn))?,
            waiters: &self.waiters,
            started: Instant::now(),
        })
    }
}

impl UndeclaredTurn<'_> {
    /// Fails if the script must end.
    pub(crate) fn check(&self) -> CommandResult {
        if Arc::strong_count(self.waiters) > 1 && self.started.elapsed() > CONTENDED_TURN_MAX {
            return Err(CommandError::unsupported(
                "the script exceeded its time limit for keys outside KEYS, while others were waiting",
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_endless_script_ends_before_one_that_waits_for_it() {
        let keys = UndeclaredKeys::default();
        let first = keys.turn().await.unwrap();
        let endless = async move {
            while first.check().is_ok() && first.started.elapsed() < 2 * WAIT_MAX {
                sleep(Duration::from_millis(10)).await;
            }
        };
        let ((), second) = tokio::join!(endless, keys.turn());
        sleep(WAIT_MAX).await;
        assert_eq!(second.unwrap().check(), Ok(()));
    }
}

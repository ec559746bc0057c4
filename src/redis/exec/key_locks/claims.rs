//! Isolates a script on its undeclared keys: the keys that it uses without naming them in `KEYS`
//! (protocol §28, ADR 57).
//!
//! One script at a time has the *right to claim* (lock) such keys. The script claims each key when
//! it first uses the key, and waits only for the commands that are already running on that key. Any
//! other command takes its key locks, and then waits while one of its keys is claimed.
//!
//! A command that uses all keys, such as KEYS, claims [`EVERY_KEY`]. Each other command counts as
//! using that key too.
//!
//! Invariant: a command does not count as running while it waits for a claim to end, for the right
//! to claim, or for a thread. The claiming script therefore never waits for a command that is
//! itself waiting for the script.

use std::collections::{HashMap, HashSet};
use std::hash::BuildHasherDefault;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

use super::{Activity, EVERY_KEY, KeyHash, KeyLockGuard, KeyLocks, Prehashed, Table};
use crate::core::id::Key;

/// Once a script has had the right to claim (lock) undeclared keys for this long, a waiting command
/// revokes the script's claims. The script then continues without isolation on those keys.
const CONTENDED_TENURE_MAX: Duration = Duration::from_secs(2);
const CONTEST_INTERVAL: Duration = Duration::from_millis(100);

/// The most undeclared keys that a script can claim. This many claims take 5 MB. Beyond this, the
/// script loses all its claims.
const CLAIMS_MAX: usize = 400_000;

/// The period in which one script has the exclusive right to claim (lock) keys outside its `KEYS`.
#[derive(Debug)]
pub(super) struct Tenure {
    began_at: Instant,
    /// Signals the end of the tenure. The semaphore has no permits, and is closed to wake all
    /// waiters.
    end: Semaphore,
    /// Wakes the script when a command stops using a key that the script has claimed, or when the
    /// tenure ends.
    progress: Notify,
}

impl Tenure {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            began_at: Instant::now(),
            end: Semaphore::new(0),
            progress: Notify::new(),
        })
    }
}

/// The keys outside `KEYS` that a script has claimed (locked) so far. Only one script at a time has
/// such claims.
#[derive(Debug)]
pub(super) struct Claims {
    tenure: Arc<Tenure>,
    keys: HashSet<KeyHash, BuildHasherDefault<Prehashed>>,
    /// For each key, the number of commands that hold the key's lock but are waiting for these
    /// claims to end.
    blocked: HashMap<KeyHash, usize, BuildHasherDefault<Prehashed>>,
    /// The number of those commands.
    blocked_commands: usize,
    _right: OwnedSemaphorePermit,
}

impl Table {
    /// Counts a command that holds the locks on `keys` as running, or as blocked if a script has
    /// claimed one of those keys.
    pub(super) fn activate(&mut self, keys: &[KeyHash]) -> Activity {
        for key in keys {
            if let Some(queue) = self.queues.get_mut(key) {
                queue.active += 1;
            }
        }
        self.active += usize::from(!keys.is_empty());
        let Some(claims) = self.claims.as_mut().filter(|it| it.include_any(keys)) else {
            return Activity::Running;
        };
        claims.blocked_commands += 1;
        for key in keys {
            *claims.blocked.entry(*key).or_default() += 1;
        }
        Activity::Blocked(claims.tenure.clone())
    }

    pub(super) fn deactivate(&mut self, keys: &[KeyHash], activity: &Activity) {
        match (activity, &mut self.claims) {
            (Activity::Idle, _) => return,
            (Activity::Blocked(by), Some(claims)) if Arc::ptr_eq(by, &claims.tenure) => {
                claims.blocked_commands -= 1;
                for key in keys {
                    claims.blocked.entry(*key).and_modify(|it| *it -= 1);
                }
            }
            (_, Some(claims)) if claims.include_any(keys) => claims.tenure.progress.notify_one(),
            _ => {}
        }
        self.active -= usize::from(!keys.is_empty());
        for key in keys {
            if let Some(queue) = self.queues.get_mut(key) {
                queue.active -= 1;
            }
        }
    }

    pub(super) fn end_claims(&mut self, tenure: &Arc<Tenure>) {
        self.claims.take_if(|it| Arc::ptr_eq(&it.tenure, tenure));
        tenure.end.close();
        tenure.progress.notify_one();
    }

    /// Claims (locks) the undeclared `key` for the script of `tenure`, unless that tenure has
    /// ended. `own` are the script's declared keys. Returns true if it may use the key now.
    fn claim(&mut self, key: KeyHash, own: &[KeyHash], tenure: &Arc<Tenure>) -> bool {
        let Some(claims) = self
            .claims
            .as_mut()
            .filter(|it| Arc::ptr_eq(&it.tenure, tenure))
        else {
            return true;
        };
        if claims.keys.len() == CLAIMS_MAX {
            self.end_claims(tenure);
            return true;
        }
        claims.keys.insert(key);
        if key == EVERY_KEY {
            return self.active <= claims.blocked_commands + usize::from(!own.is_empty());
        }
        let blocked = claims.blocked.get(&key).copied().unwrap_or(0);
        self.queues.get(&key).is_none_or(|it| it.active == blocked)
    }
}

impl Claims {
    fn include_any(&self, keys: &[KeyHash]) -> bool {
        (keys.iter()).any(|it| self.keys.contains(it) || self.keys.contains(&EVERY_KEY))
    }
}

impl KeyLocks {
    /// Awaits `goal`. Meanwhile, it revokes the claims on undeclared keys of any script that has
    /// held them for longer than `CONTENDED_TENURE_MAX`.
    async fn contest_until<T>(&self, goal: impl Future<Output = T>) -> T {
        tokio::select! {
            biased;
            result = goal => result,
            never = self.contest() => match never {},
        }
    }

    async fn contest(&self) -> ! {
        loop {
            // The claims are revoked only one interval after they are found to be overdue. If a
            // pause of the process has made the claims overdue, the script thus gets time to
            // finish.
            let tenure = self.lock().claims.as_ref().map(|it| it.tenure.clone());
            let overdue = tenure.filter(|it| it.began_at.elapsed() >= CONTENDED_TENURE_MAX);
            sleep(CONTEST_INTERVAL).await;
            if let Some(tenure) = overdue {
                self.lock().end_claims(&tenure);
            }
        }
    }
}

/// Methods for claiming a script's undeclared keys, and for waiting on another script's claims.
/// They require that the guard's key locks have been granted.
impl KeyLockGuard<'_> {
    /// Marks the command as idle while it waits for something else. A script may then claim the
    /// command's keys without waiting for the command.
    pub(crate) fn park(&self) {
        self.key_locks
            .lock()
            .deactivate(&self.keys, &self.activity.take());
    }

    /// Marks the command as running, or as blocked if a script has claimed one of its keys. Returns
    /// false if the command is blocked, and the caller must [wait](Self::resume).
    pub(crate) fn try_resume(&self) -> bool {
        let mut activity = self.activity.borrow_mut();
        if let Activity::Idle = *activity {
            *activity = self.key_locks.lock().activate(&self.keys);
        }
        !matches!(&*activity, Activity::Blocked(by) if !by.end.is_closed())
    }

    pub(crate) async fn resume(&self) {
        self.try_resume();
        let activity = self.activity.borrow().clone();
        if let Activity::Blocked(by) = activity {
            let _ = self.key_locks.contest_until(by.end.acquire()).await;
        }
    }

    /// Returns the hashes of the `keys` that this guard has not locked.
    pub(crate) fn undeclared(&self, keys: &[Key]) -> Vec<KeyHash> {
        let mut hashes = self.key_locks.hashes(keys);
        hashes.retain(|it| self.keys.binary_search(it).is_err());
        hashes
    }

    /// Takes the right to claim (lock) undeclared keys, if no other script has it. Returns true if
    /// this command has the right, or had the right earlier.
    pub(crate) fn try_take_right(&self) -> bool {
        if self.tenure.get().is_none()
            && let Ok(right) = self.key_locks.right.clone().try_acquire_owned()
        {
            self.begin_tenure(right);
        }
        self.tenure.get().is_some()
    }

    /// Waits for the right to claim (lock) undeclared keys. If the wait is cancelled, the command
    /// stays marked as idle.
    pub(crate) async fn take_right(&self) {
        if !self.try_take_right() {
            self.park();
            if let Ok(right) = self
                .key_locks
                .contest_until(self.key_locks.right.clone().acquire_owned())
                .await
            {
                self.begin_tenure(right);
            }
            self.try_resume();
        }
    }

    /// Lets the script continue without the right to claim, and so without isolation on its
    /// undeclared keys.
    pub(crate) async fn forgo_right(&self) {
        self.tenure.get_or_init(Tenure::new);
        self.resume().await;
    }

    /// True if waiting commands have revoked this command's claims.
    pub(crate) fn has_lost_claims(&self) -> bool {
        self.tenure.get().is_some_and(|it| it.end.is_closed())
    }

    fn begin_tenure(&self, right: OwnedSemaphorePermit) {
        self.key_locks.lock().claims = Some(Claims {
            tenure: self.tenure.get_or_init(Tenure::new).clone(),
            keys: HashSet::default(),
            blocked: HashMap::default(),
            blocked_commands: 0,
            _right: right,
        });
    }

    /// Claims (locks) a script's [undeclared](Self::undeclared) keys, and waits until no other
    /// command is running on them.
    pub(crate) async fn claim(&self, keys: &[KeyHash]) {
        let Some(tenure) = self.tenure.get() else {
            return;
        };
        for key in keys {
            while !self.key_locks.lock().claim(*key, &self.keys, tenure) {
                tenure.progress.notified().await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::timeout;

    use super::*;
    use crate::redis::exec::key_locks::KeyLockKind;

    fn claiming<'t>(key_locks: &'t KeyLocks, keys: &[KeyHash]) -> KeyLockGuard<'t> {
        let script = key_locks.join(Vec::new(), KeyLockKind::Exclusive);
        assert!(script.try_take_right() && claims(&script, keys));
        script
    }

    fn claims(script: &KeyLockGuard, keys: &[KeyHash]) -> bool {
        script.claim(keys).now_or_never().is_some()
    }

    #[tokio::test]
    async fn a_claim_waits_for_running_commands_and_blocks_later_ones_at_its_key_only() {
        let key_locks = KeyLocks::default();
        let running = key_locks.join(vec![1], KeyLockKind::Shared);
        let script = claiming(&key_locks, &[]);
        assert!(!claims(&script, &[1]));
        let later = key_locks.join(vec![1, 2], KeyLockKind::Shared);
        assert!(!later.try_resume() && key_locks.join(vec![3], KeyLockKind::Shared).try_resume());
        drop(running);
        assert!(claims(&script, &[1, 2]));
        drop(script);
        assert!(
            !claims(&claiming(&key_locks, &[]), &[2]),
            "the next script has overtaken the command"
        );
        assert!(later.try_resume());
    }

    #[tokio::test]
    async fn a_claim_of_every_key_waits_for_all_running_commands_and_blocks_all_later_ones() {
        let key_locks = KeyLocks::default();
        let running = key_locks.join(vec![1], KeyLockKind::Shared);
        let listing = key_locks.join(vec![2], KeyLockKind::Exclusive);
        assert!(listing.try_take_right() && !claims(&listing, &[EVERY_KEY]));
        let later = key_locks.join(vec![3], KeyLockKind::Shared);
        let keyless = key_locks.join(Vec::new(), KeyLockKind::Shared);
        assert!(!later.try_resume() && keyless.try_resume());
        drop(running);
        assert!(claims(&listing, &[EVERY_KEY]));
        drop(listing);
        assert!(later.try_resume());
        drop(later);
        assert_eq!(key_locks.lock().active, 0);
    }

    #[tokio::test]
    async fn a_script_that_waits_for_the_right_does_not_count_as_running() {
        let key_locks = KeyLocks::default();
        let first = claiming(&key_locks, &[]);
        let second = key_locks.join(vec![1], KeyLockKind::Exclusive);
        let mut wait = Box::pin(second.take_right());
        assert!(wait.as_mut().now_or_never().is_none());
        assert!(claims(&first, &[1]));
        drop(first);
        wait.await;
        assert!(second.try_resume());
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_script_loses_its_claims_only_if_others_wait_and_then_goes_on() {
        let key_locks = KeyLocks::default();
        let script = claiming(&key_locks, &[1]);
        sleep(10 * CONTENDED_TENURE_MAX).await;
        let command = key_locks.join(vec![1], KeyLockKind::Shared);
        assert!(!command.try_resume());
        timeout(CONTENDED_TENURE_MAX, command.resume())
            .await
            .unwrap();
        assert!(script.try_take_right() && claims(&script, &[1]));

        let _young = claiming(&key_locks, &[2]);
        let next = key_locks.join(Vec::new(), KeyLockKind::Exclusive);
        assert!(
            timeout(CONTENDED_TENURE_MAX, next.take_right())
                .await
                .is_err()
        );
        timeout(CONTENDED_TENURE_MAX, next.take_right())
            .await
            .unwrap();
    }
}

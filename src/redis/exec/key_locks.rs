//! Per-key locks for a node's commands, granted in the order of arrival.
//!
//! A command of several steps locks its keys exclusively. Commands of one step share a lock,
//! because the key's owner executes each atomically. Commands that are delegated to the same owner
//! share a lock too, because those commands take locks again at that owner.
//!
//! A command joins the queues of all its keys at once. All queues therefore have the same order, so
//! commands cannot deadlock.
//!
//! The keys that a script uses outside its `KEYS` are not known in advance. The script
//! [claims](claims) (locks) them in the same table while it runs.

mod claims;

use std::cell::{OnceCell, RefCell};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, Semaphore};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::claims::{Claims, Tenure};
use crate::core::id::{Address, Key};
use crate::redis::random;

/// When the lock table has far more capacity than it needs, it shrinks to this capacity, or to its
/// number of entries if that is larger.
const KEPT_PLACES: usize = 4_096;

/// The hash by which a key is locked. Two keys with the same hash merely share one lock.
pub(crate) type KeyHash = u64;

/// The hash by which a command such as KEYS claims all keys at once.
pub(crate) const EVERY_KEY: KeyHash = 0;

type Queues = HashMap<KeyHash, KeyQueue, BuildHasherDefault<Prehashed>>;

/// The table of key locks that all threads of the Redis port share.
#[derive(Debug)]
pub(crate) struct KeyLocks {
    table: Mutex<Table>,
    /// A semaphore with one permit: the right to claim (lock) keys outside `KEYS`, which only one
    /// script has at a time.
    right: Arc<Semaphore>,
    /// The random seed of the key hashes. The seed keeps clients from choosing keys that collide.
    seed: u64,
}

#[derive(Debug, Default)]
struct Table {
    /// The lock of each key that a command holds. Other keys have no entry.
    queues: Queues,
    /// The number of commands that hold the lock of any key, and are not [idle](Activity::Idle).
    active: usize,
    /// The undeclared keys that a script has claimed (locked); `None` while no script has the right
    /// to claim.
    claims: Option<Claims>,
}

impl Default for KeyLocks {
    fn default() -> Self {
        Self {
            table: Mutex::default(),
            right: Arc::new(Semaphore::new(1)),
            seed: random::any(),
        }
    }
}

/// The mode of a key lock. Commands with the same mode hold a lock together, except in the mode
/// `Exclusive`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum KeyLockKind {
    #[default]
    Shared,
    Exclusive,
    DelegatedTo(Address),
    /// The mode for scripts that are delegated to the node at this address. They share a lock only
    /// if they declare the same keys, which the hash identifies. Sharing with any other command
    /// could deadlock: that command would wait for the script at the remote node, while holding the
    /// lock here on a key that the script needs.
    ScriptDelegatedTo(Address, KeyHash),
}

/// The lock of one key: its holders, their mode, and the commands that wait for it.
#[derive(Debug, Default)]
struct KeyQueue {
    holders: usize,
    /// The number of holders that are not [idle](Activity::Idle).
    active: usize,
    kind: KeyLockKind,
    waiting: VecDeque<Arc<Waiter>>,
}

/// A command that waits for the locks on one or more keys.
#[derive(Debug)]
struct Waiter {
    kind: KeyLockKind,
    /// The number of keys for which the command still waits. It changes only under the table's
    /// mutex.
    keys_left: AtomicUsize,
    ready: Notify,
}

/// A command's locks on all its keys, whether granted or still awaited. Dropping it releases the
/// locks to the next commands.
#[derive(Debug)]
pub(crate) struct KeyLockGuard<'a> {
    key_locks: &'a KeyLocks,
    keys: Vec<KeyHash>,
    /// The command's entry in the queues of its keys; `None` if the locks were granted at once.
    waiter: Option<Arc<Waiter>>,
    activity: RefCell<Activity>,
    /// The period in which this command's script may claim (lock) undeclared keys; `None` until the
    /// script gets that right.
    tenure: OnceCell<Arc<Tenure>>,
}

/// Whether a command is using the keys that it has locked. A script that claims one of those keys
/// as an undeclared key waits only for running commands.
#[derive(Debug, Clone, Default)]
enum Activity {
    /// The command is waiting for its locks, for a Lua state, or for the right to claim undeclared
    /// keys. A script that has that right may use the command's keys meanwhile.
    #[default]
    Idle,
    Running,
    /// A script has claimed one of the command's keys. The command waits until that script's
    /// `Tenure` ends, and counts as running from then on.
    Blocked(Arc<Tenure>),
}

impl KeyLocks {
    pub(crate) fn hashes<'k>(&self, keys: impl IntoIterator<Item = &'k Key>) -> Vec<KeyHash> {
        keys.into_iter()
            .map(|key| xxh3_64_with_seed(key.as_bytes(), self.seed))
            .collect()
    }

    /// Returns one hash for all `keys`, in any order.
    pub(crate) fn hash_of_all<'k>(&self, keys: impl IntoIterator<Item = &'k Key>) -> KeyHash {
        self.hashes(keys).into_iter().fold(0, KeyHash::wrapping_add)
    }

    pub(crate) fn join(&self, mut keys: Vec<KeyHash>, kind: KeyLockKind) -> KeyLockGuard<'_> {
        keys.sort_unstable();
        keys.dedup();
        let mut waiter = None;
        let mut table = self.lock();
        for key in &keys {
            let queue = table.queues.entry(*key).or_default();
            if !(queue.waiting.is_empty() && queue.admit(kind)) {
                let waiter: &Arc<Waiter> = waiter.get_or_insert_with(|| {
                    Arc::new(Waiter {
                        kind,
                        keys_left: AtomicUsize::new(0),
                        ready: Notify::new(),
                    })
                });
                waiter.keys_left.fetch_add(1, Ordering::Relaxed);
                queue.waiting.push_back(waiter.clone());
            }
        }
        let activity = match waiter {
            None => table.activate(&keys),
            Some(_) => Activity::Idle,
        };
        KeyLockGuard {
            key_locks: self,
            keys,
            waiter,
            activity: activity.into(),
            tenure: OnceCell::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl KeyQueue {
    /// Adds a holder, unless it conflicts with the present holders.
    fn admit(&mut self, kind: KeyLockKind) -> bool {
        let is_free = self.holders == 0 || self.kind == kind && kind != KeyLockKind::Exclusive;
        if is_free {
            self.holders += 1;
            self.kind = kind;
        }
        is_free
    }

    /// Removes `waiter` if it waits in this queue, and otherwise one holder. Then grants the lock
    /// to the next waiters that can have the lock.
    fn leave(&mut self, waiter: Option<&Arc<Waiter>>) {
        match waiter.and_then(|own| self.waiting.iter().position(|it| Arc::ptr_eq(it, own))) {
            Some(place) => drop(self.waiting.remove(place)),
            None => self.holders -= 1,
        }
        while let Some(kind) = self.waiting.front().map(|it| it.kind)
            && self.admit(kind)
            && let Some(next) = self.waiting.pop_front()
        {
            if next.keys_left.fetch_sub(1, Ordering::Relaxed) == 1 {
                next.ready.notify_one();
            }
        }
    }
}

impl KeyLockGuard<'_> {
    /// Returns the length of the longest queue of waiters at this command's keys, or zero if this
    /// command's locks were granted at once.
    pub(crate) fn followers(&self) -> usize {
        if self.waiter.is_none() {
            return 0;
        }
        let table = self.key_locks.lock();
        let queues = self.keys.iter().filter_map(|it| table.queues.get(it));
        queues.map(|it| it.waiting.len()).max().unwrap_or(0)
    }

    /// Returns a future that ends when the locks are granted, or `None` if they were granted at
    /// once.
    pub(crate) fn start(&self) -> Option<impl Future<Output = ()>> {
        self.waiter.as_ref().map(|waiter| waiter.ready.notified())
    }
}

impl Drop for KeyLockGuard<'_> {
    fn drop(&mut self) {
        let mut table = self.key_locks.lock();
        table.deactivate(&self.keys, self.activity.get_mut());
        if let Some(tenure) = self.tenure.get() {
            table.end_claims(tenure);
        }
        let queues = &mut table.queues;
        let waiter = self
            .waiter
            .as_ref()
            .filter(|it| it.keys_left.load(Ordering::Relaxed) > 0);
        for key in &self.keys {
            if let Entry::Occupied(mut queue) = queues.entry(*key) {
                queue.get_mut().leave(waiter);
                if queue.get().holders == 0 {
                    queue.remove();
                }
            }
        }
        if queues.capacity() > 4 * queues.len().max(KEPT_PLACES) {
            queues.shrink_to(KEPT_PLACES);
        }
    }
}

/// An identity hasher, for a [`KeyHash`] that is a hash already.
#[derive(Debug, Default)]
struct Prehashed(u64);

impl Hasher for Prehashed {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.first_chunk().copied().map_or(0, u64::from_ne_bytes);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn starts(key_lock: &KeyLockGuard) -> bool {
        key_lock
            .start()
            .is_none_or(|wait| wait.now_or_never().is_some())
    }

    #[test]
    fn later_readers_do_not_overtake_a_transaction() {
        let key_locks = KeyLocks::default();
        let readers = [
            key_locks.join(vec![1], KeyLockKind::Shared),
            key_locks.join(vec![1], KeyLockKind::Shared),
        ];
        let transaction = key_locks.join(vec![2, 1, 2], KeyLockKind::Exclusive);
        let later = [
            key_locks.join(vec![1], KeyLockKind::Shared),
            key_locks.join(vec![2, 1], KeyLockKind::Shared),
        ];
        assert!(
            readers.iter().all(starts) && starts(&key_locks.join(vec![3], KeyLockKind::Exclusive))
        );
        assert!(!starts(&transaction) && !later.iter().any(starts));

        drop(readers);
        assert!(starts(&transaction) && !later.iter().any(starts));
        drop(transaction);
        assert!(later.iter().all(starts));
        drop(later);
        assert!(key_locks.lock().queues.is_empty());
    }

    #[test]
    fn a_command_that_gives_up_frees_the_keys_that_it_held_and_awaited() {
        let key_locks = KeyLocks::default();
        let reader = key_locks.join(vec![1], KeyLockKind::Shared);
        let impatient = key_locks.join(vec![1, 2], KeyLockKind::Exclusive);
        let later = key_locks.join(vec![1, 2], KeyLockKind::Shared);
        drop(impatient);
        assert!(starts(&later));
        drop((reader, later));
        assert!(key_locks.lock().queues.is_empty());
    }
}

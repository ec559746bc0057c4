//! The blocked Redis commands, such as BLPOP, that wait at an owner of their keys (protocol §30).
//!
//! A wake-up is only a hint: the woken command runs again, and may block again. The owner *reviews*
//! a key whenever the key or its queue of waiters has changed: it reads the key, and the module
//! `queue` then chooses the commands to wake.
//!
//! Invariant: a key with a sleeping waiter is due for a review, is being read, or is followed by
//! the store, which reports its next change.
//!
//! Times are microseconds on any monotonic clock.

mod queue;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub use self::queue::Supply;
use self::queue::WaitQueue;
use crate::core::id::{Address, Key};
use crate::core::wire::relay::{AwaitedParts, TicketId};

/// The estimated memory of a blocked command, of each of its keys, and of each distinct key. The
/// key's length is added to the last two.
const WAITER_BYTES: usize = 192;
const ENTRY_BYTES: usize = 96;
const KEY_BYTES: usize = 256;

/// Identifies a blocked command by the node of its client, and by its ID at that node.
pub type WaiterId = (Address, TicketId);

#[derive(Debug)]
struct Waiter {
    /// The time at which the command began to wait.
    since: i64,
    keys: Vec<Key>,
}

/// The keys that [`BlockedClients::take_due`] has taken.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DueKeys {
    /// The caller must follow these keys, then read them, and then [review](BlockedClients::review)
    /// them.
    pub awaited: Vec<Key>,
    /// No command waits for these keys any more.
    pub dropped: Vec<Key>,
}

/// The blocked commands that are registered at one owner, and the keys for which they wait.
#[derive(Debug, Default)]
pub struct BlockedClients {
    waiters: BTreeMap<WaiterId, Waiter>,
    queues: BTreeMap<Key, WaitQueue>,
    /// The keys to review, the oldest first.
    due: VecDeque<Key>,
    /// The keys that have elements, but whose sleeping waiters must let woken ones go first.
    backlogged: BTreeSet<Key>,
    bytes: usize,
    bytes_max: usize,
}

impl BlockedClients {
    /// Returns an empty registry, whose keys may use up to `bytes_max` bytes of memory.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    /// Lets a command sleep until one of `keys` can serve it. A known command keeps its other keys,
    /// and its position. Returns false if the memory limit leaves no room for some of the keys.
    pub fn list(&mut self, id: WaiterId, keys: Vec<(Key, AwaitedParts)>, since: i64) -> bool {
        let waiter = self.waiters.entry(id).or_insert_with(|| {
            self.bytes += WAITER_BYTES;
            let keys = Vec::new();
            Waiter { since, keys }
        });
        let position = (waiter.since, id);
        let mut has_room = true;
        for (key, wanted) in keys {
            let length = key.as_bytes().len();
            let (weight, is_listed) = match self.queues.get_mut(&key) {
                Some(queue) => (ENTRY_BYTES + length, queue.put_to_sleep(position)),
                None => (ENTRY_BYTES + KEY_BYTES + 2 * length, false),
            };
            if !is_listed && self.bytes + weight > self.bytes_max {
                has_room = false;
                continue;
            }
            let queue = self.queues.entry(key.clone()).or_default();
            if !is_listed {
                self.bytes += weight;
                queue.add(position, wanted);
                waiter.keys.push(key.clone());
            }
            if queue.mark_due() {
                self.due.push_back(key);
            }
        }
        has_room
    }

    /// Removes a command, if it is known.
    pub fn unlist(&mut self, id: WaiterId) {
        let Some(waiter) = self.waiters.remove(&id) else {
            return;
        };
        self.bytes -= WAITER_BYTES;
        for key in waiter.keys {
            self.bytes -= ENTRY_BYTES + key.as_bytes().len();
            if let Some(queue) = self.queues.get_mut(&key) {
                queue.remove((waiter.since, id));
            }
            self.note_change(key);
        }
    }

    /// Removes the commands of every node for which `stays` returns false.
    pub fn retain_nodes(&mut self, stays: impl Fn(Address) -> bool) {
        let gone = self.waiters.keys().filter(|(node, _)| !stays(*node));
        for id in gone.copied().collect::<Vec<_>>() {
            self.unlist(id);
        }
    }

    /// Makes `key` due for a review, if a command waits for it.
    pub fn note_change(&mut self, key: Key) {
        if self.queues.get_mut(&key).is_some_and(WaitQueue::mark_due) {
            self.due.push_back(key);
        }
    }

    /// True if time alone can make a review wake a command, so that [`Self::tick`] is needed.
    pub fn has_backlog(&self) -> bool {
        !self.backlogged.is_empty()
    }

    /// Makes the keys due whose sleeping waiters may have waited long enough for the woken ones.
    pub fn tick(&mut self) {
        for key in std::mem::take(&mut self.backlogged) {
            self.note_change(key);
        }
    }

    /// Takes due keys, until `count` of them are awaited or none is left.
    pub fn take_due(&mut self, count: usize) -> DueKeys {
        let mut keys = DueKeys::default();
        while keys.awaited.len() < count
            && let Some(key) = self.due.pop_front()
            && let Some(queue) = self.queues.get_mut(&key)
        {
            queue.is_due = false;
            if queue.is_empty() {
                self.queues.remove(&key);
                self.bytes -= KEY_BYTES + key.as_bytes().len();
                keys.dropped.push(key);
            } else if queue.has_sleepers() {
                keys.awaited.push(key);
            }
        }
        self.due.shrink_to(2 * self.due.len().max(count));
        keys
    }

    /// Returns the commands to wake, in order, now that `key` has been found to offer `supply`.
    pub fn review(&mut self, key: Key, supply: Supply, now: i64) -> Vec<WaiterId> {
        let Some(queue) = self.queues.get_mut(&key) else {
            return Vec::new();
        };
        let wake_ups = queue.review(supply, now);
        if wake_ups.has_backlog {
            self.backlogged.insert(key);
        }
        wake_ups.woken
    }

    /// Returns the estimated memory of the commands and their keys. It is zero once none is left.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::member;

    fn id(node: u16, ticket: TicketId) -> WaiterId {
        (member(node).address(), ticket)
    }

    fn pops(names: &[&str]) -> Vec<(Key, AwaitedParts)> {
        let keys = names.iter().map(|it| Key::new(it).unwrap());
        keys.map(|it| (it, AwaitedParts::Element)).collect()
    }

    /// Reviews the due keys, each of which has `len` elements, and returns the woken commands.
    fn review_all(clients: &mut BlockedClients, len: usize) -> Vec<WaiterId> {
        let keys = clients.take_due(100).awaited.into_iter();
        let woken = keys.flat_map(|it| clients.review(it, Supply::Elements(len), 0));
        woken.collect()
    }

    #[test]
    fn a_change_during_a_read_causes_another() {
        let mut clients = BlockedClients::new(1 << 20);
        clients.list(id(1, 1), pops(&["a", "a"]), 0);
        let [key] = clients.take_due(100).awaited.try_into().unwrap();
        clients.note_change(key.clone());
        assert_eq!(clients.review(key, Supply::Nothing, 0), []);
        assert_eq!(review_all(&mut clients, 2), [id(1, 1)]);
    }

    #[test]
    fn the_element_of_a_waiter_that_goes_is_offered_to_the_next() {
        let mut clients = BlockedClients::new(1 << 20);
        clients.list(id(2, 1), pops(&["a"]), 0);
        clients.list(id(1, 1), pops(&["a"]), 1);
        assert_eq!(review_all(&mut clients, 1), [id(2, 1)]);
        clients.list(id(2, 1), pops(&["a"]), 2);
        assert_eq!(review_all(&mut clients, 1), [id(2, 1)], "it stays first");
        assert!(clients.has_backlog());
        clients.retain_nodes(|it| it != member(2).address());
        assert_eq!(review_all(&mut clients, 1), [id(1, 1)]);
    }

    #[test]
    fn keys_beyond_the_memory_are_refused_and_all_memory_returns() {
        let mut clients = BlockedClients::new(1_000);
        assert!(clients.list(id(1, 1), pops(&["a"]), 0));
        assert!(!clients.list(id(1, 2), pops(&["b", "a"]), 0));
        assert!(clients.list(id(1, 1), pops(&["a"]), 0), "it needs no room");
        clients.retain_nodes(|_| false);
        assert_eq!(clients.take_due(1).dropped, [Key::new("a").unwrap()]);
        assert_eq!(clients.bytes(), 0);
    }
}

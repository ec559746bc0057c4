//! The blocked Redis commands, such as BLPOP, that wait at an owner of their keys (protocol §30).
//!
//! A *listing* registers a command at this owner for some keys. A wake-up is only a hint: the woken
//! command is run again, and may block again. To decide which commands to wake, the owner reads a
//! key whenever the key changes. It also reads the key when a waiting command is added or removed,
//! unless it knows that the key is absent. Workers that keep waiting for the same empty queues
//! therefore cause no reads. The module `key_waiters` chooses the commands to wake.
//!
//! Invariant: a command is added to the wait queues of its keys only if the memory limit allows it.
//! Otherwise the command is *polled*: a timer wakes it after one second. A command that is
//! registered without keys is polled too.
//!
//! Times are microseconds on any monotonic clock.

mod key_waiters;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub use self::key_waiters::Supply;
use self::key_waiters::{KeyWaiters, QueuePosition};
use crate::core::id::{Address, Key};
use crate::core::wire::relay::{AwaitedParts, TicketId};

/// The estimated memory in bytes of one registration of a blocked command (`LISTING_BYTES`), of
/// each key in it (`ENTRY_BYTES`), and of each distinct awaited key (`KEY_BYTES`). The key's length
/// is added to the last two.
const LISTING_BYTES: usize = 192;
const ENTRY_BYTES: usize = 96;
const KEY_BYTES: usize = 256;

const POLL_US: i64 = 1_000_000;

/// The maximum number of polled commands that one tick wakes. A polled command is in no key's
/// queue, and is woken by a timer instead.
const POLLS_MAX: usize = 200;

/// Identifies a blocked command: the address of the node to which the command's client is
/// connected, and the command's ID at that node.
pub type WaiterId = (Address, TicketId);

/// Identifies a *listing*: one registration of a blocked command for some keys. Consists of the
/// command's ID and a number that the command's node chooses.
pub type ListingId = (WaiterId, u64);

/// This owner's record of a key for which commands wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum KnownKeyState {
    /// The key's state is unknown. The key must be read whenever a waiting command is added or
    /// removed.
    #[default]
    Unsettled,
    /// The key is queued for a read.
    Due,
    Reading,
    /// The key has changed during the read in progress, so the key must be read again.
    Outdated,
    /// The latest read found the key absent, and the key has not changed since.
    Absent,
}

/// A key for which commands wait: the queue of those commands, and the state of the key's reads.
#[derive(Debug, Default)]
struct AwaitedKey {
    waiters: KeyWaiters,
    /// The number of registrations of blocked commands that name this key.
    listed: u32,
    knowledge: KnownKeyState,
    review_at: Option<i64>,
}

/// One registration of a blocked command: its position in the order of wake-ups, and its keys.
#[derive(Debug)]
struct WaiterEntry {
    place: QueuePosition,
    /// The keys for which the command waits. Empty if the command is woken by a timer instead.
    keys: Vec<Key>,
}

/// The blocked commands that are registered at one owner, and the keys for which they wait.
#[derive(Debug, Default)]
pub struct BlockedClients {
    listings: BTreeMap<ListingId, WaiterEntry>,
    waiters: BTreeMap<QueuePosition, WaiterId>,
    keys: BTreeMap<Key, AwaitedKey>,
    /// The keys that must be read ([`KnownKeyState::Due`]), in the order in which they were queued.
    due: VecDeque<Key>,
    reviews: BTreeSet<(i64, Key)>,
    /// The keys whose last waiting command has left since the previous tick.
    idle: BTreeSet<Key>,
    /// The commands that are in no key's queue, and are woken by a timer instead. The first field
    /// of each position is the time of the wake-up.
    polled: BTreeSet<QueuePosition>,
    latest_number: u64,
    bytes: usize,
    bytes_max: usize,
}

/// The actions that the caller must perform after [`BlockedClients::tick`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TickEffects {
    /// The commands to wake.
    pub woken: Vec<WaiterId>,
    /// The keys for which no command waits any more, so that their changes need not be reported.
    pub dropped: Vec<Key>,
}

impl BlockedClients {
    /// Returns an empty registry. Registrations of blocked commands may use up to `bytes_max` bytes
    /// of memory.
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    /// Registers a blocked command that has been waiting for `keys` since the time `since`.
    /// Replaces any registration with the same `id`. If the memory limit leaves no room for the
    /// keys, the command is woken by a timer instead.
    pub fn list(
        &mut self,
        id: ListingId,
        mut keys: Vec<(Key, AwaitedParts)>,
        since: i64,
        now: i64,
    ) {
        self.unlist(id);
        self.latest_number += 1;
        let mut place = (since, self.latest_number);
        if keys.is_empty() || !self.has_room_for(&keys) {
            keys.clear();
            place.0 = now + POLL_US;
            self.polled.insert(place);
        }
        self.bytes += LISTING_BYTES;
        for (key, wanted) in &keys {
            self.bytes += ENTRY_BYTES + key.as_bytes().len();
            let awaited = if let Some(awaited) = self.keys.get_mut(key) {
                awaited
            } else {
                self.bytes += KEY_BYTES + key.as_bytes().len();
                self.keys.entry(key.clone()).or_default()
            };
            awaited.listed += 1;
            awaited.waiters.add(place, *wanted);
            awaited.review_soon(key, &mut self.due);
        }
        let keys = keys.iter().map(|it| it.0.clone()).collect();
        self.waiters.insert(place, id.0);
        self.listings.insert(id, WaiterEntry { place, keys });
    }

    fn has_room_for(&self, keys: &[(Key, AwaitedParts)]) -> bool {
        let fits = |is_new: &dyn Fn(&Key) -> bool| {
            let weights = keys.iter().map(|(key, _)| {
                let text = key.as_bytes().len();
                ENTRY_BYTES + text + usize::from(is_new(key)) * (KEY_BYTES + text)
            });
            self.bytes + LISTING_BYTES + weights.sum::<usize>() <= self.bytes_max
        };
        // The first check overestimates by counting every key as new. If it passes, no key has to
        // be looked up.
        fits(&|_| true) || fits(&|key| !self.keys.contains_key(key))
    }

    /// Removes the registration `id` of a blocked command, if it exists.
    ///
    /// # Panics
    /// If one of the registration's keys has no entry, which is a bug.
    pub fn unlist(&mut self, id: ListingId) {
        let Some(WaiterEntry { place, keys }) = self.listings.remove(&id) else {
            return;
        };
        self.bytes -= LISTING_BYTES;
        self.waiters.remove(&place);
        self.polled.remove(&place);
        for key in keys {
            self.bytes -= ENTRY_BYTES + key.as_bytes().len();
            let awaited = self.keys.get_mut(&key).expect("a listed key has an entry");
            awaited.listed -= 1;
            awaited.waiters.remove(place);
            awaited.review_soon(&key, &mut self.due);
            if awaited.listed == 0 {
                self.idle.insert(key);
            }
        }
    }

    /// Removes the blocked commands of every node for which `stays` returns false.
    pub fn retain_nodes(&mut self, stays: impl Fn(Address) -> bool) {
        let mut next = self.listings.keys().next().map(|it| it.0.0);
        while let Some(node) = next {
            let last = ((node, TicketId::MAX), u64::MAX);
            if !stays(node) {
                let ids = self.listings.range(((node, 0), 0)..=last).map(|it| *it.0);
                for id in ids.collect::<Vec<_>>() {
                    self.unlist(id);
                }
            }
            let mut later = self.listings.range(last..).map(|it| it.0.0.0);
            next = later.find(|it| *it != node);
        }
    }

    /// Records that a key has changed since its latest read began.
    pub fn note_change(&mut self, key: &Key) {
        if let Some(awaited) = self.keys.get_mut(key) {
            match awaited.knowledge {
                KnownKeyState::Reading => awaited.knowledge = KnownKeyState::Outdated,
                KnownKeyState::Absent => awaited.knowledge = KnownKeyState::Unsettled,
                KnownKeyState::Unsettled | KnownKeyState::Due | KnownKeyState::Outdated => {}
            }
            awaited.review_soon(key, &mut self.due);
        }
    }

    /// Returns the next key to read. Before the read, the caller must ask to be told of the key's
    /// next change.
    pub fn begin_read(&mut self) -> Option<Key> {
        let key = self.due.pop_front()?;
        self.keys.get_mut(&key)?.knowledge = KnownKeyState::Reading;
        Some(key)
    }

    /// Processes the result of reading `key`. The result is `Ok(None)` if the key is absent.
    /// Returns the commands to wake, in order.
    pub fn finish_read<E>(
        &mut self,
        key: &Key,
        result: &Result<Option<Supply>, E>,
        now: i64,
    ) -> Vec<WaiterId> {
        let Some(awaited) = self.keys.get_mut(key) else {
            return Vec::new();
        };
        let wake_ups = match result {
            Ok(supply) => awaited.waiters.review(*supply, now),
            Err(_) => awaited.waiters.wake_all(),
        };
        if let Some(time) = std::mem::replace(&mut awaited.review_at, wake_ups.review_at) {
            self.reviews.remove(&(time, key.clone()));
        }
        self.reviews
            .extend(wake_ups.review_at.map(|time| (time, key.clone())));
        let was_outdated = awaited.knowledge == KnownKeyState::Outdated;
        awaited.knowledge = match result {
            Ok(None) if !was_outdated => KnownKeyState::Absent,
            _ => KnownKeyState::Unsettled,
        };
        if was_outdated {
            awaited.review_soon(key, &mut self.due);
        }
        wake_ups.woken.iter().map(|it| self.waiters[it]).collect()
    }

    /// Returns the next time at which [`BlockedClients::advance`] has a key to queue for another
    /// read.
    pub fn next_review(&self) -> Option<i64> {
        self.reviews.first().map(|it| it.0)
    }

    /// Queues another read of each key whose timer has expired. A key has a timer if it has
    /// elements, but some of its blocked pops have not been woken yet, because earlier pops go
    /// first. The new read can wake those remaining pops.
    pub fn advance(&mut self, now: i64) {
        while self.next_review().is_some_and(|it| it <= now)
            && let Some((_, key)) = self.reviews.pop_first()
        {
            self.note_change(&key);
        }
    }

    /// Wakes the commands whose polling timer has expired, and drops the keys for which no command
    /// waits any more.
    pub fn tick(&mut self, now: i64) -> TickEffects {
        let mut effects = TickEffects::default();
        while effects.woken.len() < POLLS_MAX
            && self.polled.first().is_some_and(|it| it.0 <= now)
            && let Some(place) = self.polled.pop_first()
        {
            effects.woken.push(self.waiters[&place]);
        }
        for key in std::mem::take(&mut self.idle) {
            let awaited = &self.keys[&key];
            match (awaited.listed, awaited.knowledge) {
                (1.., _) => {}
                (0, KnownKeyState::Unsettled | KnownKeyState::Absent) => {
                    self.keys.remove(&key);
                    self.bytes -= KEY_BYTES + key.as_bytes().len();
                    effects.dropped.push(key);
                }
                (0, _) => drop(self.idle.insert(key)),
            }
        }
        self.due.shrink_to(2 * self.due.len().max(POLLS_MAX));
        effects
    }

    /// Returns the estimated memory in bytes of the registered commands and their keys. The result
    /// is zero only if no command and no key is left.
    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl AwaitedKey {
    /// Queues the key for a read if that could wake a waiter.
    fn review_soon(&mut self, key: &Key, due: &mut VecDeque<Key>) {
        if self.knowledge == KnownKeyState::Unsettled && self.waiters.has_sleepers() {
            self.knowledge = KnownKeyState::Due;
            due.push_back(key.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::request::RedisType;
    use crate::core::testing::member;
    use crate::core::write::element::StreamId;

    fn id(node: u16, ticket: TicketId) -> ListingId {
        ((member(node).address(), ticket), 0)
    }

    fn pops(names: &[&str]) -> Vec<(Key, AwaitedParts)> {
        let keys = names.iter().map(|it| Key::new(it).unwrap());
        keys.map(|it| (it, AwaitedParts::Element)).collect()
    }

    /// Makes the due reads, in which each key has `len` elements. Returns their number, and the
    /// woken commands.
    fn read_all(room: &mut BlockedClients, len: usize) -> (usize, Vec<WaiterId>) {
        let supply = (len > 0).then_some(Supply {
            kind: RedisType::List,
            len,
            last_id: StreamId::ZERO,
        });
        let mut result = (0, Vec::new());
        while let Some(key) = room.begin_read() {
            result.0 += 1;
            result
                .1
                .extend(room.finish_read::<()>(&key, &Ok(supply), 0));
        }
        result
    }

    #[test]
    fn an_absent_key_is_read_again_only_after_a_change() {
        let mut room = BlockedClients::new(1 << 20);
        room.list(id(1, 1), pops(&["a", "b", "a"]), 0, 0);
        assert_eq!(read_all(&mut room, 0), (2, vec![]));
        room.unlist(id(1, 1));
        room.list(id(1, 2), pops(&["b", "a"]), 1, 1);
        assert_eq!(read_all(&mut room, 0), (0, vec![]));
        room.note_change(&Key::new("a").unwrap());
        assert_eq!(read_all(&mut room, 1), (1, vec![id(1, 2).0]));
    }

    #[test]
    fn a_change_during_a_read_causes_another() {
        let mut room = BlockedClients::new(1 << 20);
        room.list(id(1, 1), pops(&["a"]), 0, 0);
        let key = room.begin_read().unwrap();
        room.note_change(&key);
        assert_eq!(room.finish_read::<()>(&key, &Ok(None), 0), []);
        assert_eq!(read_all(&mut room, 1), (1, vec![id(1, 1).0]));
    }

    #[test]
    fn the_element_of_a_waiter_that_goes_is_offered_to_the_next() {
        let mut room = BlockedClients::new(1 << 20);
        room.list(id(2, 1), pops(&["a"]), 0, 5);
        room.list(id(1, 1), pops(&["a"]), 1, 5);
        assert_eq!(read_all(&mut room, 1).1, [id(2, 1).0]);
        room.retain_nodes(|it| it != member(2).address());
        assert_eq!(read_all(&mut room, 1).1, [id(1, 1).0]);
    }

    #[test]
    fn commands_beyond_the_memory_are_woken_at_a_bounded_rate_and_all_memory_returns() {
        let mut room = BlockedClients::new(1_000);
        let tickets = 0..300;
        for ticket in tickets.clone() {
            room.list(id(1, ticket), pops(&[&format!("k{ticket}")]), 0, 0);
        }
        assert_eq!(read_all(&mut room, 0).0, 1);
        let woken = [POLL_US - 1, POLL_US, POLL_US, POLL_US].map(|it| room.tick(it).woken.len());
        assert_eq!(woken, [0, POLLS_MAX, 299 - POLLS_MAX, 0]);
        tickets.for_each(|it| room.unlist(id(1, it)));
        assert_eq!(room.tick(POLL_US).dropped, [Key::new("k0").unwrap()]);
        assert_eq!(room.bytes(), 0);
    }
}

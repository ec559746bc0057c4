//! Chooses the blocked commands that a change of one key wakes.
//!
//! Blocked pops, such as BLPOP, are woken one at a time, so the command that has waited longest
//! gets the first element. Blocked readers of a stream are all woken at once.

use std::collections::VecDeque;

use crate::core::request::RedisType;
use crate::core::wire::relay::AwaitedParts;
use crate::core::write::element::StreamId;

/// How long blocked pops are woken strictly one at a time, in order, while their key has unreserved
/// elements. After this time, as many pops are woken together as the key has unreserved elements.
/// Otherwise each element would take one round trip to a client's node, which may be distant.
const ORDER_US: i64 = 100_000;

/// After a pop command is woken, one element is reserved for that command for at most this long.
/// The limit is needed because the command's node may have frozen.
const PATIENCE_US: i64 = 1_000_000;

/// A blocked command's position in the order of wake-ups: the time at which it began to wait, and a
/// unique number that breaks ties.
pub(super) type QueuePosition = (i64, u64);

/// The facts about a key that decide which blocked commands to wake: its type, its length and its
/// last stream ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Supply {
    /// The key's type.
    pub kind: RedisType,
    /// The number of elements, members or entries.
    pub len: usize,
    /// The ID of a stream's last entry; zero if there is none.
    pub last_id: StreamId,
}

impl Supply {
    fn serves(self, wanted: AwaitedParts) -> bool {
        match wanted {
            AwaitedParts::Element => self.kind == RedisType::List,
            AwaitedParts::Member => self.kind == RedisType::SortedSet,
            AwaitedParts::EntryAfter(id) => self.kind == RedisType::Stream && self.last_id > id,
        }
    }
}

/// The result of [`KeyWaiters::review`].
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct WakeUps {
    /// The waiters to wake, in order.
    pub(super) woken: Vec<QueuePosition>,
    /// The time at which [`KeyWaiters::review`] must run again, even if the key does not change.
    pub(super) review_at: Option<i64>,
}

/// The blocked commands, such as BLPOP, that wait for one key.
#[derive(Debug, Default)]
pub(super) struct KeyWaiters {
    /// The commands that have not been woken, sorted by position. Commands are mostly added at the
    /// back and removed at the front.
    sleeping: VecDeque<(QueuePosition, AwaitedParts)>,
    /// The pop commands that have been woken, each with the time of its wake-up. Each reserves one
    /// element.
    woken: Vec<(QueuePosition, i64)>,
    /// The time since which the key has had both an unreserved element and a pop command that has
    /// not been woken.
    backlog_since: Option<i64>,
}

impl KeyWaiters {
    /// Adds a blocked command, unless it is already waiting at this position.
    pub(super) fn add(&mut self, place: QueuePosition, wanted: AwaitedParts) {
        if self.sleeping.capacity() == 0 {
            // Allocate room for only one entry, because most keys have only one waiting command.
            self.sleeping.reserve_exact(1);
        }
        if self.sleeping.back().is_none_or(|it| it.0 < place) {
            self.sleeping.push_back((place, wanted));
        } else if let Err(index) = self.find(place) {
            self.sleeping.insert(index, (place, wanted));
        }
    }

    /// Removes a waiter, if it is there.
    pub(super) fn remove(&mut self, place: QueuePosition) {
        match self.find(place) {
            Ok(index) => drop(self.sleeping.remove(index)),
            Err(_) => self.woken.retain(|it| it.0 != place),
        }
        if self.sleeping.capacity() > 4 * self.sleeping.len().max(1) {
            self.sleeping.shrink_to(2 * self.sleeping.len());
        }
    }

    fn find(&self, place: QueuePosition) -> Result<usize, usize> {
        match self.sleeping.front() {
            Some(first) if first.0 == place => Ok(0),
            _ => self.sleeping.binary_search_by_key(&place, |it| it.0),
        }
    }

    /// True if some command has not been woken yet, so that a change of the key could wake it.
    pub(super) fn has_sleepers(&self) -> bool {
        !self.sleeping.is_empty()
    }

    /// Wakes all waiting commands. Call it if the key could not be read.
    pub(super) fn wake_all(&mut self) -> WakeUps {
        WakeUps {
            woken: std::mem::take(self)
                .sleeping
                .iter()
                .map(|it| it.0)
                .collect(),
            review_at: None,
        }
    }

    /// Chooses the commands to wake, given the key's current contents. `supply` is `None` if the
    /// key is absent.
    pub(super) fn review(&mut self, supply: Option<Supply>, now: i64) -> WakeUps {
        self.woken.retain(|(_, at)| now < at + PATIENCE_US);
        let began = self.backlog_since.take().unwrap_or(now);
        let Some(supply) = supply else {
            return WakeUps::default();
        };
        let spare = supply.len.saturating_sub(self.woken.len());
        let count = match supply.kind {
            RedisType::Stream => usize::MAX,
            _ if now >= began + ORDER_US => spare,
            _ => spare.min(self.woken.is_empty().into()),
        };
        let served = self.sleeping.iter().filter(|it| supply.serves(it.1));
        let woken: Vec<_> = served.take(count).map(|it| it.0).collect();
        for place in &woken {
            if let Ok(index) = self.find(*place) {
                self.sleeping.remove(index);
            }
        }
        if supply.kind != RedisType::Stream {
            self.woken.extend(woken.iter().map(|it| (*it, now)));
        }
        let review_at = if !self.sleeping.iter().any(|it| supply.serves(it.1)) {
            None
        } else if spare > woken.len() {
            self.backlog_since = Some(began);
            Some(began + ORDER_US)
        } else {
            self.woken.iter().map(|it| it.1 + PATIENCE_US).min()
        };
        WakeUps { woken, review_at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u8) -> QueuePosition {
        (number.into(), number.into())
    }

    fn supply(kind: RedisType, len: usize, ms: u64) -> Supply {
        let last_id = StreamId { ms, sequence: 0 };
        Supply { kind, len, last_id }
    }

    fn list(len: usize) -> Supply {
        supply(RedisType::List, len, 0)
    }

    fn three_pops() -> KeyWaiters {
        let mut waiters = KeyWaiters::default();
        for ticket in [2, 3, 1] {
            waiters.add(id(ticket), AwaitedParts::Element);
        }
        waiters
    }

    #[test]
    fn pops_are_woken_one_after_the_other_and_keep_their_places() {
        let mut waiters = three_pops();
        assert_eq!(waiters.review(None, 10), WakeUps::default());
        assert_eq!(waiters.review(Some(list(3)), 10).woken, [id(1)]);
        assert_eq!(waiters.review(Some(list(3)), 11).woken, []);
        waiters.remove(id(1));
        waiters.add(id(1), AwaitedParts::Element);
        assert_eq!(waiters.review(Some(list(2)), 12).woken, [id(1)]);
        waiters.remove(id(1));
        assert_eq!(waiters.review(Some(list(1)), 13).woken, [id(2)]);
    }

    #[test]
    fn a_slow_waiter_holds_up_spare_elements_briefly_and_its_own_for_longer() {
        let mut waiters = three_pops();
        let first = waiters.review(Some(list(2)), 0);
        assert_eq!(
            (first.woken, first.review_at),
            (vec![id(1)], Some(ORDER_US))
        );
        let second = waiters.review(Some(list(2)), ORDER_US);
        assert_eq!(
            (second.woken, second.review_at),
            (vec![id(2)], Some(PATIENCE_US))
        );
        waiters.remove(id(2));
        assert_eq!(waiters.review(Some(list(1)), PATIENCE_US - 1).woken, []);
        assert_eq!(waiters.review(Some(list(1)), PATIENCE_US).woken, [id(3)]);
    }

    #[test]
    fn a_key_wakes_only_the_waiters_that_it_can_serve() {
        let mut waiters = three_pops();
        for (ticket, ms) in [(4, 5), (5, 6), (6, 7)] {
            waiters.add(
                id(ticket),
                AwaitedParts::EntryAfter(StreamId { ms, sequence: 0 }),
            );
        }
        assert_eq!(
            waiters.review(Some(supply(RedisType::SortedSet, 5, 0)), 0),
            WakeUps::default()
        );
        waiters.remove(id(4));
        assert_eq!(
            waiters
                .review(Some(supply(RedisType::Stream, 1, 7)), 0)
                .woken,
            [id(5)]
        );
    }
}

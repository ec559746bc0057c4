//! Chooses the blocked commands that a change of one key wakes (protocol §30).
//!
//! A wake-up is only a hint: the command then tries again at its home. Pops are woken one after the
//! other, so the longest waiter gets the first element. Readers of a stream are all woken at once.

use std::collections::BTreeMap;

use crate::core::id::Address;
use crate::core::request::RedisType;
use crate::core::wire::relay::{TicketId, Wanted};
use crate::core::write::element::StreamId;

/// Pops are woken one after the other for this long, and then one for each element. A distant node
/// thus limits no rate.
const ORDER_US: i64 = 100_000;

/// A woken pop keeps an element from the others for this long. Its node may have frozen.
const PATIENCE_US: i64 = 1_000_000;

/// A blocked command, and its client's node.
pub type WaiterId = (Address, TicketId);

/// The parts that a key has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Supply {
    /// The key's type.
    pub kind: RedisType,
    /// The number of parts.
    pub len: usize,
    /// The greatest ID that a stream has had.
    pub greatest: StreamId,
}

impl Supply {
    fn serves(self, wanted: Wanted) -> bool {
        match wanted {
            Wanted::Element => self.kind == RedisType::List,
            Wanted::Member => self.kind == RedisType::SortedSet,
            Wanted::EntryAfter(id) => self.kind == RedisType::Stream && self.greatest > id,
        }
    }
}

/// The result of [`KeyWaiters::review`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct WakeUps {
    /// The waiters to wake, in order.
    pub woken: Vec<WaiterId>,
    /// The time of the next review, if nothing changes before.
    pub review_at: Option<i64>,
}

/// The waiters of one key. Times are microseconds on any monotonic clock.
#[derive(Debug, Default)]
pub struct KeyWaiters {
    /// The time since which each sleeping waiter has waited.
    since: BTreeMap<WaiterId, i64>,
    /// The same waiters, the longest first.
    sleeping: BTreeMap<(i64, WaiterId), Wanted>,
    /// The time at which each of the others was woken.
    woken: BTreeMap<WaiterId, i64>,
    /// The time since which the key has had both a spare element and a sleeping pop.
    backlog_since: Option<i64>,
}

impl KeyWaiters {
    /// Adds a waiter, or puts a woken one back in its place.
    pub fn add(&mut self, id: WaiterId, wanted: Wanted, since: i64) {
        self.remove(id);
        self.since.insert(id, since);
        self.sleeping.insert((since, id), wanted);
    }

    /// Removes a waiter, if it is there.
    pub fn remove(&mut self, id: WaiterId) {
        self.woken.remove(&id);
        if let Some(since) = self.since.remove(&id) {
            self.sleeping.remove(&(since, id));
        }
    }

    /// Removes the waiters of one node.
    pub fn remove_node(&mut self, node: Address) {
        self.woken.retain(|id, _| id.0 != node);
        self.since.retain(|id, _| id.0 != node);
        self.sleeping.retain(|(_, id), _| id.0 != node);
    }

    /// True if a change of the key could wake a waiter.
    pub fn has_sleepers(&self) -> bool {
        !self.sleeping.is_empty()
    }

    /// Wakes all waiters, because the state of the key is unknown.
    pub fn wake_all(&mut self) -> Vec<WaiterId> {
        let all = std::mem::take(self).sleeping;
        all.into_keys().map(|(_, id)| id).collect()
    }

    /// Wakes the waiters that are due. `supply` is `None` if the key is absent.
    pub fn review(&mut self, supply: Option<Supply>, now: i64) -> WakeUps {
        self.woken.retain(|_, at| now < *at + PATIENCE_US);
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
        let served = self.sleeping.iter().filter(|(_, it)| supply.serves(**it));
        let woken: Vec<_> = served.take(count).map(|((_, id), _)| *id).collect();
        for id in &woken {
            self.remove(*id);
            self.woken.insert(*id, now);
        }
        let review_at = if !self.sleeping.values().any(|it| supply.serves(*it)) {
            None
        } else if spare > woken.len() {
            self.backlog_since = Some(began);
            Some(began + ORDER_US)
        } else {
            self.woken.values().min().map(|it| it + PATIENCE_US)
        };
        WakeUps { woken, review_at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::member;

    fn id(ticket: u16) -> WaiterId {
        (member(9 - ticket).address(), ticket.into())
    }

    fn supply(kind: RedisType, len: usize, greatest_ms: u64) -> Supply {
        let greatest = StreamId {
            ms: greatest_ms,
            sequence: 0,
        };
        Supply {
            kind,
            len,
            greatest,
        }
    }

    fn list(len: usize) -> Supply {
        supply(RedisType::List, len, 0)
    }

    fn three_pops() -> KeyWaiters {
        let mut waiters = KeyWaiters::default();
        for ticket in [2, 3, 1] {
            waiters.add(id(ticket), Wanted::Element, ticket.into());
        }
        waiters
    }

    #[test]
    fn pops_are_woken_one_after_the_other_and_keep_their_places() {
        let mut waiters = three_pops();
        assert_eq!(waiters.review(None, 10), WakeUps::default());
        assert_eq!(waiters.review(Some(list(3)), 10).woken, [id(1)]);
        assert_eq!(waiters.review(Some(list(3)), 11).woken, []);
        waiters.add(id(1), Wanted::Element, 1);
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
                Wanted::EntryAfter(StreamId { ms, sequence: 0 }),
                0,
            );
        }
        assert_eq!(
            waiters.review(Some(supply(RedisType::SortedSet, 5, 0)), 0),
            WakeUps::default()
        );
        waiters.remove_node(id(4).0);
        assert_eq!(
            waiters
                .review(Some(supply(RedisType::Stream, 1, 7)), 0)
                .woken,
            [id(5)]
        );
    }
}

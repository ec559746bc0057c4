//! Chooses the blocked commands that a change of one key wakes.
//!
//! Blocked pops, such as BLPOP, are woken one at a time, so the command that has waited longest
//! gets the first element. Blocked readers of a stream are all woken at once.

use std::collections::VecDeque;

use super::WaiterId;
use crate::core::wire::relay::AwaitedParts;
use crate::core::write::element::StreamId;

/// How long blocked pops are woken strictly one at a time, in order, while their key has unreserved
/// elements. After this time, as many pops are woken together as the key has unreserved elements.
/// Otherwise each element would take one round trip to a client's node, which may be distant.
const ORDER_US: i64 = 100_000;

/// After a pop command is woken, one element is reserved for that command for at most this long.
/// The limit is needed because the command's node may have frozen.
const PATIENCE_US: i64 = 1_000_000;

/// Orders the commands by the time at which they began to wait.
type Position = (i64, WaiterId);

/// What a key offers to blocked commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Supply {
    /// The key is absent, or has a type for which no command blocks.
    Nothing,
    /// A list of this length.
    Elements(usize),
    /// A sorted set of this size.
    Members(usize),
    /// A stream whose last entry has this ID.
    EntriesUpTo(StreamId),
    /// The key could not be read, so each command must try for itself.
    Unknown,
}

impl Supply {
    fn serves(self, wanted: AwaitedParts) -> bool {
        match (self, wanted) {
            (Self::EntriesUpTo(last), AwaitedParts::EntryAfter(id)) => last > id,
            (Self::Elements(_), AwaitedParts::Element)
            | (Self::Members(_), AwaitedParts::Member)
            | (Self::Unknown, _) => true,
            _ => false,
        }
    }
}

/// The result of [`WaitQueue::review`].
#[derive(Debug, Default)]
pub(super) struct WakeUps {
    /// The waiters to wake, in order.
    pub(super) woken: Vec<WaiterId>,
    /// True if a later review may wake further waiters, even if the key does not change.
    pub(super) has_backlog: bool,
}

#[derive(Debug)]
struct QueuedCommand {
    position: Position,
    wanted: AwaitedParts,
    /// `None` while the command sleeps.
    woken_at: Option<i64>,
}

/// The blocked commands that wait for one key.
#[derive(Debug, Default)]
pub(super) struct WaitQueue {
    /// Sorted by position. Commands are mostly added at the back and removed at the front.
    commands: VecDeque<QueuedCommand>,
    /// The time since which the key has had both an unreserved element and a sleeping pop.
    backlog_since: Option<i64>,
    /// True while the key is queued for a review.
    pub(super) is_due: bool,
}

impl WaitQueue {
    pub(super) fn add(&mut self, position: Position, wanted: AwaitedParts) {
        // Most keys have only one waiter, and a first insertion would allocate room for four.
        self.commands.reserve_exact(self.is_empty().into());
        let command = QueuedCommand {
            position,
            wanted,
            woken_at: None,
        };
        let (Ok(index) | Err(index)) = self.find(position);
        self.commands.insert(index, command);
    }

    /// Lets the command at `position` sleep again. Returns false if there is none.
    pub(super) fn put_to_sleep(&mut self, position: Position) -> bool {
        let found = self.find(position);
        found.map(|it| self.commands[it].woken_at = None).is_ok()
    }

    pub(super) fn remove(&mut self, position: Position) {
        if let Ok(index) = self.find(position) {
            self.commands.remove(index);
        }
        if self.commands.capacity() > 4 * self.commands.len().max(1) {
            self.commands.shrink_to(2 * self.commands.len());
        }
    }

    fn find(&self, position: Position) -> Result<usize, usize> {
        let commands = &self.commands;
        commands.binary_search_by_key(&position, |it| it.position)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    pub(super) fn has_sleepers(&self) -> bool {
        self.commands.iter().any(|it| it.woken_at.is_none())
    }

    /// Returns false if the key was due already.
    pub(super) fn mark_due(&mut self) -> bool {
        !std::mem::replace(&mut self.is_due, true)
    }

    /// Chooses the commands to wake, given the key's current contents.
    pub(super) fn review(&mut self, supply: Supply, now: i64) -> WakeUps {
        let began = self.backlog_since.take().unwrap_or(now);
        let mut wake_ups = WakeUps::default();
        let (len, is_ordered) = match supply {
            Supply::Nothing => return wake_ups,
            Supply::Elements(len) | Supply::Members(len) => (len, now < began + ORDER_US),
            Supply::EntriesUpTo(_) | Supply::Unknown => (usize::MAX, false),
        };
        let mut reserved = 0;
        for command in &mut self.commands {
            match command.woken_at {
                _ if !supply.serves(command.wanted) => {}
                Some(time) => reserved += usize::from(now < time + PATIENCE_US),
                None if reserved >= len || reserved > 0 && is_ordered => {
                    self.backlog_since = (reserved < len).then_some(began);
                    wake_ups.has_backlog = true;
                    break;
                }
                None => {
                    command.woken_at = Some(now);
                    wake_ups.woken.push(command.position.1);
                    reserved += 1;
                }
            }
        }
        wake_ups
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::member;

    fn position(ticket: u8) -> Position {
        (ticket.into(), (member(1).address(), ticket.into()))
    }

    fn three_pops() -> WaitQueue {
        let mut queue = WaitQueue::default();
        for ticket in [2, 3, 1] {
            queue.add(position(ticket), AwaitedParts::Element);
        }
        queue
    }

    fn woken(queue: &mut WaitQueue, supply: Supply, now: i64) -> Vec<u64> {
        let woken = queue.review(supply, now).woken;
        woken.into_iter().map(|it| it.1).collect()
    }

    #[test]
    fn pops_are_woken_one_after_the_other_and_keep_their_places() {
        let mut queue = three_pops();
        assert_eq!(woken(&mut queue, Supply::Nothing, 10), [0; 0]);
        assert_eq!(woken(&mut queue, Supply::Elements(3), 10), [1]);
        assert_eq!(woken(&mut queue, Supply::Elements(3), 11), [0; 0]);
        queue.put_to_sleep(position(1));
        assert_eq!(woken(&mut queue, Supply::Elements(2), 12), [1]);
        queue.remove(position(1));
        assert_eq!(woken(&mut queue, Supply::Elements(1), 13), [2]);
    }

    #[test]
    fn a_slow_waiter_holds_up_spare_elements_briefly_and_its_own_for_longer() {
        let mut queue = three_pops();
        let [one, two] = [1, 2].map(Supply::Elements);
        assert_eq!(woken(&mut queue, two, 0), [1]);
        assert_eq!(woken(&mut queue, two, ORDER_US - 1), [0; 0]);
        assert_eq!(woken(&mut queue, two, ORDER_US), [2]);
        queue.remove(position(2));
        let waiting = queue.review(one, PATIENCE_US - 1);
        assert!(waiting.woken.is_empty() && waiting.has_backlog);
        assert_eq!(woken(&mut queue, one, PATIENCE_US), [3]);
    }

    #[test]
    fn a_key_wakes_only_the_waiters_that_it_can_serve() {
        let mut queue = three_pops();
        let id = |ms| StreamId { ms, sequence: 0 };
        for (ticket, ms) in [(4, 5), (5, 6), (6, 7)] {
            queue.add(position(ticket), AwaitedParts::EntryAfter(id(ms)));
        }
        assert_eq!(woken(&mut queue, Supply::Members(5), 0), [0; 0]);
        assert_eq!(woken(&mut queue, Supply::EntriesUpTo(id(7)), 0), [4, 5]);
        assert_eq!(woken(&mut queue, Supply::Unknown, 0), [1, 2, 3, 6]);
    }
}

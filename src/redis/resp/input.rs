//! The bytes and requests that a connection has received, within the memory budget for request
//! bodies.
//!
//! One read and a few small requests need no reservation, so small commands work while the budget
//! is used up. A larger request then waits for memory, and its connection reads nothing meanwhile.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};
use tokio::time::timeout;

use super::parser::{ParseError, Parser, RequestLimits};
use super::request::Request;
use crate::budget::{BodyBudget, Reservation};

/// The most bytes that a connection reads at a time.
pub(crate) const READ_BYTES: usize = 16 << 10;

/// Requests of up to this weight (estimated memory) need no reservation in the budget.
pub(crate) const FREE_WEIGHT: usize = 16 << 10;

/// The most estimated memory of the requests that are relayed to another node in one message.
const RELAYED_WEIGHT: usize = 256 << 10;

/// The largest input buffer that an idle connection keeps.
const KEPT_BYTES: usize = 2 << 10;

/// A request that waits for memory is refused once no other has advanced for this long.
const ROOM_WAIT: Duration = Duration::from_secs(3);

/// A request waits at most this many times [`ROOM_WAIT`], even if others advance.
const ROOM_WAITS_MAX: usize = 10;

/// A lock that lets one request at a time exceed the memory budget. This prevents a deadlock in
/// which partly received requests fill the budget, and all wait for each other.
#[derive(Debug)]
pub(crate) struct Overdraft {
    turn: Mutex<()>,
    /// The number of requests that have got the lock so far.
    turns: AtomicUsize,
    weight_max: usize,
}

impl Overdraft {
    pub(crate) fn new(weight_max: usize) -> Self {
        Self {
            turn: Mutex::new(()),
            turns: AtomicUsize::new(0),
            weight_max,
        }
    }

    /// Waits for the lock as long as it changes hands, or the requests within `budget` come and go.
    /// Its holder may be waiting among those, for example for evictions.
    async fn take_turn(&self, budget: &BodyBudget) -> Option<MutexGuard<'_, ()>> {
        let mut lock = pin!(self.turn.lock());
        let progress = || (self.turns.load(Ordering::Relaxed), budget.used());
        for _ in 0..ROOM_WAITS_MAX {
            let before = progress();
            if let Ok(turn) = timeout(ROOM_WAIT, &mut lock).await {
                self.turns.fetch_add(1, Ordering::Relaxed);
                return Some(turn);
            }
            if progress() == before {
                break;
            }
        }
        None
    }
}

type Parsed = Result<Request, ParseError>;

/// A connection's received bytes, and the requests that were parsed from them.
#[derive(Debug)]
pub(crate) struct Input<'a> {
    received: Vec<u8>,
    /// The length of the part of `received` that the parser has consumed.
    consumed: usize,
    received_room: Reservation<'a>,
    parser: Parser,
    /// The parsed requests that have not been taken yet, in reverse order.
    ready: Vec<Parsed>,

    parsed_room: Reservation<'a>,
    budget: &'a BodyBudget,
    overdraft: &'a Overdraft,
    overdraft_turn: Option<MutexGuard<'a, ()>>,
    /// True if the parsed requests exceed the memory budget, and must [wait for
    /// memory](Self::await_room).
    lacks_room: bool,
    /// True if the latest [fill](Self::fill) found nothing, and no byte has arrived since.
    is_idle: bool,
}

impl<'a> Input<'a> {
    pub(crate) fn new(budget: &'a BodyBudget, overdraft: &'a Overdraft) -> Self {
        Self {
            received: Vec::new(),
            consumed: 0,
            received_room: budget.reservation(),
            parser: Parser::default(),
            ready: Vec::new(),

            parsed_room: budget.reservation(),
            budget,
            overdraft,
            overdraft_turn: None,
            lacks_room: false,
            is_idle: true,
        }
    }

    pub(crate) fn receive(&mut self, bytes: &[u8]) {
        self.received.extend_from_slice(bytes);
        self.is_idle = false;
    }

    /// Reserves memory for one more read while earlier requests are still unanswered. Returns false
    /// if the buffer has `limit` bytes, or the budget is used up.
    pub(crate) fn reserve_read(&self, limit: usize) -> bool {
        self.received.len() < limit && self.received_room.resize(self.received.len()).is_ok()
    }

    pub(crate) fn is_within_request(&self) -> bool {
        self.parser.is_within_request()
    }

    /// True if every received byte belongs to a request that was taken.
    pub(crate) fn is_drained(&self) -> bool {
        self.ready.is_empty() && self.consumed == self.received.len() && !self.is_within_request()
    }

    pub(crate) fn lacks_room(&self) -> bool {
        self.lacks_room
    }

    /// Waits for permission to exceed the budget (the [`Overdraft`]), and refuses the last request
    /// if the wait takes too long.
    pub(crate) async fn await_room(&mut self) {
        self.overdraft_turn = self.overdraft.take_turn(self.budget).await;
        self.reserve_parsed(self.ready_weight());
        if self.lacks_room {
            self.refuse_last();
        }
    }

    /// Parses up to `count` requests if none is ready. Returns false if no complete request is
    /// left. Call it only between commands, because it frees the memory of the earlier requests.
    pub(crate) fn fill(&mut self, limits: RequestLimits, count: usize) -> bool {
        if self.ready.is_empty() && !self.lacks_room && !self.is_idle {
            self.ready.shrink_to(count);
            let weight = self.parse(limits, count, FREE_WEIGHT / 2);
            self.ready.reverse();
            self.reserve_parsed(weight);
            self.drop_consumed();
            self.is_idle = self.is_drained();
        }
        !self.ready.is_empty() && !self.lacks_room
    }

    /// Parses more of the received bytes, if the memory budget allows it. `taken_weight` is the
    /// estimated memory of the requests that were taken and are still unanswered.
    pub(crate) fn look_further(&mut self, limits: RequestLimits, taken_weight: usize) {
        if self.consumed == self.received.len() || self.overdraft_turn.is_some() {
            return;
        }
        let ready_weight = taken_weight + self.ready_weight();
        // The reservation allows for all unparsed bytes, because parsing stops only after the
        // request that crosses the limit.
        let weight_max = RELAYED_WEIGHT + self.received.len() - self.consumed;
        if ready_weight < FREE_WEIGHT && self.parsed_room.grow(weight_max).is_ok() {
            self.ready.reverse();
            let added = self.parse(limits, usize::MAX, RELAYED_WEIGHT);
            self.ready.reverse();
            self.parsed_room
                .shrink((ready_weight + added + self.parser.weight()).saturating_sub(FREE_WEIGHT));
        }
    }

    /// Takes the next parsed request. Returns `None` if there is none, or if a parse error precedes
    /// it.
    pub(crate) fn take_request(&mut self) -> Option<Request> {
        self.ready.pop_if(|it| it.is_ok())?.ok()
    }

    /// Takes the next parse error. Returns `None` if there is none, or if a valid request precedes
    /// it.
    pub(crate) fn take_error(&mut self) -> Option<ParseError> {
        self.ready.pop_if(|it| it.is_err())?.err()
    }

    fn ready_weight(&self) -> usize {
        self.ready.iter().flatten().map(Request::weight).sum()
    }

    /// Parses requests until `count` are ready, or until the estimated memory of the newly parsed
    /// requests reaches `weight_max`. Returns that estimate.
    fn parse(&mut self, limits: RequestLimits, count: usize, weight_max: usize) -> usize {
        let mut rest = &self.received[self.consumed..];
        let mut weight = 0;
        while self.ready.len() < count
            && weight < weight_max
            && let Some(parsed) = self.parser.parse(&mut rest, limits)
        {
            weight += parsed.as_ref().map_or(0, Request::weight);
            self.ready.push(parsed);
        }
        self.consumed = self.received.len() - rest.len();
        weight
    }

    /// Reserves memory for the parsed requests. If the budget is used up, the requests must wait
    /// for permission to exceed the budget. The last request is refused if the requests are too
    /// large even with that permission.
    fn reserve_parsed(&mut self, ready_weight: usize) {
        let weight = (ready_weight + self.parser.weight()).saturating_sub(FREE_WEIGHT);
        if self
            .parsed_room
            .resize(weight.min(self.parsed_room.limit()))
            .is_ok()
        {
            self.overdraft_turn = None;
            self.lacks_room = false;
        } else if weight <= self.overdraft.weight_max {
            self.lacks_room = self.overdraft_turn.is_none();
        } else {
            self.refuse_last();
        }
    }

    fn refuse_last(&mut self) {
        if self.parser.weight() > 0 {
            self.ready.insert(0, Err(self.parser.abandon()));
        } else if let Some(last) = self.ready.first_mut() {
            *last = Err(ParseError::NoRoom);
        }
        self.parsed_room.shrink(0);
        self.overdraft_turn = None;
        self.lacks_room = false;
    }

    fn drop_consumed(&mut self) {
        if self.consumed > self.received.len() / 2 {
            self.received.drain(..self.consumed);
            self.consumed = 0;
            self.received.shrink_to(KEPT_BYTES);
            self.received_room.shrink(self.received.len());
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    /// Returns how many of 40 requests get their turn, if each keeps it for `time`. Meanwhile,
    /// other requests take `bytes` more of the budget in each half of that time.
    async fn served(time: Duration, bytes: usize) -> usize {
        let budget = BodyBudget::with_limit(1_000);
        let others = budget.reservation();
        let overdraft = Overdraft::new(0);
        let request = async || {
            let _turn = overdraft.take_turn(&budget).await?;
            for _ in 0..2 {
                sleep(time / 2).await;
                others.grow(bytes).unwrap();
            }
            Some(())
        };
        let results = join_all((0..40).map(|_| request())).await;
        results.iter().flatten().count()
    }

    #[tokio::test(start_paused = true)]
    async fn requests_wait_while_their_queue_advances_but_not_for_ever() {
        assert_eq!(served(Duration::from_millis(500), 0).await, 40);
        assert_eq!(served(Duration::from_millis(2_200), 0).await, 14);
        assert_eq!(served(Duration::from_secs(4), 0).await, 1);
        assert_eq!(served(Duration::from_secs(4), 1).await, 8);
    }
}

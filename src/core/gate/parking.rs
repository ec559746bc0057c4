//! The parking lot: holds client requests until their missing dependencies arrive.
//!
//! Each request is indexed by one write that the request waits for. When that write arrives,
//! the request is found without scanning all others. The caller then checks the request again,
//! and parks it again if another dependency is still missing.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::replica::AwaitedWrite;

/// A bounded set of waiting requests of type `T`. It indexes each request by the write that the
/// request waits for, and by its deadline.
#[derive(Debug)]
pub struct ParkingLot<T> {
    parked: BTreeMap<u64, Parked<T>>,
    by_awaited: BTreeSet<(AwaitedWrite, u64)>,
    by_deadline: BTreeSet<(Millis, u64)>,
    next_ticket: u64,
    limit: usize,
}

/// A waiting request, with its entries in the two indexes.
#[derive(Debug)]
struct Parked<T> {
    awaited: AwaitedWrite,
    deadline: Millis,
    request: T,
}

impl<T> ParkingLot<T> {
    /// Creates an empty lot that holds at most `limit` requests.
    pub fn new(limit: usize) -> Self {
        Self {
            parked: BTreeMap::new(),
            by_awaited: BTreeSet::new(),
            by_deadline: BTreeSet::new(),
            next_ticket: 0,
            limit,
        }
    }

    /// Parks `request` until the awaited write arrives or `deadline` passes.
    ///
    /// # Errors
    /// Returns the request if too many are already waiting.
    pub fn park(&mut self, request: T, awaited: AwaitedWrite, deadline: Millis) -> Result<(), T> {
        if self.is_full() {
            return Err(request);
        }
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        self.by_awaited.insert((awaited, ticket));
        self.by_deadline.insert((deadline, ticket));
        let parked = Parked {
            awaited,
            deadline,
            request,
        };
        self.parked.insert(ticket, parked);
        Ok(())
    }

    /// Removes and returns the requests for which `is_met` returns true, in the order they were
    /// parked. Requests that wait for the same writer are checked in timestamp order. After the
    /// first one that must keep waiting, the rest of them are skipped.
    pub fn release(&mut self, is_met: impl Fn(&T, &AwaitedWrite) -> bool) -> Vec<T> {
        let mut released = Vec::new();
        let mut next = self.by_awaited.first().copied();
        while let Some((awaited, ticket)) = next {
            let parked = self.parked.get(&ticket);
            let is_released = parked.is_some_and(|parked| is_met(&parked.request, &awaited));
            // If this request is released, continue with the next one that waits for the same
            // writer. Otherwise skip all requests that wait for that writer.
            let rest = if is_released {
                released.push(ticket);
                (awaited, ticket + 1)
            } else {
                ((awaited.0, Timestamp::MAX), u64::MAX)
            };
            next = self.by_awaited.range(rest..).next().copied();
        }
        released.sort_unstable();
        released.into_iter().filter_map(|t| self.take(t)).collect()
    }

    /// Removes and returns the requests whose deadline is at or before `now`, earliest first.
    pub fn expire(&mut self, now: Millis) -> Vec<T> {
        let due = self.by_deadline.range(..=(now, u64::MAX));
        let due: Vec<u64> = due.map(|(_, ticket)| *ticket).collect();
        due.into_iter().filter_map(|t| self.take(t)).collect()
    }

    /// Removes and returns all requests, in the order they were parked.
    pub fn drain(&mut self) -> Vec<T> {
        let tickets: Vec<u64> = self.parked.keys().copied().collect();
        tickets.into_iter().filter_map(|t| self.take(t)).collect()
    }

    /// Drops the requests for which `is_wanted` returns false.
    pub fn retain(&mut self, mut is_wanted: impl FnMut(&T) -> bool) {
        let unwanted =
            |(ticket, parked): (&u64, &Parked<T>)| (!is_wanted(&parked.request)).then_some(*ticket);
        let unwanted: Vec<u64> = self.parked.iter().filter_map(unwanted).collect();
        for ticket in unwanted {
            self.take(ticket);
        }
    }

    /// Returns the earliest deadline, or `None` if no request is waiting.
    pub fn next_deadline(&self) -> Option<Millis> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    /// True if the number of waiting requests has reached its limit.
    pub fn is_full(&self) -> bool {
        self.parked.len() >= self.limit
    }

    /// Returns the number of parked requests.
    pub fn len(&self) -> usize {
        self.parked.len()
    }

    /// True if no request is parked.
    pub fn is_empty(&self) -> bool {
        self.parked.is_empty()
    }

    fn take(&mut self, ticket: u64) -> Option<T> {
        let parked = self.parked.remove(&ticket)?;
        self.by_awaited.remove(&(parked.awaited, ticket));
        self.by_deadline.remove(&(parked.deadline, ticket));
        Some(parked.request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::testing::writer;

    fn lot(awaited: &[(u16, u64)]) -> ParkingLot<usize> {
        let mut lot = ParkingLot::new(awaited.len());
        for (request, (n, ms)) in awaited.iter().enumerate() {
            let awaited = (Some(writer(*n)), Timestamp::from_ms(*ms));
            lot.park(request, awaited, 100 + request as u64).unwrap();
        }
        lot
    }

    fn upto(n: u16, ms: u64) -> impl Fn(&usize, &AwaitedWrite) -> bool {
        move |_, (awaited, timestamp)| {
            *awaited == Some(writer(n)) && *timestamp <= Timestamp::from_ms(ms)
        }
    }

    #[test]
    fn requests_are_released_in_parking_order_when_their_writes_arrive() {
        let mut lot = lot(&[(2, 5), (1, 9), (2, 3), (2, 7), (1, 1)]);
        assert_eq!(lot.release(upto(3, 9)).len(), 0);
        assert_eq!(lot.release(upto(2, 5)), [0, 2]);
        assert_eq!(lot.release(upto(1, 9)), [1, 4]);
        assert_eq!((lot.len(), lot.next_deadline()), (1, Some(103)));
    }

    #[test]
    fn a_full_lot_returns_the_request_and_dropping_one_makes_room() {
        let mut lot = lot(&[(1, 1), (1, 1)]);
        let awaited = (None, Timestamp::from_ms(1));
        assert_eq!(lot.park(7, awaited, 100), Err(7));
        lot.retain(|request| *request != 0);
        assert_eq!(lot.park(7, awaited, 100), Ok(()));
        assert_eq!(lot.release(|_, (writer, _)| writer.is_none()), [7]);
    }

    #[test]
    fn only_requests_at_or_past_their_deadline_expire() {
        let mut lot = lot(&[(1, 1), (1, 2), (2, 1)]);
        assert_eq!(lot.expire(101), [0, 1]);
        assert_eq!(lot.drain(), [2]);
        assert!(lot.is_empty() && lot.next_deadline().is_none());
    }

    #[test]
    fn a_request_that_awaits_the_watermark_is_not_released_by_a_write() {
        let mut lot = ParkingLot::new(2);
        for (request, ms) in [(0, 9), (1, 5)] {
            lot.park(request, (None, Timestamp::from_ms(ms)), 100)
                .unwrap();
        }
        assert_eq!(lot.release(upto(1, 9)).len(), 0);
        assert_eq!(lot.release(|_, (_, timestamp)| timestamp.ms() <= 5), [1]);
        assert_eq!(lot.expire(100), [0]);
    }
}

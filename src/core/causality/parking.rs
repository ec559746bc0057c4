//! Requests that wait for something that they depend on.
//!
//! Each waits for one write at a time, by which it is found when that comes, so that what comes costs what it releases and not what is parked.
//! Whoever takes a request out looks at it anew.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Writer;

/// What a request waits for: that a stream is covered up to there, or, without one, everything.
pub type AwaitedWrite = (Option<Writer>, Timestamp);

/// Parked requests of type `T`.
#[derive(Debug)]
pub struct ParkingLot<T> {
    parked: BTreeMap<u64, Parked<T>>,
    by_awaited: BTreeSet<(AwaitedWrite, u64)>,
    by_deadline: BTreeSet<(Millis, u64)>,
    next_ticket: u64,
    limit: usize,
}

#[derive(Debug)]
struct Parked<T> {
    awaited: AwaitedWrite,
    deadline: Millis,
    request: T,
}

impl<T> ParkingLot<T> {
    /// A lot for `limit` requests.
    pub fn new(limit: usize) -> Self {
        Self {
            parked: BTreeMap::new(),
            by_awaited: BTreeSet::new(),
            by_deadline: BTreeSet::new(),
            next_ticket: 0,
            limit,
        }
    }

    /// Parks `request` until what it waits for is here, at most until `deadline`.
    ///
    /// # Errors
    /// Gives the request back when the lot is full.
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

    /// Takes out the requests whose awaited write has come, in the order they were parked. Of those that wait for one stream, the later ones
    /// are not looked at while the first one has to wait.
    pub fn release(&mut self, has_come: impl Fn(&T, &AwaitedWrite) -> bool) -> Vec<T> {
        let mut released = Vec::new();
        let mut next = self.by_awaited.first().copied();
        while let Some((awaited, ticket)) = next {
            let parked = self.parked.get(&ticket);
            let is_over = parked.is_some_and(|parked| has_come(&parked.request, &awaited));
            // On to the next write of this stream, or to the next stream.
            let rest = if is_over {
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

    /// Takes out every request whose deadline is not after `now`, earliest first.
    pub fn expire(&mut self, now: Millis) -> Vec<T> {
        let due = self.by_deadline.range(..=(now, u64::MAX));
        let due: Vec<u64> = due.map(|(_, ticket)| *ticket).collect();
        due.into_iter().filter_map(|t| self.take(t)).collect()
    }

    /// Takes out everything, in the order it was parked.
    pub fn drain(&mut self) -> Vec<T> {
        let tickets: Vec<u64> = self.parked.keys().copied().collect();
        tickets.into_iter().filter_map(|t| self.take(t)).collect()
    }

    /// Drops the requests that nobody waits for any more.
    pub fn retain(&mut self, mut is_wanted: impl FnMut(&T) -> bool) {
        let gone =
            |(ticket, parked): (&u64, &Parked<T>)| (!is_wanted(&parked.request)).then_some(*ticket);
        let gone: Vec<u64> = self.parked.iter().filter_map(gone).collect();
        for ticket in gone {
            self.take(ticket);
        }
    }

    /// The earliest deadline.
    pub fn next_deadline(&self) -> Option<Millis> {
        self.by_deadline.first().map(|(deadline, _)| *deadline)
    }

    /// Whether no more can be parked.
    pub fn is_full(&self) -> bool {
        self.parked.len() >= self.limit
    }

    /// Requests parked now.
    pub fn len(&self) -> usize {
        self.parked.len()
    }

    /// Whether none is parked.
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
        for (request, (of, ms)) in awaited.iter().enumerate() {
            let awaited = (Some(writer(*of)), Timestamp::from_ms(*ms));
            lot.park(request, awaited, 100 + request as u64).unwrap();
        }
        lot
    }

    fn upto(of: u16, ms: u64) -> impl Fn(&usize, &AwaitedWrite) -> bool {
        move |_, (stream_of, timestamp)| {
            *stream_of == Some(writer(of)) && *timestamp <= Timestamp::from_ms(ms)
        }
    }

    #[test]
    fn requests_leave_when_what_they_wait_for_has_come_in_the_order_they_were_parked() {
        let mut lot = lot(&[(2, 5), (1, 9), (2, 3), (2, 7), (1, 1)]);
        assert!(lot.release(upto(3, 9)).is_empty());
        assert_eq!(lot.release(upto(2, 5)), [0, 2]);
        assert_eq!(lot.release(upto(1, 9)), [1, 4]);
        assert_eq!((lot.len(), lot.next_deadline()), (1, Some(103)));
    }

    #[test]
    fn a_full_lot_gives_the_request_back_and_who_has_gone_makes_room() {
        let mut lot = lot(&[(1, 1), (1, 1)]);
        let awaited = (None, Timestamp::from_ms(1));
        assert_eq!(lot.park(7, awaited, 100), Err(7));
        lot.retain(|request| *request != 0);
        assert_eq!(lot.park(7, awaited, 100), Ok(()));
        assert_eq!(lot.release(|_, (stream, _)| stream.is_none()), [7]);
    }

    #[test]
    fn what_is_due_expires_and_the_rest_waits_on() {
        let mut lot = lot(&[(1, 1), (1, 2), (2, 1)]);
        assert_eq!(lot.expire(101), [0, 1]);
        assert_eq!(lot.drain(), [2]);
        assert!(lot.is_empty() && lot.next_deadline().is_none());
    }
}

//! Computes the start times of requests that are sent at a fixed rate (an open-loop benchmark). All
//! times count from the start of the phase.
//!
//! Request `i` is due at `i / rate` seconds, whether or not earlier requests have been answered.
//! Its latency includes any wait for a free connection, so a stalled server shows in the latency of
//! every request that it delays.
//!
//! The timer ticks once a millisecond, and each tick releases the requests that have become due.
//! The server did not cause the wait for that tick, so latency counts from the tick. If a tick is
//! more than [`TIMER_LAG_MAX`] late, the load generator is overloaded, and the delay beyond that
//! limit does count as latency.

use std::collections::VecDeque;
use std::time::Duration;

/// The longest normal delay of a timer tick. The timer rounds a deadline up to a millisecond, and
/// the system call that waits rounds it up again.
pub(super) const TIMER_LAG_MAX: Duration = Duration::from_millis(2);

/// The most timer ticks that are remembered, which bounds the memory. If the tick that released a
/// request has been forgotten, the request has waited for at least a second. Its latency then
/// counts from its due time instead of the tick.
const TICKS_MAX: usize = 1_000;

const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// Releases requests at a fixed rate, and tells the time from which each request's latency counts.
#[derive(Debug)]
pub(super) struct Schedule {
    rate: u64,
    /// The number of requests that are due before the end of the phase.
    total: u64,
    released: u64,
    taken: u64,
    /// The ticks whose requests may still be waiting, oldest first.
    ticks: VecDeque<Tick>,
}

/// One firing of the timer: its time, and the number of the first request that it released.
#[derive(Debug)]
struct Tick {
    first_request: u64,
    time: Duration,
}

impl Schedule {
    /// Returns the schedule for a phase that lasts for `length`. `rate` is in requests per second,
    /// and at least 1.
    pub(super) fn new(rate: u64, length: Duration) -> Self {
        let total = (length.as_nanos() * u128::from(rate)).div_ceil(NANOS_PER_SECOND);
        Self {
            rate,
            total: total.try_into().unwrap_or(u64::MAX),
            released: 0,
            taken: 0,
            ticks: VecDeque::new(),
        }
    }

    /// Returns when the next request is due, or `None` if all have been released.
    pub(super) fn next_due(&self) -> Option<Duration> {
        (self.released < self.total).then(|| self.due(self.released))
    }

    /// Releases the requests that are due at `time`, and returns their number.
    pub(super) fn release(&mut self, time: Duration) -> u64 {
        let due = time.as_nanos() * u128::from(self.rate) / NANOS_PER_SECOND + 1;
        let due = u64::try_from(due).map_or(self.total, |due| due.min(self.total));
        let first_request = self.released;
        if due > first_request {
            if self.ticks.len() == TICKS_MAX {
                self.ticks.pop_front();
            }
            self.ticks.push_back(Tick {
                first_request,
                time,
            });
            self.released = due;
        }
        self.released - first_request
    }

    /// Takes the oldest released request, and returns the time from which its latency counts.
    pub(super) fn take(&mut self) -> Duration {
        debug_assert!(self.taken < self.released);
        let request = self.taken;
        self.taken += 1;
        let has_reached = |tick: &Tick| tick.first_request <= request;
        while self.ticks.get(1).is_some_and(has_reached) {
            self.ticks.pop_front();
        }
        let due = self.due(request);
        let tick = self.ticks.front().filter(|tick| has_reached(tick));
        tick.map_or(due, |tick| tick.time.min(due + TIMER_LAG_MAX))
    }

    /// Returns the number of released requests that no connection has taken.
    pub(super) fn backlog(&self) -> u64 {
        self.released - self.taken
    }

    fn due(&self, request: u64) -> Duration {
        let nanos = (u128::from(request) * NANOS_PER_SECOND).div_ceil(self.rate.into());
        Duration::from_nanos(nanos.try_into().unwrap_or(u64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    #[test]
    fn each_request_is_released_once_at_its_due_time() {
        let mut schedule = Schedule::new(3, ms(1_500));
        let mut releases = 0;
        while let Some(due) = schedule.next_due() {
            assert_eq!((schedule.release(due), schedule.release(due)), (1, 0));
            releases += 1;
        }
        assert_eq!((releases, schedule.release(ms(9_000))), (5, 0));
        assert_eq!(Schedule::new(3, Duration::ZERO).next_due(), None);
    }

    #[test]
    fn latency_counts_from_the_tick_unless_the_tick_is_late() {
        let mut schedule = Schedule::new(1_000, ms(100));
        assert_eq!((schedule.release(ms(1)), schedule.release(ms(6))), (2, 5));
        let starts = [(); 7].map(|()| schedule.take());
        assert_eq!(starts, [1, 1, 4, 5, 6, 6, 6].map(ms));
    }

    #[test]
    fn a_long_backlog_keeps_its_start_times_in_bounded_memory() {
        let mut schedule = Schedule::new(1_000, ms(5_000));
        for tick in 1..=5_000 {
            schedule.release(ms(tick));
        }
        assert_eq!(
            (schedule.backlog(), schedule.ticks.len()),
            (5_000, TICKS_MAX)
        );
        assert!((0..5_000).all(|request| schedule.take() == ms(request)));
        assert_eq!(schedule.backlog(), 0);
    }
}

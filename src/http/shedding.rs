//! Measures how long requests wait in a thread's queue, and refuses requests while that wait
//! exceeds a limit (ADR 22).
//!
//! Most of that queue lies in socket buffers and among the runtime's ready tasks, where the node
//! cannot measure the queue's length. Each thread therefore sends a *probe* now and then: a message
//! to the actors and back, which waits in the same places as a request. Once the probe has waited
//! longer than the limit, the requests ahead of it have waited at least as long, so the thread
//! refuses them.
//!
//! Only one probe is in flight. After the probe returns, the thread serves requests for at least as
//! long as the limit, so some work gets done under any load.

use crate::core::Millis;

/// The number of requests that a thread serves between two probes. A probe is a round trip to the
/// actors that measures the queueing delay.
const PROBE_INTERVAL: u32 = 128;

/// Whether to serve a request or to refuse it because of overload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LoadDecision {
    Serve,
    /// Serve the request. The caller must also send a probe to measure the queueing delay, and call
    /// [`Shedder::end_probe`] when the probe returns.
    ServeAndProbe,
    Refuse,
}

/// The load shedder of one thread. It refuses requests while its probe, a round trip to the actors,
/// has been in flight for longer than `delay_max_ms`.
#[derive(Debug)]
pub(super) struct Shedder {
    /// The longest queueing delay before requests are refused. 0 turns load shedding off.
    delay_max_ms: Millis,
    probe: Probe,
}

/// The state of the probe, a round trip to the actors that measures the queueing delay.
#[derive(Debug, Clone, Copy)]
enum Probe {
    Due { after_requests: u32 },
    InFlight { since: Millis },
}

impl Probe {
    const NEXT: Self = Self::Due {
        after_requests: PROBE_INTERVAL,
    };
}

impl Shedder {
    pub(super) fn new(delay_max_ms: Millis) -> Self {
        Self {
            delay_max_ms,
            probe: Probe::NEXT,
        }
    }

    /// Decides whether to serve the next request, and whether the caller must also send a probe to
    /// measure the queueing delay.
    pub(super) fn admit(&mut self, now: Millis) -> LoadDecision {
        match &mut self.probe {
            Probe::Due { after_requests: 0 } => {
                self.probe = Probe::InFlight { since: now };
                LoadDecision::ServeAndProbe
            }
            Probe::Due { after_requests } => {
                *after_requests -= 1;
                LoadDecision::Serve
            }
            Probe::InFlight { since }
                if self.delay_max_ms > 0 && now > *since + self.delay_max_ms =>
            {
                LoadDecision::Refuse
            }
            Probe::InFlight { .. } => LoadDecision::Serve,
        }
    }

    /// Records that the probe has returned, and returns the queueing delay that the probe measured.
    pub(super) fn end_probe(&mut self, now: Millis) -> Millis {
        match std::mem::replace(&mut self.probe, Probe::NEXT) {
            Probe::InFlight { since } => now - since,
            Probe::Due { .. } => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    //! Runs the shedder in front of a model of a thread: one queue, served in order.

    use std::collections::VecDeque;

    use super::*;

    const DELAY_MAX_MS: Millis = 100;
    /// The thread sustains 20 requests in a millisecond.
    const SERVE_US: u64 = 50;
    const REFUSE_US: u64 = 10;

    enum Task {
        Request { arrived_us: u64 },
        Probe,
    }

    struct Thread {
        shedder: Shedder,
        now_us: u64,
        queue: VecDeque<Task>,
    }

    #[derive(Debug, Default)]
    struct Totals {
        served: u64,
        refused: u64,
        longest_wait_ms: Millis,
    }

    impl Thread {
        fn new(delay_max_ms: Millis) -> Self {
            Self {
                shedder: Shedder::new(delay_max_ms),
                now_us: 0,
                queue: VecDeque::new(),
            }
        }

        /// Receives `per_ms` requests in each of the next `ms` milliseconds, and works meanwhile.
        fn run(&mut self, per_ms: usize, ms: Millis) -> Totals {
            let mut totals = Totals::default();
            let start_ms = self.now_us / 1_000;
            for arrived_us in (start_ms..start_ms + ms).map(|ms| ms * 1_000) {
                let requests = (0..per_ms).map(|_| Task::Request { arrived_us });
                self.queue.extend(requests);
                while self.now_us < arrived_us + 1_000 {
                    self.now_us += self.work(&mut totals);
                }
            }
            totals
        }

        /// Serves a pool of connections for `ms`. Each sends a request as soon as it has a
        /// response.
        fn run_pool(&mut self, connections: usize, ms: Millis) -> Totals {
            let mut totals = Totals::default();
            let end_us = self.now_us + 1_000 * ms;
            while self.now_us < end_us {
                let arrived_us = self.now_us;
                let probes = usize::from(matches!(self.shedder.probe, Probe::InFlight { .. }));
                let free = connections + probes - self.queue.len();
                (self.queue).extend((0..free).map(|_| Task::Request { arrived_us }));
                self.now_us += self.work(&mut totals);
            }
            totals
        }

        /// Runs the next task, and returns the microseconds that it took.
        fn work(&mut self, totals: &mut Totals) -> u64 {
            let now = self.now_us / 1_000;
            match self.queue.pop_front() {
                None => SERVE_US,
                Some(Task::Probe) => {
                    self.shedder.end_probe(now);
                    0
                }
                Some(Task::Request { arrived_us }) => {
                    totals.longest_wait_ms = totals.longest_wait_ms.max(now - arrived_us / 1_000);
                    let admission = self.shedder.admit(now);
                    let is_refused = admission == LoadDecision::Refuse;
                    if admission == LoadDecision::ServeAndProbe {
                        self.queue.push_back(Task::Probe);
                    }
                    totals.refused += u64::from(is_refused);
                    totals.served += u64::from(!is_refused);
                    if is_refused { REFUSE_US } else { SERVE_US }
                }
            }
        }
    }

    fn thread() -> Thread {
        Thread::new(DELAY_MAX_MS)
    }

    #[test]
    fn a_sustainable_rate_is_served_in_full() {
        let totals = thread().run(20, 10_000);
        assert_eq!((totals.served, totals.refused), (200_000, 0));
    }

    #[test]
    fn an_overload_has_a_bounded_wait_and_only_its_excess_is_refused() {
        for per_ms in [22, 30, 40, 70] {
            let mut thread = thread();
            thread.run(per_ms, 5_000);
            let totals = thread.run(per_ms, 10_000);
            let per_ms = per_ms as u64;
            let possible = 10_000 * (1_000 - per_ms * REFUSE_US) / (SERVE_US - REFUSE_US);
            assert!(totals.served >= possible * 99 / 100, "{per_ms}: {totals:?}");
            // The queue also holds the requests that arrive while the excess is being refused.
            let expected_ms = DELAY_MAX_MS * 1_000 / (1_000 - per_ms * REFUSE_US);
            assert!(totals.longest_wait_ms <= expected_ms * 6 / 5, "{totals:?}");
        }
    }

    #[test]
    fn a_pool_that_repeats_refused_requests_at_once_still_has_some_served() {
        let mut thread = thread();
        thread.run_pool(50_000, 5_000);
        let totals = thread.run_pool(50_000, 10_000);
        assert!(totals.refused > 0 && totals.served > 20_000, "{totals:?}");
    }

    #[test]
    fn refusals_end_with_the_overload_whether_the_load_falls_or_stops() {
        for per_ms in [10, 0] {
            let mut thread = thread();
            assert!(thread.run(40, 2_000).refused > 0);
            thread.run(per_ms, 2_000);
            assert_eq!(thread.run(10, 1_000).refused, 0);
        }
    }

    #[test]
    fn a_large_pool_is_not_refused_while_its_requests_wait_less_than_the_limit() {
        assert_eq!(thread().run_pool(1_900, 10_000).refused, 0);
        assert!(thread().run_pool(2_500, 10_000).refused > 0);
    }

    #[test]
    fn a_limit_of_zero_lets_every_request_wait() {
        let totals = Thread::new(0).run(40, 5_000);
        assert_eq!((totals.served, totals.refused), (100_000, 0));
    }
}

//! Runs the shedder in front of a model of a thread: one queue, served in order.

use std::collections::VecDeque;

use super::*;

const DELAY_MAX_MS: Millis = 100;
/// With this many connections, 1,024 requests may wait.
const CONNECTIONS: usize = 4_096;
/// The thread sustains 20 requests in a millisecond.
const SERVE_US: u64 = 50;
const REFUSE_US: u64 = 10;

enum Task {
    Request { arrived_us: u64 },
    Probe,
}

struct Thread {
    shedder: Shedder,
    /// Multiplies the time for each request.
    slowdown: u64,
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
    fn new(delay_max_ms: Millis, late_threads: &LateThreads) -> Self {
        Self {
            shedder: Shedder::new(QueueLimits::new(delay_max_ms, CONNECTIONS), late_threads),
            slowdown: 1,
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

    /// Serves a pool of connections for `ms`. Each sends a request as soon as it has a response.
    fn run_pool(&mut self, connections: usize, ms: Millis) -> Totals {
        let (mut totals, end_us) = (Totals::default(), self.now_us + 1_000 * ms);
        while self.now_us < end_us {
            let arrived_us = self.now_us;
            let free = connections + self.shedder.probes.len() - self.queue.len();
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
                let is_refused = self.shedder.refuses_next();
                if self.shedder.record_request(now) {
                    self.queue.push_back(Task::Probe);
                }
                totals.refused += u64::from(is_refused);
                totals.served += u64::from(!is_refused);
                self.slowdown * if is_refused { REFUSE_US } else { SERVE_US }
            }
        }
    }
}

fn thread() -> Thread {
    Thread::new(DELAY_MAX_MS, &LateThreads::default())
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
        assert!(totals.longest_wait_ms <= 2 * DELAY_MAX_MS, "{totals:?}");
    }
}

#[test]
fn a_hopeless_overload_still_has_one_request_in_16_served_in_batches() {
    let mut thread = thread();
    thread.run(200, 5_000);
    let (mut totals, mut batches, mut was_refused) = (Totals::default(), 0, true);
    while totals.served + totals.refused < 10 * CYCLE {
        let is_refused = thread.shedder.refuses_next();
        batches += u64::from(was_refused && !is_refused);
        was_refused = is_refused;
        thread.now_us += thread.work(&mut totals);
    }
    assert_eq!(15 * totals.served, totals.refused);
    assert!(batches <= 11, "{batches}");
}

#[test]
fn refusals_end_with_the_overload_whether_the_load_falls_or_stops() {
    for per_ms in [10, 0] {
        let mut thread = thread();
        assert!(thread.run(40, 2_000).refused > 0);
        thread.run(per_ms, 2 * MEMORY_MS);
        assert_eq!(thread.run(10, 1_000).refused, 0);
    }
}

#[test]
fn bursts_of_ten_times_the_delay_are_served() {
    let mut thread = thread();
    for _ in 0..3 {
        let (burst, rest) = (thread.run(20_000, 1), thread.run(0, 2_000));
        assert_eq!(burst.served + rest.served, 20_000);
    }
}

#[test]
fn a_slow_thread_lets_as_many_requests_wait_as_a_fast_one() {
    let mut thread = thread();
    thread.slowdown = 10;
    thread.run(4, 20_000);
    let totals = thread.run(4, 20_000);
    // Of four requests in a millisecond, the thread can serve 1.5 and refuse the rest.
    assert!(totals.served >= 30_000 * 9 / 10, "{totals:?}");
    assert!((256..512).contains(&totals.longest_wait_ms), "{totals:?}");
}

#[test]
fn a_moderate_pool_is_never_refused_even_if_the_thread_is_slow_or_pauses() {
    for slowdown in [1, 10, 100] {
        let mut thread = thread();
        thread.slowdown = slowdown;
        for _ in 0..5 {
            assert_eq!(thread.run_pool(1_024, 10_000).refused, 0);
            thread.now_us += 700_000;
        }
    }
}

#[test]
fn a_large_pool_is_not_refused_while_its_requests_wait_less_than_the_limit() {
    assert_eq!(thread().run_pool(1_900, 10_000).refused, 0);
    assert!(thread().run_pool(2_500, 10_000).refused > 0);
}

#[test]
fn a_thread_with_a_short_queue_refuses_while_another_is_overloaded() {
    let late_threads = LateThreads::default();
    let [mut busy, mut calm] = [(); 2].map(|()| Thread::new(DELAY_MAX_MS, &late_threads));
    let mut refused_at_calm = |per_ms| -> u64 {
        let mut step = || (busy.run(per_ms, 1), calm.run(5, 1)).1.refused;
        (0..2_000).map(|_| step()).sum()
    };
    assert!(refused_at_calm(40) > 0);
    refused_at_calm(0);
    assert_eq!(refused_at_calm(0), 0);
}

#[test]
fn a_limit_of_zero_lets_every_request_wait() {
    let totals = Thread::new(0, &LateThreads::default()).run(40, 5_000);
    assert_eq!((totals.served, totals.refused), (100_000, 0));
}

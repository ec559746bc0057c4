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
    fn new(delay_max_ms: Millis, demands: &Demands) -> Self {
        Self {
            shedder: Shedder::new(delay_max_ms, demands),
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
                let verdict = self.shedder.judge(now);
                self.queue
                    .extend(verdict.starts_probe.then_some(Task::Probe));
                totals.refused += u64::from(verdict.is_refused);
                totals.served += u64::from(!verdict.is_refused);
                [SERVE_US, REFUSE_US][usize::from(verdict.is_refused)]
            }
        }
    }
}

fn thread() -> Thread {
    Thread::new(DELAY_MAX_MS, &Demands::default())
}

#[test]
fn a_sustainable_rate_is_served_in_full() {
    let totals = thread().run(20, 10_000);
    assert_eq!((totals.served, totals.refused), (200_000, 0));
}

#[test]
fn an_overload_has_a_bounded_wait_and_only_its_excess_is_refused() {
    for per_ms in [22, 30, 40, 80] {
        let mut thread = thread();
        thread.run(per_ms, 5_000);
        let totals = thread.run(per_ms, 10_000);
        let per_ms = per_ms as u64;
        let possible = 10_000 * (1_000 - per_ms * REFUSE_US) / (SERVE_US - REFUSE_US);
        assert!(totals.served >= possible * 9 / 10, "{per_ms}: {totals:?}");
        assert!(totals.longest_wait_ms <= 2 * DELAY_MAX_MS, "{totals:?}");
    }
}

#[test]
fn a_hopeless_overload_still_has_some_requests_served() {
    let mut thread = thread();
    thread.run(200, 5_000);
    let totals = thread.run(200, 5_000);
    assert!(totals.served >= totals.refused / WHOLE, "{totals:?}");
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
fn slow_probes_cause_no_refusal_while_few_requests_wait() {
    let mut shedder = Shedder::new(DELAY_MAX_MS, &Demands::default());
    for now in (0..20).map(|round| round * 400) {
        let verdicts: Vec<_> = (0..QUEUE_MIN).map(|_| shedder.judge(now)).collect();
        assert!(verdicts.iter().all(|verdict| !verdict.is_refused));
        if verdicts.iter().any(|verdict| verdict.starts_probe) {
            assert_eq!(shedder.end_probe(now + 400), 400);
        }
    }
}

#[test]
fn a_thread_with_a_short_queue_refuses_while_another_is_overloaded() {
    let demands = Demands::default();
    let [mut busy, mut calm] = [(); 2].map(|()| Thread::new(DELAY_MAX_MS, &demands));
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
    let totals = Thread::new(0, &Demands::default()).run(40, 5_000);
    assert_eq!((totals.served, totals.refused), (100_000, 0));
}

//! Runs the actors, records the CPU time of their turns, and warns of slow ones. A turn lasts from
//! when an actor gets the thread until it gives it back.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use actix::{Actor, Addr, Context};
use prometheus::Histogram;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use crate::messages::turn;
use crate::metrics::Metrics;

/// The node logs a warning if an actor uses this much CPU time without yielding the thread. Five
/// such turns in a row delay the heartbeats enough to break a link.
const SLOW_TURN: Duration = Duration::from_millis(100);
/// The least time between two warnings about one actor.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// The most by which the recorded time of an actor's turn may exceed the turn's CPU time. Shorter
/// turns are timed with the monotonic clock, because reading the CPU clock takes a costly system
/// call.
const PRECISION: Duration = Duration::from_millis(1);

/// Starts `actor` on the current thread, with `name` as its label in the metrics and the log.
pub(super) fn start<A: Actor<Context = Context<A>>>(
    name: &'static str,
    context: Context<A>,
    actor: A,
    metrics: &Metrics,
) -> Addr<A> {
    let mut running = context.into_future(actor);
    let address = running.address();
    let durations: Histogram = metrics.actor_steps.with_label_values(&[name]);
    let mut timer = TurnTimer::new(Instant::now(), cpu_time());
    actix_rt::spawn(poll_fn(move |task| {
        let began = Instant::now();
        timer.begin(began, cpu_time);
        let (poll, step, ended) = turn::measure(began, || Pin::new(&mut running).poll(task));
        let duration = timer.end(began, ended, cpu_time);
        durations.observe(duration.as_secs_f64());
        if timer.needs_warning(duration, ended) {
            log::warn!("{}", warning(name, step, duration));
        }
        poll
    }));
    address
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

fn warning(actor: &str, step: &str, duration: Duration) -> String {
    // The step is a Rust type path. The path's generic parameters are cut off first, because they
    // contain `::` too.
    let path = step.split('<').next().unwrap_or_default();
    let step = path.rsplit("::").next().unwrap_or_default();
    let ms = duration.as_millis();
    format!("the {actor} actor held up all requests for {ms} ms; its longest step was {step}")
}

/// Measures the CPU time of an actor's turns (its runs between two yields of the thread). Time in
/// which the process was paused or not scheduled does not count.
#[derive(Debug)]
struct TurnTimer {
    sampled_at: Instant,
    sampled_cpu: Duration,
    warned_at: Option<Instant>,
}

impl TurnTimer {
    fn new(now: Instant, cpu: Duration) -> Self {
        Self {
            sampled_at: now,
            sampled_cpu: cpu,
            warned_at: None,
        }
    }

    fn begin(&mut self, now: Instant, cpu_time: impl FnOnce() -> Duration) {
        if now.saturating_duration_since(self.sampled_at) > PRECISION {
            self.sampled_at = now;
            self.sampled_cpu = cpu_time();
        }
    }

    /// Returns the CPU time of the turn that started at `began`, to within `PRECISION`.
    fn end(&self, began: Instant, now: Instant, cpu_time: impl FnOnce() -> Duration) -> Duration {
        let elapsed = now.saturating_duration_since(began);
        if elapsed <= PRECISION {
            return elapsed;
        }
        elapsed.min(cpu_time().saturating_sub(self.sampled_cpu))
    }

    fn needs_warning(&mut self, duration: Duration, now: Instant) -> bool {
        let is_due =
            duration >= SLOW_TURN && self.warned_at.is_none_or(|at| now >= at + WARNING_INTERVAL);
        if is_due {
            self.warned_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_turn_counts_only_its_own_cpu_time_and_few_slow_ones_get_a_warning() {
        let ms = Duration::from_millis;
        let start = Instant::now();
        let mut timer = TurnTimer::new(start, ms(0));
        let mut run = |wall_ms: [u64; 2], cpu_ms: [u64; 2]| {
            let [began, ended] = wall_ms.map(|it| start + ms(it));
            timer.begin(began, || ms(cpu_ms[0]));
            let duration = timer.end(began, ended, || ms(cpu_ms[1]));
            (duration.as_millis(), timer.needs_warning(duration, ended))
        };
        assert_eq!(run([100, 1_000], [0, 5]), (5, false), "a paused process");
        assert_eq!(run([1_900, 2_000], [800, 803]), (3, false), "other tasks");
        assert_eq!(run([2_850, 3_000], [810, 960]), (150, true));
        assert_eq!(run([3_850, 4_000], [1_000, 1_150]), (150, false));
        assert_eq!(run([13_850, 14_000], [1_200, 1_350]), (150, true));
    }

    #[test]
    fn a_warning_names_the_type_of_the_message() {
        let step = "causet::core::gate::GateRequest<causet::messages::ClientChannel>";
        assert_eq!(
            warning("causality", step, Duration::from_millis(150)),
            "the causality actor held up all requests for 150 ms; its longest step was GateRequest"
        );
    }
}

//! Runs the actors, records the duration of their turns, and warns of slow ones.

use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use actix::{Actor, Addr, Context};
use prometheus::Histogram;
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use crate::messages::turn::{self, Measured};
use crate::metrics::Metrics;

/// A turn that takes this much CPU time gets a warning. Five such turns in a row break a link.
const SLOW_TURN: Duration = Duration::from_millis(100);
/// The least time between two warnings about one actor.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Reading the thread's CPU clock takes a system call, so a turn does it at most this often.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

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
    let mut detector = SlowTurns::new(Instant::now(), cpu_time());
    actix_rt::spawn(poll_fn(move |task| {
        let (poll, turn, ended) = turn::measure(|| Pin::new(&mut running).poll(task));
        durations.observe(turn.duration.as_secs_f64());
        if let Some(warning) = detector.check(name, turn, ended, cpu_time) {
            log::warn!("{warning}");
        }
        poll
    }));
    address
}

fn cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Tells a slow turn from one during which the process was paused or had no core.
#[derive(Debug)]
struct SlowTurns {
    sampled_at: Instant,
    sampled_cpu: Duration,
    warned_at: Option<Instant>,
}

impl SlowTurns {
    fn new(now: Instant, cpu: Duration) -> Self {
        Self {
            sampled_at: now,
            sampled_cpu: cpu,
            warned_at: None,
        }
    }

    /// Returns the warning about a turn that has ended `now`, if it needs one.
    fn check(
        &mut self,
        actor: &str,
        turn: Measured,
        now: Instant,
        cpu_time: impl FnOnce() -> Duration,
    ) -> Option<String> {
        if now < self.sampled_at + SAMPLE_INTERVAL {
            return None;
        }
        let before = std::mem::replace(&mut self.sampled_cpu, cpu_time());
        self.sampled_at = now;
        let cpu = self.sampled_cpu.saturating_sub(before).min(turn.duration);
        if cpu < SLOW_TURN || self.warned_at.is_some_and(|at| now < at + WARNING_INTERVAL) {
            return None;
        }
        self.warned_at = Some(now);
        // A type's path may have parameters, which are paths too.
        let path = turn.name.split('<').next().unwrap_or_default();
        let step = path.rsplit("::").next().unwrap_or_default();
        let ms = turn.duration.as_millis();
        Some(format!(
            "the {actor} actor held up all requests for {ms} ms; its longest step was {step}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_turn_that_used_the_cpu_gets_a_warning_and_it_names_the_message() {
        let ms = Duration::from_millis;
        let start = Instant::now();
        let mut detector = SlowTurns::new(start, ms(0));
        let mut check = |at_ms, duration_ms, cpu_ms| {
            let turn = Measured {
                name: "causet::core::gate::GateRequest<causet::messages::ClientChannel>",
                duration: ms(duration_ms),
            };
            detector.check("causality", turn, start + ms(at_ms), || ms(cpu_ms))
        };
        assert_eq!(check(1_000, 900, 5), None, "the process was paused");
        assert_eq!(check(2_000, 1, 800), None, "other tasks used the CPU");
        assert_eq!(
            check(3_000, 150, 960).unwrap(),
            "the causality actor held up all requests for 150 ms; its longest step was GateRequest"
        );
        assert_eq!(check(4_000, 150, 1_200), None, "the log is limited");
        assert!(check(14_000, 150, 1_400).is_some());
    }
}

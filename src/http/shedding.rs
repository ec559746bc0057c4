//! With `--queue-max-ms`, refuses a share of the requests for keys while the node has a standing
//! queue (ADR 22).
//!
//! Most of that queue lies in socket buffers and among the runtime's ready tasks, where the node
//! cannot count it. Each thread therefore times a *probe*: a message to the actors and back, which
//! waits in the same queues as a request. The share that is refused grows with that delay, as in
//! random early detection (Floyd and Jacobson, 1993).
//!
//! A probe is *late* only if many requests arrived during it, so a pause of the process or a few
//! large values cause no refusals. The first late probe causes none either, so a burst is served.
//!
//! All threads refuse the largest share that any of them demands. They compete for the actors and
//! perhaps for a core, so a thread with few connections would otherwise starve the others.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::core::Millis;

/// A probe is late only if more requests than this arrived during it. While nothing is refused,
/// this is also the number of requests from one probe to the next.
const QUEUE_MIN: usize = 256;

/// The result of a probe is disregarded after this time.
const MEMORY_MS: Millis = 500;

/// A number of refusals among [`WHOLE`] requests.
type Share = u64;

/// At least one of this many requests is always admitted.
const WHOLE: Share = 32;

/// One probe lowers a demand by at most this. A probe reports the past, so admitting all requests
/// after one short delay would fill the queues again.
const DECREASE_MAX: Share = 2;

/// The decision on one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) is_refused: bool,
    /// If true, the caller must send a probe, and call [`Shedder::end_probe`] when it returns.
    pub(super) starts_probe: bool,
}

/// For each thread of a node, the share that it demands and the time of its latest probe. Clones
/// share the list.
#[derive(Debug, Clone, Default)]
pub(super) struct Demands(Arc<Mutex<Vec<(Share, Millis)>>>);

impl Demands {
    fn lock(&self) -> MutexGuard<'_, Vec<(Share, Millis)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the demand of one thread, and returns the largest that is still valid.
    fn update(&self, thread: usize, needed: Share, now: Millis) -> Share {
        let valid = |(share, at): (Share, Millis)| if now < at + MEMORY_MS { share } else { 0 };
        let mut demands = self.lock();
        let lowest = valid(demands[thread]).saturating_sub(DECREASE_MAX);
        demands[thread] = (needed.max(lowest), now);
        demands.iter().copied().map(valid).fold(0, Share::max)
    }
}

/// The state of one thread. The times of all threads must come from one clock.
#[derive(Debug)]
pub(super) struct Shedder {
    demands: Demands,
    /// This thread's index in `demands`.
    thread: usize,
    /// The delay at which nearly all requests are refused; 0 if none ever is. A probe is late from
    /// half of it.
    delay_max_ms: Millis,
    /// The start of the probe in flight.
    probe: Option<Millis>,
    /// The number of requests since the latest probe started.
    arrivals: usize,
    /// When the latest late probe returned.
    late_at: Option<Millis>,
    /// The node's largest demand when the latest probe returned, and that time.
    demand: (Share, Millis),
    /// Grows by the share with each request, and each [`WHOLE`] of it is one refusal.
    debt: Share,
}

impl Shedder {
    pub(super) fn new(delay_max_ms: Millis, demands: &Demands) -> Self {
        let mut threads = demands.lock();
        threads.push((0, 0));
        Self {
            demands: demands.clone(),
            thread: threads.len() - 1,
            delay_max_ms,
            probe: None,
            arrivals: 0,
            late_at: None,
            demand: (0, 0),
            debt: 0,
        }
    }

    pub(super) fn judge(&mut self, now: Millis) -> Verdict {
        self.arrivals += 1;
        let (demand, at) = self.demand;
        let is_valid = self.probe.unwrap_or(now) < at + MEMORY_MS;
        let share = self.needed(now).max(if is_valid { demand } else { 0 });
        let is_due = share > 0 || self.arrivals >= QUEUE_MIN;
        let starts_probe = is_due && self.probe.is_none();
        if starts_probe {
            (self.probe, self.arrivals) = (Some(now), 0);
        }
        let debt = self.debt + share;
        self.debt = debt % WHOLE;
        Verdict {
            is_refused: debt >= WHOLE,
            starts_probe,
        }
    }

    /// Adopts the result of the probe that has just returned. Returns the probe's delay.
    pub(super) fn end_probe(&mut self, now: Millis) -> Millis {
        let demand = self.demands.update(self.thread, self.needed(now), now);
        self.demand = (demand, now);
        if self.lateness_ms(now) > 0 {
            self.late_at = Some(now);
        }
        now - self.probe.take().unwrap_or(now)
    }

    /// Returns the time by which the probe in flight is late; 0 if it is not.
    fn lateness_ms(&self, now: Millis) -> Millis {
        let started = (self.probe).filter(|_| self.delay_max_ms > 0 && self.arrivals > QUEUE_MIN);
        started.map_or(0, |at| now.saturating_sub(at + self.delay_max_ms / 2))
    }

    /// Returns the share that the probe in flight calls for so far.
    fn needed(&self, now: Millis) -> Share {
        match (self.late_at, self.probe) {
            (Some(late_at), Some(started)) if started < late_at + MEMORY_MS => {
                (WHOLE * self.lateness_ms(now) / self.delay_max_ms.div_ceil(2)).min(WHOLE - 1)
            }
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests;

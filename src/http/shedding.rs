//! Refuses the requests for keys that have waited too long in a standing queue (ADR 22).
//!
//! Most of that queue lies in socket buffers and among the runtime's ready tasks, where the node
//! cannot count it. Each thread therefore sends frequent *probes*: messages to the actors and back,
//! which wait in the same places as a request. The age of the oldest probe is the time that the
//! request at the front has waited. Refusing that request shortens the next one's wait at once, so
//! the queue stays near its limit and the thread is never idle.
//!
//! A queue counts only once it has lasted, as in Nichols and Jacobson's controlled delay (2012). A
//! burst or a pause of the process thus causes no refusals. Neither do a few slow requests, or a
//! moderate pool of busy connections, because the queue must be long as well as slow.
//!
//! All threads refuse while any of them is late. They compete for the actors and perhaps for a
//! core, so a thread with few connections would otherwise starve the others.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::core::Millis;

/// The number of requests from one probe to the next.
const PROBE_INTERVAL: u64 = 128;

/// A queue that has been long for this time is standing.
const BURST_MS: Millis = 200;

/// A standing queue has ended once it has not been long for this time.
const MEMORY_MS: Millis = 1_000;

/// A thread always admits this many consecutive requests of each [`CYCLE`], so that some work gets
/// done. Writes that are admitted together share the actors' wake-ups and the pushes to the peers.
const ADMITTED_MIN: u64 = 32;
const CYCLE: u64 = 512;

/// The estimate of a thread's pace averages over about this many probes. It must change more slowly
/// than the queue, or refusals would raise the pace and so cause further refusals.
const PACE_PROBES: u64 = 64;

/// The limits of one thread's queue. A request may wait for the longer of the two times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct QueueLimits {
    /// A fixed time; 0 if requests may wait for any time.
    delay_ms: Millis,
    /// The time in which the thread takes this many requests.
    requests: u64,
}

impl QueueLimits {
    /// Returns the limits of a thread that may have this many connections.
    pub(super) fn new(delay_ms: Millis, connections: usize) -> Self {
        // A write waits twice, to be read and to be answered, so a quarter leaves half of the
        // connections free. A client without a free connection must queue its requests itself.
        let requests = (connections as u64 / 4).max(PROBE_INTERVAL);
        Self { delay_ms, requests }
    }
}

/// The number of a node's threads whose oldest probe is late. Clones share the count.
#[derive(Debug, Clone, Default)]
pub(super) struct LateThreads(Arc<AtomicUsize>);

#[derive(Debug, Clone, Copy)]
struct Probe {
    started_at: Millis,
    /// The number of requests that the thread had taken by then.
    taken: u64,
}

/// A period in which probes have met a *long* queue: one beyond both limits.
#[derive(Debug, Clone, Copy)]
struct Congestion {
    since: Millis,
    until: Millis,
    /// The average time in which the thread takes [`QueueLimits::requests`].
    pace_us: u64,
}

/// The state of one thread.
#[derive(Debug)]
pub(super) struct Shedder {
    limits: QueueLimits,
    late_threads: LateThreads,
    /// True while this thread counts in `late_threads`.
    is_late: bool,
    /// The probes in flight, oldest first.
    probes: VecDeque<Probe>,
    taken: u64,
    congestion: Option<Congestion>,
}

impl Shedder {
    pub(super) fn new(limits: QueueLimits, late_threads: &LateThreads) -> Self {
        Self {
            limits,
            late_threads: late_threads.clone(),
            is_late: false,
            probes: VecDeque::new(),
            taken: 0,
            congestion: None,
        }
    }

    /// True if the next request is to be refused.
    pub(super) fn refuses_next(&self) -> bool {
        self.taken % CYCLE >= ADMITTED_MIN && self.late_threads.0.load(Ordering::Relaxed) > 0
    }

    /// Records a request. Returns true if the caller must send a probe, and call
    /// [`Self::end_probe`] when it returns.
    pub(super) fn record_request(&mut self, now: Millis) -> bool {
        self.taken += 1;
        let starts_probe = self.taken.is_multiple_of(PROBE_INTERVAL);
        if starts_probe {
            let (started_at, taken) = (now, self.taken);
            self.probes.push_back(Probe { started_at, taken });
        }
        self.set_late(self.is_probe_late(now));
        starts_probe
    }

    /// Records that the oldest probe has returned, and returns its delay.
    pub(super) fn end_probe(&mut self, now: Millis) -> Millis {
        let Some(probe) = self.probes.pop_front() else {
            return 0;
        };
        let (delay_ms, waiting) = (now - probe.started_at, self.taken - probe.taken);
        if self.is_long(delay_ms, waiting, now) {
            self.record_long_queue(1_000 * delay_ms * self.limits.requests / waiting, now);
        }
        self.set_late(self.is_probe_late(now));
        delay_ms
    }

    /// Refusals hold a queue near its limits, so half of them is enough to prolong a congestion.
    fn is_long(&self, delay_ms: Millis, waiting: u64, now: Millis) -> bool {
        let factor = self.recent_congestion(now).map_or(1, |_| 2);
        self.limits.delay_ms > 0
            && factor * delay_ms > self.limits.delay_ms
            && factor * waiting > self.limits.requests
    }

    fn record_long_queue(&mut self, pace_us: u64, now: Millis) {
        let (since, pace_us) = self.recent_congestion(now).map_or((now, pace_us), |it| {
            let sum = it.pace_us * (PACE_PROBES - 1) + pace_us;
            (it.since, sum / PACE_PROBES)
        });
        self.congestion = Some(Congestion {
            since,
            until: now,
            pace_us,
        });
    }

    fn recent_congestion(&self, now: Millis) -> Option<Congestion> {
        self.congestion.filter(|it| now < it.until + MEMORY_MS)
    }

    fn is_probe_late(&self, now: Millis) -> bool {
        let standing = (self.recent_congestion(now)).filter(|it| it.until >= it.since + BURST_MS);
        let oldest = standing.zip(self.probes.front());
        oldest.is_some_and(|(congestion, probe)| {
            now > probe.started_at + self.limits.delay_ms.max(congestion.pace_us / 1_000)
        })
    }

    fn set_late(&mut self, is_late: bool) {
        match (std::mem::replace(&mut self.is_late, is_late), is_late) {
            (false, true) => self.late_threads.0.fetch_add(1, Ordering::Relaxed),
            (true, false) => self.late_threads.0.fetch_sub(1, Ordering::Relaxed),
            _ => return,
        };
    }
}

impl Drop for Shedder {
    fn drop(&mut self) {
        self.set_late(false);
    }
}

#[cfg(test)]
mod tests;

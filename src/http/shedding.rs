//! Measures how long requests wait in a thread's queue, and refuses them beyond a limit (ADR 22).
//!
//! Most of that queue lies in socket buffers and among the runtime's ready tasks, where the node
//! cannot count it. Each thread therefore sends a *probe* now and then: a message to the actors and
//! back, which waits in the same places as a request. Once the probe is older than the limit, so
//! are the requests ahead of it, and they are refused.
//!
//! Only one probe is in flight. After its return the thread serves for at least the limit again, so
//! some work gets done under any load.

use crate::core::Millis;

/// The number of requests from the return of one probe to the start of the next.
const PROBE_INTERVAL: u32 = 128;

/// The decision on one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Admission {
    Serve,
    /// The caller must also send a probe, and call [`Shedder::end_probe`] when it returns.
    ServeAndProbe,
    Refuse,
}

/// The state of one thread.
#[derive(Debug)]
pub(super) struct Shedder {
    /// 0 if requests may wait for any time.
    delay_max_ms: Millis,
    probe: Probe,
}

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

    /// Decides on the request at the front of the queue.
    pub(super) fn admit(&mut self, now: Millis) -> Admission {
        match &mut self.probe {
            Probe::Due { after_requests: 0 } => {
                self.probe = Probe::InFlight { since: now };
                Admission::ServeAndProbe
            }
            Probe::Due { after_requests } => {
                *after_requests -= 1;
                Admission::Serve
            }
            Probe::InFlight { since }
                if self.delay_max_ms > 0 && now > *since + self.delay_max_ms =>
            {
                Admission::Refuse
            }
            Probe::InFlight { .. } => Admission::Serve,
        }
    }

    /// Records that the probe has returned, and returns its delay.
    pub(super) fn end_probe(&mut self, now: Millis) -> Millis {
        match std::mem::replace(&mut self.probe, Probe::NEXT) {
            Probe::InFlight { since } => now - since,
            Probe::Due { .. } => 0,
        }
    }
}

#[cfg(test)]
mod tests;

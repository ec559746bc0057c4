//! Decides how long an attempt waits for a node, from the bytes that the connection has moved.
//!
//! A fixed limit would either abandon a large value on a slow link, or wait long for a frozen node.

use std::time::Duration;

use tokio::time::Instant;

/// Sent bytes may still be in a buffer on the way. They are assumed to leave it at 1 Mbit/s.
const DRAIN_BYTES_PER_S: u32 = 125_000;
/// A slower response is abandoned if another node is left to try.
const RESPONSE_BYTES_PER_S: u32 = 8_000;

/// The time limits of one attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    /// Connecting may take this long, and so may a silence in the exchange that follows. The limits
    /// are separate so that a slow lookup or a distant node leaves a sent write the full time for
    /// its response.
    pub(crate) step: Duration,
    /// The deadline of the whole call.
    pub(crate) deadline: Instant,
    /// True if the call has yet to try another node, and must leave time for it.
    pub(crate) has_alternative: bool,
}

/// The timer of one request and its response.
#[derive(Debug)]
pub(crate) struct Patience {
    limits: Limits,
    /// The node's silence is counted from this time, which may be in the future.
    silent_since: Instant,
}

impl Patience {
    pub(crate) fn new(limits: Limits, now: Instant) -> Self {
        Self {
            limits,
            silent_since: now,
        }
    }

    /// Returns the time at which the attempt is abandoned, unless more bytes move.
    pub(crate) fn expires(&self) -> Instant {
        (self.silent_since + self.limits.step).min(self.limits.deadline)
    }

    pub(crate) fn sent(&mut self, bytes: usize, now: Instant) {
        if bytes == 0 {
            return;
        }
        self.silent_since = self.silent_since.max(now) + transfer(bytes, DRAIN_BYTES_PER_S);
        if self.limits.has_alternative {
            self.silent_since = self.silent_since.min(now + 2 * self.limits.step);
        }
    }

    pub(crate) fn received(&mut self, bytes: usize, now: Instant) {
        if bytes == 0 {
            return;
        }
        self.silent_since = if self.limits.has_alternative {
            now.min(self.silent_since + transfer(bytes, RESPONSE_BYTES_PER_S))
        } else {
            now
        };
    }
}

fn transfer(bytes: usize, bytes_per_s: u32) -> Duration {
    Duration::from_secs(bytes as u64) / bytes_per_s
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the seconds after which an attempt expires. It sends `sent` bytes at once, and then
    /// receives `per_s` bytes each second.
    fn expiry(has_alternative: bool, sent: usize, per_s: usize) -> u64 {
        let start = Instant::now();
        let limits = Limits {
            step: Duration::from_secs(2),
            deadline: start + Duration::from_secs(60),
            has_alternative,
        };
        let (mut patience, mut now) = (Patience::new(limits, start), start);
        patience.sent(sent, now);
        while now + Duration::from_secs(1) < patience.expires() {
            now += Duration::from_secs(1);
            patience.received(per_s, now);
        }
        (patience.expires() - start).as_secs()
    }

    #[test]
    fn a_large_request_gets_more_time_but_leaves_some_for_the_next_node() {
        assert_eq!(expiry(true, 100, 0), 2);
        assert_eq!(expiry(true, 1_000_000, 0), 6);
        assert_eq!(expiry(false, 1_000_000, 0), 10);
    }

    #[test]
    fn a_trickle_is_abandoned_only_for_another_node_or_at_the_deadline() {
        assert_eq!(expiry(true, 100, 1), 2);
        assert_eq!(expiry(true, 100, 10_000), 60);
        assert_eq!(expiry(false, 100, 1), 60);
    }
}

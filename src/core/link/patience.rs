//! Decides what a long outage does to the repairs in progress on a link (protocol §4, ADR 34).
//!
//! A long outage normally ends a repair, so that the replica can ask another peer. But the repair
//! may itself have caused the outage. Before protocol 10, a repair response (a *page*) holds whole
//! keys, and a node sends no heartbeat while it reads or decodes a huge key. Every attempt would
//! then end in the same way.
//!
//! After such a failure, the next repairs on that link therefore wait for the link to recover, and
//! each further failure doubles that wait. A page is never used until the link is allowed to carry
//! repairs again.
//!
//! The wait is reset only when no repair has failed for a while. A successful repair must not reset
//! it, because every attempt may fetch small pages successfully before it fails on the large page.

use super::Link;
use crate::core::Millis;

/// How long a repair waits for its link to recover, after an outage has made one earlier repair
/// fail. The link's own waiting period after an outage is added to this time.
const FIRST_WAIT_MS: Millis = 4_000;

/// The longest time that a repair waits for its link to recover. The replica asks no other peer for
/// the missing writes meanwhile.
const WAIT_MAX_MS: Millis = 32_000;

/// Repairs wait for their link to recover only if they start within this time after a failed
/// repair.
const MEMORY_MS: Millis = 120_000;

/// The exponential backoff state that decides how long repairs on one link wait out an outage. The
/// wait grows each time that a long outage makes a repair fail.
#[derive(Debug, Default)]
pub struct RepairPatience {
    /// How long the next repair waits for the link to recover. Zero before the first failure.
    wait_ms: Millis,
    failed_at: Millis,
}

impl RepairPatience {
    /// Begins a repair attempt at `now`. If an outage has recently made a repair fail, the new
    /// attempt waits for the link to recover from a long outage instead of failing at once.
    pub fn begin(&self, now: Millis) -> RepairAttempt {
        let is_recent = now - self.failed_at < MEMORY_MS;
        RepairAttempt {
            sent_at: now,
            wait_ms: if is_recent { self.wait_ms } else { 0 },
        }
    }

    /// Records that an outage has made `attempt` fail, and doubles the wait of later attempts.
    /// Attempts that ran in parallel double the wait only once.
    pub fn record_failure(&mut self, attempt: RepairAttempt, now: Millis) {
        self.wait_ms = (2 * attempt.wait_ms).clamp(FIRST_WAIT_MS, WAIT_MAX_MS);
        self.failed_at = now;
    }
}

/// One repair request in progress: when it was sent, and how long it waits for its link to recover
/// from an outage.
#[derive(Debug, Clone, Copy)]
pub struct RepairAttempt {
    sent_at: Millis,
    /// How long the repair waits for the link to recover. Zero if the repair fails at any long
    /// outage.
    wait_ms: Millis,
}

/// The effect of a link's outages on a repair in progress.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RepairVerdict {
    /// The response may be used as soon as it arrives.
    Proceed,
    /// The repair continues, but its response must be held back.
    Hold,
    /// The repair has failed, and its response must be discarded.
    Abandon,
}

impl RepairAttempt {
    /// Begins a repair attempt that fails at any long outage. Use it for a peer that sends large
    /// keys in fragments. Such a peer keeps sending heartbeats, so the repair itself cannot cause
    /// the outage.
    pub fn without_patience(now: Millis) -> Self {
        Self {
            sent_at: now,
            wait_ms: 0,
        }
    }

    /// Decides whether the repair proceeds, waits or fails, based on the outages that `link` has
    /// had since the request was sent.
    pub fn verdict(self, link: &Link, now: Millis) -> RepairVerdict {
        let has_recovered = self.wait_ms > 0 && link.may_repair(now);
        if has_recovered || !link.had_long_outage_since(self.sent_at, now) {
            RepairVerdict::Proceed
        } else if now - self.sent_at < self.extension_ms(link, now) {
            RepairVerdict::Hold
        } else {
            RepairVerdict::Abandon
        }
    }

    /// Returns the time to add to the timeout of the repair's HTTP request. The result is zero once
    /// the link has recovered, so that a request that was lost in a partition does not delay the
    /// next repair.
    pub fn extension_ms(self, link: &Link, now: Millis) -> Millis {
        if self.wait_ms == 0 || link.may_repair(now) {
            return 0;
        }
        self.wait_ms + link.rules.settle_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_doubles_the_wait_up_to_a_limit_and_parallel_failures_count_once() {
        let mut patience = RepairPatience::default();
        for expected in [0, 4_000, 8_000, 16_000, 32_000, 32_000] {
            let attempt = patience.begin(0);
            assert_eq!(attempt.wait_ms, expected);
            patience.record_failure(attempt, 0);
            patience.record_failure(attempt, 0);
        }
    }

    #[test]
    fn the_wait_ends_two_minutes_after_the_last_failure() {
        let mut patience = RepairPatience::default();
        patience.record_failure(patience.begin(0), 1_000);
        assert_eq!(patience.begin(120_999).wait_ms, 4_000);
        assert_eq!(patience.begin(121_000).wait_ms, 0);
    }
}

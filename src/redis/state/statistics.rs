//! The counts and rates that only INFO and the console report.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// A rate is the mean over at least this time.
const RATE_PERIOD_US: u64 = 1_000_000;

#[derive(Debug, Default)]
pub(crate) struct Statistics {
    pub(crate) hits: Count,
    pub(crate) misses: Count,
    pub(crate) accepted: Count,
    /// The open connections, including those that have sent nothing yet.
    pub(crate) connected: Count,
    /// The connections in a blocking command, WAIT or CAUSET.AWAIT.
    pub(crate) blocked: Count,
    /// The commands of this node's clients, wherever those commands have run.
    pub(crate) commands: Count,
    pub(crate) received_bytes: Count,
    pub(crate) sent_bytes: Count,
    /// The Redis port's uptime at which the current period for measuring the rates is complete.
    period_end_us: AtomicU64,
    period: Mutex<RatePeriod>,
}

/// Counts of commands and bytes, either as totals or as rates per second.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) commands: u64,
    pub(crate) received_bytes: u64,
    pub(crate) sent_bytes: u64,
}

#[derive(Debug, Default)]
struct RatePeriod {
    began_us: u64,
    totals_at_start: Traffic,
    /// The rates of the previous period.
    rates: Traffic,
}

impl Statistics {
    /// Updates the rates if their measuring period is over. Each command calls this, so the rates
    /// need no timer.
    pub(crate) fn pass_time(&self, now_us: u64) {
        if now_us >= self.period_end_us.load(Ordering::Relaxed) {
            self.rates(now_us);
        }
    }

    /// Returns the rates of the latest complete period.
    pub(crate) fn rates(&self, now_us: u64) -> Traffic {
        let mut period = self.period.lock().unwrap_or_else(PoisonError::into_inner);
        let elapsed_us = now_us.saturating_sub(period.began_us);
        if elapsed_us >= RATE_PERIOD_US {
            let totals = Traffic {
                commands: self.commands.get(),
                received_bytes: self.received_bytes.get(),
                sent_bytes: self.sent_bytes.get(),
            };
            let start = period.totals_at_start;
            let rate = |now: u64, then: u64| (now - then).saturating_mul(1_000_000) / elapsed_us;
            *period = RatePeriod {
                began_us: now_us,
                totals_at_start: totals,
                rates: Traffic {
                    commands: rate(totals.commands, start.commands),
                    received_bytes: rate(totals.received_bytes, start.received_bytes),
                    sent_bytes: rate(totals.sent_bytes, start.sent_bytes),
                },
            };
            self.period_end_us
                .store(now_us + RATE_PERIOD_US, Ordering::Relaxed);
        }
        period.rates
    }
}

#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn increment(&self) {
        self.add(1);
    }

    pub(crate) fn add(&self, amount: usize) {
        self.0.fetch_add(amount as u64, Ordering::Relaxed);
    }

    /// Adds one until the result is dropped.
    pub(crate) fn hold(&self) -> Counted<'_> {
        self.increment();
        Counted(self)
    }
}

#[derive(Debug)]
pub(crate) struct Counted<'a>(&'a Count);

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_is_that_of_the_latest_period_and_falls_to_zero_without_commands() {
        let statistics = Statistics::default();
        statistics.pass_time(60 * RATE_PERIOD_US);
        statistics.commands.add(500);
        assert_eq!(statistics.rates(60 * RATE_PERIOD_US + 1).commands, 0);
        statistics.pass_time(62 * RATE_PERIOD_US);
        statistics.commands.add(7);
        assert_eq!(statistics.rates(62 * RATE_PERIOD_US + 1).commands, 250);
        assert_eq!(statistics.rates(63 * RATE_PERIOD_US).commands, 7);
        assert_eq!(statistics.rates(64 * RATE_PERIOD_US), Traffic::default());
    }
}

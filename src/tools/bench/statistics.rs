//! The counts and latencies of one phase.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;

use super::keys::Operation;

/// The maximum number of failure reasons that get a count of their own. Further reasons share one
/// count, because a server may send any number of different texts.
const REASONS_MAX: usize = 10;
const OTHER_REASONS: &str = "other reasons";

#[derive(Debug, Default)]
pub(crate) struct Statistics {
    /// The time during which requests were started.
    pub(crate) elapsed: Duration,
    /// The reads that succeeded, including those of absent keys.
    pub(crate) reads: Latencies,
    /// The writes that succeeded.
    pub(crate) writes: Latencies,
    /// The responses with status 503.
    pub(crate) refusals: Latencies,
    /// The number of requests that failed other than with status 503, by reason.
    pub(crate) failures: BTreeMap<String, u64>,
    pub(crate) statuses: BTreeMap<u16, u64>,
    /// The number of requests that were due, but found no free connection before the phase ended.
    /// Only a benchmark with a fixed request rate has such requests.
    pub(crate) unsent: u64,
}

impl Statistics {
    pub(super) fn record_status(&mut self, status: u16) {
        *self.statuses.entry(status).or_default() += 1;
    }

    pub(super) fn record_success(&mut self, operation: Operation, latency: Duration) {
        match operation {
            Operation::Read => self.reads.record(latency),
            Operation::Write | Operation::Fill { .. } | Operation::Delete => {
                self.writes.record(latency);
            }
        }
    }

    pub(super) fn record_failure(&mut self, mut reason: String) {
        if self.failures.len() >= REASONS_MAX && !self.failures.contains_key(&reason) {
            OTHER_REASONS.clone_into(&mut reason);
        }
        *self.failures.entry(reason).or_default() += 1;
    }

    pub(crate) fn succeeded(&self) -> u64 {
        self.reads.count() + self.writes.count()
    }

    pub(crate) fn failed(&self) -> u64 {
        self.failures.values().sum()
    }

    /// Returns the number of requests that were started, whatever their outcome.
    pub(crate) fn requests(&self) -> u64 {
        self.succeeded() + self.refusals.count() + self.failed()
    }

    /// Returns `count` divided by the elapsed seconds, or 0 if no time has elapsed.
    #[expect(clippy::cast_precision_loss, reason = "far fewer than 2^52 requests")]
    pub(crate) fn per_second(&self, count: u64) -> f64 {
        if self.elapsed.is_zero() {
            return 0.0;
        }
        count as f64 / self.elapsed.as_secs_f64()
    }
}

/// A histogram of latencies in microseconds, with a precision of three significant digits.
#[derive(Debug)]
pub(crate) struct Latencies(Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self(Histogram::new(3).expect("up to five digits are supported"))
    }
}

impl Latencies {
    pub(super) fn record(&mut self, latency: Duration) {
        let micros = u32::try_from(latency.as_micros()).unwrap_or(u32::MAX);
        let recorded = self.0.record(micros.into());
        recorded.expect("the histogram grows as needed");
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.len()
    }

    /// Returns the latency at the quantile `share` (0 to 1) in microseconds, or `None` if no
    /// latency was recorded.
    pub(crate) fn quantile_us(&self, share: f64) -> Option<u64> {
        (!self.0.is_empty()).then(|| self.0.value_at_quantile(share))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_exact_to_three_digits() {
        let mut latencies = Latencies::default();
        assert_eq!(latencies.quantile_us(0.5), None);
        for micros in (1..1_000).chain([60_000_000]) {
            latencies.record(Duration::from_micros(micros));
        }
        assert_eq!(latencies.quantile_us(0.5), Some(500));
        assert_eq!(latencies.quantile_us(0.99), Some(990));
        assert!((60_000_000..60_060_000).contains(&latencies.quantile_us(1.0).unwrap()));
    }

    #[test]
    fn every_request_is_counted_once_and_the_reasons_are_bounded() {
        let mut statistics = Statistics::default();
        statistics.record_success(Operation::Read, Duration::ZERO);
        statistics.record_success(Operation::Write, Duration::MAX);
        statistics.refusals.record(Duration::ZERO);
        for reason in 0..97 {
            statistics.record_failure(reason.to_string());
        }
        assert_eq!((statistics.succeeded(), statistics.requests()), (2, 100));
        assert_eq!(statistics.failures.len(), REASONS_MAX + 1);
        assert_eq!(statistics.per_second(100).to_string(), "0");
        statistics.elapsed = Duration::from_millis(500);
        assert_eq!(statistics.per_second(100).to_string(), "200");
    }
}

//! Estimates the round trip of a link from its latest samples.
//!
//! A sample includes the time that the two processes took to read their sockets. The estimates are
//! a minimum and a median, so one pause of a process does not lengthen the link's timeout.

/// The number of samples kept: two seconds of heartbeats.
const SAMPLES: usize = 8;

/// Longer samples are capped at this value. The cap bounds every timeout that is derived from the
/// round trip.
const SAMPLE_MAX_US: u64 = 5_000_000;

/// The latest round trips of one link, in microseconds.
#[derive(Debug, Clone, Copy, Default)]
pub struct RoundTrip {
    samples: [u64; SAMPLES],
    /// The number of samples recorded so far, including overwritten ones.
    recorded: usize,
    least_us: u64,
    median_us: u64,
}

impl RoundTrip {
    /// Records a sample.
    pub fn record(&mut self, sample_us: u64) {
        self.samples[self.recorded % SAMPLES] = sample_us.min(SAMPLE_MAX_US);
        self.recorded += 1;
        let mut sorted = self.samples;
        let sorted = &mut sorted[..self.recorded.min(SAMPLES)];
        sorted.sort_unstable();
        self.least_us = sorted[0];
        self.median_us = sorted[(sorted.len() - 1) / 2];
    }

    /// Returns the typical round trip; 0 before the first sample.
    pub fn median_us(&self) -> u64 {
        self.median_us
    }

    /// Returns the shortest of the latest round trips; 0 before the first sample.
    pub fn least_us(&self) -> u64 {
        self.least_us
    }

    /// Returns the milliseconds to add to a timeout for this link's latency. The result is about
    /// eight round trips, enough for TCP to resend a lost segment twice. It is computed as six
    /// times the shortest sample plus twice the median. The shortest sample contains little
    /// queueing delay, so a busy machine still notices a failure quickly.
    pub fn allowance_ms(&self) -> u64 {
        (6 * self.least_us + 2 * self.median_us) / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(samples_ms: &[u64]) -> (u64, u64) {
        let mut round_trip = RoundTrip::default();
        for ms in samples_ms {
            round_trip.record(ms * 1_000);
        }
        (round_trip.median_us() / 1_000, round_trip.allowance_ms())
    }

    #[test]
    fn a_steady_round_trip_allows_eight_times_its_length() {
        assert_eq!(after(&[]), (0, 0));
        assert_eq!(after(&[300]), (300, 2_400));
    }

    #[test]
    fn one_slow_sample_changes_nothing() {
        assert_eq!(after(&[3_000, 2]), (2, 16));
        assert_eq!(after(&[2, 2, 900]), (2, 16));
    }

    #[test]
    fn a_longer_path_replaces_the_old_samples() {
        assert_eq!(after(&[1, 1, 1, 90, 90, 90, 90, 90]), (90, 186));
        assert_eq!(after(&[1, 90, 90, 90, 90, 90, 90, 90, 90]), (90, 720));
    }

    #[test]
    fn an_absurd_sample_is_capped() {
        assert_eq!(after(&[u64::MAX / 1_000]), (5_000, 40_000));
    }
}

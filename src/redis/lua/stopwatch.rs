//! Measures the CPU time of a run, which shares its caller's thread until it moves.
//!
//! Reading a thread's CPU time takes a system call, which costs about as much as a short *stretch*
//! of a script between two calls. Short stretches therefore count by the monotonic clock. A long
//! one may have waited for a core, so it counts as [`SHORT_MAX`], and the next ones are measured.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

const SHORT_MAX: Duration = Duration::from_millis(1);
/// The number of stretches that are measured after a long one.
const MEASURED_STRETCHES: u32 = 100;

#[derive(Debug, Clone, Copy, Default)]
enum Stretch {
    /// The thread does something else.
    #[default]
    None,
    /// The stretch began at this monotonic time.
    Estimated(Duration),
    /// The stretch began at this CPU time of the thread.
    Measured(Duration),
}

#[derive(Debug, Default)]
pub(super) struct Stopwatch {
    /// The time before the present stretch.
    earlier: Duration,
    stretch: Stretch,
    stretches_to_measure: u32,
    /// The CPU time of the longest stretch that was measured.
    longest: Duration,
}

impl Stopwatch {
    pub(super) fn start(&mut self) {
        if self.stretches_to_measure > 0 {
            self.stretches_to_measure -= 1;
            self.start_measuring();
        } else {
            self.stretch = Stretch::Estimated(now());
        }
    }

    pub(super) fn start_measuring(&mut self) {
        self.stretch = Stretch::Measured(read(ClockId::ThreadCPUTime));
    }

    pub(super) fn stop(&mut self) {
        self.earlier = self.total();
        self.stretch = Stretch::None;
    }

    /// Returns the CPU time so far. Only the thread that has started the stretch may ask.
    pub(super) fn total(&mut self) -> Duration {
        let length = match self.stretch {
            Stretch::None => Duration::ZERO,
            Stretch::Estimated(start) => now().saturating_sub(start),
            Stretch::Measured(start) => {
                let length = read(ClockId::ThreadCPUTime).saturating_sub(start);
                self.longest = self.longest.max(length);
                length
            }
        };
        if length > SHORT_MAX {
            self.stretches_to_measure = MEASURED_STRETCHES;
            if matches!(self.stretch, Stretch::Estimated(_)) {
                self.earlier += SHORT_MAX;
                self.start_measuring();
                return self.earlier;
            }
        }
        self.earlier + length
    }

    pub(super) fn longest_stretch(&self) -> Duration {
        self.longest
    }
}

/// The system's monotonic time.
pub(super) fn now() -> Duration {
    read(ClockId::Monotonic)
}

fn read(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_work_between_stretches_does_not_count() {
        let mut stopwatch = Stopwatch::default();
        stopwatch.start();
        stopwatch.stop();
        let total = stopwatch.total();
        assert!(total <= SHORT_MAX);
        let start = read(ClockId::ThreadCPUTime);
        while read(ClockId::ThreadCPUTime) < start + 2 * SHORT_MAX {}
        assert_eq!(stopwatch.total(), total);
    }
}

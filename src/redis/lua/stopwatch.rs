//! Measures the CPU time of a script, which shares its caller's thread until it moves to a thread
//! of its own.
//!
//! A *stretch* is a period in which the script runs without yielding. Reading a thread's CPU time
//! takes a system call, which costs about as much as a short stretch. Stretches are therefore
//! normally timed by the monotonic clock. If a stretch seems long by that clock, the thread may
//! have been waiting for a core. Such a stretch counts only as [`SHORT_MAX`], and the next
//! stretches are timed by the CPU clock.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

const SHORT_MAX: Duration = Duration::from_millis(1);
/// After the script has run long without yielding, this many of its next stretches (periods between
/// yields) are timed by the thread's CPU clock, which is exact but costs a system call.
const MEASURED_STRETCHES: u32 = 100;

#[derive(Debug, Clone, Copy, Default)]
enum Stretch {
    /// The script is not running.
    #[default]
    None,
    /// The script has been running since this reading of the monotonic clock.
    Estimated(Duration),
    /// The script has been running since this reading of the thread's CPU clock.
    Measured(Duration),
}

#[derive(Debug, Default)]
pub(super) struct Stopwatch {
    /// The time that the script has used before it last resumed.
    earlier: Duration,
    stretch: Stretch,
    stretches_to_measure: u32,
    /// The longest CPU time that the script has used without yielding. Only periods that were timed
    /// by the CPU clock count.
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

    /// Returns the script's CPU time so far. While the script runs, only its current thread may
    /// call this.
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

//! The node's clocks. Monotonic time comes from tokio, so tests can pause it. Wall time comes
//! from a trait, so tests can replace it.

use std::fmt;

use rustix::time::{ClockId, clock_gettime};

use crate::core::Millis;

/// The source of wall time. From this source, a node derives its timestamps and its generation (the
/// ID of the node's current run). The simulator supplies clocks that are skewed or that jump.
pub trait WallClock: Send + Sync + fmt::Debug {
    /// Returns the milliseconds since the Unix epoch.
    fn now_ms(&self) -> u64;
}

/// The operating system's wall clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl WallClock for SystemClock {
    fn now_ms(&self) -> u64 {
        Self::now_us() / 1_000
    }
}

impl SystemClock {
    /// Returns the Unix time in microseconds.
    #[expect(
        clippy::disallowed_methods,
        reason = "the only place that reads the system's wall clock"
    )]
    pub(crate) fn now_us() -> u64 {
        let since_epoch = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        // A clock set before 1970 reads as 0. The hybrid logical clock then advances only by its
        // logical counter.
        since_epoch.map_or(0, |d| u64::try_from(d.as_micros()).unwrap_or(0))
    }
}

/// A monotonic clock that counts from the start of the node.
#[derive(Debug, Clone, Copy)]
pub struct Uptime(tokio::time::Instant);

impl Uptime {
    /// Starts the clock at zero.
    pub fn starting() -> Self {
        Self(tokio::time::Instant::now())
    }

    /// Returns the milliseconds since the clock was started.
    pub fn now(&self) -> Millis {
        self.at(tokio::time::Instant::now())
    }

    /// Returns the microseconds since the clock was started.
    pub fn now_us(&self) -> u64 {
        u64::try_from(self.0.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    /// Returns the reading of this clock at `instant`, in milliseconds.
    pub fn at(&self, instant: tokio::time::Instant) -> Millis {
        u64::try_from(instant.duration_since(self.0).as_millis()).unwrap_or(u64::MAX)
    }
}

/// The monotonic clock of leases. Unlike [`Uptime`], it runs while the machine is suspended, as the
/// clocks of the nodes that have granted the lease do.
#[derive(Debug, Clone, Copy)]
pub enum LeaseClock {
    /// Tokio's clock, which tests and the simulator control.
    Runtime(Uptime),
    /// The operating system's time since its boot.
    System,
}

impl LeaseClock {
    /// Returns the reading of the clock in milliseconds.
    pub fn now(&self) -> Millis {
        // Linux has a clock of its own for this. The monotonic clock of macOS runs during sleep.
        #[cfg(target_os = "linux")]
        const CLOCK: ClockId = ClockId::Boottime;
        #[cfg(not(target_os = "linux"))]
        const CLOCK: ClockId = ClockId::Monotonic;
        match self {
            Self::Runtime(uptime) => uptime.now(),
            Self::System => {
                let time = clock_gettime(CLOCK);
                (time.tv_sec * 1_000 + time.tv_nsec / 1_000_000).unsigned_abs()
            }
        }
    }
}

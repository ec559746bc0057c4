//! The limits of a run, and the meter that enforces those on time.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use super::admission::{CostClass, Ticket};

const ELAPSED_MAX: Duration = Duration::from_millis(3500);
const CPU_MAX: Duration = Duration::from_secs(1);
/// Beyond this, a run is heavy.
const LIGHT_CPU_MAX: Duration = Duration::from_millis(10);
/// A heavy run that finds too many others ends after this much CPU time.
const SURPLUS_CPU_MAX: Duration = Duration::from_millis(50);
/// A run beyond both of these is heavy too: a loop of slow calls holds a thread with little CPU.
const LIGHT_CALLS_MAX: u32 = 100;
const LIGHT_ELAPSED_MAX: Duration = Duration::from_millis(250);
/// Reading the CPU time takes a system call, so it is read at most this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// What ended a script early. Its earlier calls remain applied.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum Limit {
    #[error("the script exceeded its time limit of {ELAPSED_MAX:?}")]
    Elapsed,
    #[error("the script exceeded its CPU time limit of {CPU_MAX:?}")]
    Cpu,
    #[error("the script exceeded its time limit while too many other slow scripts were running")]
    HeavyRuns,
    #[error("the script exceeded its memory limit")]
    Memory,
    #[error("the script exceeded its nesting limit")]
    Nesting,
    #[error("the script was cancelled")]
    Abandoned,
}

/// Measures one run on its own thread, by the system's clocks.
#[derive(Debug)]
pub(super) struct TimeMeter {
    ticket: Ticket,
    started: Duration,
    cpu_at_start: Duration,
    next_check: Duration,
    calls: u32,
}

impl TimeMeter {
    pub(super) fn start(ticket: Ticket) -> Self {
        Self {
            ticket,
            started: read(ClockId::Monotonic),
            cpu_at_start: read(ClockId::ThreadCPUTime),
            next_check: CHECK_INTERVAL,
            calls: 0,
        }
    }

    pub(super) fn count_call(&mut self) {
        self.calls += 1;
    }

    /// True if the run has lowered its thread's priority.
    pub(super) fn is_heavy(&self) -> bool {
        self.ticket.is_heavy()
    }

    pub(super) fn become_heavy(&mut self) -> Result<(), Limit> {
        if !self.is_heavy() {
            if !self.ticket.try_become_heavy() {
                return Err(Limit::HeavyRuns);
            }
            lower_priority();
        }
        Ok(())
    }

    pub(super) fn check(&mut self) -> Result<(), Limit> {
        let elapsed = read(ClockId::Monotonic).saturating_sub(self.started);
        if elapsed < self.next_check {
            return Ok(());
        }
        self.next_check = elapsed + CHECK_INTERVAL;
        let cpu = read(ClockId::ThreadCPUTime).saturating_sub(self.cpu_at_start);
        let calls_for_long = self.calls > LIGHT_CALLS_MAX && elapsed > LIGHT_ELAPSED_MAX;
        // Ending a run leaves half of its writes, so one without a place goes on for a while.
        if (cpu > LIGHT_CPU_MAX || calls_for_long)
            && self.become_heavy().is_err()
            && cpu > SURPLUS_CPU_MAX
        {
            return Err(Limit::HeavyRuns);
        }
        if cpu > CPU_MAX {
            Err(Limit::Cpu)
        } else if elapsed > ELAPSED_MAX {
            Err(Limit::Elapsed)
        } else {
            Ok(())
        }
    }

    /// Records what the run has shown about its script.
    pub(super) fn classify(&self, is_aborted: bool) {
        self.ticket.classify(match (self.is_heavy(), is_aborted) {
            (false, false) => CostClass::Light,
            (true, false) | (false, true) => CostClass::Heavy,
            (true, true) => CostClass::Runaway,
        });
    }
}

fn read(clock: ClockId) -> Duration {
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// Only on Linux does each thread have a nice value of its own. With 10 more, all heavy runs
/// together weigh less than one ordinary thread. Forty threads of unit tests would starve them.
fn lower_priority() {
    if cfg!(all(target_os = "linux", not(test)))
        && let Err(error) = rustix::process::nice(10)
    {
        log::debug!("cannot lower the priority of a slow script: {error}");
    }
}

//! The limits of a script's run, and the meter that enforces the time limits.
//!
//! The time limits count from the start of a run. Once the script has written, the limits count
//! from its last call, so that a busy machine cannot leave the script's work half done.

use std::time::Duration;

use super::admission::{CostClass, Ticket};
use super::stopwatch::{Stopwatch, now};

pub(crate) const ELAPSED_MAX: Duration = Duration::from_secs(30);

/// The CPU time limit of a script. The limit is lower in the unit tests, because they run several
/// endless scripts until each reaches it.
const CPU_MAX: Duration = Duration::from_secs(if cfg!(test) { 1 } else { 5 });

/// The most elapsed time that is counted between two checks of the limits. A pause of the whole
/// process thus does not make a script time out.
const GAP_MAX: Duration = Duration::from_secs(1);

/// A script run that uses more CPU time than this counts as heavy. Only a few heavy runs are
/// allowed at once.
const LIGHT_CPU_MAX: Duration = Duration::from_millis(10);
/// A script's thread gets a lower priority once it has used this much CPU time, plus
/// `FULL_PRIORITY_CPU_PER_CALL` for each `redis.call`. Without that allowance, a script that mostly
/// makes calls would wait for a core after each call on a busy machine.
const FULL_PRIORITY_CPU: Duration = Duration::from_millis(100);
const FULL_PRIORITY_CPU_PER_CALL: Duration = Duration::from_micros(100);
/// A script that has written keeps its thread's priority for this much CPU time after each call,
/// because other commands are waiting for the script.
const FULL_PRIORITY_CPU_AFTER_WRITE: Duration = Duration::from_secs(1);
/// A script run also counts as heavy if it exceeds both this number of calls and
/// `LIGHT_ELAPSED_MAX`. A loop of slow calls occupies a thread although it uses little CPU.
const LIGHT_CALLS_MAX: u32 = 100;
const LIGHT_ELAPSED_MAX: Duration = Duration::from_millis(250);
/// Reading the CPU time takes a system call, so the CPU time is read at most this often.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// What ended a script early. Its earlier calls remain applied.
#[derive(Debug, Clone, Copy, thiserror::Error)]
pub(super) enum Limit {
    #[error("the script exceeded its time limit of {ELAPSED_MAX:?}")]
    Elapsed,
    #[error("the script exceeded its CPU time limit of {CPU_MAX:?}")]
    Cpu,
    #[error("too many slow scripts are running")]
    HeavyRuns,
    #[error("the script exceeded its memory limit, which --bodies-max-bytes raises")]
    Memory,
    #[error("the script exceeded its nesting limit")]
    Nesting,
    #[error("the script was cancelled")]
    Abandoned,
}

#[derive(Debug, Clone, Copy, Default)]
struct Times {
    elapsed: Duration,
    cpu: Duration,
}

/// The thread on which a script executes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Thread {
    /// On the caller's thread, whose priority the script must not change.
    Shared,
    Own,
    /// On its own thread, with a lower priority.
    Lowered,
}

/// Measures the elapsed time and the CPU time of one run of a script, and enforces their limits.
#[derive(Debug)]
pub(super) struct TimeMeter {
    ticket: Ticket,
    checked_at: Duration,
    /// The script's elapsed time up to `checked_at`, not counting long pauses of the process.
    elapsed: Duration,
    pub(super) stopwatch: Stopwatch,
    calls: u32,
    /// The elapsed time and CPU time from which the limits count: zero at first, and the times at
    /// the latest call once the script has written.
    origin: Times,
    /// True if a call has been answered since the last check, and the script has written.
    has_progressed: bool,
    is_heavy: bool,
    thread: Thread,
}

impl TimeMeter {
    pub(super) fn start(ticket: Ticket) -> Self {
        Self {
            ticket,
            checked_at: now(),
            elapsed: Duration::ZERO,
            stopwatch: Stopwatch::default(),
            calls: 0,
            origin: Times::default(),
            has_progressed: false,
            is_heavy: false,
            thread: Thread::Shared,
        }
    }

    /// Counts a call that has been answered.
    pub(super) fn count_call(&mut self) {
        self.calls = self.calls.saturating_add(1);
        self.has_progressed = self.ticket.has_written();
    }

    pub(super) fn has_written(&self) -> bool {
        self.ticket.has_written()
    }

    /// True if the script has lowered its thread's priority.
    pub(super) fn has_low_priority(&self) -> bool {
        self.thread == Thread::Lowered
    }

    /// Records that the script has moved to the current thread, which it shares with no other task.
    pub(super) fn settle(&mut self) {
        self.thread = Thread::Own;
        self.stopwatch.start_measuring();
    }

    /// True if the script has run on its caller's thread for longer than `LIGHT_CPU_MAX` without
    /// yielding. Counting its instructions should have made the script yield much sooner.
    pub(super) fn has_stalled_caller(&self) -> bool {
        self.thread == Thread::Shared && self.stopwatch.longest_stretch() > LIGHT_CPU_MAX
    }

    pub(super) fn become_heavy(&mut self) -> Result<(), Limit> {
        let may_go_on =
            std::mem::replace(&mut self.is_heavy, true) || self.ticket.try_become_heavy();
        may_go_on.ok_or(Limit::HeavyRuns)
    }

    pub(super) fn check(&mut self) -> Result<(), Limit> {
        let gap = now().saturating_sub(self.checked_at);
        if gap < CHECK_INTERVAL {
            return Ok(());
        }
        self.checked_at += gap;
        self.elapsed += gap.min(GAP_MAX);
        let cpu = self.stopwatch.total();
        self.judge(cpu)
    }

    /// Checks the time limits of a script whose total CPU time is `cpu`.
    fn judge(&mut self, cpu: Duration) -> Result<(), Limit> {
        if cpu > LIGHT_CPU_MAX || self.calls > LIGHT_CALLS_MAX && self.elapsed > LIGHT_ELAPSED_MAX {
            self.become_heavy()?;
        }
        if std::mem::take(&mut self.has_progressed) {
            self.origin = Times {
                elapsed: self.elapsed,
                cpu,
            };
        }
        let cpu = cpu.saturating_sub(self.origin.cpu);
        let elapsed = self.elapsed.saturating_sub(self.origin.elapsed);
        if self.thread == Thread::Own && cpu > self.full_priority_cpu() {
            self.thread = Thread::Lowered;
            lower_priority(self.ticket.class());
        }
        if cpu > CPU_MAX {
            Err(Limit::Cpu)
        } else if elapsed > ELAPSED_MAX {
            Err(Limit::Elapsed)
        } else {
            Ok(())
        }
    }

    fn full_priority_cpu(&self) -> Duration {
        if self.ticket.has_written() {
            FULL_PRIORITY_CPU_AFTER_WRITE
        } else {
            FULL_PRIORITY_CPU + self.calls * FULL_PRIORITY_CPU_PER_CALL
        }
    }

    /// Records the cost class of this run of the script. The class decides how the script's later
    /// runs are admitted.
    pub(super) fn classify(&self, is_aborted: bool) {
        self.ticket.classify(match (self.is_heavy, is_aborted) {
            (false, false) => CostClass::Light,
            (true, false) | (false, true) => CostClass::Heavy,
            (true, true) => CostClass::Runaway,
        });
    }
}

/// Lowers the current thread's priority. This works only on Linux, where each thread has its own
/// nice value. The usual step of 5 is small enough that a script on a busy machine still reaches
/// its CPU limit before its limit of elapsed time. The unit tests skip this, because their forty
/// threads would starve the script.
fn lower_priority(class: CostClass) {
    let steps = if class == CostClass::Runaway { 10 } else { 5 };
    if cfg!(all(target_os = "linux", not(test)))
        && let Err(error) = rustix::process::nice(steps)
    {
        log::debug!("cannot lower the priority of a slow script: {error}");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::super::admission::{Admission, Precedence, Seat};
    use super::*;

    async fn seated_meter() -> (Seat, TimeMeter) {
        let admission = Arc::new(Admission::new());
        let seat = admission.admit(&[], Precedence::None).await.unwrap();
        let meter = TimeMeter::start(seat.ticket([0; 20]));
        (seat, meter)
    }

    #[tokio::test]
    async fn after_a_write_the_limits_count_from_the_last_call() {
        let (seat, mut meter) = seated_meter().await;
        seat.protect();
        meter.settle();
        for round in 1..=10 {
            meter.count_call();
            meter.elapsed += ELAPSED_MAX;
            meter.judge(round * CPU_MAX).unwrap();
        }
        assert!(!meter.has_low_priority());
        meter.elapsed += ELAPSED_MAX;
        meter.judge(11 * CPU_MAX).unwrap();
        assert!(matches!(meter.judge(12 * CPU_MAX), Err(Limit::Cpu)));
        meter.elapsed += GAP_MAX;
        assert!(matches!(meter.judge(11 * CPU_MAX), Err(Limit::Elapsed)));
    }

    #[tokio::test]
    async fn a_run_lowers_only_the_priority_of_its_own_thread() {
        let (_seat, mut meter) = seated_meter().await;
        meter.judge(CPU_MAX).unwrap();
        assert!(!meter.has_low_priority());
        meter.settle();
        meter.judge(CPU_MAX).unwrap();
        assert!(meter.has_low_priority());
    }

    #[tokio::test]
    async fn before_a_write_the_limits_count_from_the_start() {
        let (_seat, mut meter) = seated_meter().await;
        meter.count_call();
        meter.elapsed = ELAPSED_MAX;
        meter.judge(CPU_MAX).unwrap();
        meter.count_call();
        assert!(matches!(meter.judge(2 * CPU_MAX), Err(Limit::Cpu)));
        meter.elapsed += GAP_MAX;
        assert!(matches!(meter.judge(CPU_MAX), Err(Limit::Elapsed)));
    }
}

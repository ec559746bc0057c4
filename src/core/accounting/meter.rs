//! Counts the store's work, so that a background job can yield once it has used up the budget of
//! one step (protocol §24).
//!
//! The unit is a *key*: the work to look up or change one key or cell. The meter counts work and
//! not time, so that a simulation replays exactly and a test needs no clock.

use std::cell::Cell;

/// The number of scanned entries (adjacent timestamps or hashes) that cost as much work as looking
/// up one key.
const SCANS_PER_KEY: u64 = 32;
/// Parsing or encoding this many bytes counts as one scanned entry.
const BYTES_PER_SCAN: usize = 8;

/// The size of the steps in which background jobs run, and the time between them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JobPace {
    /// The number of keys after which a step ends.
    pub budget: u64,
    /// The wait before a job's next step, in milliseconds. Steps take no time in a simulation, so
    /// only this wait lets other events run between the steps there.
    pub pause_ms: u64,
}

impl JobPace {
    /// The default pace: each step takes about a millisecond, and the next step follows at once.
    pub const DEFAULT: Self = Self {
        budget: 1_000,
        pause_ms: 0,
    };
}

/// The work that a store has done, and the point at which the current step must end.
#[derive(Debug)]
pub struct WorkMeter {
    /// The work so far. Like `limit`, it is counted in scanned entries, of which `SCANS_PER_KEY`
    /// equal the lookup of one key.
    done: Cell<u64>,
    limit: Cell<u64>,
}

impl Default for WorkMeter {
    /// Returns a meter with an unlimited budget.
    fn default() -> Self {
        Self {
            done: Cell::new(0),
            limit: Cell::new(u64::MAX),
        }
    }
}

impl WorkMeter {
    /// Begins a step that may handle `budget` keys.
    pub fn begin_step(&self, budget: u64) {
        let budget = budget.saturating_mul(SCANS_PER_KEY);
        self.limit.set(self.done.get().saturating_add(budget));
    }

    /// True if the step has used its budget. The step's job may then have work left.
    pub fn is_spent(&self) -> bool {
        self.done.get() >= self.limit.get()
    }

    /// Returns all work so far, measured in key lookups.
    pub fn total(&self) -> u64 {
        self.done.get() / SCANS_PER_KEY
    }

    /// Returns how many more keys the current step may handle, but at least one.
    pub(crate) fn allowance(&self) -> usize {
        let left = self.limit.get().saturating_sub(self.done.get()) / SCANS_PER_KEY;
        usize::try_from(left).unwrap_or(usize::MAX).max(1)
    }

    pub(crate) fn count_keys(&self, keys: usize) {
        self.done.set(self.done.get() + keys as u64 * SCANS_PER_KEY);
    }

    pub(crate) fn count_scan(&self, entries: usize) {
        self.done.set(self.done.get() + entries as u64);
    }

    pub(crate) fn count_bytes(&self, bytes: usize) {
        self.count_scan(bytes / BYTES_PER_SCAN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_ends_when_its_own_work_reaches_the_budget() {
        let meter = WorkMeter::default();
        meter.count_keys(1_000);
        assert!(!meter.is_spent());
        meter.begin_step(3);
        meter.count_keys(1);
        meter.count_bytes(256);
        assert_eq!((meter.is_spent(), meter.allowance()), (false, 1));
        meter.count_scan(32);
        assert_eq!((meter.is_spent(), meter.total()), (true, 1_003));
    }
}

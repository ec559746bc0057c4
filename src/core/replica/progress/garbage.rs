//! Tracks the GC horizon that was last passed to the store, and whether the store's tombstones
//! exceed their budget.
//!
//! Invariant: this horizon never decreases, even though the GC horizon of a newly assigned slot
//! starts at zero.

use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;

/// The state of the store's garbage collection, as the replica knows it.
#[derive(Debug, Default)]
pub(crate) struct GcState {
    horizon: Timestamp,
    is_over_budget: bool,
    /// The time since which the tombstones have been over their budget and a member that is down
    /// has blocked their collection. `None` unless both conditions hold.
    blocked_since: Option<Millis>,
}

impl GcState {
    /// Raises the horizon to at least `upto`, and returns it.
    pub(crate) fn raise_horizon(&mut self, upto: Timestamp) -> Timestamp {
        self.horizon = self.horizon.max(upto);
        self.horizon
    }

    pub(crate) fn set_over_budget(&mut self, is_over_budget: bool) {
        self.is_over_budget = is_over_budget;
    }

    pub(crate) fn is_over_budget(&self) -> bool {
        self.is_over_budget
    }

    /// Returns for how long the tombstones have been over their budget while a member that is down
    /// holds back their collection (`is_held_back`). Returns `None` unless both are true now.
    pub(crate) fn measure_blockage(&mut self, is_held_back: bool, now: Millis) -> Option<Millis> {
        let is_blocked = self.is_over_budget && is_held_back;
        self.blocked_since = is_blocked.then(|| self.blocked_since.unwrap_or(now));
        self.blocked_since.map(|since| now - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_horizon_never_falls() {
        let mut garbage = GcState::default();
        let horizons = [5, 0, 7].map(|ms| garbage.raise_horizon(Timestamp::from_ms(ms)).ms());
        assert_eq!(horizons, [5, 5, 7]);
    }

    #[test]
    fn a_blockage_lasts_while_the_budget_is_exceeded_and_collection_is_held_back() {
        let mut garbage = GcState::default();
        assert_eq!(garbage.measure_blockage(true, 0), None);
        garbage.set_over_budget(true);
        let ticks = [(true, 10), (true, 30), (false, 40), (true, 50)];
        let durations =
            ticks.map(|(is_held_back, now)| garbage.measure_blockage(is_held_back, now));
        assert_eq!(durations, [Some(0), Some(20), None, Some(0)]);
    }
}

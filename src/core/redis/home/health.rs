//! Tracks a node's own [`Condition`]: its health as a candidate for running a site's Redis
//! commands.

use crate::core::Millis;
use crate::core::replica::ReplicaHealth;
use crate::core::wire::relay::Condition;

/// A disk counts as slow once a checkpoint (a write to the log) has taken this long.
const SLOW_DISK_MS: Millis = 1_000;

/// A disk still counts as slow for this long after the last slow checkpoint. A checkpoint waits for
/// a background fsync only after that fsync has run for 2 s. Without this delay, a slow disk would
/// therefore seem to recover whenever a new fsync starts.
const SLOW_DISK_HOLD_MS: Millis = 3_000;

/// After it recovers, a node waits this long before it reports itself as healthy, unless it is the
/// home (the node that runs the site's Redis commands). The node that has been healthy the longest
/// becomes the home. The delay therefore lets the current home keep its role when several nodes
/// recover together, as after a start or a partition.
const DEFERENCE_MS: Millis = 1_000;

/// Derives a node's [`Condition`] from successive observations of its replica.
#[derive(Debug, Clone, Default)]
pub(super) struct HealthTracker {
    /// The last time at which the node may have missed writes; `None` once it has caught up.
    behind_at: Option<Millis>,
    /// The last time at which the node was not healthy.
    unfit_at: Millis,
    /// The disk counts as slow before this time.
    slow_until: Millis,
}

impl HealthTracker {
    pub(super) fn fall_behind(&mut self, now: Millis) {
        self.behind_at = Some(now);
        self.unfit_at = now;
    }

    pub(super) fn is_behind(&self) -> bool {
        self.behind_at.is_some()
    }

    /// Returns the node's condition according to `health`, or `None` if the node should keep
    /// reporting its current condition.
    pub(super) fn observe(
        &mut self,
        health: ReplicaHealth,
        is_home: bool,
        now: Millis,
    ) -> Option<Condition> {
        if health.is_isolated {
            self.fall_behind(now);
        }
        self.behind_at
            .take_if(|at| health.lag_ms.is_some_and(|lag| *at + lag < now));
        if health.disk_wait_ms >= SLOW_DISK_MS || health.is_disk_full {
            self.slow_until = now + SLOW_DISK_HOLD_MS;
        }
        let defect = if !health.has_caught_up {
            Condition::Starting
        } else if now < self.slow_until {
            Condition::SlowDisk
        } else if self.behind_at.is_some() {
            Condition::Behind
        } else {
            return (is_home || now >= self.unfit_at + DEFERENCE_MS).then_some(Condition::Healthy);
        };
        self.unfit_at = now;
        Some(defect)
    }
}

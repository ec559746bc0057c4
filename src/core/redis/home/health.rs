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

/// Derives a node's [`Condition`] from successive observations of its replica.
#[derive(Debug, Clone, Default)]
pub(super) struct HealthTracker {
    /// The disk counts as slow before this time.
    slow_until: Millis,
}

impl HealthTracker {
    /// Returns the node's condition according to `health`.
    pub(super) fn observe(&mut self, health: &ReplicaHealth, now: Millis) -> Condition {
        if health.disk_wait_ms >= SLOW_DISK_MS || health.is_disk_full {
            self.slow_until = now + SLOW_DISK_HOLD_MS;
        }
        if !health.is_serving {
            Condition::Starting
        } else if now < self.slow_until {
            Condition::SlowDisk
        } else {
            Condition::Healthy
        }
    }
}

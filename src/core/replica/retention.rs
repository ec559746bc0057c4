//! Decides for how long the tombstones of DELETEs outlast the GC horizon (protocol §8).
//!
//! A member that is away may hold an older write to a deleted key. The tombstones stay until the
//! stable watermark has passed its return, because all owners then have its writes. A replica's own
//! start counts as such a return: it may have missed one while it was down.

use super::Replica;
use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::membership::cluster::ClusterState;
use crate::core::store::DeleteRetention;

impl Replica {
    /// Keeps the deletes if `next` shows that a member was forgotten automatically. The nodes that
    /// were cut off with that member learn of its absence only when it is over.
    pub(super) fn note_absences(&mut self, next: &ClusterState) {
        let is_known = |decision| self.cluster.forget_decisions().any(|it| it == decision);
        if (next.forget_decisions()).any(|it| !it.1.by_operator && !is_known(it)) {
            self.keep_deletes_until = Timestamp::MAX;
        }
    }

    /// Returns whether the store must keep the deletes. Call it at every tick.
    pub(super) fn delete_retention(&mut self, now: Millis, wall_ms: u64) -> DeleteRetention {
        if self.cluster.away_members().next().is_some() {
            self.keep_deletes_until = Timestamp::MAX;
            return DeleteRetention::MemberAway;
        }
        // The first tick dates the return. Later ones correct a date from a clock that was ahead.
        let present = Timestamp::from_ms(self.slowest_reachable_clock_ms(wall_ms, now));
        self.keep_deletes_until = (self.keep_deletes_until).min(present.max(self.closed_timestamp));
        if self.stable_watermark() <= self.keep_deletes_until {
            DeleteRetention::AwaitingWatermark
        } else {
            DeleteRetention::Unneeded
        }
    }
}

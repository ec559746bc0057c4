//! Decides for how long the tombstones of DELETEs outlast the GC horizon (protocol §8).
//!
//! Invariant: the tombstones stay until the stable watermark has passed the return of the last
//! member that was away, because all owners then have its writes.
//!
//! Such a member may hold an older write to a deleted key. A replica's own start counts as a
//! return: it may have missed one while it was down.

use super::peers::Peers;
use super::watermarks::Watermarks;
use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::membership::cluster::ClusterState;
use crate::core::store::DeleteRetention;

/// The date of the last return of a member.
#[derive(Debug)]
pub(super) struct Retention {
    /// The tombstones of DELETEs stay until the stable watermark has passed this timestamp.
    keep_deletes_until: Timestamp,
}

impl Retention {
    pub(super) fn new() -> Self {
        Self {
            keep_deletes_until: Timestamp::MAX,
        }
    }

    /// Keeps the deletes if `next` shows that a member was forgotten automatically. The nodes that
    /// were cut off with that member learn of its absence only when it is over.
    pub(super) fn note_absences(&mut self, before: &ClusterState, next: &ClusterState) {
        let is_known = |decision| before.forget_decisions().any(|it| it == decision);
        if (next.forget_decisions()).any(|it| !it.1.by_operator && !is_known(it)) {
            self.keep_deletes_until = Timestamp::MAX;
        }
    }

    /// Returns whether the store must keep the deletes.
    pub(super) fn decide(
        &mut self,
        peers: &Peers,
        watermarks: &Watermarks,
        now: Millis,
        wall_ms: u64,
    ) -> DeleteRetention {
        if peers.cluster().away_members().next().is_some() {
            self.keep_deletes_until = Timestamp::MAX;
            return DeleteRetention::MemberAway;
        }
        // The first tick dates the return. Later ones correct a date from a clock that was ahead.
        let present = Timestamp::from_ms(peers.slowest_reachable_clock_ms(wall_ms, now));
        self.keep_deletes_until =
            (self.keep_deletes_until).min(present.max(watermarks.closed_timestamp()));
        if watermarks.stable_upto(peers.cluster()) <= self.keep_deletes_until {
            DeleteRetention::AwaitingWatermark
        } else {
            DeleteRetention::Unneeded
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::testing::wall;

    #[test]
    fn deletes_are_kept_until_the_stable_watermark_has_passed_the_start() {
        let mut replica = bootstrapped(1, &[]);
        let mut retention = Retention::new();
        let decisions = [100, 200].map(|ms| {
            replica.tick(ms, wall(ms));
            retention.decide(&replica.peers, &replica.watermarks, ms, ms)
        });
        assert_eq!(
            decisions,
            [
                DeleteRetention::AwaitingWatermark,
                DeleteRetention::Unneeded
            ]
        );
    }
}

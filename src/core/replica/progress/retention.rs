//! Decides for how long tombstones outlast the GC horizon (protocol §8).
//!
//! Invariant: after a member has been away, the tombstones stay until the stable watermark has
//! passed the time of that member's return. All owners then have the member's writes.
//!
//! A member that is away may hold an older write to a deleted key. A replica treats its own start
//! like a member's return, because a member may have returned while the replica was down.
//!
//! The absent member may also have extended the TTL of a key that has expired here. That member
//! knows only the keys from before the *cut*. The cut is the last time at which this replica saw
//! the member up, or, if that is unknown, the time at which the cluster stopped waiting for the
//! member.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::watermarks::Watermarks;
use crate::core::Millis;
use crate::core::clock::watermark::Watermark;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::ClusterState;
use crate::core::replica::peers::Peers;
use crate::core::store::DeleteRetention;

/// A safety margin: a member is assumed to have received writes for this long after the last tick
/// at which it was seen to be up.
const CUT_MARGIN_MS: u64 = 1_000;

/// Decides for how long the store keeps tombstones for members that the cluster has stopped waiting
/// for. Such a member may return with older writes to deleted keys.
#[derive(Debug)]
pub(crate) struct Retention {
    /// The tombstones of DELETEs stay until the stable watermark has passed this timestamp.
    keep_deletes_until: Timestamp,
    /// For each member, an upper bound of the timestamps of the writes that the member has
    /// received.
    last_in_view: BTreeMap<Member, Timestamp>,
    /// The latest timestamp that an absent member may have received; `None` if no tombstones are
    /// being kept for such a member.
    cut: Option<Timestamp>,
    /// The last stable watermark from before the members went away; empty if that was before this
    /// process started.
    stable_before_cut: Arc<Watermark>,
}

impl Retention {
    pub(crate) fn new() -> Self {
        Self {
            keep_deletes_until: Timestamp::MAX,
            last_in_view: BTreeMap::new(),
            cut: None,
            stable_before_cut: Arc::default(),
        }
    }

    /// Keeps the tombstones of DELETEs if `next` shows that the cluster has automatically stopped
    /// waiting for a member. Nodes on that member's side of a partition learn of the decision only
    /// after the partition has healed.
    pub(crate) fn note_absences(&mut self, before: &ClusterState, next: &ClusterState) {
        let is_known = |decision| before.forget_decisions().any(|it| it == decision);
        if (next.forget_decisions()).any(|it| !it.1.by_operator && !is_known(it)) {
            self.keep_deletes_until = Timestamp::MAX;
        }
    }

    /// Updates `last_in_view` for the members that are up, and `cut` for those that are away.
    /// `latest` is the largest timestamp that the replica knows.
    pub(crate) fn record_view(&mut self, peers: &Peers, latest: Timestamp) {
        let cluster = peers.cluster();
        self.last_in_view
            .retain(|it, _| cluster.is_member(*it) || cluster.is_away(*it));
        let bound = Timestamp::from_ms(latest.ms() + CUT_MARGIN_MS);
        for member in cluster.members().filter(|it| peers.is_up(*it)) {
            let received = self.last_in_view.entry(member).or_insert(bound);
            if peers.may_exchange_writes(member) {
                *received = bound;
            }
        }
        for (member, decision) in cluster.forget_decisions().filter(|it| !it.1.by_operator) {
            let seen = self
                .last_in_view
                .get(&member)
                .filter(|_| cluster.is_away(member));
            self.cut = self.cut.max(Some(*seen.unwrap_or(&decision.decided_at)));
        }
    }

    /// Returns the latest timestamp that an absent member may have received, if tombstones are kept
    /// for such a member. That member may have extended the TTL of any key that was created by
    /// then.
    pub(crate) fn cut(&self) -> Option<Timestamp> {
        self.cut
    }

    /// Returns a stable watermark that also holds for absent members. While tombstones are kept for
    /// such a member, this is the stable watermark from before that member's absence.
    pub(crate) fn shared<'a>(&'a self, watermarks: &'a Watermarks) -> &'a Arc<Watermark> {
        match self.cut {
            Some(_) => &self.stable_before_cut,
            None => watermarks.stable(),
        }
    }

    /// Decides whether the store must keep the tombstones of DELETEs beyond the GC horizon, for
    /// members that are away or have just returned.
    pub(crate) fn decide(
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
        // The first tick with no member away sets `keep_deletes_until` to the current time. Later
        // ticks lower the value if the value came from a clock that was ahead.
        let present = Timestamp::from_ms(peers.slowest_reachable_clock_ms(wall_ms, now));
        self.keep_deletes_until =
            (self.keep_deletes_until).min(present.max(watermarks.closed_timestamp()));
        let retention = if watermarks.stable_upto(peers.cluster()) <= self.keep_deletes_until {
            DeleteRetention::AwaitingWatermark
        } else {
            self.cut = None;
            DeleteRetention::Unneeded
        };
        self.stable_before_cut = self.shared(watermarks).clone();
        retention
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

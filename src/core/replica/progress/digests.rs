//! Detects divergence: replicas with the same vector clocks compare digests of their values.
//!
//! A digest is a hash of a replica's values. When its vector clocks have not changed for a second,
//! a replica asks its store for a digest and sends it in heartbeats. Two digests are comparable if
//! they have the same [`DigestScope`]. If they differ, the replica reports the difference and
//! compares all its data with that peer, at most once a minute.
//!
//! Invariant: the replica discards its digest whenever a repair may have changed its values.

use std::collections::{BTreeMap, BTreeSet};

use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::ClusterState;
use crate::core::wire::{Digest, DigestScope};

/// How long the vector clocks must stay unchanged before the replica hashes its values. Two
/// replicas can compare hashes only while their vector clocks are equal, which is rare under load.
const QUIET_MS: Millis = 1_000;

/// The length of the periods into which wall time is divided for digests (hashes of a replica's
/// values). A digest omits values that expire before the end of the next period. Two replicas in
/// the same period thus omit the same values, including all that either sees as expired.
const PERIOD_MS: u64 = 60_000;

/// The minimum interval between full repairs with one peer, while that peer's digest differs from
/// this replica's.
const REPAIR_EVERY_MS: Millis = 60_000;

/// A replica's own digest (a hash of its values) and the results of comparing it with the peers'
/// digests.
#[derive(Debug, Default)]
pub(crate) struct Digests {
    /// The hash of the vector clocks and the expiry cutoff for the next digest, with the time at
    /// which either last changed.
    scope: Option<(DigestScope, Millis)>,
    own: Option<Digest>,
    differing: BTreeSet<Member>,
    repair_started_at: BTreeMap<Member, Millis>,
}

impl Digests {
    pub(crate) fn own_digest(&self) -> Option<Digest> {
        self.own
    }

    /// Discards this replica's digest. A repair may change values without changing a vector clock,
    /// which makes the digest outdated.
    pub(crate) fn discard_own_digest(&mut self) {
        self.scope = None;
        self.own = None;
    }

    pub(crate) fn mark_repaired(&mut self, peer: Member) {
        self.differing.remove(&peer);
    }

    /// Drops the comparison results of each peer that has restarted or no longer shares slots with
    /// this node (`own`).
    pub(crate) fn prune(&mut self, own: Member, before: &ClusterState, after: &ClusterState) {
        let peers = after.shard_peers(own);
        let stays = |peer: &Member| {
            peers.contains(peer) && before.generation(*peer) == after.generation(*peer)
        };
        self.differing.retain(stays);
        self.repair_started_at.retain(|peer, _| stays(peer));
    }

    /// Returns `Some` if the store should now compute a digest. `clocks` is the hash of the current
    /// vector clocks. The result also says which expiring values the digest must omit.
    pub(crate) fn due(&mut self, clocks: u64, now: Millis, wall_ms: u64) -> Option<DigestScope> {
        let scope = DigestScope {
            clocks,
            expiring_before: Timestamp::from_ms((wall_ms / PERIOD_MS + 2) * PERIOD_MS),
        };
        let unchanged = self.scope.filter(|(known, _)| *known == scope);
        let (_, since) = *self.scope.insert(unchanged.unwrap_or((scope, now)));
        let is_known = self.own.is_some_and(|own| own.scope == scope);
        (!is_known && now - since >= QUIET_MS).then_some(scope)
    }

    /// Records the digest that the store has computed, unless the digest has become outdated
    /// meanwhile.
    pub(crate) fn set_own(&mut self, digest: Digest) {
        let scope = self.scope.map(|(scope, _)| scope);
        if scope == Some(digest.scope) {
            self.own = Some(digest);
        }
    }

    /// Compares a peer's digest with this replica's, if both cover the same writes and expiry
    /// cutoff. Returns true if the digests differ and a full repair with the peer must start.
    ///
    /// `is_running` is true during such a repair. The repair is then not restarted, because over a
    /// slow link it may take longer than `REPAIR_EVERY_MS`.
    pub(crate) fn compare(
        &mut self,
        peer: Member,
        theirs: Digest,
        is_running: bool,
        now: Millis,
    ) -> bool {
        let Some(own) = self.own.filter(|own| own.scope == theirs.scope) else {
            return false;
        };
        if own == theirs {
            self.differing.remove(&peer);
            return false;
        }
        self.differing.insert(peer);
        let started_at = self.repair_started_at.get(&peer);
        let is_due = !is_running && started_at.is_none_or(|at| now - at >= REPAIR_EVERY_MS);
        if is_due {
            self.repair_started_at.insert(peer, now);
        }
        is_due
    }

    pub(crate) fn differing(&self) -> &BTreeSet<Member> {
        &self.differing
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::replica::tests::bootstrapped;
    use crate::core::sharding::slots::SlotSet;
    use crate::core::testing::{heartbeat, member, wall};

    #[test]
    fn a_digest_is_due_once_the_clocks_have_been_quiet_and_only_until_it_is_known() {
        let mut digests = Digests::default();
        assert_eq!(digests.due(1, 0, 0), None);
        assert_eq!(digests.due(2, QUIET_MS, 0), None);
        let scope = digests.due(2, 2 * QUIET_MS, 0).unwrap();
        digests.set_own(Digest { scope, hash: 0 });
        assert_eq!(digests.due(2, 3 * QUIET_MS, 0), None);
    }

    #[test]
    fn a_digest_mismatch_does_not_restart_a_full_repair_that_is_running() {
        let mut replica = bootstrapped(1, &[2]);
        replica.tick(1_000, wall(1_000));
        let (scope, _) = replica.tick(2_000, wall(2_000)).digest.unwrap();
        replica.set_digest(Digest { scope, hash: 0 });
        let mut theirs = heartbeat(&bootstrapped(2, &[1]), 2_000);
        std::sync::Arc::make_mut(&mut theirs).digest = Some(Digest { scope, hash: 1 });
        replica.receive_heartbeat(theirs.clone(), 2_000);
        let cluster = replica.cluster().clone();
        (replica.merging).record_full_repair(&cluster, member(2), &SlotSet::between(0, 99));
        replica.receive_heartbeat(theirs, 100_000);
        let reports = replica.peers.reports(member(2)).unwrap();
        let due = replica.merging.full_repair_slots(&cluster, reports);
        assert_eq!(due.first_from(0), Some(100));
    }
}

//! Detects divergence: replicas with the same vector clocks compare digests of their values.
//!
//! A digest is a hash of a replica's values. When its vector clocks have not changed for a second,
//! a replica asks its store for a digest and sends it in heartbeats. Two digests are comparable if
//! they have the same [`DigestScope`]. If they differ, the replica reports the difference and
//! compares all its data with that peer, at most once a minute.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::Replica;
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

/// The minimum time between two full comparisons of data with a peer whose values hash differently.
const REPAIR_EVERY_MS: Millis = 60_000;

/// A replica's own digest (a hash of its values) and the results of comparing it with the peers'
/// digests.
#[derive(Debug, Default)]
pub(super) struct Comparisons {
    /// The current vector clocks and expiry cutoff, which determine the values to hash, and the
    /// time at which either last changed.
    scope: Option<(DigestScope, Millis)>,
    own: Option<Digest>,
    differing: BTreeSet<Member>,
    repair_started_at: BTreeMap<Member, Millis>,
}

impl Comparisons {
    pub(super) fn own_digest(&self) -> Option<Digest> {
        self.own
    }

    /// Discards this replica's digest. A repair may change values without changing a vector clock,
    /// which makes the digest outdated.
    pub(super) fn discard_own_digest(&mut self) {
        self.scope = None;
        self.own = None;
    }

    pub(super) fn mark_repaired(&mut self, peer: Member) {
        self.differing.remove(&peer);
    }

    /// Drops the comparison results of each peer that has restarted or no longer shares slots with
    /// this node (`own`).
    pub(super) fn prune(&mut self, own: Member, before: &ClusterState, after: &ClusterState) {
        let peers = after.shard_peers(own);
        let stays = |peer: &Member| {
            peers.contains(peer) && before.generation(*peer) == after.generation(*peer)
        };
        self.differing.retain(stays);
        self.repair_started_at.retain(|peer, _| stays(peer));
    }
}

impl Replica {
    /// Returns `Some` if the store should now compute a digest (a hash of its values). The result
    /// identifies the current vector clocks, and says which expiring values the digest must omit.
    pub(super) fn digest_due(&mut self, now: Millis, wall_ms: u64) -> Option<DigestScope> {
        // Replicas may differ until a merge has settled.
        if self.pending_merge().is_some() || !self.unbootstrapped_slots().is_empty() {
            self.comparisons.discard_own_digest();
            return None;
        }
        let scope = DigestScope {
            clocks: self.hash_of_clocks(),
            expiring_before: Timestamp::from_ms((wall_ms / PERIOD_MS + 2) * PERIOD_MS),
        };
        let comparisons = &mut self.comparisons;
        let unchanged = comparisons.scope.filter(|(known, _)| *known == scope);
        let (_, since) = *comparisons.scope.insert(unchanged.unwrap_or((scope, now)));
        let is_known = comparisons.own.is_some_and(|own| own.scope == scope);
        (!is_known && now - since >= QUIET_MS).then_some(scope)
    }

    fn hash_of_clocks(&self) -> u64 {
        let hashes = self.range_states.iter().map(|it| {
            let bytes = postcard::to_stdvec(&(&it.slots, &it.coverage.clock));
            xxh3_64(&bytes.unwrap_or_default())
        });
        hashes.fold(0, u64::wrapping_add)
    }

    /// Records the digest that the store has computed, unless it has become outdated meanwhile.
    pub fn set_digest(&mut self, digest: Digest) {
        let scope = self.comparisons.scope.map(|(scope, _)| scope);
        if scope == Some(digest.scope) {
            self.comparisons.own = Some(digest);
        }
    }

    /// Compares a peer's digest (the hash of its values) with this replica's digest. A mismatch
    /// schedules a full comparison of their data. Does nothing unless both digests were computed
    /// for the same vector clocks and expiry cutoff.
    pub(super) fn compare(&mut self, peer: Member, theirs: Digest, now: Millis) {
        let comparisons = &mut self.comparisons;
        let Some(own) = comparisons.own.filter(|own| own.scope == theirs.scope) else {
            return;
        };
        if own == theirs {
            comparisons.differing.remove(&peer);
            return;
        }
        comparisons.differing.insert(peer);
        let started_at = comparisons.repair_started_at.get(&peer);
        // A repair over a slow link may take longer than the interval, and must not start over.
        let is_running = self
            .full_repairs
            .get(&peer)
            .is_some_and(|it| !it.is_empty());
        if !is_running && started_at.is_none_or(|at| now - at >= REPAIR_EVERY_MS) {
            comparisons.repair_started_at.insert(peer, now);
            self.full_repairs.insert(peer, self.range_states.slots());
        }
    }

    /// Returns the peers that have applied the same writes as this replica but hold other values.
    pub fn differing_peers(&self) -> &BTreeSet<Member> {
        &self.comparisons.differing
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sharding::slots::SlotSet;
    use crate::core::testing::{bootstrapped, member, wall};

    #[test]
    fn a_digest_mismatch_does_not_restart_a_full_repair_that_is_running() {
        let mut replica = bootstrapped(1, &[2]);
        replica.tick(1_000, wall(1_000));
        let (scope, _) = replica.tick(2_000, wall(2_000)).digest.unwrap();
        replica.set_digest(Digest { scope, hash: 0 });
        let theirs = Digest { scope, hash: 1 };
        replica.compare(member(2), theirs, 2_000);
        replica.record_full_repair(member(2), &SlotSet::between(0, 99));
        replica.compare(member(2), theirs, 100_000);
        assert_eq!(replica.full_repairs[&member(2)].first_from(0), Some(100));
    }
}

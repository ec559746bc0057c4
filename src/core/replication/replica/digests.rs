//! Detects divergence: replicas with the same vector clocks compare digests of their values.
//!
//! When its clocks have not changed for a second, a replica has its store compute a digest and puts
//! it in its heartbeats. Two digests are comparable if they have the same [`DigestScope`]. A
//! difference is reported and starts a full repair, at most once a minute for each peer.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64;

use super::Replica;
use crate::core::Millis;
use crate::core::id::timestamp::Timestamp;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::ClusterState;
use crate::core::wire::{Digest, DigestScope};

/// A digest is computed only after the vector clocks have not changed for this long. Digests can be
/// compared only at equal clocks, and under load the clocks are hardly ever equal.
const QUIET_MS: Millis = 1_000;

/// Digests divide wall time into periods of this length, and omit values that expire in the current
/// period or the next. Replicas whose wall clocks are in the same period therefore use the same
/// cutoff, which is later than both clocks.
const PERIOD_MS: u64 = 60_000;

/// The minimum time between two full repairs with a peer whose digest differs.
const REPAIR_EVERY_MS: Millis = 60_000;

/// A replica's own digest (a hash of its values) and the results of comparing it with the peers'
/// digests.
#[derive(Debug, Default)]
pub(super) struct Comparisons {
    /// The state that a digest would describe now (vector clocks and expiry cutoff), and when that
    /// state last changed.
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
        (self.scope, self.own) = (None, None);
    }

    pub(super) fn mark_repaired(&mut self, peer: Member) {
        self.differing.remove(&peer);
    }

    /// Drops the comparison results for peers that have restarted or no longer share slots with
    /// `own`.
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
    /// If the store should compute a digest now, returns the state that the digest will describe:
    /// the vector clocks and the expiry cutoff.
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

    /// Compares a peer's digest with the local one, if both were computed for the same vector
    /// clocks and expiry cutoff. A mismatch schedules a full repair.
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
        if started_at.is_none_or(|at| now - at >= REPAIR_EVERY_MS) {
            comparisons.repair_started_at.insert(peer, now);
            self.full_repairs.insert(peer, self.range_states.slots());
        }
    }

    /// Returns the peers that have applied the same writes as this replica but hold other values.
    pub fn differing_peers(&self) -> &BTreeSet<Member> {
        &self.comparisons.differing
    }
}

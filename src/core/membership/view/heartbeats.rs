//! Merges the membership state that peers send in heartbeats. If that state says that this node's
//! current run has ended, the node takes a later generation (run ID).

use std::collections::BTreeSet;
use std::sync::Arc;

use rand::Rng;

use super::{Membership, MembershipEffect, MembershipEvent};
use crate::core::Millis;
use crate::core::id::writer::{Generation, Member};
use crate::core::membership::cluster::{ClusterState, NodeIdentity};

/// Tells the caller whether to use a heartbeat's contents beyond its membership state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SenderState {
    /// The sender is a member, and the heartbeat comes from the sender's latest generation (run).
    Current,
    /// The caller must ignore the heartbeat. The sender's run is forgotten or has been replaced by
    /// a later one, or this node cannot accept the sender as a member.
    Ignored,
}

/// True if a peer can have this generation (run ID). The value must not be `UNKNOWN`, and must be
/// small enough that later generations cannot overflow.
fn is_plausible(generation: Generation) -> bool {
    generation != Generation::UNKNOWN && generation < Generation::new(1 << 50, 0)
}

impl Membership {
    /// Merges the membership state from a heartbeat. An unknown sender becomes a member. Skips the
    /// merge, and takes only logarithmic time, if the sender's previous heartbeat had the same
    /// `Arc` and generation.
    pub fn merge_peer_state(
        &mut self,
        from: NodeIdentity,
        theirs: &Arc<ClusterState>,
        now: Millis,
        wall_ms: u64,
    ) -> (SenderState, Vec<MembershipEffect>) {
        let address = from.member.address();
        let peer = self.peer(address);
        let is_known = peer.is_some() || self.cluster.is_member(from.member);
        let is_usable = is_plausible(from.generation) && (is_known || self.has_room());
        if self.left || address == self.own_address || !is_usable {
            return (SenderState::Ignored, Vec::new());
        }
        let is_merged = peer.is_some_and(|peer| peer.has_merged(from.generation, theirs));
        let effects = if is_merged {
            Vec::new()
        } else {
            self.merge_new_state(from, theirs, now, wall_ms)
        };
        if self.cluster.has_ended(from) {
            (SenderState::Ignored, effects)
        } else {
            (SenderState::Current, effects)
        }
    }

    fn merge_new_state(
        &mut self,
        from: NodeIdentity,
        theirs: &Arc<ClusterState>,
        now: Millis,
        wall_ms: u64,
    ) -> Vec<MembershipEffect> {
        let members_before: BTreeSet<Member> = self.cluster.members().collect();
        self.cluster.merge(theirs);
        self.cluster.record_generation(from.member, from.generation);
        self.renew_if_ended(wall_ms);
        self.log_newly_forgotten(&members_before);
        let mut has_changed = self.snapshot_of_same_cluster().is_none();
        if !self.cluster.has_ended(from) {
            let peer = self.peers.entry(from.member.address()).or_default();
            has_changed |= peer.heartbeat_generation() != Some(from.generation);
            peer.set_merged(from.generation, theirs.clone());
        }
        has_changed |= self.confirm_initial_map();
        if has_changed {
            self.reconcile(now)
        } else {
            Vec::new()
        }
    }

    fn log_newly_forgotten(&mut self, members_before: &BTreeSet<Member>) {
        for (member, decision) in self.cluster.forget_decisions() {
            if members_before.contains(&member) && !self.cluster.is_member(member) {
                let address = member.address();
                let decided_by = decision.decided_by;
                self.events.push(MembershipEvent::ForgottenByPeer {
                    address,
                    decided_by,
                });
            }
        }
    }

    /// Gives this node a later generation (run ID) if the cluster has forgotten its current run or
    /// knows of a later one.
    ///
    /// If an operator had the node forgotten, the node keeps its generation until an operator adds
    /// it again. A later generation would put the node back in the view.
    pub(super) fn renew_if_ended(&mut self, wall_ms: u64) {
        let own = self.identity();
        let is_kept_out =
            self.is_removed() && self.cluster.is_forgotten(own.member, own.generation);
        if self.left || is_kept_out || !self.cluster.has_ended(own) {
            return;
        }
        let latest = self.cluster.generation(own.member).max(own.generation);
        self.generation = latest.successor(wall_ms, self.rng.next_u64());
        self.cluster.record_generation(own.member, self.generation);
        self.events.push(MembershipEvent::GenerationRenewed);
    }
}

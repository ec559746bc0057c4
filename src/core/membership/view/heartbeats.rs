//! Merges the membership state that peers send in heartbeats. If that state says that this node's
//! current run has ended, the node takes a later generation (run ID).

use std::collections::BTreeSet;

use rand::Rng;

use super::peer::PeerRecord;
use super::{Membership, MembershipEffect, MembershipEvent};
use crate::core::Millis;
use crate::core::id::writer::Member;
use crate::core::membership::cluster::{ClusterState, NodeIdentity};
use crate::core::membership::swim::{Identity, is_plausible};

/// Tells the caller whether to use a heartbeat's contents beyond its membership state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SenderState {
    /// The sender is a member, and the heartbeat comes from its latest generation (run).
    Current,
    /// The caller must ignore the heartbeat. The sender's run is forgotten or has been replaced by
    /// a later one, or this node cannot accept the sender as a member.
    Ignored,
}

impl Membership {
    /// Merges the membership state from a heartbeat or its response. An unknown sender becomes a
    /// member.
    pub fn merge_peer_state(
        &mut self,
        from: NodeIdentity,
        theirs: &ClusterState,
        now: Millis,
        wall_ms: u64,
    ) -> (SenderState, Vec<MembershipEffect>) {
        let address = from.member.address();
        let is_known = self.peers.contains_key(&address) || self.cluster.is_member(from.member);
        let is_usable = is_plausible(from.generation) && (is_known || self.has_room());
        if self.left || address == self.own_address || !is_usable {
            return (SenderState::Ignored, Vec::new());
        }
        let members_before: BTreeSet<Member> = self.cluster.members().collect();
        self.cluster.merge(theirs);
        self.cluster.record_generation(from.member, from.generation);
        self.renew_if_ended(now, wall_ms);
        self.log_newly_forgotten(&members_before);
        if self.cluster.has_ended(from) {
            return (SenderState::Ignored, self.reconcile(now));
        }
        let peer = self
            .peers
            .entry(address)
            .or_insert_with(PeerRecord::discovered);
        peer.record_generation(from.generation);
        // SWIM alone may know of a later generation that has ended. Publishing it makes the sender
        // take a generation above it.
        if !peer.up {
            self.cluster.record_generation(from.member, peer.generation);
        }
        self.swim.meet(Identity::new(address, from.generation), now);
        (SenderState::Current, self.reconcile(now))
    }

    fn log_newly_forgotten(&mut self, members_before: &BTreeSet<Member>) {
        for (member, decision) in self.cluster.forget_decisions() {
            if members_before.contains(&member) && !self.cluster.is_member(member) {
                let (address, decided_by) = (member.address(), decision.decided_by);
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
    /// If an operator had the node forgotten, it keeps its generation until an operator adds it
    /// again. A later generation would put the node back in the view.
    pub(super) fn renew_if_ended(&mut self, now: Millis, wall_ms: u64) {
        let own = self.identity();
        let is_kept_out =
            self.is_removed() && self.cluster.is_forgotten(own.member, own.generation);
        if self.left || is_kept_out || !self.cluster.has_ended(own) {
            return;
        }
        let latest = self.cluster.generation(own.member).max(own.generation);
        let generation = latest.successor(wall_ms, self.rng.next_u64());
        self.cluster.record_generation(own.member, generation);
        self.events.push(MembershipEvent::GenerationRenewed);
        self.swim.renew(generation, now);
        // Responses to the old generation are discarded, so the new one announces itself again.
        self.announce(now);
    }
}
